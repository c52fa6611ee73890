"""The loop of test_promise.py. Files in the working folder make it fail, and change what it computes."""

import collections
import ctypes
import os
import threading

import divco
import markers
import torch
from torch import nn
from trainers import Trainer


class Waves(torch.utils.data.Dataset):
    def __len__(self):
        return 12

    def __getitem__(self, row):
        return {"wave": torch.sin(torch.arange(4.0 + row % 3) * row) + 0.1 * torch.randn(()), "name": f"wave {row}"}


def pad(rows):
    waves = nn.utils.rnn.pad_sequence([row["wave"] for row in rows], batch_first=True)
    return {"wave": waves[..., None], "names": [row["name"] for row in rows]}


class Fit(Trainer):
    """Has a scheduler, rows of different lengths with weights, and a frozen network."""

    def __init__(self, width=4, rate=0.01):
        super().__init__()
        self.G = nn.Sequential(nn.Linear(1, width), nn.Tanh(), nn.Dropout(0.1), nn.Linear(width, 1))
        self.features = nn.Linear(1, 64).requires_grad_(False)
        self.optimizer = torch.optim.RMSprop(self.G.parameters(), rate, momentum=0.5)
        self.scheduler = torch.optim.lr_scheduler.MultiStepLR(self.optimizer, [2, 7], 0.5)

    def load_data(self):
        weighted = torch.utils.data.WeightedRandomSampler([row > 0 for row in range(12)], 12)
        return divco.Data(Waves(), collate_fn=pad, batch_sampler=torch.utils.data.BatchSampler(weighted, 2, True))

    def train_step(self, batch, step):
        assert "wave 0" not in batch["names"], "its weight is 0"
        if step == 5:
            self.misbehave()
        scale = 2 if step > 0 and os.path.exists("new-library") else 1  # the check only sees step 0
        loss = scale * self.features(self.G(batch["wave"]) - batch["wave"]).square().mean()
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        self.scheduler.step()
        return {"Error/L2": loss}

    def misbehave(self):
        print("variables:", *sorted(name for name in os.environ if name.endswith("TOKEN")))
        print(f"RANK={os.environ['RANK']}")
        if os.path.exists("raise"):
            raise OSError("the disk is gone")
        if markers.take("crash"):
            ctypes.string_at(0)
        if markers.take("hang"):
            threading.Event().wait()


class Counting(Fit):
    """Counts in an object that no checkpoint can create."""

    calls = None

    def train_step(self, batch, step):
        self.calls = self.calls or collections.UserList()
        self.calls.append(step)
        return super().train_step(batch | {"wave": batch["wave"] * len(self.calls)}, step)
