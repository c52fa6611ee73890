"""Keeps a check from overwriting the files that a user's loop has saved.

A new worker tries step 0 with untrained weights, and the last proof trains one step more than the trial. A loop that
saves latest.pt or best.pt would replace its trained model in those calls.
"""

import builtins
import contextlib
import io
import os
import shutil
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from typing import Any

import torch

from divco._bundle.sources import is_own


class _Substitutes:
    """Temporary files that stand in for the user's, but only in the thread that runs the check."""

    def __init__(self, stack: contextlib.ExitStack):
        self._stack = stack
        self._paths: dict[str, str] = {}
        self._caller: tuple[int, int] | None = (os.getpid(), threading.get_ident())

    def close(self) -> None:
        """A module that was imported meanwhile may have kept one of the functions below."""
        self._caller = None

    def locate(self, file: Any, replaces: bool) -> Any:
        """Returns a file's substitute, or `file` itself. It gets one when something would replace its content."""
        if self._caller != (os.getpid(), threading.get_ident()) or not isinstance(file, (str, os.PathLike)):
            return file
        path = os.path.realpath(file)
        if replaces and path not in self._paths and os.path.isfile(path) and is_own(path):
            folder = self._stack.enter_context(tempfile.TemporaryDirectory(prefix="divco-spared-"))
            self._paths[path] = os.path.join(folder, os.path.basename(path))
        return self._paths.get(path, file)

    def open(self, function: Callable[..., Any], file: Any, mode: str = "r", *more: Any, **options: Any) -> Any:
        return function(self.locate(file, replaces="w" in mode), mode, *more, **options)

    def move(self, function: Callable[..., Any], src: Any, dst: Any, **options: Any) -> None:
        source, target = (src, dst) if options else (self.locate(src, False), self.locate(dst, True))
        if source is src and target is dst:
            function(src, dst, **options)
        else:
            shutil.copyfile(source, target)  # the substitutes may be on another disk
            os.remove(source)

    def save(self, function: Callable[..., Any], file: Any) -> Any:
        return function(self.locate(file, replaces=True))

    def save_tensors(self, function: Callable[..., Any], tensors: Any, file: Any, *more: Any, **options: Any) -> Any:
        return function(tensors, self.locate(file, replaces=True), *more, **options)

    def wrap(self, owner: object, name: str, wrapper: Callable[..., Any]) -> None:
        function = getattr(owner, name)
        self._stack.callback(setattr, owner, name, function)
        setattr(owner, name, lambda *arguments, **options: wrapper(function, *arguments, **options))


@contextlib.contextmanager
def sparing_files() -> Iterator[None]:
    """Diverts the writes of a block that would replace an existing file. The block can read them back with `open`."""
    with contextlib.ExitStack() as stack:
        substitutes = _Substitutes(stack)
        substitutes.wrap(builtins, "open", substitutes.open)
        substitutes.wrap(io, "open", substitutes.open)
        substitutes.wrap(os, "rename", substitutes.move)
        substitutes.wrap(os, "replace", substitutes.move)

        # These two write their files without Python.
        substitutes.wrap(torch.serialization, "_open_zipfile_writer", substitutes.save)
        if hasattr(library := sys.modules.get("safetensors.torch"), "serialize_file"):
            substitutes.wrap(library, "serialize_file", substitutes.save_tensors)
        stack.callback(substitutes.close)
        yield
