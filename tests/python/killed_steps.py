"""Loops that kill their own processes at fixed points, for StepKillTests. A file records each kill."""

import os
import pathlib
import random
import signal
import threading
import time

import divco
import torch
from torch import nn
from torch.nn import functional as F
from torch.nn.utils.parametrizations import spectral_norm

PATIENCE_SECONDS = 120
SIDE = 8


def claim(name):
    """Returns True in the first process that asks. It writes its id into the file of this name."""
    own = pathlib.Path(f"{name}.{os.getpid()}")
    own.write_text(str(os.getpid()))
    try:
        os.link(own, name)
    except FileExistsError:
        return False
    return True


def kill_once(name, process):
    if claim(name):
        os.kill(process, signal.SIGKILL)


def wait_until_idle(process):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while pathlib.Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[0] != "S":
        assert time.monotonic() < deadline, f"process {process} still computes"
        time.sleep(0.01)


class RandomImages(torch.utils.data.Dataset):
    """One row has a NaN, so about every third step skips the discriminator's optimizer."""

    def __init__(self, kills):
        self.kills = kills

    def __len__(self):
        return 20

    def __getitem__(self, row):
        if self.kills and os.path.exists("loader-is-due"):
            kill_once("killed-loader", os.getpid())
        image = torch.sin(torch.arange(SIDE * SIDE) * (row + 1) / 100).view(1, SIDE, SIDE)
        image[0, 0, 0] = torch.nan if row == 13 else 0
        return {"image": image.roll(random.randrange(4), 1) + 0.1 * torch.randn_like(image), "label": row % 4}


def kill(step):
    """A loader dies after step 2, a child in step 5, and another during an exchange of step 7."""
    if step == 2:
        claim("loader-is-due")
    elif step == 5:
        kill_once("killed-child", os.getpid())
    elif step == 7 and not os.path.exists("killed-in-exchange") and not claim("first-in-exchange"):
        # Once the first child is idle, it waits in the exchange for this one's gradients.
        first = int(pathlib.Path("first-in-exchange").read_text())
        if first != os.getpid() and claim("killed-in-exchange"):
            wait_until_idle(first)
            os.kill(first, signal.SIGKILL)


def create_gan(data, before_step):
    """Has batch norm, spectral norm, dropout, a schedule, an average, and earlier images that differ in each shard."""
    G = nn.Sequential(nn.ConvTranspose2d(7, 4, SIDE, bias=False), nn.BatchNorm2d(4), nn.SiLU(), nn.Conv2d(4, 1, 1))
    D = nn.Sequential(spectral_norm(nn.Conv2d(1, 4, 4, 4)), nn.Tanh(), nn.Dropout(0.25), nn.Conv2d(4, 1, 2))
    ema = torch.optim.swa_utils.AveragedModel(G)
    optimizer_g = torch.optim.AdamW(G.parameters(), 0.01)
    optimizer_d = torch.optim.Adam(D.parameters(), 0.02)
    scheduler = torch.optim.lr_scheduler.ExponentialLR(optimizer_g, 0.9)
    pool = []

    def train_step(batch, step):
        before_step(step)
        labels = batch["label"]
        latents = torch.randn(len(labels), 3, device=labels.device)
        fake = G(torch.cat([latents, F.one_hot(labels, 4)], 1)[:, :, None, None])
        pool.append(fake.detach())
        d = F.softplus(D(random.choice(pool))).mean() + F.softplus(-D(batch["image"])).mean()
        d.backward()
        optimizer_d.step()
        optimizer_d.zero_grad()

        g = F.softplus(-D(fake)).mean()
        g.backward(inputs=list(G.parameters()))
        optimizer_g.step()
        optimizer_g.zero_grad()
        scheduler.step()
        ema.update_parameters(G)
        return {"g": g, "d": d}

    return divco.Loop(train_step, data)


def main(kills=False):
    return create_gan(RandomImages(kills), kill if kills else lambda step: None)


def hang(kills=False):
    """Never returns from step 3, so it can't see that its socket has closed."""

    def wait(step):
        if step == 3:
            claim("hangs")
            threading.Event().wait()

    return create_gan(RandomImages(kills), wait)
