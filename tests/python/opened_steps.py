"""The step and the Dataset of test_any_step.py. They have a file of their own, so that a bundle has their source."""

import math
import os

import divco
import torch
from torch import nn
from torch.nn import functional as F

SIZE = 32
BLANK = 5
"""The number of an image without contrast, whose update isn't finite."""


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


class Gan(nn.Module):
    def __init__(self, fails_in=None, diverges_in=1000):
        super().__init__()
        self.G = nn.Linear(4, SIZE * SIZE)
        self.D = nn.Sequential(nn.Linear(SIZE * SIZE, 4), nn.BatchNorm1d(4), nn.Dropout(0.2), nn.Linear(4, 1))
        self.fails_in = fails_in
        self.diverges_in = diverges_in

    @divco.update("D")
    def d(self, batch):
        if batch["step"] + 1 == self.fails_in:
            raise ZeroDivisionError("planted")
        real = batch["image"].flatten(1)
        scaled = real / real.std(1, keepdim=True)
        return {"real": F.softplus(-self.D(scaled)), "fake": F.softplus(self.D(self.generate(batch)))}

    @divco.update("G")
    def g(self, batch):
        sign = 1 if os.path.exists("changed") else -1  # a file that the step's identity can't know
        factor = math.nan if batch["step"] + 1 >= self.diverges_in else sign
        return F.softplus(factor * self.D(self.generate(batch)))

    def generate(self, batch):
        return self.G(torch.randn(len(batch["image"]), 4, device=batch["image"].device)).tanh()

    def sample(self, batch):
        return {"image": self.generate(batch).view(-1, 1, SIZE, SIZE)}
