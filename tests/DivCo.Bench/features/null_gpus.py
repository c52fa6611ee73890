"""The rows for the host's time in a step on null GPUs. They are a part of the tables of step_cost."""

import pathlib
import subprocess
import sys
from collections.abc import Iterator

from rows import Row

_STEP_COST = pathlib.Path(__file__).resolve().parents[1] / "step_cost/measure.py"


def time_one() -> Iterator[Row]:
    return _time_host("one-gpu", "one null GPU", "script")


def time_four() -> Iterator[Row]:
    return _time_host("four-gpus", "four null GPUs", "DDP")


def _time_host(part: str, place: str, peer: str) -> Iterator[Row]:
    table = subprocess.check_output([sys.executable, _STEP_COST, "--only", part, "--rounds", "1"], text=True)
    header, _, *lines = (line.strip("| ").split(" | ") for line in table.strip().splitlines())
    for line in lines:
        cells = dict(zip(header, line))
        ours, theirs = (float(cells[f"host time, {side}"]) / 1000 for side in ("ms", peer))
        yield Row(f"the host's time for a step on {place}: {line[0]}", "Python", ours, peer, theirs)
