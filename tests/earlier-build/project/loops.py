"""Loops that calls.py names by this file. None shuffles or draws noise, so the seeding only affects their start."""

import math
import time
from collections.abc import Callable, Iterator

import divco
import torch
from torch import Tensor, nn
from torch.nn.functional import mse_loss
from torch.utils.data import DataLoader, IterableDataset


def create_examples(height: float = 1) -> list[tuple[Tensor, Tensor]]:
    waves = [torch.linspace(0, 3, 8).add(shift).sin() for shift in range(24)]
    return [(wave, height * wave.flip(0)) for wave in waves]


def create_model() -> nn.Module:
    return nn.Sequential(nn.Linear(8, 16), nn.Tanh(), nn.Linear(16, 8))


def create_loop(lr: float, loader: DataLoader, validation: Callable[[nn.Module], dict] | None = None) -> divco.Loop:
    model = create_model()
    optimizer = torch.optim.Adam(model.parameters(), lr)
    scheduler = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.95)
    seen = 0

    def train_step(batch: list[Tensor]) -> Tensor:
        nonlocal seen
        x, y = batch
        seen += len(x)
        loss = mse_loss(model(x), y) * min(1, seen / 20)
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        scheduler.step()
        return loss

    if validation is None:
        return divco.Loop(train_step, loader)
    return divco.Loop(train_step, loader, validate=lambda: validation(model), validate_every=2)


def plain(lr: float = 0.01) -> divco.Loop:
    return create_loop(lr, DataLoader(create_examples(), batch_size=4))


def validating(lr: float = 0.01, pause: float = 0) -> divco.Loop:
    """Validates on lower waves. A fast trial overshoots them, so its best checkpoint isn't its last."""

    @torch.no_grad()
    def validation(model: nn.Module) -> dict[str, Tensor]:
        time.sleep(pause)  # otherwise, a trial ends before the search can prune it
        device = next(model.parameters()).device
        x, y = (torch.stack(part).to(device) for part in zip(*create_examples(height=0.5)))
        return {"val_loss": mse_loss(model(x), y)}

    return create_loop(lr, DataLoader(create_examples(), batch_size=4), validation)


def scheduled() -> divco.Loop:
    """Has a schedule for four epochs on two shards, which take turns with the loader's batches."""
    loader = DataLoader(create_examples(), batch_size=4)
    model = create_model()
    optimizer = torch.optim.Adam(model.parameters(), 0.02)
    scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, math.ceil(4 * len(loader) / 2))

    def train_step(batch: list[Tensor]) -> Tensor:
        loss = mse_loss(model(batch[0]), batch[1])
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        scheduler.step()
        return loss

    return divco.Loop(train_step, loader)


class Waves(IterableDataset):
    def __iter__(self) -> Iterator[tuple[Tensor, Tensor]]:
        return iter(create_examples())


def stream() -> divco.Loop:
    return create_loop(0.01, DataLoader(Waves(), batch_size=4))
