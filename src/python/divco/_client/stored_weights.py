"""Gives a loaded loop the weights of a checkpoint."""

from collections.abc import Collection

import torch

from divco._child.training.optimizers import AVERAGE
from divco._child.training.state.state import StoredFile
from divco._child.training.step import Step
from divco._core import tensors
from divco._core.errors import ChangedError, format_names


@torch.no_grad()
def load_weights(step: Step, weights: StoredFile, frozen: Collection[str]) -> None:
    """Gives the step the averages of a schedule-free optimizer, or the weights that have none.

    Args:
        frozen: The names of the tensors in the file that the training hasn't changed.

    Raises ChangedError unless the checkpoint and the step together have all tensors of the training.
    """
    _check(step, weights, frozen)
    for name, tensor in step.tensors.items():
        # Nothing can write to the others, so they have their values already.
        if name in weights and not tensors.is_expanded(tensor) and not tensor.is_inference():
            tensor.copy_(weights.read(name + AVERAGE if name + AVERAGE in weights else name))


def _check(step: Step, weights: StoredFile, frozen: Collection[str]) -> None:
    live = step.tensors
    stored = weights.entries
    for name, tensor in live.items():
        is_needed = name in stored or name in step.trained
        if is_needed and (name not in stored or stored[name]["shape"] != list(tensor.shape)):
            raise ChangedError(f"the module's tensor {name} is new, or has another shape than in the checkpoint")
    needed = [name for name in stored if name not in frozen]
    if gone := [name for name in needed if name not in live and name.removesuffix(AVERAGE) not in live]:
        raise ChangedError(f"the module no longer has the checkpoint's tensors {format_names(gone)}")
