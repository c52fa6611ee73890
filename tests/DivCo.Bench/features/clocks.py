"""Runs the programs of the benchmark, and reads the processor time of all processes that they start."""

import contextlib
import ctypes
import dataclasses
import os
import pathlib
import resource
import socket
import subprocess
import sys
import threading
import time
import uuid

from programs.marks import ADDRESS

_SET_CHILD_SUBREAPER = 36
_ORPHAN_SECONDS = 5
_NAME_BYTES = 200

_SOCKET = f"divco-bench-{uuid.uuid4().hex}"
"""All commands get the same one, because a sweep only resumes if the variables that it reads are unchanged."""


@dataclasses.dataclass(frozen=True)
class Timing:
    """The processor seconds of a command, and those at each of its marks, counted from its start."""

    seconds: float
    marks: list[tuple[str, float]]

    def list_times(self, mark: str) -> list[float]:
        return [seconds for name, seconds in self.marks if name == mark]

    def between(self, first: str, last: str) -> float:
        """An audit repeats a step before the real one, so the last mark of a name counts."""
        return self.list_times(last)[-1] - self.list_times(first)[-1]

    def of(self, block: str) -> float:
        """Returns the time of a block in `marks.timing`."""
        return self.between(f"begin {block}", f"end {block}")


def adopt_orphans() -> None:
    """Makes this process the parent of all orphans below it, so that their time counts."""
    ctypes.CDLL(None).prctl(_SET_CHILD_SUBREAPER, 1)


def run_python(*arguments: object) -> Timing:
    return run(sys.executable, *arguments)


def run(*command: object) -> Timing:
    """Runs a command until all its processes have ended. The time includes a server that runs meanwhile."""
    marks: list[tuple[str, float]] = []
    others = set(list_descendants(os.getpid()))
    start = read_seconds()
    with socket.create_server(f"\0{_SOCKET}", family=socket.AF_UNIX) as listener:
        noting = threading.Thread(target=_note_marks, args=[listener, marks, start], daemon=True)
        noting.start()
        ended = subprocess.run(
            list(map(str, command)),
            env=os.environ | {ADDRESS: _SOCKET},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        listener.shutdown(socket.SHUT_RDWR)
        noting.join()
    if ended.returncode:
        sys.exit(f"{ended.args} has failed:\n{ended.stdout}{ended.stderr}")
    reap_orphans(others)
    return Timing(read_seconds() - start, marks)


def reap_orphans(others: set[int]) -> None:
    deadline = time.monotonic() + _ORPHAN_SECONDS
    while (orphans := set(list_descendants(os.getpid())) - others) and time.monotonic() < deadline:
        for orphan in orphans:
            with contextlib.suppress(ChildProcessError):
                os.waitpid(orphan, os.WNOHANG)
        time.sleep(0.05)


def read_seconds() -> float:
    """Returns the processor time of all processes below this one, running or ended."""
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    seconds = ended.ru_utime + ended.ru_stime
    for process in list_descendants(os.getpid())[1:]:
        with contextlib.suppress(OSError):  # it has just ended
            fields = pathlib.Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
            children = sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK")
            seconds += children + time.clock_gettime(_find_clock(process))
    return seconds


def list_descendants(id: int) -> list[int]:
    """Returns the id of a process, and those of all processes below it."""
    found = [id]
    for parent in found:
        with contextlib.suppress(FileNotFoundError):  # the process has just ended
            for thread in os.listdir(f"/proc/{parent}/task"):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    found += map(int, pathlib.Path(f"/proc/{parent}/task/{thread}/children").read_text().split())
    return list(dict.fromkeys(found))


def _note_marks(listener: socket.socket, marks: list[tuple[str, float]], start: float) -> None:
    with contextlib.suppress(OSError):  # the command has ended
        while True:
            with listener.accept()[0] as connection:
                marks.append((connection.recv(_NAME_BYTES).decode(), read_seconds() - start))


def _find_clock(process: int) -> int:
    """Python lacks clock_getcpuclockid. The times in /proc are too coarse."""
    return ~process << 3 | 2
