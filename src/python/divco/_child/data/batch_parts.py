"""Copies of a Dataset's rows, and parts of a collated batch."""

import copy
from collections.abc import Mapping
from typing import Any

import numpy as np
from torch import Tensor
from torch.utils._pytree import tree_map


def copy_row(row: Any) -> Any:
    """Returns a row that a `collate_fn` may change. A deep copy of a view would copy its whole tensor."""
    return tree_map(lambda value: value.clone() if isinstance(value, Tensor) else copy.copy(value), row)


def take_rows(value: Any, rows: slice, count: int) -> Any:
    """Returns a copy of some rows of a batch with `count` rows, as a batch of its own."""
    if isinstance(value, Tensor):
        return (value[rows] if value.shape[:1] == (count,) else value).clone()
    if isinstance(value, Mapping):
        return {name: take_rows(part, rows, count) for name, part in value.items()}
    if isinstance(value, np.ndarray) and value.shape[:1] == (count,):
        return value[rows]
    if not isinstance(value, (list, tuple)):
        return value

    # PyTorch collates rows that are lists into a list of batches, but leaves texts in a list of rows.
    has_batches = all(isinstance(part, Tensor) and part.shape[:1] == (count,) for part in value)
    if len(value) == count and not has_batches:
        return value[rows]
    return [take_rows(part, rows, count) for part in value]
