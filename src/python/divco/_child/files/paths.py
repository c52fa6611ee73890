"""Questions about paths: which ones are the user's, and what they hold."""

import hashlib
import os
import re
import stat
import tempfile
from collections.abc import Container, Iterator
from typing import Any

from divco._bundle.sources import is_own
from divco._child.process import scratch

STORE = ".divco-files"

_OTHER_FILES = re.compile(rf"^/(dev|proc|sys)/|/(__pycache__|{re.escape(STORE)}|divco-(view|stored)-\w+)(/|$)|\.lock$")
_SAMPLES = 16
_SAMPLE_BYTES = 4096

temporary: set[str] = set()
"""The paths that the module `tempfile` has chosen in the temporary folder. Libraries remember those."""


def resolve(file: Any, folder: int | None = None, follows: bool = True) -> str:
    """Returns the absolute path of a name in an open folder, without links. Empty for anything but a name.

    Args:
        follows: False for the path of a link itself.
    """
    name = os.fsdecode(file) if isinstance(file, (str, bytes, os.PathLike)) else ""
    if not name or "\0" in name or name.startswith(("/dev/", "/proc/")):
        return ""
    if folder not in (None, -1):
        name = os.path.join(f"/proc/self/fd/{folder}", name)
    parent, last = os.path.split(name.rstrip("/") or "/")
    return os.path.realpath(name) if follows else os.path.normpath(os.path.join(os.path.realpath(parent), last))


def is_users(path: str, project: str) -> bool:
    """Returns True for a path of the user that has a file, a folder, a link or nothing."""
    if not path or _OTHER_FILES.search(path) or scratch.holds(path) or not is_own(os.path.dirname(path)):
        return False
    is_hidden = "/." in path and not is_within(path, project)  # libraries keep their caches there
    if is_hidden or (temporary and is_below_any(path, temporary)):
        return False
    return not os.path.exists(path) or os.path.isfile(path) or os.path.isdir(path)


def note_temporary(path: str) -> None:
    if os.path.dirname(path) == os.path.realpath(tempfile.gettempdir()):
        temporary.add(path)


def stamp(path: str) -> str:
    """Returns a text that changes with each write to a file. Empty if the path has nothing."""
    try:
        status = os.lstat(path)
    except OSError:
        return ""
    return f"folder {status.st_ino}" if stat.S_ISDIR(status.st_mode) else f"{status.st_size} {status.st_mtime_ns}"


def fingerprint(path: str) -> str | None:
    """Returns a digest of a file's size and of samples from its start to its end. None for anything but a file."""
    try:
        with open(path, "rb", buffering=0) as file:
            size = os.fstat(file.fileno()).st_size
            starts = [*range(0, size, max(_SAMPLE_BYTES, size // _SAMPLES)), max(0, size - _SAMPLE_BYTES)]
            samples = [os.pread(file.fileno(), _SAMPLE_BYTES, start) for start in starts]
    except OSError:
        return None
    return digest(b"".join([b"%d " % size, *samples]))


def digest(text: str | bytes) -> str:
    return hashlib.blake2b(os.fsencode(text), digest_size=16).hexdigest()


def is_folder(path: str) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def is_within(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder}/")


def is_below_any(path: str, folders: Container[str]) -> bool:
    return any(one in folders for one in list_upwards(path))


def list_upwards(path: str) -> Iterator[str]:
    """Yields a path and its parents, without the root."""
    while path not in ("/", ""):
        yield path
        path = os.path.dirname(path)


def list_below(path: str) -> Iterator[str]:
    """Yields all paths in a folder, each folder before its content. Follows no link."""
    for parent, folders, files in os.walk(path) if is_folder(path) else ():
        yield from (os.path.join(parent, name) for name in (*folders, *files))
