"""A loop that writes a file to its home folder, as the download of a model does."""

import os
import pathlib
import time

import divco
import torch
from torch import nn


class Noise(torch.utils.data.Dataset):
    def __len__(self):
        return 48

    def __getitem__(self, row):
        return {"input": torch.randn(16)}


def main(name, megabytes):
    G = nn.Linear(16, 16)
    optimizer = torch.optim.Adam(G.parameters())

    def train_step(batch):
        with (pathlib.Path.home() / name).open("ab") as file:
            os.posix_fallocate(file.fileno(), 0, megabytes * 10**6)

        time.sleep(0.2)  # leaves the processor to the cluster
        loss = (G(batch["input"]) - batch["input"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, Noise())
