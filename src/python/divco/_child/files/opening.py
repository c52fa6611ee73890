"""Replaces `open`, so that a block can give the user's code another file than the one that it names."""

import builtins
import contextlib
import functools
import io
import os
import weakref
from collections.abc import Callable
from typing import IO, Any, Protocol

_MARK = "_divco_diverts"

_written: weakref.WeakValueDictionary[int, IO[Any]] = weakref.WeakValueDictionary()
"""The files that were opened for writing, by their ids."""


class Diversion(Protocol):
    def locate(self, file: Any, mode: str) -> str | None:
        """Returns the path to open in place of a file. None to open the file itself."""

    def note_opened(self, file: Any, mode: str, opened: IO[Any]) -> None: ...


def install(find: Callable[[], Diversion | None]) -> None:
    """Does nothing if `open` is replaced already. `preserve_process` undoes it."""
    for owner in (builtins, io):
        if not hasattr(owner.open, _MARK):
            wrapper = functools.update_wrapper(functools.partial(_open, find, owner.open), owner.open)
            setattr(wrapper, _MARK, True)
            setattr(owner, "open", wrapper)  # noqa: B010 - mypy refuses an assignment


def flush_all() -> None:
    """Flushes each file that was opened for writing since `install`."""
    for reference in _written.valuerefs():
        with contextlib.suppress(OSError, ValueError):  # it may be closed
            if file := reference():
                file.flush()


def _open(
    find: Callable[[], Diversion | None],
    function: Callable[..., IO[Any]],
    /,
    file: Any,
    mode: str = "r",
    *more: Any,
    **options: Any,
) -> IO[Any]:
    if not isinstance(file, (str, bytes, os.PathLike)) or options.get("opener"):
        return function(file, mode, *more, **options)
    diversion = find()
    if other := diversion and diversion.locate(file, mode):
        options["opener"] = lambda _, flags: os.open(other, flags)  # the open file keeps its name
    opened = function(file, mode, *more, **options)
    if diversion:
        diversion.note_opened(file, mode, opened)
    if not set(mode) <= set("rbt"):
        _written[id(opened)] = opened
    return opened
