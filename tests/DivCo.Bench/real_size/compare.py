"""Trains steps of real sizes on a null GPU, in `divco run` and in eager PyTorch. Prints a line of JSON for each.

PYTHONPATH=src/python tests/null-gpu/run "$DIVCO_TEST_CUDA_PYTHON" tests/DivCo.Bench/real_size/compare.py [CASE ...]
"""

import argparse
import collections
import json
import os
import pathlib
import subprocess
import sys
import tempfile

from cases import CASES
from divco._program import find_program
from estimate import estimate_seconds

HERE = pathlib.Path(__file__).resolve().parent
LIBRARY = HERE.parents[2] / "artifacts" / "libmeter.so"
PATIENCE_SECONDS = 900
SHOWN_OPERATORS = 8


def build_meter():
    source = HERE / "meter.cpp"
    if LIBRARY.exists() and LIBRARY.stat().st_mtime > source.stat().st_mtime:
        return
    LIBRARY.parent.mkdir(exist_ok=True)
    libtorch = os.environ["DIVCO_LIBTORCH"]

    # Without NDEBUG, a RecordFunction has other fields than in libtorch.
    options = ["-std=c++17", "-DNDEBUG", "-shared", "-fPIC", "-isystem", f"{libtorch}/include"]
    libraries = [f"-L{libtorch}/lib", "-ltorch_cpu", "-lc10"]
    subprocess.run(["g++", *options, source, *libraries, "-o", LIBRARY], check=True, timeout=PATIENCE_SECONDS)


def create_command(name, gpus=1):
    """Each GPU has one shard, with the rows of the case."""
    case = CASES[name]
    trial = {
        "module": f"{HERE}/meter.py:create_loop",
        "arguments": {"name": name, "gpus": gpus},
        "batch_size": gpus * case.rows,
        "shards": {"data": gpus},
        "steps": case.steps,
        "checkpoint": {"every": case.steps},
    }
    spec = {"resources": {"workers": gpus}, "trial": trial}
    sweep = {"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": name}, "spec": spec}
    return [find_program(), "run", json.dumps(sweep)]


def run(command, gpus=1):
    """Runs a training on A100s, and returns the lines of the first one's meter."""
    with tempfile.TemporaryDirectory() as folder:
        log = pathlib.Path(folder, "meter.jsonl")
        variables = os.environ | {
            "NULLGPU_COUNT": str(gpus),
            "NULLGPU_SM": "80",
            "METER_LIBRARY": str(LIBRARY),
            "METER_LOG": str(log),
            "DIVCO_CACHE": f"{folder}/cache",
            "DIVCO_TRUSTED_CODE": f"{folder}/steps",
            "DIVCO_PYTHON": sys.executable,
            "PYTHONPATH": str(HERE.parents[2] / "src" / "python"),
        }
        subprocess.run(command, cwd=folder, env=variables, stdout=sys.stderr, check=True, timeout=PATIENCE_SECONDS)
        return [json.loads(line) for line in log.read_text().splitlines()]


def summarize(lines, measured):
    """Returns the figures of a mean step with the peak of the whole run, and the milliseconds of each operator."""
    starts = collections.defaultdict(list)
    milliseconds = collections.Counter()
    launches = 0
    for line in lines:
        if line["kind"] == "step":
            starts[line["step"]].append(line["counters"])
        elif line["kind"] == "operator":
            milliseconds[line["name"]] += 1000 * estimate_seconds(line) / len(measured)
            launches += line["launches"]
    if audited := [step for step in measured if len(starts[step]) != 1]:
        sys.exit(f"the steps {audited} didn't run exactly once; choose steps without audits in cases.py")

    def count(*names):
        return sum(starts[measured.stop][0][name] - starts[measured.start][0][name] for name in names) / len(measured)

    figures = {
        "milliseconds": milliseconds.total(),
        "peak_gib": max(line["bytes"] for line in lines if line["kind"] == "peak") / 2**30,
        "launches": launches / len(measured),
        "waits": count("waits"),
        "downloaded_bytes": count("down_pinned", "down_pageable"),
    }
    return {name: round(value, 3) for name, value in figures.items()}, milliseconds


def compare(name):
    measured = CASES[name].measured
    ours, our_times = summarize(run(create_command(name)), measured)
    theirs, their_times = summarize(run([sys.executable, HERE / "eager.py", name]), measured)
    extra = (our_times - their_times).most_common(SHOWN_OPERATORS)
    return {
        "case": name,
        "time_ratio": round(ours["milliseconds"] / theirs["milliseconds"], 3),
        "memory_ratio": round(ours["peak_gib"] / theirs["peak_gib"], 3),
        "divco": ours,
        "pytorch": theirs,
        "extra_milliseconds": {operator: round(time, 2) for operator, time in extra},
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", default=list(CASES), help=f"some of {', '.join(CASES)}")
    arguments = parser.parse_args()
    build_meter()
    for name in arguments.cases:
        print(json.dumps(compare(name)), flush=True)


if __name__ == "__main__":
    main()
