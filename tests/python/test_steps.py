"""Tests own steps with the real program."""

import os

import divco
import hidden_steps
import numpy as np
import ordinary_steps
import PIL.Image
import pytest
import step_peer
import torch
from assertions import assert_mentions
from four_updates import FourUpdates
from torch import nn

MODES = {"dataset": {"name": "modes"}}


class Simple(nn.Module):
    """Trains one layer on a function of the layer's result, [rows, 4, 8, 8]."""

    def __init__(self, loss):
        super().__init__()
        torch.manual_seed(0)
        self.G = nn.Conv2d(1, 4, 4, 4)
        self.loss = loss

    @divco.update("G")
    def g(self, batch):
        return self.loss(self.G(batch["image"]))


class LateDiscriminator(ordinary_steps.LateStart):
    optimizers = {"D": {"lr": 0.01, "warmup": 3, "schedule": "linear", "ema_decay": 0.9}}


@pytest.mark.slow
class TestAgainstPyTorch:
    def test_seven_steps_with_every_feature(self):
        torch.manual_seed(0)
        levels = torch.randint(256, (20, 1, 32, 32), dtype=torch.uint8)
        rows = {"image": (levels - 127.5) / 127.5, "label": torch.arange(20) // 5}
        for number, (image, label) in enumerate(zip(levels, rows["label"])):
            os.makedirs(f"rows/{label}", exist_ok=True)
            PIL.Image.fromarray(image[0].numpy()).save(f"rows/{label}/{number:02}.png")
        source = {"dataset": {"name": "image-folder", "path": "rows"}, "model": {"channels": 1}}
        found = step_peer.compare(FourUpdates, source, rows=rows, steps=7, batch_size=6, shards=3, workers=(2,))
        assert np.max(found.errors) < 1e-3, found.errors


@pytest.mark.long
class TestOwnData:
    def test_a_late_network_counts_from_its_start_over_several_epochs(self):
        found = step_peer.compare(LateDiscriminator, steps=10, batch_size=8, workers=(2,), goal="loss_g")
        assert np.max(found.errors) < 1e-4, found.errors

    def test_an_audit_fails_the_trial_and_names_the_attribute(self):
        with pytest.raises(RuntimeError, match="self.calls"):
            divco.run(module=hidden_steps.LateCounter, steps=20, batch_size=8, shards={"data": 2}, progress=False)


@pytest.mark.long
class TestSettings:
    def run_step(self, step, **settings):
        return divco.run(MODES, module=step, progress=False, **({"batch_size": 2, "steps": 2} | settings))

    def refuse(self, step, settings, *parts):
        with pytest.raises(divco.InputError) as raised:
            self.run_step(step, **settings)
        assert_mentions(raised.value, *parts)

    def test_searched_values_reach_the_step(self):
        tau = divco.number("tau", 9)
        other = divco.number("n", 9)
        step = Simple(lambda x: {"contra": 0 * x + tau, "b": 0 * x + other})
        step.loss_weights = {"b": 100}
        parameters = {"loss_weights.b": [0, 1], "numbers.n": [-3], "tau": [0.5], "lambda_contra": [4]}
        sweep = self.run_step(step, parameters=parameters, method="grid", goal="loss_g")
        assert [sweep[index].metrics["loss_g"] for index in range(2)] == [2, -1]

    def test_the_trial_overrides_the_optimizers_of_the_step(self):
        class Step(Simple):
            optimizers = dict.fromkeys("GH", {"lr": 0.5})

            @divco.update("H")
            def h(self, batch):
                return self.H(batch["image"])

        step = Step(lambda x: x)
        step.H = nn.Conv2d(1, 4, 4, 4)
        trial = self.run_step(step, optimizer={"lr": 0.25}, optimizers={"H": {"lr": 0.125}})[0]
        weights, _ = step_peer.read_checkpoint("results", trial)
        torch.testing.assert_close(weights["G.bias"], step.G.bias - 2 * 0.25)
        torch.testing.assert_close(weights["H.bias"], step.H.bias - 2 * 0.125)

    def test_unknown_names_are_refused(self):
        settings = {"tau": 1, "parameters": {"optimizers.H.lr": [0.1, 0.2]}}
        self.refuse(FourUpdates, settings, "trial.tau", "gamma", "optimizers.H.lr")
        self.refuse(FourUpdates, {"loss_weights": {"style": 1}}, "loss_weights.style", "features")
        self.refuse(FourUpdates, {"r1": 1}, "r1")
        self.refuse(Simple(lambda x: x), {"optimizer": {"final_factor": 0.5}}, "final_factor", "optimizer.schedule")

    def test_the_rules_of_the_program_name_the_cause(self):
        step = Simple(lambda x: x)
        step.optimizers = {"G": {"lr": 7, "betas": (0, 0.9)}}
        self.refuse(step, {}, "optimizers.G.lr", "7", "optimizers.G.betas", "beta1")
