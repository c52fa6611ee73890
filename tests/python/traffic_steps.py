"""A loop with a large gradient that stops at gates, so that ServerTrafficTests can count the bytes between steps."""

import os
import pathlib
import time

import divco
import torch
from torch import nn

PATIENCE_SECONDS = 300


def wait_at(gate):
    """While this folder exists, each shard puts a file into it, and waits."""
    if gate.exists():
        (gate / str(os.getpid())).touch()
    deadline = time.monotonic() + PATIENCE_SECONDS
    while gate.exists():
        assert time.monotonic() < deadline, f"{gate} is still closed"
        time.sleep(0.05)


def main(folder, inputs, outputs):
    rows = torch.arange(512.0 * inputs).sin().view(512, -1)
    net = nn.Linear(inputs, outputs, bias=False)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)

    def train_step(batch, step):
        wait_at(pathlib.Path(folder, f"gate-{step}"))
        loss = (net(batch["x"]) - 1).square().mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    return divco.Loop(train_step, torch.utils.data.StackDataset(x=rows))
