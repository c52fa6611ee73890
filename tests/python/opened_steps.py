"""The loop and the Dataset of test_any_step.py. They have a file of their own, so that a bundle has their source."""

import copy
import math
import os

import divco
import torch
from torch import nn
from torch.nn import functional as F

SIZE = 32
BLANK = 5
"""The number of an image without contrast."""


def draw_image(index):
    """Returns uint8 [SIZE, SIZE]."""
    noise = torch.randint(256, (SIZE, SIZE), generator=torch.Generator().manual_seed(index))
    return (noise * (index != BLANK)).byte()


class NoisyRows(torch.utils.data.Dataset):
    def __len__(self):
        return 24

    def __getitem__(self, index):
        gain = 1 + torch.rand(())
        return {"image": draw_image(index)[None] / 255 * gain, "label": index % 2, "index": index}


class Gan:
    """Its checkpoints hold two optimizers, a schedule and an average."""

    def __init__(self, fails_in, diverges_in):
        self.G = nn.Linear(4, SIZE * SIZE)
        self.D = nn.Sequential(nn.Linear(SIZE * SIZE, 4), nn.GroupNorm(1, 4), nn.Dropout(0.2), nn.Linear(4, 1))
        self.norm = nn.BatchNorm1d(4, affine=False)
        self.ema = copy.deepcopy(self.G).requires_grad_(False)
        self.optimizer_g = torch.optim.Adam(self.G.parameters())
        self.optimizer_d = torch.optim.Adam(self.D.parameters())
        self.warmup = torch.optim.lr_scheduler.LinearLR(self.optimizer_g, total_iters=9)
        self.fails_in = fails_in
        self.diverges_in = diverges_in

    def train_step(self, batch, step):
        if step + 1 == self.fails_in:
            raise ZeroDivisionError("planted")
        self.train_discriminator(batch)
        return self.train_generator(batch, step)

    def train_discriminator(self, batch):
        real = batch["image"].flatten(1)
        scaled = real / (real.std(1, keepdim=True) + 0.1)
        fake = self.generate(batch).detach()
        loss = F.softplus(-self.D(scaled)).mean() + F.softplus(self.D(fake)).mean()
        loss.backward()
        self.optimizer_d.step()
        self.optimizer_d.zero_grad()

    def train_generator(self, batch, step):
        sign = 1 if os.path.exists("changed") else -1  # a file that the loop's identity can't know
        factor = math.nan if step + 1 >= self.diverges_in else sign
        loss = F.softplus(factor * self.D(self.generate(batch))).mean()
        loss.backward(inputs=list(self.G.parameters()))
        self.optimizer_g.step()
        self.optimizer_g.zero_grad()
        self.warmup.step()
        for average, weight in zip(self.ema.parameters(), self.G.parameters()):
            average.lerp_(weight.detach(), 0.1)
        return loss

    def generate(self, batch):
        latents = torch.randn(len(batch["image"]), 4, device=batch["image"].device)
        return self.G(self.norm(latents)).tanh()


def main(fails_in=None, diverges_in=1000):
    gan = Gan(fails_in, diverges_in)
    return divco.Loop(gan.train_step)
