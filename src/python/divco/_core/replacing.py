"""Replaces attributes for a block. `mock.patch` does the same, but takes too long for each step."""

import contextlib
from typing import Final

NOTHING: Final = contextlib.nullcontext()
"""For a block that needs no preparation."""

_ABSENT = object()


class Replacing:
    """Gives an object, a class or a module other attributes for one block. Inherited ones show again afterwards."""

    def __init__(self, owner: object, **values: object):
        self._owner = owner
        self._values = values
        self._before: dict[str, object] = {}

    def __enter__(self) -> None:
        own = vars(self._owner)
        for name, value in self._values.items():
            self._before[name] = own.get(name, _ABSENT)
            setattr(self._owner, name, value)

    def __exit__(self, *_: object) -> None:
        for name, value in self._before.items():
            if value is _ABSENT:
                delattr(self._owner, name)
            else:
                setattr(self._owner, name, value)
