"""Lets a long call show the server that it doesn't hang."""

import os
import threading
from collections.abc import Callable

_listeners: dict[tuple[int, int], Callable[[], None]] = {}
"""By process and thread. Empty unless this process is a server's child."""


def listen(listener: Callable[[], None]) -> None:
    """Passes on the reports of the calling thread, which must be the one that answers the server."""
    _listeners[_identify_thread()] = listener


def report() -> None:
    """Restarts the time limit for hangs. Does nothing in other threads, and in the workers of a DataLoader."""
    if listener := _listeners.get(_identify_thread()):
        listener()


def _identify_thread() -> tuple[int, int]:
    return os.getpid(), threading.get_ident()
