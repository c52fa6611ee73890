"""Tests that the steps which run again after a failure leave the user's files as one run of the script does."""

import contextlib
import gc
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

import divco
import pytest
import torch
import workspace
from divco._child.files import journal
from stand_in import Trial, send

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")

STEPS = 12

WAITING_SCRIPT = """
import time, divco, markers, torch

def main():
    model = torch.nn.Linear(4, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(x, step):
        if step == 13 and markers.take("wait"):
            time.sleep(600)
        model(x).square().mean().backward()
        optimizer.step()
        with open("log", "a") as log:
            log.write(f"{step} ")

    return divco.Loop(train_step, torch.utils.data.DataLoader(torch.eye(4), 1))

divco.run(main, steps=15, checkpoint={"every": 10}, devices="cpu:1", results="results")
"""


def log_and_rotate():
    """Never flushes its table, and fails if a folder to create exists, or if one to delete doesn't."""
    os.makedirs("output", exist_ok=True)
    table = open("output/table", "w")  # noqa: SIM115
    table.write("header ")
    model = torch.nn.Linear(4, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    saved = []

    def train_step(x, step):
        model(x).square().mean().backward()
        optimizer.step()
        table.write(f"{step} ")
        with open("output/log", "a") as log:
            log.write(f"{step} ")
        if step % 2 == 0:
            saved.append(f"output/checkpoint-{step}")
            os.mkdir(saved[-1])
            pathlib.Path(saved[-1], "step").write_text(str(step))
        if len(saved) > 2:
            shutil.rmtree(saved.pop(0))

    return divco.Loop(train_step, torch.utils.data.DataLoader(torch.eye(4), 1))


def read_tree():
    return {str(path): path.read_text() for path in pathlib.Path("output").rglob("*") if path.is_file()}


@pytest.fixture
def expected():
    loop = log_and_rotate()
    for step in range(STEPS):
        loop.train_step(torch.ones(1, 4), step)
    del loop
    gc.collect()  # closes the table, as the script's end does
    files = read_tree()
    shutil.rmtree("output")
    assert files["output/table"].endswith("10 11 ")
    return files


@pytest.fixture
def start():
    """Returns a function that starts another process of one trial."""
    with tempfile.TemporaryFile() as counts:

        class CountingTrial(Trial):
            def configure(self):
                super().configure()
                send(self.worker.training.count_steps, file=counts.fileno())

        yield CountingTrial


def test_a_file_that_stays_open_has_the_last_step(expected):
    trial = Trial(log_and_rotate).train(STEPS)
    assert (trial.step, read_tree()) == (STEPS, expected)


@pytest.mark.slow
@pytest.mark.parametrize("saved", [0, 3, 4, 9])
def test_repeated_steps_neither_add_lines_nor_fail(expected, start, saved):
    first = start(log_and_rotate).train(saved)
    checkpoint = first.save() if saved else None
    first.train(9)
    second = start(log_and_rotate)
    if checkpoint:
        second.load(saved, checkpoint)
    second.train(STEPS)
    assert read_tree() == expected
    assert not os.path.exists(journal.FOLDER)
    with pytest.raises(FileNotFoundError):
        os.remove("missing")


@pytest.mark.slow
def test_a_repeated_step_gets_the_errors_that_it_got_the_first_time(start):
    def main():
        loop = log_and_rotate()

        def train_step(x, step):
            loop.train_step(x, step)
            with contextlib.suppress(FileNotFoundError):
                os.remove("signal")
                os.write(signals, b"!")

        return divco.Loop(train_step, torch.utils.data.DataLoader(torch.eye(4), 1))

    with tempfile.TemporaryFile() as file:
        signals = file.fileno()
        start(main).train(3)
        start(main).train(5)
        assert os.fstat(signals).st_size == 0


def test_the_repeated_steps_of_an_inexact_trial_write_again(start):
    start(log_and_rotate, is_exact=False).train(3)
    start(log_and_rotate, is_exact=False).train(4)
    assert read_tree()["output/log"] == "0 1 2 0 1 2 3 "


@pytest.mark.long
def test_a_script_that_is_killed_with_its_server_and_run_again_writes_each_line_once(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", os.path.dirname(__file__), prepend=os.pathsep)
    pathlib.Path("train.py").write_text(WAITING_SCRIPT)
    pathlib.Path("wait").touch()
    with subprocess.Popen([sys.executable, "train.py"]):
        workspace.wait_until("the step waits", lambda: not os.path.exists("wait"))
        workspace.wait_until("all have ended", lambda: workspace.kill_marked(os.environ[workspace.MARK]) == 0)

    subprocess.run([sys.executable, "train.py"], check=True, timeout=600)
    assert pathlib.Path("log").read_text().split() == [str(step) for step in range(15)]
