"""Points open files at other files on disk, without the user's code noticing."""

import contextlib
import fcntl
import gc
import io
import os
import weakref
from collections.abc import Callable, Iterator
from typing import IO, Any

_STANDARD_FILES = 3

_texts: dict[tuple[int, int], list[weakref.ref[io.TextIOWrapper]]] = {}
"""The text files for each number and inode. Finding them takes a search of all objects."""

copies: set[str] = set()
"""The names in /proc of the private copies that stand in for the user's files."""


def point(file: IO[Any], path: str) -> None:
    """Makes an open file append to a path, unless it's that file already."""
    with contextlib.suppress(OSError, ValueError):  # it may be closed
        file.flush()
        if not os.path.lexists(path) or not os.path.samestat(os.fstat(file.fileno()), os.stat(path)):
            os.makedirs(os.path.dirname(path), exist_ok=True)
            other = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o666)
            os.dup2(other, file.fileno(), inheritable=False)
            os.close(other)


@contextlib.contextmanager
def muting_logs(is_users: Callable[[str], bool]) -> Iterator[None]:
    """Drops what a block writes to the text files that are open already, such as a log from the setup.

    It leaves other files alone, because the writer of a database or an archive remembers what it has written.
    """
    with contextlib.ExitStack() as stack:
        for file in _list_logs(is_users):
            with contextlib.suppress(OSError, ValueError):
                file.flush()
                number = file.fileno()
                original = os.dup(number)
                stack.callback(_restore, file, original)
                with open(os.devnull, "wb") as nothing:
                    os.dup2(nothing.fileno(), number, inheritable=False)
        yield


def _restore(file: IO[Any], original: int) -> None:
    with contextlib.suppress(OSError, ValueError):  # the block may have closed it
        file.flush()
        os.dup2(original, file.fileno(), inheritable=False)
    os.close(original)


def _list_logs(is_users: Callable[[str], bool]) -> list[io.TextIOWrapper]:
    keys = []
    for number in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):
            path = os.readlink(f"/proc/self/fd/{number}")
            is_written = fcntl.fcntl(number, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY
            is_log = path in copies or (os.path.isfile(path) and is_users(path))
            if number >= _STANDARD_FILES and is_written and is_log:
                keys.append((number, os.fstat(number).st_ino))

    if any(key not in _texts or not all(_is_plain(one()) for one in _texts[key]) for key in keys):
        found = [one for one in gc.get_objects() if type(one) is io.TextIOWrapper and _is_plain(one)]
        _texts.clear()
        _texts.update({key: [weakref.ref(one) for one in found if one.fileno() == key[0]] for key in keys})
    return [file for key in keys for reference in _texts[key] if (file := reference())]


def _is_plain(file: Any) -> bool:
    with contextlib.suppress(ValueError, AttributeError):  # it may be detached, or have no file on disk
        is_buffered = type(file.buffer) in (io.BufferedWriter, io.BufferedRandom)
        return is_buffered and type(file.buffer.raw) is io.FileIO and not file.closed
    return False
