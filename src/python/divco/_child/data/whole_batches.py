"""Finds the single examples among the named values of a finished batch."""

import numbers
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.utils._pytree import tree_leaves, tree_map

from divco._core.batch import Form

_CONTAINERS = (Tensor, np.ndarray, Mapping, list, tuple)


def count_rows(named: dict[str, Any]) -> int | None:
    """Returns the length that all tensors, arrays and lists of a batch have. None if nothing shows its rows."""
    values = [value for value in tree_leaves(named, _is_column) if not _is_constant(value)]
    lengths = {len(value) if _is_column(value) else 0 for value in values}
    return (lengths.pop() or None) if len(lengths) == 1 else None


def select_rows(named: dict[str, Any], places: Sequence[int]) -> dict[str, Any]:
    """Returns a copy of some rows of a batch that has a `count_rows`."""

    def select(value: Any) -> Any:
        if _is_constant(value):
            return value
        if isinstance(value, (list, tuple)):
            return type(value)(value[place] for place in places)
        return value[list(places)]

    selected: dict[str, Any] = tree_map(select, named, is_leaf=_is_column)
    return selected


def split(named: dict[str, Any]) -> list[dict[str, Any]]:
    """Returns a batch for each row. Without a `count_rows`, the whole batch is its only row."""
    count = count_rows(named)
    return [named] if count is None else [select_rows(named, [place]) for place in range(count)]


def _is_column(value: Any) -> bool:
    """Returns True for a value with an entry for each row. A list of tensors has several such values instead."""
    if type(value) in (list, tuple):
        return not any(isinstance(entry, _CONTAINERS) for entry in value)
    if isinstance(value, Tensor):
        return value.layout == torch.strided and not value.is_nested and value.ndim > 0
    return isinstance(value, np.ndarray) and value.ndim > 0


def _is_constant(value: Any) -> bool:
    return value is None or isinstance(value, (numbers.Number, str, Form)) or getattr(value, "ndim", None) == 0
