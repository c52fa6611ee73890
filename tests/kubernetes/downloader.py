"""A step that writes a file to its home folder, as the download of a model does."""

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


class Downloader(nn.Module):
    def __init__(self, name, megabytes):
        super().__init__()
        self.name = name
        self.megabytes = megabytes
        self.G = nn.Linear(16, 16)

    @divco.update("G")
    def g(self, batch):
        with (pathlib.Path.home() / self.name).open("ab") as file:
            os.posix_fallocate(file.fileno(), 0, self.megabytes * 10**6)

        time.sleep(0.2)  # leaves the processor to the cluster
        return (self.G(batch["input"]) - batch["input"]).square()

    def load_data(self):
        return Noise()
