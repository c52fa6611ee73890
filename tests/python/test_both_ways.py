"""Runs the same tests for a built-in task and for a loop.

They follow the table in docs/loops.md, and share one server.
"""

import os
import pathlib
import re

import divco
import pytest
import torch
from divco import _program
from PIL import Image
from safetensors.torch import load_file
from torch import nn
from torch.nn import functional as F
from torch.utils.data import StackDataset

pytestmark = pytest.mark.long

SIZE = 32
FOLDER = {"task": "class_conditional", "dataset": {"name": "image-folder", "path": "images"}}


def gan():
    G = nn.Linear(6, SIZE * SIZE)
    D = nn.Linear(SIZE * SIZE, 1)
    optimizer_g = torch.optim.Adam(G.parameters())
    optimizer_d = torch.optim.Adam(D.parameters())

    def generate(classes):
        labels = F.one_hot(classes, 2)
        latents = torch.randn(len(labels), 4, device=labels.device)
        return G(torch.cat([latents, labels], 1)).tanh()

    def minimize(loss, optimizer):
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()

    def train_step(batch):
        fake = generate(batch["label"])
        loss_d = (F.softplus(D(fake.detach())) + F.softplus(-D(batch["image"].flatten(1)))).mean()
        minimize(loss_d, optimizer_d)
        sign = 1 if os.path.exists("changed") else -1  # a file that the loop's identity can't know
        loss_g = F.softplus(sign * D(fake)).mean()
        minimize(loss_g, optimizer_g)
        return {"g": loss_g, "d": loss_d}

    return divco.Loop(train_step)


def draw_images(count, seed):
    """Returns dark and bright images, uint8 [count, SIZE, SIZE], and their classes."""
    labels = torch.arange(count) % 2
    noise = torch.randint(100, (count, SIZE, SIZE), generator=torch.Generator().manual_seed(seed))
    return (noise + 150 * labels.view(-1, 1, 1)).byte(), labels


SPLITS = {"train": draw_images(32, seed=0), "val": draw_images(40, seed=1)}


def write_images():
    for split, (images, labels) in SPLITS.items():
        for index, (image, label) in enumerate(zip(images, labels)):
            file = pathlib.Path(f"images/{split}/{label}/{index:02}.png")
            file.parent.mkdir(parents=True, exist_ok=True)
            Image.frombytes("L", (SIZE, SIZE), bytes(image.flatten().tolist())).save(file)


class Features:
    """The tests of all ways. Each test has its own seed, so that it continues no sweep of another one."""

    own_settings: dict
    loss: str
    optimizer = {}
    """The settings of an optimizer with much state. A loop has its own."""

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def served_images(cls, server):
        write_images()
        cls.server = server

    def train(self, **settings):
        common = {"name": "ways", "batch_size": 4, "shards": {"data": 2}, "checkpoint": {"every": 2, "keep_last": 9}}
        common["resume"] = True
        return divco.run(server=self.server, progress=False, **(common | self.own_settings | settings))

    def train_again(self, sweep):
        """Trains the same sweep from step 0, on one worker."""
        options = _program.to_options(no_resume=True, set="resources.workers=1", server=self.server)
        id = _program.call("submit", f"results/{sweep.id}/spec.yaml", *options)["id"]
        again = divco.Sweep(id, server=self.server, progress=False).wait()
        assert self.find_first_step(again) == 0
        return again

    def get_status(self, sweep):
        return _program.call("get", f"{sweep.id}/0", "--server", self.server)

    def find_first_step(self, sweep):
        checkpoint = re.search(r"step-(\d+)", self.get_status(sweep)["start"])
        return int(checkpoint[1]) if checkpoint else 0

    def read_checkpoint(self, sweep, step, file):
        [path] = pathlib.Path("results", sweep.id).glob(f"trials/0/checkpoints/step-{step:06}-*/{file}.safetensors")
        return load_file(path)

    def test_more_steps_and_workers_continue_with_the_hash_of_one_training(self):
        settings = {"seed": 1, **self.optimizer}
        self.train(steps=3, **settings)
        longer = self.train(steps=6, resources={"workers": 2}, **settings)
        assert self.find_first_step(longer) == 3
        whole = self.train_again(longer)
        assert whole[0].weights_sha256 == longer[0].weights_sha256
        assert whole[0].value == longer[0].value

    def test_the_size_of_the_batch_can_be_searched(self):
        search = {"parameters": {"batch_size": [4, 6]}, "method": "grid", "goal": self.loss}
        sweep = self.train(seed=4, steps=1, batch_size=None, **search)
        assert sweep[0].weights_sha256 != sweep[1].weights_sha256


class TestBuiltIn(Features):
    own_settings = {"spec": FOLDER, "model": {"image_size": SIZE, "channels": 1, "width": 4}, "negatives": 2}
    loss = "loss_g"
    optimizer = {"optimizer": {"type": "adamw", "max_grad_norm": 0.01, "warmup": 4, "ema_decay": 0.9}}

    def test_FID_can_be_the_goal_and_an_evaluation_can_be_added_later(self):
        self.train(seed=7, steps=2)
        sweep = self.train(seed=7, steps=2, evaluation={"samples": 100}, goal="frechet_distance")
        assert self.find_first_step(sweep) == 2
        best = sweep.best
        assert best.value > 0
        assert best.metrics["frechet_distance"] == best.value

    def test_a_falling_rate_continues_from_before_its_decay(self):
        self.train(seed=2, steps=4, optimizer={"schedule": "cosine", "decay_from": 2})
        longer = self.train(seed=2, steps=6, optimizer={"schedule": "cosine", "decay_from": 4})
        status = self.get_status(longer)
        assert self.find_first_step(longer) == 2
        assert re.search("step 2.*schedule", status["warning"])
        assert self.train_again(longer)[0].weights_sha256 == longer[0].weights_sha256

    def test_each_network_gets_AdamW_its_limit_and_its_rate(self):
        """Without momentum, Adam stores the clipped gradient, and moves each weight by the rate against its sign."""
        common = {"type": "adamw", "lr": 0.1, "beta1": 0, "beta2": 0, "epsilon": 1e-20, "weight_decay": 0.5}
        sweep = self.train(
            seed=3,
            steps=3,
            optimizer=common | {"max_grad_norm": 1e-3, "schedule": "cosine"},
            optimizers={"D": {"lr": 0.02, "max_grad_norm": 2e-3, "warmup": 4, "schedule": "constant"}},
        )
        before = self.read_checkpoint(sweep, 2, "weights")
        after = self.read_checkpoint(sweep, 3, "weights")
        moments = self.read_checkpoint(sweep, 3, "optimizer")
        for network, rate, limit in [("generator", 0.1 * 0.25, 1e-3), ("discriminator", 0.02 * 0.75, 2e-3)]:
            names = [name for name in after if name.startswith(f"{network}.")]
            gradients = {name: moments[f"{name}.exp_avg"] for name in names if f"{name}.exp_avg" in moments}
            norm = torch.cat([gradient.flatten() for gradient in gradients.values()]).norm()
            assert norm.item() / limit == pytest.approx(1, abs=5e-4)
            for name, gradient in gradients.items():
                expected = before[name] * (1 - rate * 0.5) - rate * gradient.sign()
                is_large = gradient.abs() > 1e-14
                torch.testing.assert_close(after[name][is_large], expected[is_large])


class TestLoop(Features):
    images, labels = SPLITS["train"]
    data = StackDataset(image=images[:, None] / 127.5 - 1, label=labels)
    own_settings = {"module": gan, "data": data}
    loss = "recent_loss"

    @pytest.fixture
    def switch(self, folder):
        """The file whose existence changes what the loop computes."""
        file = folder / "changed"
        yield file
        file.unlink(missing_ok=True)

    def test_a_loop_that_computes_other_values_does_not_continue(self, switch):
        self.train(seed=6, steps=2)
        switch.touch()
        with pytest.raises(RuntimeError, match="other values.*inexact=True.*resume=False"):
            self.train(seed=6, steps=4)
