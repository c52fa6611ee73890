"""Refuses a loop that changes its Dataset or its sampler. No checkpoint holds that, so a resume would lose it."""

import contextlib
import weakref
import zlib
from collections.abc import Container, Iterable, Iterator

import numpy
from torch import Tensor

from divco._core.errors import StepError
from divco._core.fixed_data import SET_EPOCH_ADVICE

_MOST_ITEMS = 1 << 21
_PLAIN = (bool, int, float, str)

_Stamps = dict[tuple[int, str], object]


class ChangedData:
    """Watches the attributes of some objects. Create it before anything reads the data.

    The loop may read examples, which may fill a cache. So it leaves out each attribute that has changed by itself.

    Args:
        shared: The ids of the values that the loop reaches too. Checkpoints hold their content.
    """

    def __init__(self, parts: Iterable[object], shared: Container[int]):
        watchable = [part for part in parts if hasattr(part, "__dict__") and hasattr(part, "__weakref__")]
        self._parts = [weakref.ref(part) for part in watchable if not hasattr(part, "set_epoch")]
        self._shared = shared
        self._own: set[tuple[int, str]] = set()
        self._latest = {is_thorough: self._stamp_all(is_thorough) for is_thorough in (False, True)}

    @contextlib.contextmanager
    def refusing(self, code: str, is_thorough: bool) -> Iterator[None]:
        """Raises StepError if a block changes an attribute.

        Args:
            is_thorough: True to also look into lists and arrays, which takes longer.
        """
        before = self._stamp_all(is_thorough)
        self._own.update(_list_changed(self._latest[is_thorough], before))
        yield
        after = self._latest[is_thorough] = self._stamp_all(is_thorough)
        for at, name in _list_changed(before, after):
            if (at, name) not in self._own:
                raise StepError(
                    f"{code} changes {type(self._parts[at]()).__name__}.{name}, but no checkpoint holds that, so a "
                    "resumed trial would get other examples. Keep the value in a variable of main, and use it in "
                    f"your step; {SET_EPOCH_ADVICE}"
                )

    def _stamp_all(self, is_thorough: bool) -> _Stamps:
        return {
            (at, name): self._stamp(value, is_thorough)
            for at, part in enumerate(self._parts)
            for name, value in list(getattr(part(), "__dict__", {}).items())
            if name != "training" and (at, name) not in self._own
        }

    def _stamp(self, value: object, is_thorough: bool) -> object:
        if isinstance(value, _PLAIN):
            return repr(value)
        if id(value) in self._shared:
            return id(value)
        if isinstance(value, Tensor) and not value.is_inference():
            return id(value), value._version
        if type(value) is list:
            is_read = is_thorough and len(value) <= _MOST_ITEMS
            return id(value), hash(tuple(map(id, value))) if is_read else len(value)
        if type(value) is numpy.ndarray and is_thorough and value.size <= _MOST_ITEMS:
            return id(value), zlib.crc32(value.tobytes())
        return id(value)


def _list_changed(before: _Stamps, after: _Stamps) -> list[tuple[int, str]]:
    return [key for key, stamp in after.items() if before.get(key) != stamp]
