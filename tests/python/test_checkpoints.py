"""Tests samples on all workers, checkpoints by the clock, and the default steps of checkpoints."""

import contextlib
import json
import os
import pathlib
import re
import signal
from unittest import mock

import divco
import pytest
import torch
from test_full_size import PATCHES, write_photos
from torch import nn

pytestmark = [pytest.mark.long, pytest.mark.needs("pandas")]

MODES = {"dataset": {"name": "modes"}}


def denoise():
    G = nn.Sequential(nn.Linear(32, 4), nn.Tanh(), nn.Linear(4, 32))
    ema = torch.optim.swa_utils.AveragedModel(G)
    optimizer = torch.optim.Adam(G.parameters())

    def train_step(batch, step):
        if step == 25 and torch.distributed.get_rank() == 0 and os.path.exists("kill"):
            kill_everything()
        noise = torch.randn_like(batch["image"])
        loss = (G(batch["image"] + noise) - noise).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        ema.update_parameters(G)
        return loss

    def sample(batch):
        images = torch.randn_like(batch["image"])
        for _ in range(20):
            images = images - ema(images) / 20
        return {"image": images.tanh()}

    def validate(batch, sample):
        return {"error": (sample["image"] - batch["image"]).square() + torch.rand(())}

    return divco.Loop(train_step, validate=validate, sample=sample)


def paint():
    G = nn.Conv2d(3, 3, 3, padding=1)
    optimizer = torch.optim.Adam(G.parameters())

    def train_step(batch):
        loss = validate(batch, sample(batch))["error"].mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def sample(batch):
        return {"target": G(batch["input"] + torch.randn_like(batch["input"]))}

    def validate(batch, sample):
        return {"error": (sample["target"] - batch["target"]).square()}

    return divco.Loop(train_step, validate=validate, sample=sample)


def kill_everything():
    """Kills all processes that the test has started, and this child last. The file `kill` has the test's id."""
    started = list_descendants(int(pathlib.Path("kill").read_text()))
    os.remove("kill")
    for process in [other for other in started if other != os.getpid()]:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)
    os.kill(os.getpid(), signal.SIGKILL)


def list_descendants(parent):
    children = []
    for status in pathlib.Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{parent}\n" in status.read_text():
                children.append(int(status.parent.name))
    return [process for child in children for process in [child, *list_descendants(child)]]


def run(main, results, workers=1, **settings):
    defaults = {"steps": 2, "batch_size": 9, "shards": {"data": 3}, "progress": False}
    resources = {"devices": f"cpu:{workers}", "resources": {"workers": workers}}
    return divco.run(main, results=results, **resources, **defaults | settings)


def read_lines(results):
    [file] = pathlib.Path(results).glob("*/trials/0/metrics.jsonl")
    return [json.loads(line) for line in file.read_text().splitlines()]


def read_results(results):
    """Returns the metrics and the picture of each measured step."""
    names = ("error", "image_distance", "diversity")
    measured = [line for line in read_lines(results) if "error" in line["metrics"]]
    pictures = {file.name: file.read_bytes() for file in pathlib.Path(results).glob("*/trials/0/samples/*.png")}
    return {line["step"]: [line["metrics"][name] for name in names] for line in measured}, pictures


def list_saved(results):
    folders = pathlib.Path(results).glob("*/trials/0/checkpoints/step-*")
    return sorted(int(folder.name.split("-")[1]) for folder in folders)


class TestWorkers:
    def test_one_and_two_workers_get_the_same_results(self):
        for workers in 1, 2:
            run(denoise, f"{workers}", workers, spec=MODES)
        assert read_results("1") == read_results("2")
        assert list(read_results("1")[0]) == [0, 2]

    def test_whole_rows_get_the_same_results(self):
        write_photos("photos", scale=1)
        for workers in 1, 3:
            run(paint, f"{workers}", workers, data="photos", batch_size=3, **PATCHES)
        assert read_results("1") == read_results("3")


class TestClock:
    def test_the_same_call_goes_on_from_the_clock_after_a_kill_with_the_steps_that_were_chosen(self):
        whole = run(denoise, "whole", steps=40, spec=MODES)
        pathlib.Path("kill").write_text(str(os.getpid()))
        with mock.patch.dict(os.environ, DIVCO_SERVER_RECOVERY_MINUTES="0.0001"), pytest.raises(RuntimeError):
            run(denoise, "killed", steps=40, spec=MODES)
        assert list_saved("killed")[-1] in range(11, 26)

        resumed = run(denoise, "killed", steps=40, spec=MODES)
        assert (whole.id, whole.best.weights_sha256) == (resumed.id, resumed.best.weights_sha256)
        assert read_results("whole") == read_results("killed")
        assert whole.best.metrics["recent_loss"] == resumed.best.metrics["recent_loss"]
        assert [line["epoch"] for line in read_lines("killed") if line["step"] == 10] == [1]
        assert list_saved("killed") == [40]

        # 20 passes and 9 rows give 4000 steps. Without the count, they would be 8500.
        [file] = pathlib.Path("killed").glob("*/trials/0/checkpoints/*/trial.json")
        assert re.search(r'"every": ?4000\b', file.read_text())
