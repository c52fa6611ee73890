"""A loop and Datasets for test_bad_examples.py."""

import pathlib

import divco
import numpy as np
import torch
from torch import nn


def train_filter():
    G = nn.Conv1d(1, 1, 3, padding=1)
    optimizer = torch.optim.Adam(G.parameters())

    def train_step(batch):
        loss = (G(batch["wave"]) - batch["wave"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step)


class Clips(torch.utils.data.Dataset):
    """Reads a number from each file."""

    def __init__(self, folder):
        self.files = sorted(map(str, pathlib.Path(folder).iterdir()))

    def __len__(self):
        return len(self.files)

    def __getitem__(self, index):
        text = pathlib.Path(self.files[index]).read_text()
        return {"wave": torch.sin(torch.arange(8) * float(text))[None]}


class Patches(torch.utils.data.Dataset):
    """Crops with a generator of its own that has no seed, as MONAI's transforms do."""

    def __init__(self):
        self.chance = np.random.default_rng()

    def __len__(self):
        return 4

    def __getitem__(self, index):
        return {"wave": (int(self.chance.integers(1000)) + torch.arange(8.0))[None] / 1000}


def write_clips(folder, count):
    pathlib.Path(folder).mkdir()
    for number in range(count):
        pathlib.Path(folder, f"{number:04}.txt").write_text(str(number + 1))
    return Clips(folder)
