"""Tests what users see of losses, states and metrics that aren't finite, with the real program."""

import math
import os

import divco
import pytest
import torch
from assertions import assert_mentions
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


def main(has_scaler=True):
    G = nn.Conv1d(1, 1, 3, padding=1)
    optimizer = torch.optim.Adam(G.parameters())
    scaler = torch.amp.GradScaler("cpu", enabled=has_scaler)

    def train_step(batch):
        loss = compare(G(batch["noisy"]), batch["clean"]).mean()
        scaler.scale(loss).backward()
        scaler.step(optimizer)
        scaler.update()
        optimizer.zero_grad()
        return {"g": loss}

    @torch.no_grad()
    def validate():
        clips = torch.utils.data.default_collate(make_clips())
        return {"error": compare(G(clips["noisy"]), clips["clean"]).mean()}

    return divco.Loop(train_step, make_clips(), validate=validate, validate_every=12)


def spoil_a_buffer():
    """No loss and no norm shows this NaN."""
    G = nn.Linear(8, 1)
    G.register_buffer("level", torch.ones(()))
    optimizer = torch.optim.SGD(G.parameters())

    def train_step(batch, step):
        loss = G(batch["noisy"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        G.level.copy_(torch.tensor(129.0 - step).sqrt())
        return loss

    return divco.Loop(train_step, make_clips())


class TestNotFinite:
    def test_a_search_shows_a_bad_loss_a_divergence_and_a_bad_metric(self, capsys):
        parameters = {"has_scaler": [True, False]}
        sweep = divco.run(main, goal={"recent_loss": "minimize"}, parameters=parameters, method="grid", **SETTINGS)

        table = sweep.trials()
        assert list(table["state"]) == ["succeeded", "failed"]
        assert not math.isfinite(table["metrics.error"][0])
        assert [name for name in table if "/" in name] == []
        assert sweep[1].diverged
        assert math.isfinite(sweep.best.value)
        assert {"grad_norm/G", "lr/G", "max/g"} <= set(sweep.best.history())

        assert_mentions(sweep.best.warning, "an infinity as g in step")
        assert capsys.readouterr().err.count("The cause is example 5 (take-5.wav)") == 1

    def test_a_sweep_whose_goal_is_never_finite_fails(self):
        with pytest.raises(RuntimeError, match="no trial has a result, because error is NaN"):
            divco.run(main, goal={"error": "minimize"}, **SETTINGS)

    def test_a_spoiled_buffer_fails_long_before_a_checkpoint_and_gets_no_advice_to_repeat_the_call(self, capsys):
        with pytest.raises(RuntimeError) as raised:
            divco.run(spoil_a_buffer, steps=100_000, batch_size=2, checkpoint={"every": 100_000}, devices="cpu:1")

        (folder,) = (name for name in os.listdir("results") if not name.startswith("."))
        reason = divco.Sweep(f"results/{folder}")[0].reason
        assert_mentions(reason, "after step 200", "Step 131 ", "G.level", "aten.sqrt")
        assert reason in str(raised.value)
        assert "repeat the same call" not in capsys.readouterr().err
