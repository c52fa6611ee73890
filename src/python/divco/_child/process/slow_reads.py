"""Names a row that takes long to load, while the child still waits for it."""

import contextlib
import dataclasses
import signal
import threading
import time
from collections.abc import Callable, Iterator

from divco._child.process import interruption, user_warnings

SLOW_SECONDS = 10
FORK_ADVICE = (
    "A DataLoader worker is a fork, which lacks the Dataset's threads, such as those of an open cv2.VideoCapture. "
    "If it hangs, open such decoders in __getitem__, or give the DataLoader num_workers=0"
)
_MOST_NAMED = 3


@dataclasses.dataclass(eq=False)
class _Wait:
    describe: Callable[[], str]
    is_forked: bool


_current: _Wait | None = None


@contextlib.contextmanager
def waiting(describe: Callable[[], str], is_forked: bool) -> Iterator[None]:
    """Marks a wait for rows, which the server may interrupt. Any thread may call `describe` for the present row."""
    global _current
    outer = _current
    _current = _Wait(describe, is_forked)
    try:
        with interruption.allowed():
            yield
    except interruption.Interruption as hang:
        hang.rows = describe()
        raise
    finally:
        _current = outer


class Watch:
    """Counts the seconds of a row. It counts calls, so the time in which the process is suspended doesn't count."""

    def __init__(self) -> None:
        self._wait: _Wait | None = None
        self._rows = ""
        self._seconds = 0
        self.named: set[str] = set()

    def look(self) -> None:
        """Call it once a second."""
        wait = _current
        if wait is None or wait is not self._wait:
            self._wait = wait
            self._rows = ""
            return
        rows = wait.describe()
        self._seconds = self._seconds + 1 if rows == self._rows else 0
        self._rows = rows
        if self._seconds == SLOW_SECONDS and rows not in self.named:
            self.named.add(rows)
            advice = f". {FORK_ADVICE}" if wait.is_forked else ""
            user_warnings.alert(f"has waited more than {SLOW_SECONDS} s for {rows}{advice}")


def start() -> None:
    """Watches all later waits of this process. It takes a thread, because the child may hang in native code."""
    threading.Thread(target=_watch, name="slow reads", daemon=True).start()


def _watch() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # they must wake the main thread
    watch = Watch()
    while len(watch.named) < _MOST_NAMED:
        time.sleep(1)
        with contextlib.suppress(Exception):  # the wait may have just ended
            watch.look()
