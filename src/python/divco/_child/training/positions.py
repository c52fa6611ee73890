"""Tells a loop's functions where the training is, through parameters such as `epoch`."""

import bisect
import inspect
from collections.abc import Callable, Sequence

from divco._child.training.step import Step
from divco._core.errors import StepError

_NAMES = ("step", "epoch", "batch_idx", "is_last_batch")


class Positions:
    """The values for the parameters that follow `batch`. A step belongs to the epoch in which it begins.

    Args:
        count_epochs: Returns the number of epochs that are complete after so many steps.

    Raises StepError if the loop's body has a parameter that would get no value.
    """

    def __init__(self, step: Step, count_epochs: Callable[[int], int]):
        self._count_epochs = count_epochs
        self._wanted = list_wanted(step, step.body, _NAMES)

    def find(self, step: int) -> dict[str, int]:
        """Returns the keywords for a call after `step` completed steps. It may run a sampler, which draws numbers."""
        return {name: self._find_value(name, step) for name in self._wanted}

    def _find_value(self, name: str, step: int) -> int:
        if name == "step":
            return step
        epoch = self._count_epochs(step)
        if name == "epoch":
            return epoch
        if name == "is_last_batch":
            return self._count_epochs(step + 1) > epoch
        return step - bisect.bisect_left(range(step), epoch, key=self._count_epochs)


def list_wanted(step: Step, method: str, offered: Sequence[str]) -> list[str]:
    """Returns the offered names that a method has after its batch. Raises StepError if it needs any other value."""
    parameters = list(inspect.signature(getattr(step.module, method)).parameters.values())[1:]
    named = [one for one in parameters if one.kind in (one.POSITIONAL_OR_KEYWORD, one.KEYWORD_ONLY)]
    if unknown := [one.name for one in named if one.name not in offered and one.default is one.empty]:
        raise StepError(
            f"{method} has the parameter {unknown[0]}, for which divco has no value; after the batch, "
            f"use any of {', '.join(offered)}, or give it a default"
        )
    return [one.name for one in named if one.name in offered]
