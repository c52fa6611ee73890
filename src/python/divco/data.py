"""The data of your own step. docs/steps.md is the guide."""

import dataclasses
from collections.abc import Callable, Sequence
from typing import Any

__all__ = ["Data"]


@dataclasses.dataclass(frozen=True)
class Data:
    """A Dataset with its options. Give it to `divco.run`, or return it from the step's method `load_data`.

    Loader processes read the rows during the training. Random transforms get new numbers in each epoch.

    Attributes:
        train: Anything with `__len__` and `__getitem__`. A row is a dictionary. Or it's a tensor, which is named image,
            or a pair, which is named image and label, or input and target.
        held_out: The rows for pictures and metrics. By default, training rows.
        collate_fn: Turns the list of a shard's rows into a batch. By default, the Dataset's attribute of this name,
            or else PyTorch's `default_collate`.
        weights: A number of at least 0 for each row. Rows are then drawn with replacement, as by PyTorch's
            `WeightedRandomSampler`.
    """

    train: Any
    held_out: Any = None
    collate_fn: Callable[[list[Any]], Any] | None = None
    weights: Sequence[float] | None = None
