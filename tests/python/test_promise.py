"""Tests what happens when a loop fails, changes or hides state."""

import hashlib
import json
import os
import pathlib
import re
import signal
from unittest import mock

import divco
import promised_steps
import pytest
import torch
from divco._child.training.state.state import FROZEN_BYTES
from divco._core.errors import StepError
from stand_in import Trial
from torch import nn
from trials import list_trials


def run(results="results", kind=promised_steps.Fit, **settings):
    defaults = {"steps": 9, "batch_size": 2, "checkpoint": {"every": 3, "keep_last": 3}}
    return divco.run(kind.main, results=results, progress=False, **(defaults | settings))


def hash_checkpoint(results, step):
    [folder] = pathlib.Path(results).glob(f"*/trials/0/checkpoints/step-{step:06}-*")
    return [hashlib.sha256(file.read_bytes()).hexdigest() for file in sorted(folder.glob("*.safetensors"))]


def read_output(results):
    return "".join(file.read_text() for file in pathlib.Path(results).glob("*/trials/0/logs/*"))


@pytest.mark.long
class TestProofs:
    def test_a_trial_continues_only_with_the_code_that_it_had(self):
        run("whole")
        pathlib.Path("raise").touch()
        with pytest.raises(RuntimeError, match="(?s)the disk is gone.*promised_steps.py"):
            run()
        kept = hash_checkpoint("results", 3)
        os.remove("raise")

        pathlib.Path("new-library").touch()
        with pytest.raises(RuntimeError, match="(?s)step 3"):
            run()
        assert kept == hash_checkpoint("results", 3)

        os.remove("new-library")
        run()
        assert hash_checkpoint("whole", 9) == hash_checkpoint("results", 9)


@pytest.mark.long
class TestFaults:
    def test_a_crash_and_a_hang_cost_new_children_which_get_no_secrets(self):
        run("whole")
        pathlib.Path("crash").touch()
        pathlib.Path("hang").touch()
        variables = {"DIVCO_SERVER_STALL_MINUTES": "0.2", "MLFLOW_TRACKING_TOKEN": "x", "RANK": "3", "HF_TOKEN": "own"}
        with mock.patch.dict(os.environ, variables):
            run()
        assert [name for name in ("crash", "hang") if os.path.exists(name)] == []
        assert hash_checkpoint("whole", 9) == hash_checkpoint("results", 9)
        output = read_output("results")
        assert re.search("(?s)Segmentation fault.*promised_steps.py", output)
        assert "HF_TOKEN" in output
        assert "MLFLOW_TRACKING_TOKEN" not in output
        assert "RANK=0" in output


class TestInexact:
    def test_state_that_no_checkpoint_holds_is_refused_with_the_way_out(self):
        with pytest.raises(StepError, match="(?s)self.calls.*exact: false"):
            Trial(promised_steps.Counting.main).train(2)

    @pytest.mark.long
    def test_it_trains_with_one_setting(self):
        sweep = run(kind=promised_steps.Counting, exact=False)
        assert sweep.best.step == 9
        assert sweep.best.inexact


def drift(fault="none", teacher_size=1):
    """Its untrained error is 1. Each step changes all that `sample` reads."""
    G = nn.BatchNorm1d(1, eps=1e-20)
    teacher = nn.Parameter(torch.zeros(teacher_size), requires_grad=False)
    optimizer = torch.optim.Adam(G.parameters())
    count = 1

    def fail(place):
        if fault.endswith(place) and promised_steps.is_first(fault):
            if fault.startswith("kill"):
                os.kill(os.getpid(), signal.SIGKILL)
            raise OSError("Stale file handle")

    def train_step(batch, step):
        nonlocal count
        fail(f"step {step}")
        loss = (G(batch["x"] + torch.rand_like(batch["x"])) - 3).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        teacher[0] += 1
        count += 1
        if step == 3:
            pathlib.Path(f"trained-{os.getpid()}").touch()
        return loss

    def sample(batch):
        if batch["step"] == 0 and os.path.exists(f"trained-{os.getpid()}"):
            fail("sample")
        return {"x": G(batch["x"]) + count + teacher[0]}

    rows = [{"x": torch.zeros(1)}] * 8
    return divco.Loop(
        train_step, rows, validate=lambda batch, sample: {"error": sample["x"]}, validation_data=rows, sample=sample
    )


@pytest.mark.long
class TestUntrainedState:
    SETTINGS = {"steps": 7, "report_every": 5, "batch_size": 4, "goal": {"error": "minimize"}, "progress": False}

    def read_start(self, trial):
        """Returns the number of reports before that of the start, and its error."""
        folder = pathlib.Path("results", trial.id.replace("/", "/trials/"))
        assert trial.state == "succeeded"
        assert (folder / "samples/step-000000.png").exists()
        lines = map(json.loads, (folder / "metrics.jsonl").read_text().splitlines())
        [start] = [(number, line["metrics"]["error"]) for number, line in enumerate(lines) if line["kind"] == "start"]
        return start

    def test_it_is_measured_after_the_first_report_and_no_failure_changes_it(self):
        faults = ["kill in step 3", "raise in step 3", "kill in sample"]
        for fault in faults:
            pathlib.Path(fault).touch()
        search = {"method": "grid", "parameters": {"arguments.fault": ["none", *faults]}}
        trials = list_trials(divco.run(drift, **search, **self.SETTINGS))
        assert not any(map(os.path.exists, faults))
        starts = [self.read_start(trial) for trial in trials]
        assert starts[0] == (1, 1)
        assert [error for _, error in starts] == [1] * 4
        assert len({trial.weights_sha256 for trial in trials}) == 1

    def test_one_that_cannot_be_kept_is_measured_before_the_first_step(self):
        sweep = divco.run(drift, arguments={"teacher_size": FROZEN_BYTES // 4 + 1}, **self.SETTINGS)
        assert self.read_start(sweep[0]) == (0, 1)
