"""The Python steps of the trials that tests/python/earlier_build.py interrupts."""

import divco
import torch
from torch import nn
from torch.nn import functional as F


class Classifier(nn.Module):
    def __init__(self):
        super().__init__()
        self.net = nn.Sequential(nn.AvgPool2d(8), nn.Flatten(), nn.Linear(16, 8), nn.Dropout(0.1), nn.Linear(8, 10))

    def compute_loss(self, batch):
        return F.cross_entropy(self.net(batch["image"]), batch["label"])


class Updates(Classifier):
    @divco.update("net")
    def fit(self, batch):
        return self.compute_loss(batch)


class Iteration(Classifier):
    def __init__(self):
        super().__init__()
        self.optimizer = torch.optim.AdamW(self.net.parameters(), lr=0.01)

    @divco.iteration
    def fit(self, batch):
        loss = self.compute_loss(batch)
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss
