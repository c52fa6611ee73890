"""Finds the optimizers, schedulers and scalers of a loop, wherever it keeps them."""

import dataclasses
from collections.abc import ValuesView
from typing import Any, TypeVar

from torch import Tensor
from torch.amp import GradScaler
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

from divco._child.training.step import Step, is_inside
from divco._core.errors import StepError
from divco._state import object_graph
from divco._state.found import ROOT

_T = TypeVar("_T")
_GROUPS = (list, tuple, ValuesView)


@dataclasses.dataclass
class LoopObjects:
    """The objects whose state checkpoints hold beside the weights."""

    optimizers: list[Optimizer]
    schedulers: list[LRScheduler]
    scalers: list[GradScaler]

    def list_schedulers(self, optimizer: Optimizer) -> list[LRScheduler]:
        """Returns an optimizer's schedulers. If a wrapper shares its groups, they belong to the last of those."""
        owners = {id(one.param_groups): one for one in self.optimizers}
        return [one for one in self.schedulers if owners.get(id(one.optimizer.param_groups)) is optimizer]


def find(step: Step) -> LoopObjects:
    """Returns all that a step reaches. Raises StepError if an optimizer has weights that a checkpoint wouldn't hold."""
    reached = list(object_graph.walk({ROOT: step.module}))
    known = set(map(id, step.parameters.values()))
    optimizers = []
    for path, optimizer in _select(reached, Optimizer):
        # A script's variables may belong to another training.
        if is_inside(path, ROOT) or not known.isdisjoint(map(id, list_weights(optimizer))):
            optimizers.append(optimizer)
    optimizers = [one for one in optimizers if not is_container(one)]
    optimizers = [one for one in optimizers if "state" in vars(one) or not is_wrapper(one)]

    weights = [weight for optimizer in optimizers for weight in list_weights(optimizer)]
    if strangers := [weight for weight in weights if id(weight) not in known]:
        raise _refuse_stranger(step, strangers[0])
    schedulers = [scheduler for _, scheduler in _select(reached, LRScheduler)]
    scalers = [scaler for _, scaler in _select(reached, GradScaler) if scaler.is_enabled()]
    return LoopObjects(optimizers, schedulers, scalers)


def list_weights(optimizer: Optimizer) -> list[Tensor]:
    return [weight for group in optimizer.param_groups for weight in group["params"]]


def is_wrapper(optimizer: Optimizer) -> bool:
    """Returns True for an optimizer that calls another one, such as SAM, Lookahead or that of Accelerate."""
    return any(isinstance(value, Optimizer) for value in vars(optimizer).values())


def is_container(optimizer: Optimizer) -> bool:
    """Returns True for an optimizer that stands for a list of others, as in torchtitan. Those have all the state."""
    groups = [value.values() if isinstance(value, dict) else value for value in vars(optimizer).values()]
    return any(isinstance(group, _GROUPS) and isinstance(next(iter(group), None), Optimizer) for group in groups)


def _refuse_copy(step: Step, stranger: Tensor) -> None:
    """Raises StepError if a tensor that an optimizer has in place of a parameter is a copy of one."""
    for name, weight in step.parameters.items():
        is_alike = weight.requires_grad and weight.shape == stranger.shape and name not in step.split.pieces
        if is_alike and weight.any() and weight.cpu().equal(stranger.to("cpu", weight.dtype)):
            raise StepError(
                f"an optimizer steps a copy of {name}, as CPUOffloadOptimizer does. Checkpoints wouldn't hold that "
                "copy, and the sum of the shards' gradients wouldn't reach it. Give the optimizer the weights "
                "themselves; to save memory, use an 8-bit one such as torchao's AdamW8bit"
            )


def _select(reached: list[tuple[str, Any]], kind: type[_T]) -> list[tuple[str, _T]]:
    return [(path, value) for path, value in reached if issubclass(type(value), kind)]


def _refuse_stranger(step: Step, stranger: Tensor) -> StepError:
    if step.split:
        fix = "create the optimizer after FSDP has wrapped its networks"
    else:
        _refuse_copy(step, stranger)
        fix = (
            "make it an nn.Parameter, and keep it or its network in a variable that the loop's functions use. "
            "In a LightningModule, make it an attribute, or put it into an nn.ModuleList"
        )
    return StepError(
        f"an optimizer has a tensor {list(stranger.shape)} that is none of the weights that {step.body} reaches, "
        f"so checkpoints wouldn't hold it; {fix}"
    )
