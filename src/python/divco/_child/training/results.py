"""The numbers that an update or an iteration returns, and those that the server gets for it."""

import dataclasses
import numbers
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import Tensor

from divco._core import messages
from divco._core.errors import StepError
from divco._core.tensors import read_numbers


@dataclasses.dataclass
class Outcome:
    """The result of an update's method on one micro-batch.

    Attributes:
        returned: The terms as the method returned them.
        means: The mean of each term, without a gradient.
        trained: The names of the terms that are part of the loss, even with the weight 0.
        backpropagated: The tensors on which the method itself called backward().
        loss: None if it had nothing to train.
        count: The number of things that the terms are the means of. None unless the update states it.
    """

    returned: dict[str, Any]
    means: dict[str, Tensor]
    trained: list[str]
    backpropagated: list[Tensor]
    loss: Tensor | None
    count: Tensor | None = None


@dataclasses.dataclass
class Record:
    """The numbers of an applied or skipped update. They are tensors until `download_records` has read them."""

    has_bad_gradient: Tensor | bool
    has_bad_buffers: Tensor | bool
    has_overflowed: Tensor | bool
    losses: Sequence[Mapping[str, Any]]
    norms: Mapping[str, Tensor | float]
    rates: Mapping[str, Tensor | float]
    loss_scale: Tensor | float | None
    optimizer_steps: list[dict[str, Any]] | None = None

    def describe(self) -> messages.ChildRecord:
        """Returns the record for the server. A GPU waits for each tensor that it still has."""
        return {
            "has_bad_gradient": bool(self.has_bad_gradient),
            "has_bad_buffers": bool(self.has_bad_buffers),
            "has_overflowed": bool(self.has_overflowed),
            "losses": [{"curves": _to_floats(one["curves"]), "count": float(one["count"])} for one in self.losses],
            "norms": _to_floats(self.norms),
            "rates": _to_floats(self.rates),
            "loss_scale": None if self.loss_scale is None else float(self.loss_scale),
            "optimizer_steps": read_numbers(self.optimizer_steps),
        }


def download_records(records: list[Record]) -> list[Record]:
    """Returns the records with a Python number for each tensor. A GPU waits only once."""
    return [Record(**numbers) for numbers in read_numbers([vars(record) for record in records])]


def _to_floats(values: Mapping[str, Tensor | float]) -> dict[str, float]:
    return {name: float(value) for name, value in values.items()}


def name_terms(update: str, result: Any) -> dict[str, Any]:
    named = result if isinstance(result, Mapping) else {update: result}
    terms = {name: value for name, value in named.items() if value is not None}
    for name, value in terms.items():
        if not isinstance(name, str) or not isinstance(value, (Tensor, numbers.Real)):
            raise StepError(
                f"{update} returns {type(value).__name__} for {name!r}; "
                "return a tensor, or a dictionary with a tensor or a number for each name"
            )
    return terms


def average(value: Tensor | float) -> Tensor:
    if not isinstance(value, Tensor):
        return torch.tensor(float(value), dtype=torch.float32, device="cpu")
    return value.mean() if value.dtype == torch.float64 else value.float().mean()
