"""Steps with a large gradient that stop at gates, so that ServerTrafficTests can count the bytes between two steps."""

import os
import pathlib
import time

import divco
import torch
from torch import nn

PATIENCE_SECONDS = 300


class Gated(nn.Module):
    """While the folder `gate-STEP` exists, each shard puts a file into it, and waits."""

    def __init__(self, folder, inputs, outputs):
        super().__init__()
        self.folder = pathlib.Path(folder)
        self.net = nn.Linear(inputs, outputs, bias=False)

    def load_data(self):
        rows = torch.arange(512.0 * self.net.in_features).sin().view(512, -1)
        return torch.utils.data.StackDataset(x=rows)

    def compute_loss(self, batch):
        gate = self.folder / f"gate-{int(batch['step'])}"
        if gate.exists():
            (gate / str(os.getpid())).touch()
        deadline = time.monotonic() + PATIENCE_SECONDS
        while gate.exists():
            assert time.monotonic() < deadline, f"{gate} is still closed"
            time.sleep(0.05)
        return (self.net(batch["x"]) - 1).square().mean()


class Update(Gated):
    @divco.update("net")
    def fit(self, batch):
        return self.compute_loss(batch)


class Iteration(Gated):
    def __init__(self, folder, inputs, outputs):
        super().__init__(folder, inputs, outputs)
        self.optimizer = torch.optim.SGD(self.parameters(), 0.01)

    @divco.iteration
    def fit(self, batch):
        loss = self.compute_loss(batch)
        self.optimizer.zero_grad()
        loss.backward()
        self.optimizer.step()
        return loss
