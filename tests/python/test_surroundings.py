"""Tests of what a script hands to the program, and of what the program leaves behind."""

import os
import pathlib
import subprocess
import sys

import pytest
from assertions import assert_mentions
from divco._program import find_program

BOUND_SCRIPT = """
import os, divco, torch

def main():
    model = torch.nn.Linear(1, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.01)

    def train_step(batch):
        print("cores of a shard:", len(os.sched_getaffinity(0)))
        loss = model(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, list(torch.ones(4, 1)))

torch.ones(1 << 20).sum()
assert len(os.sched_getaffinity(0)) == 1
divco.run(main, steps=1, batch_size=2, devices="cpu:1")
assert len(os.sched_getaffinity(0)) == 1
"""


@pytest.mark.long
@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two cores")
def test_a_script_that_openmp_has_bound_trains_on_all_cores() -> None:
    pathlib.Path("train.py").write_text(BOUND_SCRIPT)
    binding = {"OMP_PROC_BIND": "spread", "OMP_PLACES": "threads", "OMP_NUM_THREADS": "2"}
    done = subprocess.run([sys.executable, "train.py"], env=os.environ | binding, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert f"cores of a shard: {len(os.sched_getaffinity(0))}" in done.stdout + done.stderr


@pytest.mark.slow
def test_a_command_that_restarts_itself_leaves_no_temporary_file() -> None:
    os.mkdir("temporary")
    variables = {name: value for name, value in os.environ.items() if not name.startswith(("MALLOC_", "DOTNET_Enable"))}
    variables["TMPDIR"] = os.path.abspath("temporary")
    done = subprocess.run([find_program(), "validate", "missing.yaml"], env=variables, capture_output=True, text=True)
    assert "missing.yaml" in done.stderr
    assert os.listdir("temporary") == []


FAILING_PROGRAM = """#!/bin/sh
trap 'echo "{\\"kind\\": \\"error\\", \\"message\\": \\"the disk is full\\"}" >&2; exit 1' TERM
echo "{}"
for _ in $(seq 600); do sleep 0.1; done
"""

INTERRUPTED_SCRIPT = """
import pathlib, signal, subprocess
from divco import _program

signal.signal(signal.SIGINT, signal.default_int_handler)
_program.find_program = lambda: pathlib.Path("program")
start = subprocess.Popen
subprocess.Popen = lambda words, **options: start(["sh", "program"], **options)
_program.call("run", on_result=lambda _: signal.raise_signal(signal.SIGINT))
"""


def test_after_ctrl_c_a_script_shows_the_errors_of_the_program_and_only_its_own_frames() -> None:
    pathlib.Path("program").write_text(FAILING_PROGRAM)
    pathlib.Path("train.py").write_text(INTERRUPTED_SCRIPT)
    errors = subprocess.run([sys.executable, "train.py"], capture_output=True, text=True, timeout=60).stderr
    assert_mentions(errors, "the disk is full", "train.py", "KeyboardInterrupt")
    assert errors.count('File "') == 1, errors
