"""The data of your own step. docs/steps.md is the guide."""

import dataclasses
import os
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from divco._core.keywords import suggest

__all__ = ["Data"]

_WORKERS = 'divco.run(resources={"dataloader_workers": N})'


@suggest(held_out="validation", loaders=_WORKERS, num_workers=_WORKERS, dataloader_workers=_WORKERS)
@dataclasses.dataclass(frozen=True)
class Data:
    """A Dataset with its options. Give it to `divco.run`, or return it from the step's method `load_data`.

    Loader processes read the rows during the training. Random transforms get new numbers in each epoch.

    Attributes:
        train: Anything with `__len__` and `__getitem__`. A row is a dictionary. Or it's a tensor, which is named image,
            or a pair, which is named image and label, or input and target. divco also calls `__getitems__` and
            `set_epoch`, if it has them.
        validation: The rows for pictures and metrics. By default, training rows.
        collate_fn: Turns the list of a shard's rows into a batch. By default, the Dataset's attribute of this name,
            or else PyTorch's `default_collate`. It only gets whole batches: for fewer rows, divco adds copies of one.
        batch_sampler: Yields the indexes of each batch, as for a DataLoader in a single process. Each of its batches
            is one shard, whatever `batch_size` says. By default, divco shuffles the rows in each epoch.
        files: The files and folders from which the rows come. divco compares all their bytes with those of an earlier
            call. Without them, it only compares a sample of the rows.
        version: A string or number that you change whenever the data change. Unlike `files`, it costs no reading.
    """

    train: Any
    validation: Any = None
    collate_fn: Callable[[list[Any]], Any] | None = None
    batch_sampler: Iterable[Iterable[Any]] | None = None
    files: str | os.PathLike[str] | Sequence[str | os.PathLike[str]] = ()
    version: str | int | None = None
