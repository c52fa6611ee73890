"""Tests validations on any number of workers, and checkpoints by the clock."""

import contextlib
import json
import os
import pathlib
import signal
from unittest import mock

import divco
import markers
import pytest
import torch
from torch import nn

pytestmark = pytest.mark.long


def denoise():
    G = nn.Sequential(nn.Linear(32, 4), nn.Tanh(), nn.Linear(4, 32))
    ema = torch.optim.swa_utils.AveragedModel(G)
    optimizer = torch.optim.Adam(G.parameters())
    images = torch.rand(90, 1, 32, 32) * 2 - 1

    def train_step(batch, step):
        if step == 25 and torch.distributed.get_rank() == 0 and os.path.exists("kill"):
            kill_everything()
        noise = torch.randn_like(batch)
        loss = (G(batch + noise) - noise).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        ema.update_parameters(G)
        return loss

    @torch.no_grad()
    def validate():
        samples = torch.randn(4, 1, 32, 32)
        for _ in range(20):
            samples = samples - ema(samples) / 20
        return {"error": (samples - images[:4]).square().mean(), "samples": samples.tanh()}

    return divco.Loop(train_step, images, validate=validate, validate_every=50)


def kill_everything():
    """Kills all processes that the test has started, and this child last. The file `kill` has the test's id."""
    started = list_descendants(int(pathlib.Path("kill").read_text()))
    markers.take("kill")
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
    defaults = {"steps": 40, "batch_size": 9, "shards": {"data": 3}, "progress": False}
    resources = {"devices": f"cpu:{workers}", "resources": {"workers": workers}}
    return divco.run(main, results=results, **resources, **defaults | settings)


def read_lines(results):
    [file] = pathlib.Path(results).glob("*/trials/0/metrics.jsonl")
    return [json.loads(line) for line in file.read_text().splitlines()]


def read_results(results):
    """Returns the metrics and the picture of each validation."""
    measured = [line for line in read_lines(results) if "error" in line["metrics"]]
    pictures = {file.name: file.read_bytes() for file in pathlib.Path(results).glob("*/trials/0/samples/*.png")}
    return {line["step"]: line["metrics"]["error"] for line in measured}, pictures


def list_saved(results):
    folders = pathlib.Path(results).glob("*/trials/0/checkpoints/step-*")
    return sorted(int(folder.name.split("-")[1]) for folder in folders)


def test_the_same_call_goes_on_from_the_clock_after_a_kill_and_ends_with_the_results_of_two_workers():
    whole = run(denoise, "whole", workers=2)
    pathlib.Path("kill").write_text(str(os.getpid()))
    with mock.patch.dict(os.environ, DIVCO_SERVER_RECOVERY_MINUTES="0.0001"), pytest.raises(RuntimeError):
        run(denoise, "killed")
    assert list_saved("killed")[-1] in range(11, 26)
    [killed] = pathlib.Path("killed").glob("*/trials")

    resumed = run(denoise, "killed")
    assert (resumed.id, resumed.best.weights_sha256) == (killed.parent.name, whole.best.weights_sha256)
    assert list(read_results("whole")[0]) == [40]
    assert read_results("whole") == read_results("killed")
    assert whole.best.metrics["recent_loss"] == resumed.best.metrics["recent_loss"]
    assert [line["epoch"] for line in read_lines("killed") if line["step"] == 10] == [1]
    assert list_saved("killed") == [40]
