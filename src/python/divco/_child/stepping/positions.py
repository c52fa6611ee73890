"""Tells a loop's functions where the training is, through parameters such as `epoch`."""

import inspect

from divco._child.data.cursor import Taken
from divco._child.training.step import Step
from divco._core.errors import StepError
from divco._script.refusals import POSITIONS


class Positions:
    """The parameters that a loop's functions have beside `batch`.

    Raises StepError if the loop's body has a parameter that would get no value.
    """

    def __init__(self, step: Step):
        self.wanted = _list_wanted(step)
        validate = vars(step.module).get("validate")
        self._wanted_by_validation = list(inspect.signature(validate).parameters) if validate else []

    def select(self, step: int, taken: Taken) -> dict[str, int]:
        """Returns the keywords for the body after `step` completed steps."""
        return {name: step if name == "step" else getattr(taken, name) for name in self.wanted}

    def select_for_validation(self, step: int, epoch: int) -> dict[str, int]:
        values = {"step": step, "epoch": epoch}
        return {name: value for name, value in values.items() if name in self._wanted_by_validation}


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
