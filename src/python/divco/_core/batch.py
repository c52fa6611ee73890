"""The batch that a step's methods get."""

from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor


class Batch(dict[str, Any]):
    """The argument of a step's methods."""

    def __missing__(self, name: str) -> Any:
        raise KeyError(f"the batch has no {name!r}; it has {', '.join(self)}. For a folder, task= decides the names.")


def create_batch(rows: Mapping[str, Any], step: int) -> Batch:
    """Adds the step's number to some rows. It stays on the host, so that a branch on it doesn't wait for a GPU."""
    return Batch(rows, step=create_number(step))


def create_number(step: int) -> Tensor:
    return torch.tensor(float(step), dtype=torch.float32, device="cpu")
