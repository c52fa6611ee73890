"""Passes on some events of Python's audit hook, such as the opening of a file.

Python calls each hook for every event, even for `id()`, and so for each hash of a tensor. So a process gets only one.
"""

import sys
import threading
from collections.abc import Callable, Iterable
from typing import Any

from divco._core.replacing import Replacing

Listener = Callable[[str, tuple[Any, ...]], None]

_listeners: dict[str, list[Listener]] = {}


class _Thread(threading.local):
    is_paused = False


thread = _Thread()


def pausing() -> Replacing:
    """Surrounds divco's own use of the user's files, which nothing notes or diverts."""
    return Replacing(thread, is_paused=True)


def listen(events: Iterable[str], listener: Listener) -> None:
    """Calls `listener` before each of these events, for the rest of the process. A repeated call changes nothing."""
    if not _listeners:
        sys.addaudithook(_create_hook(_listeners, thread))
    for event in events:
        known = _listeners.setdefault(event, [])
        if listener not in known:
            known.append(listener)


def _create_hook(listeners: dict[str, list[Listener]], thread: _Thread) -> Listener:
    """Python also calls the hook while it shuts down, when all global variables are None."""

    def hook(event: str, arguments: tuple[Any, ...]) -> None:
        if event in listeners and not thread.is_paused:
            for listener in listeners[event]:
                listener(event, arguments)

    return hook
