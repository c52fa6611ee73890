"""Lets the server end a hang without killing the child, which can then name the line: see ChildMonitor.cs."""

import faulthandler
import signal
import sys

from divco._core.replacing import Replacing

_is_allowed = False


class Interruption(BaseException):
    """Raised in code that hangs. Like KeyboardInterrupt, it passes `except Exception`.

    Attributes:
        rows: The rows that the child has waited for. None if it hung elsewhere.
    """

    rows: str | None = None


def listen() -> None:
    """Handles the server's signal from now on. The stack appears in the log even if native code hangs."""
    signal.signal(signal.SIGURG, _interrupt)
    faulthandler.register(signal.SIGURG, chain=True)


def allowed() -> Replacing:
    """Marks a block that may fail at any point. Elsewhere, an exception could leave the state half restored."""
    return Replacing(sys.modules[__name__], _is_allowed=True)


def _interrupt(*_: object) -> None:
    if _is_allowed:
        raise Interruption
