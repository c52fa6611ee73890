"""A loop with two optimizers that fails at one place, as often as its arguments say."""

import itertools
import os
import pathlib
import signal
import threading

import markers
import torch
from torch import nn
from trainers import Trainer

BAD_ROW = 29


def misbehave(fault, here, step=0):
    """Fails as a string such as "after raise 2 5 6" says: after the optimizers, twice in steps 5 and 6."""
    place, kind, times, *steps = fault.split()
    if place != here or str(int(step)) not in steps:
        return
    marks = (pathlib.Path(f"{fault} at {int(step)}, {number}") for number in itertools.count())
    mark = next((one for one in itertools.islice(marks, int(times)) if not one.exists()), None)
    if mark is None:
        return
    markers.leave(mark)
    if kind == "raise":
        raise OSError(116, "Stale file handle")
    if kind == "slip":
        raise ValueError("a slip")
    if kind == "lack":
        raise torch.OutOfMemoryError("out of memory")
    if kind == "hang":
        threading.Event().wait()
    os.kill(os.getpid(), {"kill": signal.SIGKILL, "freeze": signal.SIGSTOP}[kind])


class Points(torch.utils.data.Dataset):
    def __init__(self, fault):
        self.fault = fault

    def __len__(self):
        return 32

    def __getitem__(self, index):
        if index == BAD_ROW and os.path.exists(f"{self.fault} is due"):
            misbehave(self.fault, "row")
        return {"x": torch.randn(4) + index / 32}


class Flaky(Trainer):
    validate_every = 20

    def __init__(self, fault="nowhere raise 0"):
        super().__init__()
        self.D = nn.Linear(4, 4)
        self.G = nn.Sequential(nn.BatchNorm1d(4), nn.Linear(4, 4))
        self.optimizer_d = torch.optim.Adam(self.D.parameters())
        self.optimizer_g = torch.optim.Adam(self.G.parameters())
        self.fault = fault

    def load_data(self):
        return Points(self.fault)

    def train_step(self, batch, step):
        if step == 3:
            markers.append(f"{self.fault} is due", "")
        losses = {"d": self.train_d(batch["x"], step), "g": self.train_g(batch["x"], step)}
        self.G[1].weight.data.mul_(0.99)
        misbehave(self.fault, "after", step)
        return losses

    def train_d(self, x, step):
        """As in SAM, the weight moves and returns, and its version shows neither."""
        self.zero_grad()
        before = self.D.weight.data.clone()
        self.D.weight.data.add_(0.05)
        loss = self.D(self.G(x)).square().mean()
        misbehave(self.fault, "d", step)
        loss.backward()
        self.D.weight.data.copy_(before)
        self.optimizer_d.step()
        return loss

    def train_g(self, x, step):
        self.zero_grad()
        loss = (self.D(self.G(x)) - x).square().mean()
        misbehave(self.fault, "g", step)
        loss.backward()
        self.optimizer_g.step()
        return loss

    @torch.no_grad()
    def validate(self, step):
        self.eval()
        misbehave(self.fault, "validate", step)
        x = torch.ones(2, 4)
        return {"error": (self.G(x) - x).square().mean()}


def main(fault="nowhere raise 0"):
    return Flaky.main(fault=fault)
