"""Lets a DataLoader that the user's own code iterates over start new workers for each pass.

Persistent workers would draw on from random numbers that no checkpoint holds. But a loader that keeps its workers draws
their seed only once, so the new ones must not take theirs from a generator of the training.
"""

import weakref
from collections.abc import Iterable
from typing import Any

import torch
from torch.utils.data import DataLoader

_own_generators: weakref.WeakKeyDictionary[DataLoader[Any], torch.Generator | None] = weakref.WeakKeyDictionary()


def select(parts: Iterable[object]) -> list[DataLoader[Any]]:
    return [part for part in parts if isinstance(part, DataLoader) and part.persistent_workers]


def prepare(loaders: Iterable[object], earlier_passes: int) -> None:
    """Call it before each pass."""
    for loader in select(loaders):
        own = _own_generators.setdefault(loader, loader.generator)
        seed = (own or torch.default_generator).initial_seed() + earlier_passes
        loader.generator = torch.Generator().manual_seed(seed % 2**64) if earlier_passes else own
        loader._iterator = None


def end(loaders: Iterable[object]) -> None:
    for loader in select(loaders):
        loader._iterator = None
