"""Finds schedulers that count a loader's batches, although each step takes several of those."""

import functools
import inspect
import re
import types
from collections.abc import Iterator

from torch.optim.lr_scheduler import LRScheduler

from divco._child.data.cursor import Plan
from divco._child.training.optimizers import Optimizers

_LENGTH = re.compile(r"T_max|total|(total|max|num)_(train_|training_)?(steps|iters?|iterations)")


def list_long_schedules(optimizers: Optimizers, plan: Plan) -> list[str]:
    """Returns an error if a scheduler is as long as all batches of the training, with or without the partial ones."""
    if plan.turns == 1 or not plan.length or not plan.epochs:
        return []
    batches = plan.epochs * plan.length
    steps = plan.epochs * (plan.epoch_steps or 0)
    errors = [
        f"{name} of the {type(scheduler).__name__} is {value}, but each step takes {plan.turns} batches, so the "
        f"training has {steps} steps at most, and that schedule would end too late. Give the DataLoader a "
        f"DistributedSampler, as under torchrun, or divide that length by {plan.turns}"
        for entry in optimizers.entries
        for scheduler in entry.schedulers
        for name, value in _list_settings(scheduler)
        if type(value) is int and _LENGTH.fullmatch(name) and value > steps and abs(value - batches) <= plan.epochs
    ]
    return errors[:1]


def _list_settings(scheduler: LRScheduler) -> Iterator[tuple[str, object]]:
    """Yields the attributes of a scheduler, and the variables of a LambdaLR's functions."""
    yield from vars(scheduler).items()
    for function in vars(scheduler).get("lr_lambdas", ()):
        if isinstance(function, functools.partial):
            yield from function.keywords.items()
        elif isinstance(function, types.FunctionType):
            variables = inspect.getclosurevars(function)
            yield from {**variables.globals, **variables.nonlocals}.items()
