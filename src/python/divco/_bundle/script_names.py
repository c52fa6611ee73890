"""Gives the functions and classes of the user's script their names in a worker, which only has copies of them.

pickle finds them only by name. A process pool pickles its function, and a loader the objects in a batch.
"""

import contextlib
import io
import os
import sys
import types
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from divco._core.errors import PRIVATE_FILES

BUNDLE_VARIABLE = "DIVCO_OPEN_BUNDLE"
"""The path from which a pool's spawned worker reads the bundle, instead of importing the script."""


class _StandIn(types.ModuleType):
    """Takes the place of `__main__` in the user's own process."""


@contextlib.contextmanager
def standing_in() -> Iterator[None]:
    """Lets `publish` work in the user's own process, without a change to the variables of their script."""
    script = sys.modules["__main__"]
    stand_in = sys.modules["__main__"] = _StandIn("__main__")
    vars(stand_in).update(vars(script))
    try:
        yield
    finally:
        sys.modules["__main__"] = script


def publish(definitions: Mapping[str, object], bundle: io.BufferedIOBase) -> None:
    """Adds the definitions that were unpickled from a file to `__main__`, unless that is the user's own script."""
    main = sys.modules["__main__"]
    is_child = str(vars(main).get("__file__")).startswith(PRIVATE_FILES)
    if is_child:
        os.environ[BUNDLE_VARIABLE] = f"/proc/{os.getpid()}/fd/{bundle.fileno()}"
    if is_child or isinstance(main, _StandIn):
        vars(main).update(definitions)


def select_definitions(objects: Iterable[object]) -> dict[str, object]:
    """Returns the functions and classes from the top level of the script, by their names."""
    found: list[Any] = [value for value in objects if issubclass(type(value), (type, types.FunctionType))]
    own = [value for value in found if getattr(value, "__module__", None) == "__main__"]
    decorated = {id(vars(value).get("__wrapped__")) for value in own}
    return {one.__qualname__: one for one in own if one.__qualname__.isidentifier() and id(one) not in decorated}
