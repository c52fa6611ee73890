"""Leaves the user's files as one run of their script would, although steps run again after a failure."""

import contextlib
import functools
import os
import shutil
from collections.abc import Callable
from typing import Any
from unittest import mock

from divco._child.files import journal, opening
from divco._child.files.sparing import Setup, sparing_files

_COUNT_BYTES = 8


class StepFiles:
    """What the real steps do to files. Call `begin` before each, and `end` once it counts.

    Args:
        is_exact: False if a step may write something else the second time. Its writes then stay.
    """

    def __init__(self, setup: Setup, shard: int, is_exact: bool):
        self._setup = setup
        self._offset = shard * _COUNT_BYTES
        self._is_exact = is_exact
        self._count_file: int | None = None
        self._done = 0
        """The number of steps whose writes have reached the files, in any process."""
        self._repeating: contextlib.ExitStack | None = None
        self._forgiving: contextlib.ExitStack | None = None

    def count_in(self, file: int) -> None:
        """Takes the file in which all processes of this trial count their steps."""
        self._count_file = os.dup(file)
        self._done = int.from_bytes(os.pread(file, _COUNT_BYTES, self._offset), "little")
        self._forgive()

    def resume(self) -> None:
        """Call it before a checkpoint is loaded."""
        self._setup.undo()
        self._forgive()

    def begin(self, step: int) -> None:
        if step < self._done and self._is_exact:
            self._setup.undo()
            if self._repeating is None:
                self._repeating = contextlib.ExitStack()
                self._repeating.enter_context(sparing_files(journal.REPEAT, keeps_new=True))
        else:
            self._setup.accept()
            self._stop_repeating()

    def end(self, step: int) -> None:
        """Flushes the user's open files, because nothing closes them when a worker ends."""
        if step + 1 == self._done:
            self._stop_repeating()
        if step < self._done:
            return
        opening.flush_all()
        if self._forgiving:
            self._forgiving.close()
            self._forgiving = None
        if self._count_file is not None:
            self._done = step + 1
            with contextlib.suppress(OSError):  # a lower count only repeats some lines
                os.pwrite(self._count_file, self._done.to_bytes(_COUNT_BYTES, "little"), self._offset)

    def _stop_repeating(self) -> None:
        if self._repeating:
            self._repeating.close()
            self._repeating = None

    def _forgive(self) -> None:
        """Lets the steps up to the one that has failed delete, create and move what they already have."""
        if self._forgiving or not self._done:
            return
        self._forgiving = contextlib.ExitStack()
        for owner, name, error, target in _REPEATED_CHANGES:
            forgiving = _forgiving(getattr(owner, name), error, target)
            self._forgiving.enter_context(mock.patch.object(owner, name, forgiving))


_REPEATED_CHANGES = (
    *((os, name, FileNotFoundError, None) for name in ("remove", "unlink", "rmdir")),
    *((os, name, FileExistsError, None) for name in ("mkdir", "symlink")),
    *((os, name, FileNotFoundError, 1) for name in ("rename", "replace")),
    (shutil, "rmtree", FileNotFoundError, None),
)
"""Each function with the error of its second call, and the position of a path that the first call has created.

`os.link` is missing, because processes use its error to choose one among them.
"""


def _forgiving(function: Callable[..., None], error: type[OSError], target: int | None) -> Callable[..., None]:
    process = os.getpid()  # a fork, such as a DataLoader worker, outlasts the repeated steps

    @functools.wraps(function)
    def change(*arguments: Any, **options: Any) -> None:
        try:
            function(*arguments, **options)
        except error:
            is_done = target is None or any(map(os.path.lexists, arguments[target:]))
            if not is_done or os.getpid() != process:
                raise

    return change
