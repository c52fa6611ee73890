"""Tells a loop's functions where the training is, through parameters such as `epoch`."""

import bisect
import inspect
from collections.abc import Callable

from divco._child.training.step import Step
from divco._core.errors import StepError
from divco._script.refusals import POSITIONS


class Positions:
    """The values for the parameters that follow `batch`. A step belongs to the epoch in which it begins.

    Args:
        count_epochs: Returns the number of epochs that are complete after so many steps.

    Raises StepError if the loop's body has a parameter that would get no value.
    """

    def __init__(self, step: Step, count_epochs: Callable[[int], int]):
        self._count_epochs = count_epochs
        self._wanted = _list_wanted(step)
        validate = vars(step.module).get("validate")
        self._wanted_by_validation = list(inspect.signature(validate).parameters) if validate else []

    def find(self, step: int) -> dict[str, int]:
        """Returns the keywords for a call after `step` completed steps. It may run a sampler, which draws numbers."""
        return {name: self._find_value(name, step) for name in self._wanted}

    def find_for_validation(self, step: int) -> dict[str, int]:
        """Returns the keywords for `validate` after `step` completed steps. Its epoch is that of the last step."""
        keywords = {"step": step} if "step" in self._wanted_by_validation else {}
        if "epoch" in self._wanted_by_validation:
            keywords["epoch"] = self.find_last_epoch(step)
        return keywords

    def find_last_epoch(self, step: int) -> int:
        """Returns the epoch of the last of `step` completed steps."""
        return self._count_epochs(step - 1)

    def ends_epoch(self, step: int) -> bool:
        """Returns True if the step after `step` completed steps is the last of its epoch."""
        return self._count_epochs(step + 1) > self._count_epochs(step)

    def _find_value(self, name: str, step: int) -> int:
        if name == "step":
            return step
        epoch = self._count_epochs(step)
        if name == "epoch":
            return epoch
        if name == "is_last_batch":
            return self.ends_epoch(step)
        return step - bisect.bisect_left(range(step), epoch, key=self._count_epochs)


def _list_wanted(step: Step) -> list[str]:
    """Returns the offered names that the body has after its batch. Raises StepError if it needs any other value."""
    parameters = list(inspect.signature(getattr(step.module, step.body)).parameters.values())[1:]
    named = [one for one in parameters if one.kind in (one.POSITIONAL_OR_KEYWORD, one.KEYWORD_ONLY)]
    if unknown := [one.name for one in named if one.name not in POSITIONS and one.default is one.empty]:
        raise StepError(
            f"{step.body} has the parameter {unknown[0]}, for which divco has no value. Its first parameter gets the "
            f"whole batch, so unpack that inside, as in x, y = batch. The others may be {', '.join(POSITIONS)}"
        )
    return [one.name for one in named if one.name in POSITIONS]
