"""Lets divco's own processes survive the signals that Slurm and systemd send to all processes of a job.

The server needs its children to save the last step. But SIG_IGN would also reach the user's processes, and a
`multiprocessing.Pool` could then never end its workers.
"""

import contextlib
import functools
import os
import signal
import threading
from collections.abc import Iterator

_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)
_forking = threading.local()


def ignore_here() -> None:
    """Ignores the signals in this process, but not in the processes that it starts."""
    _watch_forks()
    for number in _SIGNALS:
        signal.signal(number, _ignore)
        signal.siginterrupt(number, False)


def ignore_if_passed_on() -> None:
    """Calls `ignore_here` in a fork that `passing_on` has surrounded. A DataLoader worker has replaced SIGTERM."""
    if signal.getsignal(signal.SIGUSR2) is signal.SIG_IGN:
        ignore_here()


@contextlib.contextmanager
def passing_on() -> Iterator[None]:
    """Lets a fork or a new program inherit the ignored signals. The program must call `ignore_here` itself."""
    ignored = _list_ignored()
    for number in ignored:
        signal.signal(number, signal.SIG_IGN)
    try:
        yield
    finally:
        for number in ignored:
            signal.signal(number, _ignore)
            signal.siginterrupt(number, False)


def _ignore(*_: object) -> None:
    pass


def _list_ignored() -> list[signal.Signals]:
    return [number for number in _SIGNALS if signal.getsignal(number) is _ignore]


@functools.cache
def _watch_forks() -> None:
    os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_restore_defaults)


def _block() -> None:
    """A signal must wait until the new process has its default handlers."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)


def _unblock() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _restore_defaults() -> None:
    for number in _list_ignored():
        signal.signal(number, signal.SIG_DFL)
    _unblock()
