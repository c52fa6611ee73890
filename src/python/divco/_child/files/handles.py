"""The files that the user's code keeps open for writing."""

import contextlib
import fcntl
import gc
import io
import os
import weakref
from collections.abc import Callable, Iterator
from typing import IO, Any, NamedTuple

from divco._core import tensors

_STANDARD_FILES = 3


class Handle(NamedTuple):
    file: IO[Any]
    path: str
    is_text: bool


class Handles:
    """The open files of one worker.

    Attributes:
        data: The stamps of the files that are open for writing, but count as inputs. Nothing could undo their change.
    """

    def __init__(self) -> None:
        self.data: dict[str, str] = {}
        self._earlier = set(_list_written())
        self._opened: dict[int, tuple[weakref.ref[IO[Any]], str, bool]] = {}

    def add(self, file: IO[Any], path: str, is_text: bool) -> None:
        self._opened[id(file)] = (weakref.ref(file), path, is_text)

    def renew(self, opened: IO[Any], path: str) -> IO[Any]:
        """Returns the object that the loop had for a log which it has closed and opened again, or else `opened`.

        A new object would be state that no checkpoint holds.
        """
        for reference, known, _ in list(self._opened.values()):
            old = reference() if known == path else None
            if old is not None and _is_alike(old, opened) and old.closed:
                with opened:
                    _swap(old, os.dup(opened.fileno()))
                return old
        return opened

    def mark_as_text(self, file: object) -> None:
        if known := self._opened.get(id(file)):
            self._opened[id(file)] = (known[0], known[1], True)

    def flush(self) -> list[Handle]:
        """Returns the files that are still open."""
        found = []
        for key, (reference, path, is_text) in list(self._opened.items()):
            if (file := reference()) is None:
                self._opened.pop(key, None)
                continue
            with contextlib.suppress(OSError, ValueError):  # it may be closed
                file.flush()
                found.append(Handle(file, path, is_text))
        return found

    def list_logs(self) -> list[Handle]:
        return [handle for handle in self.flush() if handle.is_text]

    @contextlib.contextmanager
    def muting(self, select: Callable[[str], bool]) -> Iterator[None]:
        """Drops what a block writes to some text files that are open already, such as a log from the setup.

        It leaves other files alone, because the writer of a database or an archive remembers what it has written.
        """
        with contextlib.ExitStack() as stack:
            for file, path, _ in self.list_logs():
                if select(path):
                    stack.callback(_swap, file, os.dup(file.fileno()))
                    _swap(file, tensors.create_memory_file())  # /dev/null would refuse fsync
            yield

    def point(self, handle: Handle) -> None:
        """Makes an open file continue at the end of the real one."""
        file, path = handle.file, os.path.realpath(handle.path)
        flags = fcntl.fcntl(file, fcntl.F_GETFL) & (os.O_ACCMODE | os.O_APPEND)
        with contextlib.suppress(OSError, ValueError):  # a step may have deleted it
            _swap(file, os.open(path, flags))
            file.seek(0, os.SEEK_END)
            self.add(file, path, handle.is_text)

    def list_binary(self, select: Callable[[str], bool]) -> list[str]:
        """Returns some paths that are open or mapped for writing, other than as text files or by TensorBoard."""
        texts = {handle.file.fileno() for handle in self.list_logs()}

        def search() -> list[str]:
            later = [one for one in _list_written() if one not in self._earlier]
            held = [path for number, path in later if number not in texts and "tfevents" not in path]
            return [path for path in held if os.path.isfile(path) and select(path)]

        if not search():
            return []
        gc.collect()  # they may only be garbage
        return search()


def _swap(file: IO[Any], other: int) -> None:
    """Puts another open file below a file object, and closes its number. A closed text file is open afterwards."""
    with contextlib.suppress(OSError, ValueError):  # the user may have detached it
        if file.closed and isinstance(file, io.TextIOWrapper):
            _reopen(file.buffer, os.dup(other))
        file.flush()
        os.dup2(other, file.fileno(), inheritable=False)
    os.close(other)


def _reopen(buffer: Any, number: int) -> None:
    raw = buffer.raw
    name = raw.name
    raw.__init__(number, "r+" if isinstance(buffer, io.BufferedRandom) else "w")
    raw.name = name
    buffer.__init__(raw)


def _is_alike(old: IO[Any], new: IO[Any]) -> bool:
    if not isinstance(old, io.TextIOWrapper) or not isinstance(new, io.TextIOWrapper):
        return False
    return type(old.buffer) is type(new.buffer) and (old.encoding, old.errors) == (new.encoding, new.errors)


def _list_written() -> Iterator[tuple[int, str]]:
    for number in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):
            if number >= _STANDARD_FILES and fcntl.fcntl(number, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY:
                yield number, os.readlink(f"/proc/self/fd/{number}")
