"""Finds the optimizers, schedulers and scalers of an iteration, wherever its step keeps them."""

import re
from collections.abc import Mapping, ValuesView
from typing import Any, TypeVar

from torch import Tensor, nn
from torch.amp import GradScaler
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

from divco._child.training.schedulers import Returned
from divco._child.training.state import object_graph
from divco._child.training.step import Step, is_inside
from divco._core.errors import StepError
from divco._state.found import ROOT

_T = TypeVar("_T")
_GROUPS = (list, tuple, ValuesView)


def find(step: Step, returned: list[Returned]) -> tuple[list[Returned], list[GradScaler]]:
    """Returns what create_optimizers has returned, with all that the step reaches.

    Raises StepError if one of the step's optimizers has weights that a checkpoint wouldn't hold.
    """
    reached = list(object_graph.walk({ROOT: step.module, "returned": [one.optimizer for one in returned]}))
    known = set(map(id, step.parameters.values()))
    optimizers = [one.optimizer for one in returned]
    for path, optimizer in _select(reached, Optimizer):
        # A script's variables may belong to another training.
        if is_inside(path, ROOT) or not known.isdisjoint(map(id, list_weights(optimizer))):
            optimizers.append(optimizer)
    optimizers = [one for one in optimizers if not is_container(one)]
    optimizers = [one for one in optimizers if "state" in vars(one) or not is_wrapper(one)]

    weights = [weight for optimizer in optimizers for weight in list_weights(optimizer)]
    if strangers := {id(weight): weight for weight in weights if id(weight) not in known}:
        raise _refuse_strangers(step, strangers, _select(reached, nn.Module))

    found = [Returned(optimizer) for optimizer in optimizers]
    by_groups = {id(optimizer.param_groups): optimizer for optimizer in optimizers}
    schedulers = [one.scheduler for one in returned if one.scheduler is not None]
    for scheduler in schedulers + [one for _, one in _select(reached, LRScheduler)]:
        if owner := by_groups.get(id(scheduler.optimizer.param_groups)):
            found.append(Returned(owner, scheduler))
    return found, [scaler for _, scaler in _select(reached, GradScaler) if scaler.is_enabled()]


def list_weights(optimizer: Optimizer) -> list[Tensor]:
    return [weight for group in optimizer.param_groups for weight in group["params"]]


def is_wrapper(optimizer: Optimizer) -> bool:
    """Returns True for an optimizer that calls another one, such as SAM, Lookahead or that of Accelerate."""
    return any(isinstance(value, Optimizer) for value in vars(optimizer).values())


def is_container(optimizer: Optimizer) -> bool:
    """Returns True for an optimizer that stands for a list of others, as in torchtitan. Those have all the state."""
    groups = [value.values() if isinstance(value, dict) else value for value in vars(optimizer).values()]
    return any(isinstance(group, _GROUPS) and isinstance(next(iter(group), None), Optimizer) for group in groups)


def refuse_copy(step: Step, stranger: Tensor) -> None:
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


def _refuse_strangers(step: Step, strangers: Mapping[int, Tensor], layers: list[tuple[str, nn.Module]]) -> StepError:
    """`layers` come with the shortest paths first, so the line names whole networks."""
    left = dict(strangers)
    assignments = []
    for path, layer in layers:
        if own := left.keys() & map(id, layer.parameters()):
            left = {key: weight for key, weight in left.items() if key not in own}
            assignments.append(_format_assignment(step.module, path))
    fix = f"end {step.name}.__init__ with the line `{'; '.join(assignments)}`"
    if left and step.split:
        fix = "create the optimizer after FSDP has wrapped its networks, and assign those to self"
    elif left:
        stranger = next(iter(left.values()))
        refuse_copy(step, stranger)
        fix = f"make its tensor {list(stranger.shape)} an nn.Parameter, and assign that to self"
    return StepError(f"an optimizer has weights that aren't in {step.name}, so checkpoints wouldn't hold them; {fix}")


def _format_assignment(module: nn.Module, path: str) -> str:
    """Returns a statement such as self.netG = self.model.netG, or self.nets_0 = self.nets[0]."""
    expression, *keys = path.split(".")
    name = ""
    holder: Any = module
    for key in keys:
        if isinstance(holder, (list, tuple, dict)):
            index = int(key) if key.isdigit() else key
            expression += f"[{index!r}]"
            name += "_" + re.sub(r"\W", "_", key)
            holder = holder.get(index) if isinstance(holder, dict) else holder[int(key)]
        else:
            expression += f".{key}"
            name = key
            holder = getattr(holder, key, None)
    return f"self.{name} = {expression}"
