"""Loops that kill their own processes at fixed points, for StepKillTests. A file records each kill."""

import os
import pathlib
import random
import signal
import threading
import time

import markers
import torch
from grey_gan import SIDE, Gan

PATIENCE_SECONDS = 120


def kill_once(name, process):
    if markers.leave(name):
        os.kill(process, signal.SIGKILL)


def wait_until_idle(process):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while pathlib.Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[0] != "S":
        assert time.monotonic() < deadline, f"process {process} still computes"
        time.sleep(0.01)


class RandomImages(torch.utils.data.Dataset):
    def __init__(self, kills):
        self.kills = kills

    def __len__(self):
        return 20

    def __getitem__(self, row):
        if self.kills and os.path.exists("loader-is-due"):
            kill_once("killed-loader", os.getpid())
        image = torch.sin(torch.arange(SIDE * SIDE) * (row + 1) / 100).view(1, SIDE, SIDE)
        return {"image": image.roll(random.randrange(4), 1) + 0.1 * torch.randn_like(image), "label": row % 4}


class Killed(Gan):
    """With `kills`, a loader dies after step 2, a child in step 5, and another during an exchange of step 7."""

    def __init__(self, kills=False):
        super().__init__()
        self.kills = kills

    def load_data(self):
        return RandomImages(self.kills)

    def train_step(self, batch, step):
        if self.kills:
            self.strike(step)
        return super().train_step(batch, step)

    def strike(self, step):
        if step == 2:
            markers.leave("loader-is-due")
        elif step == 5:
            kill_once("killed-child", os.getpid())
        elif step == 7 and not os.path.exists("killed-in-exchange") and not markers.leave("first-in-exchange"):
            # Once the first child is idle, it waits in a collective for this one's gradients.
            first = int(pathlib.Path("first-in-exchange").read_text())
            if first != os.getpid() and markers.leave("killed-in-exchange"):
                wait_until_idle(first)
                os.kill(first, signal.SIGKILL)


class Hanging(Killed):
    """Never returns from step 1, so it can't see that its socket has closed. Its loaders run until the epoch ends."""

    def train_step(self, batch, step):
        if step == 1:
            markers.leave("hangs")
            threading.Event().wait()
        return super().train_step(batch, step)
