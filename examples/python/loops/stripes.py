"""The data and the network of the four trainings in this folder. docs/from-a-loop.md compares them."""

import torch
from torch import nn
from torch.utils.data import Dataset

CLASSES = 4
SIZE = 12


class Stripes(Dataset):
    """Noisy images [1, 12, 12] of stripes, with their direction as the class."""

    def __init__(self, split):
        self.seeds = {"train": range(650), "test": range(650, 750)}[split]

    def __len__(self):
        return len(self.seeds)

    def __getitem__(self, index):
        generator = torch.Generator().manual_seed(self.seeds[index])
        label = index % CLASSES
        y, x = torch.meshgrid(torch.arange(SIZE), torch.arange(SIZE), indexing="ij")
        position = (x, y, x + y, x - y)[label]
        phase = 2 * torch.pi * torch.rand((), generator=generator)
        noise = torch.randn(1, SIZE, SIZE, generator=generator)
        return torch.sin(position + phase) + noise, label


def create_model():
    return nn.Sequential(nn.Conv2d(1, 16, 5), nn.SiLU(), nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(16, CLASSES))
