"""Lets the DataLoader workers, which are forks of a child, read what the child alone would read."""

import collections
import contextlib
import fcntl
import functools
import gc
import multiprocessing.pool
import os
import pathlib
import stat
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from typing import Any

_STANDARD_FILES = 3
_KEPT_FLAGS = os.O_ACCMODE | os.O_APPEND | os.O_DIRECT | os.O_NONBLOCK
_POOLS: tuple[type, ...] = (multiprocessing.pool.Pool, ProcessPoolExecutor, ThreadPoolExecutor)

_forking = threading.local()


@contextlib.contextmanager
def separating_files() -> Iterator[None]:
    """Gives each fork of a block its own position in each open file. Otherwise, their reads would disturb another."""
    _watch_forks()
    _forking.separates = True
    try:
        yield
    finally:
        _forking.separates = False


@functools.cache
def _watch_forks() -> None:
    def note_offsets() -> None:  # before the fork, because this process may read on at once
        _forking.offsets = _list_offsets() if getattr(_forking, "separates", False) else {}

    def reopen_files() -> None:
        _forking.separates = False
        for file, offset in _forking.offsets.items():
            _reopen(file, offset)

    os.register_at_fork(before=note_offsets, after_in_child=reopen_files)


def renew_pools() -> None:
    """Gives each inherited pool workers of its own. A fork has lost the pool's threads, and shares its queues."""
    kinds = list(_POOLS)
    for kind in kinds:
        kinds.extend(kind.__subclasses__())
    for referrer in gc.get_referrers(*kinds):
        if issubclass(type(referrer), _POOLS):
            _renew(referrer)


def _renew(pool: Any) -> None:
    own = vars(pool)
    if isinstance(pool, multiprocessing.pool.Pool):
        if own.get("_state") == multiprocessing.pool.RUN:
            names = ["_processes", "_initializer", "_initargs", "_maxtasksperchild", "_ctx"]
            multiprocessing.pool.Pool.__init__(pool, *(own[name] for name in names))
    elif isinstance(pool, ProcessPoolExecutor):
        if own.get("_shutdown_thread") is False:
            names = ["_max_workers", "_mp_context", "_initializer", "_initargs"]
            ProcessPoolExecutor.__init__(pool, *(own[name] for name in names))
    else:
        unused = vars(ThreadPoolExecutor())
        own.update({name: unused[name] for name in ("_work_queue", "_idle_semaphore", "_threads")})


def _list_offsets() -> dict[int, int]:
    """Returns the position in each readable file. Those that are only written, such as logs, must stay shared."""
    offsets = {}
    for file in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):  # the list has its own file, which is closed by now
            is_readable = fcntl.fcntl(file, fcntl.F_GETFL) & os.O_ACCMODE != os.O_WRONLY
            mode = os.fstat(file).st_mode
            if file >= _STANDARD_FILES and is_readable and (stat.S_ISREG(mode) or stat.S_ISBLK(mode)):
                offsets[file] = os.lseek(file, 0, os.SEEK_CUR)
    return offsets


def _reopen(file: int, offset: int) -> None:
    """The link in /proc also leads to a file that was deleted or replaced."""
    link = f"/proc/self/fd/{file}"
    try:
        own = os.open(link, fcntl.fcntl(file, fcntl.F_GETFL) & _KEPT_FLAGS)
        os.lseek(own, offset, os.SEEK_SET)
        os.dup2(own, file, inheritable=os.get_inheritable(file))
        os.close(own)
    except OSError as error:
        print(
            f"warning: all loaders share one position in {os.path.realpath(link)}, which can't be opened again: "
            f"{error.strerror}. If the Dataset reads this file, use os.pread",
            file=sys.stderr,
        )


def list_family(process: int) -> list[int]:
    """Returns a process and its descendants. They have no group of their own, so that they end with the child's."""
    if process == os.getpid() and not _has_forks():
        return [process]  # a machine may have thousands of processes
    children = collections.defaultdict(list)
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError):  # it has just ended
            status = pathlib.Path(f"/proc/{name}/stat").read_bytes()
            parent = status.rpartition(b")")[2].split()[1]
            children[int(parent)].append(int(name))
    family = [process]
    for member in family:
        family.extend(children.pop(member, []))
    return family


def _has_forks() -> bool:
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True
