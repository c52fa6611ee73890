"""Tests what works with a trial that has its own loop."""

import os
import pathlib
import re
import subprocess
import sys
import time
import warnings

import divco
import pytest
import torch
from assertions import assert_trained
from divco import _program
from divco._client.weights import read_file
from minimizer import Minimizer
from test_run import PNG
from torch import nn

SMALL = {"steps": 4, "batch_size": 4, "shards": {"data": 1}, "report_every": 2}


def draw_pairs(count):
    images = 2 * torch.rand(count, 2, 3, 16, 16, generator=torch.Generator().manual_seed(count)) - 1
    return [{"input": one, "target": other} for one, other in images]


class OnPairs(Minimizer):
    def load_data(self):
        return draw_pairs(12)


class Restoring(OnPairs):
    """Has each kind of tensor that an export must hold."""

    def __init__(self, shift=0.0, validate_every=2):
        super().__init__()
        self.G = nn.Sequential(nn.Conv2d(3, 3, 3, padding=1, bias=False), nn.BatchNorm2d(3), nn.Conv2d(3, 3, 1))
        self.G[2].bias.requires_grad_(False)
        self.G.register_buffer("prime", torch.tensor(2**31 - 1))
        self.gain = nn.Parameter(torch.ones(()))
        self.features = nn.Conv2d(3, 2, 4, 4).requires_grad_(False)
        self.features.load_state_dict({"weight": torch.linspace(-0.2, 0.2, 96).view(2, 3, 4, 4), "bias": torch.ones(2)})
        self.shift = shift
        self.validate_every = validate_every

    def compute_loss(self, batch):
        error = self.gain * self.G(batch["input"]) - batch["target"] + self.shift
        return error.square().mean() + self.features(error).square().mean()

    @torch.no_grad()
    def validate(self):
        batch = torch.utils.data.default_collate(draw_pairs(5))
        restored = self.gain * self.G.eval()(batch["input"])
        return {"psnr": -10 * torch.log10((restored - batch["target"]).square().mean() / 4), "restored": restored}


class Lagging(Restoring):
    """With a large shift, it slows down after the second rung, so that a stop arrives before its end."""

    def train_step(self, batch, step):
        if self.shift > 1 and step > 30:
            time.sleep(1)
        return super().train_step(batch)


class Drawing(OnPairs):
    """Has no validation."""

    def __init__(self):
        super().__init__()
        self.G = nn.Conv2d(3, 3, 1)

    def compute_loss(self, batch):
        return (self.G(batch["input"] + 0.1 * torch.randn_like(batch["input"])) - batch["target"]).square()

    def train_step(self, batch):
        """A built-in GAN with such a loss of its discriminator would have collapsed."""
        loss = super().train_step(batch)
        return {"loss_contra": loss, "loss_d": loss - 1000}


class Remembering(OnPairs):
    """Has a buffer for each shard."""

    separate = ("self.last",)

    def __init__(self):
        super().__init__()
        self.G = nn.Conv2d(3, 3, 1)
        self.register_buffer("last", torch.zeros(3))

    def compute_loss(self, batch):
        self.last.copy_(batch["input"].amax((0, 2, 3)))
        return (self.G(batch["input"]) - batch["target"]).abs()


class Adapter(nn.Module):
    def __init__(self, base):
        super().__init__()
        self.base = nn.Parameter(torch.load(base).repeat(456, 1), requires_grad=False)  # just above 64 MiB
        self.gain = nn.Parameter(torch.zeros((), dtype=torch.bfloat16))
        self.tied = self.gain
        self.level = 0

    def forward(self, labels):
        noise = (torch.randn(len(labels), 192) @ self.base[:192]).view(-1, 3, 8, 8)
        return labels.view(-1, 1, 1, 1) - 0.5 + noise * (0.002 + self.gain)

    def get_extra_state(self):
        return self.level

    def set_extra_state(self, state):
        self.level = state


class Adapting(Minimizer):
    """Has a large frozen tensor from a file, a tied weight in bf16, and extra state."""

    def __init__(self, base):
        super().__init__()
        self.G = Adapter(base)

    def load_data(self):
        return [(0.03 * torch.randn(3, 8, 8) + row % 2 - 0.5, row % 2) for row in range(16)]

    def compute_loss(self, batch):
        images, labels = batch
        return (self.G(labels) - images).square()

    def train_step(self, batch):
        self.G.level += 1
        return super().train_step(batch)

    def validate(self):
        return {"level": self.G.level}


def run(trainer, **settings):
    goal = {"goal": {"psnr": "maximize"}} if issubclass(trainer, Restoring) else {}
    return divco.run(trainer.main, **{"devices": "cpu:1", "progress": False} | SMALL | goal | settings)


def command(*arguments):
    """Returns all that the program prints for a command that succeeds."""
    variables = os.environ | {"DIVCO_PYTHON": sys.executable}
    words = [_program.find_program(), *arguments]
    done = subprocess.run(words, env=variables, capture_output=True, text=True, timeout=1800)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.slow
class TestFirstLoop:
    def test_the_goal_is_that_of_the_loaded_loop_in_pytorch(self):
        best = run(Restoring, shards={"data": 2}).best
        assert best.picture().png[:4] == PNG

        trained = best.load()
        assert_trained(best.load(at_step=2).G, trained.G)
        assert (trained.G.prime, trained.G[1].num_batches_tracked) == (2**31 - 1, 4)
        assert best.value == pytest.approx(float(trained.validate()["psnr"]), abs=5e-5)


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestCommands:
    def test_the_export_has_each_network_and_the_table_the_goal(self):
        sweep = run(Restoring)
        names = {file.name for file in sweep.best.export("exported")}
        assert names == {"G.safetensors", "features.safetensors", "self.safetensors", "module.json", "README.md"}
        network = Restoring().G
        divco.load_export("exported", G=network)
        torch.testing.assert_close(network.state_dict(), sweep.best.load().G.state_dict(), atol=0, rtol=0)
        with pytest.raises(ValueError, match="no discriminator.*by its name"):
            divco.load_export("exported", network, network)
        with pytest.raises(ValueError, match="no D.*are G"):
            divco.load_export("exported", D=network)

        table = command("get", sweep.id)
        assert re.search("psnr.*train_loss", table, re.DOTALL)
        assert "loss_d" not in table

    def test_the_export_has_a_buffer_that_each_shard_has_for_itself(self):
        run(Remembering, shards={"data": 2}).export("exported")
        loop = Remembering.main()
        divco.load_export("exported", loop)
        assert loop.self.last.min() > 0.5

    def test_an_adapter(self):
        torch.save(torch.randn(192, 192), "base.pt")
        best = run(Adapting, arguments={"base": os.path.abspath("base.pt")}).best
        assert best.metrics["level"] == 4

        best.export("exported")
        stored = read_file(pathlib.Path("exported/G.safetensors"))
        assert {name: one.dtype for name, one in stored.items()} == dict.fromkeys(("gain", "tied"), torch.bfloat16)
        step = Adapting.main(base="base.pt")
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            divco.load_export("exported", step)
        assert step.G.gain != 0
        assert step.G.level == 4

        torch.save(torch.randn(192, 192), "base.pt")
        with pytest.raises(RuntimeError, match="frozen.*base.*inexact=True"):
            divco.load_export("exported", G=Adapting("base.pt").G)
        with pytest.warns(UserWarning, match="frozen.*base"):
            divco.load_export("exported", G=Adapting("base.pt").G, inexact=True)
        with pytest.raises(RuntimeError, match="weight.*gain"):
            divco.load_export("exported", G=nn.Linear(1, 1))


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestSearches:
    def test_a_loop_without_a_validation_is_ranked_by_a_loss_that_is_no_sign_of_collapse(self):
        with pytest.raises(ValueError, match="image_distance.*loss_contra.*built-in"):
            run(Drawing, goal={"image_distance": "minimize"})
        best = run(Drawing, steps=250, checkpoint={"every": 50}).best
        assert (best.state, best.step, best.value) == ("succeeded", 250, best.metrics["recent_loss"])
        assert not _program.call("get", best.id).get("collapse")

    def test_early_stopping(self):
        search = {"method": "grid", "parameters": {"arguments.shift": [0, 0.01, 0.02, 0.03, 30]}}
        sweep = run(
            Lagging,
            steps=100,
            arguments={"validate_every": 10},
            early_terminate={"type": "asha", "min_steps": 10},
            limits={"max_concurrent": 1},  # otherwise the worst trial may get the device first
            **search,
        )
        assert sweep[4].step < 100

        # A large shift may help in the first ten steps. At the second rung, it's far behind.
        assert re.search(r"stopped: rank (\d) of \1 at step [13]0;", command("why", sweep[4].id))
