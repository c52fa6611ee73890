"""Tests what users see of skips, divergences and metrics that aren't finite, with the real program."""

import math
import os

import divco
import pytest
import torch
from torch import nn

pytestmark = [pytest.mark.long, pytest.mark.needs("pandas")]

SILENT = 5
SETTINGS = {"steps": 24, "batch_size": 2, "report_every": 6, "devices": "cpu:1"}


def make_clips():
    """Returns 16 clips, of which one is silent. So each epoch of 8 steps has one bad step."""
    clips = torch.randn(16, 1, 8, generator=torch.Generator().manual_seed(0))
    clips[SILENT] = 0
    return [{"clean": clip, "noisy": clip + 0.1, "file": f"take-{number}.wav"} for number, clip in enumerate(clips)]


def compare(made, clean):
    return (made - clean).square().sum((1, 2)) / clean.square().sum((1, 2))


def main(gain=1.0):
    G = nn.Conv1d(1, 1, 3, padding=1)
    optimizer = torch.optim.Adam(G.parameters())

    def train_step(batch):
        loss = compare(gain * G(batch["noisy"]), batch["clean"]).mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return {"g": loss}

    @torch.no_grad()
    def validate():
        clips = torch.utils.data.default_collate(make_clips())
        return {"error": compare(G(clips["noisy"]), clips["clean"]).mean()}

    return divco.Loop(train_step, make_clips(), validate=validate, validate_every=12)


class TestNotFinite:
    def test_a_search_shows_its_skips_its_divergence_and_a_bad_metric(self, capsys):
        parameters = {"arguments.gain": [1.0, 1e30]}
        sweep = divco.run(main, goal={"g": "minimize"}, parameters=parameters, method="grid", **SETTINGS)

        table = sweep.trials()
        assert list(table["state"]) == ["succeeded", "failed"]
        assert table["metrics.skipped_updates"][0] == 3
        assert not math.isfinite(table["metrics.error"][0])
        assert [name for name in table if "/" in name] == []
        assert sweep[1].diverged

        trial = sweep.best
        skips = trial.skips()
        assert [(step - 1) // 8 for step in skips["step"]] == [0, 1, 2]
        assert list(skips["bad_examples"]) == [["example 5 (take-5.wav)"]] * 3
        assert {"grad_norm/G", "lr/G", "max/g"} <= set(trial.history())

        printed = capsys.readouterr().err
        assert printed.count(f"warning: {trial.id}: Step") == 1
        assert "has skipped 3 optimizer steps" in printed

    def test_the_error_of_a_divergence_has_its_explanation_and_no_advice_to_repeat_the_call(self, capsys):
        with pytest.raises(RuntimeError) as raised:
            divco.run(main, arguments={"gain": 1e30}, goal={"g": "minimize"}, **SETTINGS)

        (folder,) = (name for name in os.listdir("results") if not name.startswith("."))
        reason = divco.Sweep(f"results/{folder}")[0].reason
        assert len(reason.splitlines()) > 1
        assert reason in str(raised.value)
        assert "repeat the same call" not in capsys.readouterr().err
