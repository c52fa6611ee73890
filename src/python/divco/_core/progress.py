"""Lets a long call show the server that it doesn't hang."""

from collections.abc import Callable

listener: Callable[[], None] | None = None
"""None unless this process is a server's child."""


def report() -> None:
    """Restarts the time limit for hangs. Only the thread that answers the server may call it."""
    if listener:
        listener()
