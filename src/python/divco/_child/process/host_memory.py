"""The main memory of a child and its loaders."""

import collections
import contextlib
import ctypes
import os
import pathlib
import re

_LIBC = ctypes.CDLL(None)
_SIZE = re.compile(r"^(\w+):\s+(\d+) kB$", re.MULTILINE)


def release() -> None:
    """Returns freed memory to the kernel. With the program's settings, malloc would keep it for ever."""
    _LIBC.malloc_trim(0)


def measure_inherited() -> int:
    """Returns the bytes of the fork server, which all children share."""
    return _read_sizes(os.getppid(), "status")["RssAnon"]


def measure_own(family: list[int]) -> int:
    """Returns the bytes that a child and its forks add to those of the fork server."""
    sizes = [_read_sizes(process, "smaps_rollup") for process in family]  # the kernel walks all pages for this
    shared = max(one["Anonymous"] - one["Private_Dirty"] for one in sizes)
    return sum(one["Private_Dirty"] for one in sizes) + max(0, shared - measure_inherited())


def _read_sizes(process: int, file: str) -> collections.Counter[str]:
    """Returns zeros for a process that has ended, and in a sandbox that hides these numbers."""
    sizes: collections.Counter[str] = collections.Counter()
    with contextlib.suppress(OSError):
        for name, kilobytes in _SIZE.findall(pathlib.Path(f"/proc/{process}/{file}").read_text(errors="replace")):
            sizes[name] = 1024 * int(kilobytes)
    return sizes
