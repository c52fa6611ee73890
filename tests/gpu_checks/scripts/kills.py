"""Kills a training's process once, and finds out where the next one has resumed."""

import ctypes
import json
import os
import pathlib
import re
import signal
import time

VARIABLE = "GPU_KILLS_ONCE"
MARK = "killed"

CHECKPOINT_EVERY = 10
KILL_AT = 25
SECONDS_FOR_CHECKPOINT = 1
"""The checkpoint before the kill is written in the background."""


def kill_once(step: int) -> None:
    """Call this in each step. If the variable is set, it kills the first process that reaches KILL_AT."""
    if step != KILL_AT or VARIABLE not in os.environ:
        return
    # Only one process can create the mark. It bypasses Python, because a resume undoes the step's writes.
    if ctypes.CDLL(None).symlink(b"%d" % os.getpid(), MARK.encode()) == 0:
        time.sleep(SECONDS_FOR_CHECKPOINT)
        os.kill(os.getpid(), signal.SIGKILL)


def find_resumed_step() -> int:
    """Returns the step from which a trial has gone on. Raises an error if none was killed and has resumed."""
    if not os.path.lexists(MARK):
        raise RuntimeError("no process was killed")
    [summary] = pathlib.Path("results").glob("*/sweep.json")
    starts = [trial["start"] for trial in json.loads(summary.read_text())["status"]["trials"]]
    if not (resume := re.search(r"checkpoint step-(\d+)", " ".join(starts))):
        raise RuntimeError(f"no trial has resumed from a checkpoint: {starts}")
    return int(resume[1])
