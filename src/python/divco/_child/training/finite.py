"""Finds NaNs and infinities in tensors, without copies and without waiting for a GPU."""

import math
from collections.abc import Mapping, Sequence

import torch
from torch import Tensor

from divco._core.tensors import as_real

FINITE, INFINITE, NAN = 0, 1, 2
"""The grades of a tensor. It may keep the grade that it started with, such as the infinities of a mask."""

_GRADED_TYPES = (torch.float16, torch.bfloat16, torch.float32, torch.float64, torch.complex64, torch.complex128)


def is_graded(tensor: Tensor) -> bool:
    """Returns True if `grade` accepts the tensor. Others count as finite."""
    return tensor.dtype in _GRADED_TYPES and tensor.layout == torch.strided and tensor.numel() > 0


@torch.no_grad()
def grade(tensors: Sequence[Tensor]) -> Tensor:
    """Returns the grade of each tensor, int64 [n]. There must be at least one, and all on one device."""
    largest = torch.stack(torch._foreach_norm([as_real(tensor) for tensor in tensors], math.inf))
    return largest.isinf() * INFINITE + largest.isnan() * NAN


def read_grades(tensors: Mapping[str, Tensor]) -> dict[str, int]:
    """Returns the grades of the tensors that aren't finite. Waits for a GPU."""
    groups: dict[tuple[torch.device, torch.dtype], list[str]] = {}
    for name, tensor in tensors.items():
        if is_graded(tensor):
            groups.setdefault((tensor.device, tensor.dtype), []).append(name)

    grades: dict[str, int] = {}
    for (device, _), names in groups.items():
        # On a CPU, a sum is twice as fast as a maximum. It's only finite if all its terms are.
        suspects = names if device.type != "cpu" else [name for name in names if not _has_finite_sum(tensors[name])]
        if suspects:
            grades |= dict(zip(suspects, grade([tensors[name] for name in suspects]).tolist()))
    return {name: grades[name] for name in tensors if grades.get(name, FINITE) != FINITE}


def _has_finite_sum(tensor: Tensor) -> bool:
    return math.isfinite(as_real(tensor.detach()).sum().item())
