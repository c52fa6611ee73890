"""The loop of the trials that tests/python/earlier_build.py interrupts."""

import divco
import torch
from torch import nn
from torch.nn import functional as F


def main():
    net = nn.Sequential(nn.AvgPool2d(8), nn.Flatten(), nn.Linear(16, 8), nn.Dropout(0.1), nn.Linear(8, 10))
    optimizer = torch.optim.AdamW(net.parameters(), lr=0.01)
    scheduler = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.9)
    data = [{"image": image, "label": number % 10} for number, image in enumerate(torch.rand(48, 1, 32, 32))]
    seen = 0

    def train_step(batch):
        nonlocal seen
        seen += len(batch["label"])
        loss = F.cross_entropy(net(batch["image"]), batch["label"]) * min(1, seen / 20)
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        scheduler.step()
        return loss

    return divco.Loop(train_step, data)
