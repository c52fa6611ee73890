"""Tests when the untrained state is measured, and which trials share the result."""

import json
import math
import os
import pathlib
import signal

import divco
import pytest
import torch
from divco._child.training.state.state import FROZEN_BYTES
from killed_steps import claim
from torch import nn
from trials import list_trials

pytestmark = pytest.mark.long


class Drifting(nn.Module):
    """Its untrained error is `shift`. Each update changes a weight, a buffer and declared state that `sample` reads."""

    goal = {"error": "minimize"}

    def __init__(self, shift=1, fault="none"):
        super().__init__()
        self.G = nn.BatchNorm1d(1, eps=1e-20)
        self.shift = shift
        self.fault = fault
        self.count = 0

    def get_extra_state(self):
        return self.count

    def set_extra_state(self, count):
        self.count = count

    @divco.update("G")
    def g(self, batch):
        self.fail(f"step {int(batch['step'])}")
        return {"pull": (self.G(batch["x"] + torch.rand_like(batch["x"])) - 3).square()}

    @divco.after("g")
    def count_step(self, step):
        self.count += 1
        if step == 2:
            pathlib.Path(f"trained-{os.getpid()}").touch()

    def sample(self, batch):
        if batch["step"] == 0 and os.path.exists(f"trained-{os.getpid()}"):
            pathlib.Path(f"measured-{os.getpid()}").touch()
            self.fail("sample")
        return {"x": self.G(batch["x"]) + self.count + self.shift}

    def measure(self, batch, sample):
        return {"error": sample["x"]}

    def fail(self, place):
        if self.fault == f"kill in {place}" and claim(self.fault):
            os.kill(os.getpid(), signal.SIGKILL)
        if self.fault == f"raise in {place}" and claim(self.fault):
            raise OSError("Stale file handle")


class Teaching(Drifting):
    """It changes a frozen tensor that is too large for the copy of its start."""

    def __init__(self):
        super().__init__()
        self.teacher = nn.Parameter(torch.zeros(FROZEN_BYTES // 4 + 1), requires_grad=False)

    @divco.after("g")
    def teach(self, step):
        self.teacher[0] += 1

    def sample(self, batch):
        return {"x": super().sample(batch)["x"] + self.teacher[0]}


class Averaging(nn.Module):
    """An iteration that samples from its own average."""

    goal = Drifting.goal
    measure = Drifting.measure

    def __init__(self):
        super().__init__()
        self.G = nn.Linear(1, 1)
        self.average = nn.Parameter(torch.ones(1), requires_grad=False)
        self.optimizer = torch.optim.Adam(self.G.parameters())

    @divco.iteration
    def iterate(self, batch):
        self.optimizer.zero_grad()
        loss = self.G(batch["x"]).square().mean()
        loss.backward()
        self.optimizer.step()
        self.average.lerp_(self.G.bias.detach(), 0.5)
        return {"fit": loss}

    def sample(self, batch):
        return {"x": batch["x"] + self.average}


def run(step, parameters, workers=1):
    rows = [{"x": torch.zeros(1)}] * 8
    settings = {"steps": 7, "report_every": 5, "batch_size": 4, "shards": {"data": workers}, "progress": False}
    resources = {"devices": f"cpu:{workers}", "resources": {"workers": workers}}
    search = {"method": "grid", "parameters": {name: {"values": values} for name, values in parameters.items()}}
    sweep = divco.run(divco.Data(rows, validation=rows), module=step, **settings, **resources, **search)
    trials = list_trials(sweep)
    assert len(trials) == math.prod(map(len, parameters.values()))
    return trials


def read_start(trial):
    """Returns the number of reports before that of the start, and its error."""
    folder = pathlib.Path("results", trial.id.replace("/", "/trials/"))
    assert trial.state == "succeeded"
    assert (folder / "samples/step-000000.png").exists()
    lines = map(json.loads, (folder / "metrics.jsonl").read_text().splitlines())
    [start] = [(number, line["metrics"]["error"]) for number, line in enumerate(lines) if line["kind"] == "start"]
    return start


@pytest.mark.parametrize(("workers", "ignored"), [(1, "optimizer.lr"), (2, "loss_weights.pull")])
def test_the_start_follows_the_first_report_and_only_equal_trials_share_it(workers, ignored):
    trials = run(Drifting, {"arguments.shift": [1, 2], ignored: [0.1, 0.2]}, workers)
    for trial in trials:
        assert read_start(trial) == (1, trial.parameters["shift"])
    assert len(list(pathlib.Path().glob("measured-*"))) == 2 * workers


@pytest.mark.parametrize("workers", [1, 2])
def test_a_failure_before_the_measurement_does_not_change_it(workers):
    faults = ["kill in step 3", "raise in step 3", "kill in sample"]
    trials = run(Drifting, {"arguments.fault": faults}, workers)
    assert all(map(os.path.exists, faults))
    assert [read_start(trial)[1] for trial in trials] == [1, 1, 1]
    assert len({trial.weights_sha256 for trial in trials}) == 1


def test_an_iteration_keeps_its_start_too():
    trials = run(Averaging, {"seed": [1, 2]})
    assert [read_start(trial) for trial in trials] == [(1, 1), (1, 1)]


def test_a_start_that_cannot_be_kept_is_measured_before_the_first_step():
    trials = run(Teaching, {"optimizer.lr": [0.1, 0.2]})
    assert [read_start(trial) for trial in trials] == [(0, 1), (0, 1)]
