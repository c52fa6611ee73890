"""Flow matching (Lipman et al., ICLR 2023), which draws the ten kinds of clothes of Fashion-MNIST.

    . examples/get-data && python examples/python/flow_matching.py

A U-Net learns the velocity of the straight path from noise, at time 0, to an image, at time 1.
A sample follows those velocities in Euler steps, with classifier-free guidance (Ho and Salimans, 2022).

It takes under three minutes on one CPU core, and writes samples to flow-matching.png.
"""

import argparse
import copy
import gzip
import os
import pathlib

import divco
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, Dataset

CLASSES = 10
NO_CLASS = CLASSES
CONDITION_DIM = 64


def read_fashion_mnist():
    """Returns the training images [60000, 1, 28, 28] as bytes, and their classes."""
    folder = pathlib.Path(os.environ.get("DIVCO_DATA", "/usr/share/datasets"), "fashion-mnist")

    def read(name, header):
        content = gzip.decompress((folder / name).read_bytes())
        return torch.frombuffer(bytearray(content), dtype=torch.uint8)[header:]

    images = read("train-images-idx3-ubyte.gz", header=16)
    labels = read("train-labels-idx1-ubyte.gz", header=8)
    return images.view(-1, 1, 28, 28), labels.long()


class Clothes(Dataset):
    """Images [1, 28, 28] in [-1, 1], with their classes."""

    def __init__(self, images, labels):
        self.images = images
        self.labels = labels

    def __len__(self):
        return len(self.images)

    def __getitem__(self, index):
        return self.images[index] / 127.5 - 1, self.labels[index]


class Block(nn.Module):
    """A residual block whose maps the condition scales and shifts (Dhariwal and Nichol, NeurIPS 2021)."""

    def __init__(self, maps):
        super().__init__()
        self.conv1 = nn.Conv2d(maps, maps, 3, padding=1)
        self.modulation = nn.Linear(CONDITION_DIM, 2 * maps)
        self.conv2 = nn.Conv2d(maps, maps, 3, padding=1)
        nn.init.zeros_(self.conv2.weight)

    def forward(self, x, condition):
        scale, shift = self.modulation(condition)[:, :, None, None].chunk(2, dim=1)
        y = self.conv1(F.silu(F.group_norm(x, num_groups=4)))
        y = F.group_norm(y, num_groups=4) * (1 + scale) + shift
        return x + self.conv2(F.silu(y))


class UNet(nn.Module):
    """Returns the velocities at points [N, 1, 28, 28] and times [N]. It works on patches of 2 x 2 pixels."""

    def __init__(self, width):
        super().__init__()
        self.register_buffer("frequencies", torch.logspace(0, 2, CONDITION_DIM // 2))
        self.embedding = nn.Embedding(CLASSES + 1, CONDITION_DIM)
        self.to_condition = nn.Sequential(nn.Linear(2 * CONDITION_DIM, CONDITION_DIM), nn.SiLU())
        self.first = nn.Sequential(nn.PixelUnshuffle(2), nn.Conv2d(4, width, 3, padding=1))
        self.before = Block(width)
        self.down = nn.Conv2d(width, 2 * width, 3, stride=2, padding=1)
        self.middle1 = Block(2 * width)
        self.middle2 = Block(2 * width)
        self.up = nn.Sequential(nn.Conv2d(2 * width, width, 1), nn.Upsample(scale_factor=2))
        self.after = Block(width)
        self.last = nn.Sequential(nn.Conv2d(width, 4, 3, padding=1), nn.PixelShuffle(2))

    def forward(self, points, times, labels):
        angles = times[:, None] * self.frequencies
        condition = self.to_condition(torch.cat([angles.sin(), angles.cos(), self.embedding(labels)], dim=1))
        skip = self.before(self.first(points), condition)
        x = self.middle1(self.down(skip), condition)
        x = self.middle2(x, condition)
        return self.last(self.after(skip + self.up(x), condition))


def flow_loss(model, images, labels):
    # The middle of the path is the hardest part, so it's drawn most often (Esser et al., ICML 2024).
    times = torch.randn(len(images), device=images.device).sigmoid()
    noise = torch.randn_like(images)
    points = torch.lerp(noise, images, times[:, None, None, None])
    return F.mse_loss(model(points, times, labels), images - noise)


@torch.no_grad()
def generate(model, labels, guidance=2.0, steps=16):
    """Returns an image for each label. Guidance 1 is none; more gives images that are more typical, and more alike."""
    points = torch.randn(len(labels), 1, 28, 28, device=labels.device)
    for step in range(steps):
        times = torch.full([len(labels)], step / steps, device=labels.device)
        with_class = model(points, times, labels)
        without_class = model(points, times, torch.full_like(labels, NO_CLASS))
        points = points + torch.lerp(without_class, with_class, guidance) / steps
    return points.clamp(-1, 1)


@torch.no_grad()
def update_ema(ema, network, decay):
    for average, weight in zip(ema.parameters(), network.parameters()):
        average.lerp_(weight, 1 - decay)


def main(lr=0.003, label_dropout=0.1, batch_size=32, width=20):
    images, labels = read_fashion_mnist()
    held_out = len(images) // 20
    training_set = Clothes(images[held_out:], labels[held_out:])
    validation_set = Clothes(images[:held_out], labels[:held_out])
    loader = DataLoader(training_set, batch_size, shuffle=True, drop_last=True)
    validation_loader = DataLoader(validation_set, batch_size=100)

    model = UNet(width)
    ema = copy.deepcopy(model).requires_grad_(False)
    optimizer = torch.optim.Adam(model.parameters(), lr, betas=(0.9, 0.99))
    warmup = torch.optim.lr_scheduler.LinearLR(optimizer, start_factor=0.01, total_iters=100)

    def train_step(batch):
        images, labels = batch
        # Guidance also needs the velocity without a class.
        is_dropped = torch.rand(len(labels), device=labels.device) < label_dropout
        loss = flow_loss(model, images, labels.masked_fill(is_dropped, NO_CLASS))
        loss.backward()
        nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        optimizer.step()
        optimizer.zero_grad()
        warmup.step()
        update_ema(ema, model, decay=0.99)
        return loss

    @torch.no_grad()
    @torch.random.fork_rng()
    def validate():
        torch.manual_seed(0)  # all validations get the same noise, so they are comparable
        device = next(ema.parameters()).device
        losses = [flow_loss(ema, images.to(device), labels.to(device)) for images, labels in validation_loader]
        shown = torch.arange(CLASSES, device=device).repeat_interleave(6)
        return {"val_loss": torch.stack(losses).mean(), "samples": generate(ema, shown)}

    return divco.Loop(train_step, loader, validate=validate, validate_every=250)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--steps", type=int, default=2500)
    parser.add_argument("--shards", type=int, default=1, help="the most GPUs to use; each gets its own batches")
    args = parser.parse_args()

    sweep = divco.run(
        main, name="flow-matching", goal={"val_loss": "minimize"}, steps=args.steps, shards={"data": args.shards}
    )
    sweep.best.picture().save("flow-matching.png")
