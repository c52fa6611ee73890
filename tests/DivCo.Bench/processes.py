"""Finds the processes of a command that a benchmark has started."""

import contextlib
import pathlib


def list_descendants(id):
    """Returns the id of a process, and those of all processes below it."""
    found = [id]
    for parent in found:
        for file in pathlib.Path(f"/proc/{parent}/task").glob("*/children"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has just ended
                found += map(int, file.read_text().split())
    return found
