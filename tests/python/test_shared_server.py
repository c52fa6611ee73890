"""Tests what keeps the steps of different users apart on one server: their Pythons, folders and memory."""

import contextlib
import os
import pathlib
import sys

import divco
import pytest
import workspace
from assertions import assert_mentions

pytestmark = pytest.mark.long

STEP = """
import os
import pathlib
import tempfile
import threading
import time

import divco
import lablib
import torch
from torch import nn


def main(fills="nothing"):
    G = nn.Linear(2, 2)
    optimizer = torch.optim.SGD(G.parameters(), 0.01)

    def train_step(batch, step):
        if step == 5:
            fill(fills)
        loss = lablib.loss(G(batch["x"]) - batch["x"]).mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, [{"x": torch.tensor([1.0, number / 16])} for number in range(16)])


def fill(what):
    if what == "memory":
        kept = []
        while len(kept) < 4000:  # more than the test's limit, but not all that the machine has
            kept.append(b"x" * (1 << 20))
            time.sleep(0.007)  # the server must get to look before the kernel kills
    if what == "disk":
        pathlib.Path(tempfile.gettempdir(), "model").write_bytes(os.urandom(8_000_000))
        with tempfile.TemporaryFile() as unnamed:
            unnamed.write(os.urandom(8_000_000))
            threading.Event().wait()
"""


def install(name, version, loss):
    """Writes an environment with a version of lablib. Returns its Python."""
    packages = pathlib.Path(name, "site-packages").absolute()
    packages.mkdir(parents=True, exist_ok=True)
    (packages / "lablib.py").write_text(f"__version__ = '{version}'\ndef loss(error):\n    return error.{loss}()\n")
    python = packages.with_name("python")
    python.write_text(f'#!/bin/sh\nPYTHONPATH={packages} exec {sys.executable} "$@"\n')
    python.chmod(0o755)
    return str(python)


@contextlib.contextmanager
def serve():
    """The submitter and the server have lablib 1.0."""
    install("usual", "1.0", "square")
    pathlib.Path("model.py").write_text(STEP)
    os.mkdir("scratch")
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(os.path.abspath("usual/site-packages"))
        patch.setenv("PYTHONPATH", os.path.abspath("usual/site-packages"), prepend=os.pathsep)
        patch.setenv("TMPDIR", os.path.abspath("scratch"))
        with workspace.serve("--devices=cpu:3", "--python-only", "--scratch-gigabytes=0.01") as address:
            yield {"server": address, "module": "model.py:main", "batch_size": 4, "steps": 8}


@pytest.fixture
def small_memory():
    """Puts this process and its new children into a cgroup with 3 GB."""
    lines = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
    own = next((line.split(":", 2)[2] for line in lines if ":memory:" in line), None)
    parent = pathlib.Path(f"/sys/fs/cgroup/memory{own}")
    if not os.access(parent, os.W_OK):
        pytest.skip("it needs the right to create a memory cgroup of version 1")
    group = parent / f"divco-{os.getpid()}"
    group.mkdir()
    (group / "memory.limit_in_bytes").write_text("3000000000")
    (group / "cgroup.procs").write_text(str(os.getpid()))
    yield group
    (parent / "cgroup.procs").write_text(str(os.getpid()))
    workspace.wait_until("the server's children have ended", lambda: not (group / "cgroup.procs").read_text())
    group.rmdir()


def fill_beside_another_trial(what, workers):
    """Returns the reason why the filling trial has failed."""
    with serve() as call:
        search = {"parameters": {"arguments.fills": [what, "nothing"]}, "method": "grid"}
        layout = {"shards": {"data": workers}, "resources": {"workers": workers}}
        sweep = divco.run(**call, **search, **layout, limits={"max_concurrent": 2})
        assert [sweep[0].state, sweep[1].state] == ["failed", "succeeded"]
        workspace.wait_until("the folders are deleted", lambda: not list(pathlib.Path("scratch").glob("*/model")))
        return sweep[0].reason


def test_a_sweep_trains_in_its_own_python_and_names_the_libraries_that_differ(capfd):
    with serve() as call:
        call["resources"] = {"python": install("own", "2.0", "abs")}
        sweep = divco.run(**call)
        assert "lablib 2.0 instead of 1.0" in capfd.readouterr().err

        install("own", "3.0", "square")
        with pytest.raises(RuntimeError, match="lablib was 2.0, and is 3.0"):
            divco.run(**call | {"steps": 12}, resume=sweep.id)


@pytest.mark.parametrize("shards", [1, 2])
def test_a_trial_whose_library_has_changed_continues_as_inexact_although_its_proof_holds(shards):
    with serve() as call:
        call |= {"resources": {"python": install("own", "2.0", "abs")}, "shards": {"data": shards}}
        sweep = divco.run(**call)
        assert not divco.run(**call | {"steps": 12}, resume=sweep.id)[0].inexact

        install("own", "3.0", "abs")
        trial = divco.run(**call | {"steps": 16}, resume=sweep.id)[0]
        assert (trial.state, trial.inexact) == ("succeeded", True)
        assert_mentions(trial.warning, "12", "lablib was 2.0, and is 3.0")


def test_only_the_trial_that_fills_its_scratch_folder_fails():
    assert_mentions(fill_beside_another_trial("disk", workers=2), "scratch folder", "10 MB")


@pytest.mark.own_process  # the server must be in the cgroup
def test_only_the_trial_that_fills_the_memory_fails(small_memory):
    assert_mentions(fill_beside_another_trial("memory", workers=1), "main memory", "3.0 GB")
    assert "oom_kill 0" in (small_memory / "memory.oom_control").read_text()
