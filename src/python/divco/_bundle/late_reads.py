"""Notes the files that a loop's own functions open during the training, such as those of a validation."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from typing import Any

from divco._bundle import digests
from divco._bundle.sources import is_own
from divco._core import audit_events

_MOST_FILES = 256
_WRITING = os.O_WRONLY | os.O_RDWR | os.O_CREAT

_watching: list[LateReads] = []


class LateReads:
    """The files that were there before this process, and that it has only read."""

    def __init__(self) -> None:
        self._began = time.time()
        self._opened: dict[Any, None] = {}
        self._digests: dict[str, str] = {}

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        audit_events.listen(["open"], _forward)
        _watching.append(self)
        try:
            yield
        finally:
            _watching.pop()

    def list_digests(self) -> dict[str, str | None]:
        """Returns a digest by each absolute path. None for a file that has changed since, such as a log."""
        found: dict[str, str | None] = {}
        for path in map(os.path.abspath, map(os.fsdecode, list(self._opened))):
            is_data = path.isprintable() and is_own(path) and not path.endswith((".py", ".pyc"))
            if is_data and os.path.isfile(path) and not path.startswith(("/dev/", "/etc/", "/proc/", "/sys/")):
                with contextlib.suppress(OSError):
                    found[path] = self._hash(path) if os.path.getmtime(path) < self._began else None
        return found

    def note(self, file: Any, flags: int) -> None:
        if len(self._opened) < _MOST_FILES and not flags & _WRITING and not isinstance(file, int):
            name = os.fsdecode(file)
            if not name.endswith((".py", ".pyc")):
                self._opened[name] = None

    def _hash(self, path: str) -> str:
        if path not in self._digests:
            self._digests[path] = digests.sample_file(path)
        return self._digests[path]


def _forward(_: str, arguments: tuple[Any, ...]) -> None:
    if _watching:
        _watching[-1].note(arguments[0], arguments[2])
