"""The files that the user's code keeps open for writing."""

import contextlib
import fcntl
import gc
import os
import weakref
from collections.abc import Callable, Iterator
from typing import IO, Any, NamedTuple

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

    def mark_as_text(self, file: object) -> None:
        if known := self._opened.get(id(file)):
            self._opened[id(file)] = (known[0], known[1], True)

    def flush(self) -> list[Handle]:
        """Returns the files that are still open."""
        found = []
        for key, (reference, path, is_text) in list(self._opened.items()):
            file = reference()
            with contextlib.suppress(OSError, ValueError):  # it may be closed
                if file is not None:
                    file.flush()
                    found.append(Handle(file, path, is_text))
                    continue
            self._opened.pop(key, None)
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
                    _swap(file, os.open(os.devnull, os.O_RDWR))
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
    """Puts another open file below a file object, and closes its number."""
    with contextlib.suppress(OSError, ValueError):  # the user may have closed it
        file.flush()
        os.dup2(other, file.fileno(), inheritable=False)
    os.close(other)


def _list_written() -> Iterator[tuple[int, str]]:
    for number in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):
            if number >= _STANDARD_FILES and fcntl.fcntl(number, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY:
                yield number, os.readlink(f"/proc/self/fd/{number}")
