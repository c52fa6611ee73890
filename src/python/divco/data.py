"""The data of your own loop. docs/datasets.md is the guide."""

import dataclasses
import os
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from divco._core.keywords import suggest

__all__ = ["Data"]

_WORKERS = 'divco.run(resources={"dataloader_workers": N})'


@suggest(num_workers=_WORKERS, dataloader_workers=_WORKERS)
@dataclasses.dataclass(frozen=True)
class Data:
    """The training data with their options. Give it to `divco.Loop`, or to `divco.run`.

    docs/datasets.md is the guide.

    Attributes:
        train: A DataLoader, whose batch size counts for each shard, or any other iterable of batches that can start
            again. Or a Dataset: anything with `__len__` and `__getitem__`, which gets a DataLoader that shuffles it
            into steps of `batch_size` examples. Or an IterableDataset: see docs/datasets.md.
        validation: Only for a LightningModule: its `val_dataloaders`. A loop's `validate` reads its own loader.
        collate_fn: Only for Datasets; as in a DataLoader. By default, the Dataset's attribute of this name, or else
            PyTorch's `default_collate`.
        batch_sampler: Only for a Dataset; as in a DataLoader.
        files: The files and folders from which the examples come. divco compares all their bytes with those of an
            earlier call. Without them, it only compares a sample of the examples.
        version: A string or number that you change whenever the data change. Unlike `files`, it costs no reading.
        restart: Only for an IterableDataset that begins at random places. After this many steps, it starts anew with
            the next epoch. That limits the batches that a trial reads again after a failure.
    """

    train: Any
    validation: Any = None
    collate_fn: Callable[[list[Any]], Any] | None = None
    batch_sampler: Iterable[Iterable[Any]] | None = None
    files: str | os.PathLike[str] | Sequence[str | os.PathLike[str]] = ()
    version: str | int | None = None
    restart: int | None = None
