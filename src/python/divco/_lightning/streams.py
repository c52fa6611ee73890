"""Lightning's conventions for an IterableDataset. Its epoch ends where it does, whatever its length says."""

import math
from typing import Any

from torch.utils.data import DataLoader, IterableDataset

from divco._core.errors import StepError


def to_loader(given: Any) -> Any:
    """Lightning takes the elements of an IterableDataset without a DataLoader as batches, as those of a WebLoader."""
    return DataLoader(given, batch_size=None, collate_fn=_keep) if isinstance(given, IterableDataset) else given


def count_batches(loader: DataLoader[Any]) -> Any:
    """Returns the length of a loader, or infinity if it has none."""
    try:
        return len(loader)
    except (TypeError, NotImplementedError):
        return math.inf


def read_validation_interval(trainer: Any) -> float:
    """Returns the batches between two validations, or infinity if they follow the ends of epochs."""
    interval: float = trainer.val_check_interval
    if isinstance(interval, int):
        return interval
    if interval != 1.0:
        raise StepError(
            f"trainer: val_check_interval is {interval}, but only its end shows how long the epoch of a stream is; "
            "give a number of batches, or 1.0"
        )
    return math.inf


def _keep(batch: Any) -> Any:
    return batch
