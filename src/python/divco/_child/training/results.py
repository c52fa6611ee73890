"""The numbers that a loop's body returns, and those that the server gets for its step."""

import dataclasses
import numbers
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.process import user_warnings
from divco._core import messages
from divco._core.tensors import read_numbers

Curves = dict[str, Tensor]
"""The mean of each value that a step has returned, by its name. The loss comes first."""


@dataclasses.dataclass
class Record:
    """The numbers of a step. They are tensors until `download_records` has read them.

    Attributes:
        validation: The metrics of the validation that has ended the step. None if it has had none.
    """

    curves: Mapping[str, Tensor]
    norms: Mapping[str, Tensor | float]
    rates: Mapping[str, Tensor | float]
    loss_scale: Tensor | float | None
    validation: dict[str, float] | None = None

    def describe(self) -> messages.ChildRecord:
        """Returns the record for the server. A GPU waits for each tensor that it still has."""
        return {
            "curves": _to_floats(self.curves),
            "norms": _to_floats(self.norms),
            "rates": _to_floats(self.rates),
            "loss_scale": None if self.loss_scale is None else float(self.loss_scale),
            "validation": self.validation,
        }


def download_records(records: list[Record]) -> list[Record]:
    """Returns the records with a Python number for each tensor. A GPU waits only once."""
    return [Record(**numbers) for numbers in read_numbers([vars(record) for record in records])]


def read_curves(body: str, result: Any) -> Curves:
    """Reads the result of the function `body`. A single result is train_loss. Only numbers become curves."""
    named = result if isinstance(result, Mapping) else {"train_loss": result}
    curves = {}
    for name, value in named.items():
        if isinstance(value, (Tensor, numbers.Real)):
            curves[str(name)] = _average(value)
        elif value is not None:
            user_warnings.add(
                f"has no curve {name}, for which {body} returns a {type(value).__name__}; "
                "return a tensor, or a dictionary with a tensor or a number for each name"
            )
    return curves


def _to_floats(values: Mapping[str, Tensor | float]) -> dict[str, float]:
    return {name: float(value) for name, value in values.items()}


def _average(value: Tensor | numbers.Real) -> Tensor:
    if not isinstance(value, Tensor):
        return torch.tensor(float(value), dtype=torch.float32, device="cpu")
    exact = value.detach() if value.dtype in (torch.float32, torch.float64) else value.detach().float()
    return exact.mean() if exact.ndim else exact.clone()  # the loop may change its own tensor later
