"""Gives a step private copies of the files that its sweep stores, so that its setup never changes the real ones."""

from __future__ import annotations

import builtins
import errno
import functools
import io
import os
import pathlib
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterable
from typing import Any

from divco._core import audit_events

_CHANGES = ("chmod", "remove", "truncate", "unlink", "utime")
_MOVES = ("rename", "replace")
_WRITING_FLAGS = os.O_WRONLY | os.O_RDWR | os.O_TRUNC

_active: StoredFiles | None = None

REPLACED = [
    (sys.modules[__name__], "_active"),
    (builtins, "open"),
    (io, "open"),
    *((os, name) for name in ("open", *_CHANGES, *_MOVES)),
]
"""The attributes that `StoredFiles` sets for the rest of the process."""


class StoredFiles:
    """The stored files of a step. Each gets its copy when the step first writes it.

    Args:
        find_text: Returns the stored text for a path without links. None if the sweep doesn't store that file.
    """

    def __init__(self, find_text: Callable[[str], str | None]):
        self._find_stored = find_text
        self._released: set[str] = set()
        self._check: Callable[[str, bool], None] | None = None
        self._copies: dict[str, str] = {}
        self._folder: tempfile.TemporaryDirectory[str] | None = None

    def install(self) -> None:
        """Replaces the functions with which Python opens and changes files."""
        global _active
        if _active is self:
            return
        _active = self
        audit_events.listen(["open", "os.remove", "os.rename", "os.truncate"], _check)
        _wrap(builtins, "open", self._open)
        _wrap(io, "open", self._open)
        _wrap(os, "open", self._open_descriptor)
        for name in _CHANGES:
            _wrap(os, name, self._change)
        for name in _MOVES:
            _wrap(os, name, self._move)

    def release(self, check: Callable[[str, bool], None], written: Iterable[str]) -> None:
        """Lets all further writes reach the real files.

        Args:
            check: Gets each path before its first write, and True if that loses nothing which the step hasn't seen.
            written: The paths that earlier steps have written.
        """
        self._check = check
        for path in written:
            self._released.add(path)
            self._copies.pop(path, None)

    def is_copy(self, path: str) -> bool:
        return path in self._copies.values()

    def locate(self, file: Any, creates: bool) -> Any:
        """Returns the path of a file's copy, or `file` itself if it has none."""
        if _active is not self or audit_events.thread.is_paused or not (creates or self._copies):
            return file
        path = _resolve(file)
        if creates and path not in self._copies and (text := self._find_text(path)) is not None:
            self._folder = self._folder or tempfile.TemporaryDirectory(prefix="divco-stored-")
            self._copies[path] = os.path.join(self._folder.name, str(len(self._copies)))
            with open(self._copies[path], "wb") as copy:
                copy.write(text.encode())
        return self._copies.get(path, file)

    def refuse(self, file: object) -> None:
        """Raises PermissionError for a stored file. A change of it has bypassed the replaced functions."""
        if self._find_text(_resolve(file)) is not None:
            advice = "the sweep stores this file, so your code may only change a copy; write it with open()"
            raise PermissionError(errno.EACCES, advice, file)

    def _find_text(self, path: str) -> str | None:
        return None if path in self._released else self._find_stored(path)

    def _divert(self, file: Any, is_append: bool = False) -> Any:
        if self._check and not audit_events.thread.is_paused and (text := self._find_text(_resolve(file))) is not None:
            with audit_events.pausing():
                real = pathlib.Path(_resolve(file))
                self._check(str(real), is_append or not real.is_file() or real.read_bytes() == text.encode())
            self.release(self._check, [str(real)])
        copy = self.locate(file, creates=True)
        if copy is not file:
            _mention(os.fsdecode(file))
        return copy

    def _open(self, function: Callable[..., Any], file: Any, mode: str = "r", *more: Any, **options: Any) -> Any:
        if not set(mode) <= set("rbt"):
            return function(self._divert(file, is_append="a" in mode), mode, *more, **options)
        if (copy := self.locate(file, creates=False)) is not file:
            options["opener"] = lambda _, flags: os.open(copy, flags)  # the open file keeps its name
        return function(file, mode, *more, **options)

    def _open_descriptor(self, function: Callable[..., Any], path: Any, flags: int, *more: Any, **options: Any) -> Any:
        if flags & _WRITING_FLAGS:
            return self._change(function, path, flags, *more, **options)
        return function(path, flags, *more, **options)

    def _change(self, function: Callable[..., Any], path: Any, *more: Any, **options: Any) -> Any:
        return function(self._divert(path) if options.get("dir_fd") is None else path, *more, **options)

    def _move(self, function: Callable[..., Any], src: Any, dst: Any, **options: Any) -> None:
        source, target = (src, dst) if options else (self._divert(src), self._divert(dst))
        if source is src and target is dst:
            function(src, dst, **options)
        else:
            shutil.move(source, target)  # the copies may be on another disk


def _resolve(file: object) -> str:
    """Returns an absolute path without links. Empty for an open file's number."""
    return os.path.realpath(os.fsdecode(file)) if isinstance(file, (str, bytes, os.PathLike)) else ""


def _wrap(owner: object, name: str, wrapper: Callable[..., Any]) -> None:
    function = getattr(owner, name)
    setattr(owner, name, functools.update_wrapper(functools.partial(wrapper, function), function))


@functools.cache
def _mention(file: str) -> None:
    print(f"divco: the sweep stores {file}, so your code changes only a temporary copy of it", file=sys.stderr)


def _check(event: str, arguments: tuple[Any, ...]) -> None:
    if _active is None:
        return
    if event == "os.rename":
        _active.refuse(arguments[0])
        _active.refuse(arguments[1])
    elif event == "os.truncate" or (event == "open" and arguments[2] & _WRITING_FLAGS):
        _active.refuse(arguments[0])
    elif event == "os.remove" and arguments[1] == -1:  # otherwise, the name is relative to another folder
        _active.refuse(arguments[0])
