"""Leaves the user's files as one run of their script would, although steps run again after a failure."""

import contextlib
import functools
import os
import shutil
from collections.abc import Callable
from typing import Any
from unittest import mock

from divco._child.files import journal, opening, sparing
from divco._child.files.block import locate
from divco._child.files.sparing import Setup, sparing_files
from divco._child.files.step_record import StepRecord

_REPEATED_CHANGES = (
    *((os, name, FileNotFoundError, 0) for name in ("remove", "unlink", "rmdir", "rename", "replace")),
    (shutil, "rmtree", FileNotFoundError, 0),
    (os, "mkdir", FileExistsError, 0),
    (os, "link", FileExistsError, 1),
    (os, "symlink", FileExistsError, 1),
)
"""Each function with the error of its second call, and the position of the path that its first call has changed."""


class StepFiles:
    """What the real steps do to files. Call `begin` before each, and `end` once it counts.

    Args:
        is_exact: False if a step may write something else the second time. Its writes then stay.
    """

    def __init__(self, setup: Setup, shard: int, is_exact: bool):
        self._setup = setup
        self._shard = shard
        self._is_exact = is_exact
        self._record: StepRecord | None = None
        self.step = 0
        """The step that runs now, also in an extra call."""
        self._done = 0
        """The number of steps whose writes have reached the files, in any process."""
        self._repeating: contextlib.ExitStack | None = None
        self._forgiving: contextlib.ExitStack | None = None

    def count_in(self, file: int) -> None:
        """Takes the file in which all processes of this trial count their steps."""
        self._record = StepRecord(file, self._shard)
        self._done = self._record.count_steps()
        self._begin_forgiving()

    def resume(self) -> None:
        """Call it before a checkpoint is loaded."""
        self._setup.undo()
        self._begin_forgiving()

    def begin(self, step: int) -> None:
        self.step = step
        if step < self._done and self._is_exact:
            self._setup.undo()
            if self._repeating is None:
                self._repeating = contextlib.ExitStack()
                self._repeating.enter_context(sparing_files(journal.REPEAT, keeps_new=True))
        else:
            self._setup.accept()
            self._stop_repeating()
            sparing.watch_paths()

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
        paths = sparing.take_watched_paths()
        if self._record:
            self._done = step + 1
            self._record.add_step(step, paths)

    def _begin_forgiving(self) -> None:
        if self._forgiving or not self._done:
            return
        self._forgiving = contextlib.ExitStack()
        for owner, name, error, position in _REPEATED_CHANGES:
            forgiving = self._forgive(getattr(owner, name), error, position)
            self._forgiving.enter_context(mock.patch.object(owner, name, forgiving))

    def _stop_repeating(self) -> None:
        if self._repeating:
            self._repeating.close()
            self._repeating = None

    def _forgive(self, function: Callable[..., None], error: type[OSError], position: int) -> Callable[..., None]:
        """Lets a call succeed if it did so when its step first ended. The user's code may rely on any other error."""

        @functools.wraps(function)
        def change(*arguments: Any, **options: Any) -> None:
            try:
                function(*arguments, **options)
            except error:
                paths = map(locate, arguments[position : position + 1])
                if not any(self._record and self._record.has_changed(self.step, path) for path in paths):
                    raise

        return change
