"""Reads a step's attribute `tiling`, which declares the sizes that its method `sample` takes."""

from collections.abc import Mapping
from typing import Any

from divco._child.training.step import Step
from divco._core import messages
from divco._core.errors import StepError

_MAX_LENGTH = 1 << 28


def read_tiling(step: Step) -> messages.Tiling | None:
    """Returns the step's sizes, or None if the step declares none. Raises StepError if it's wrong."""
    declared = getattr(step.module, "tiling", None)
    if declared is None:
        return None
    field = f"{step.name}.tiling"
    if not isinstance(declared, Mapping) or set(declared) - {"of"} != {"multiple", "largest"}:
        raise StepError(
            f'{field}: expected both keys of {{"multiple": 8, "largest": 512}}, found {declared!r:.60}. '
            "If the attribute isn't about the sizes that sample takes, rename it"
        )
    unit = declared.get("of")
    if unit is not None and not isinstance(unit, str):
        raise StepError(f"{field}: of: expected the name of a tensor of the batch, found {unit!r:.60}")
    multiple = _read_sides(f"{field}: multiple", declared["multiple"])
    largest = _read_sides(f"{field}: largest", declared["largest"])
    if max(largest) < max(multiple):
        raise StepError(f"{field}: largest: expected at least the multiple, {max(multiple)}; found {max(largest)}")
    return {"multiple": multiple, "largest": largest, "of": unit}


def _read_sides(field: str, value: Any) -> list[int]:
    sides = list(value) if isinstance(value, (list, tuple)) else [value]
    if not sides or not all(type(side) is int and 1 <= side <= _MAX_LENGTH for side in sides):
        raise StepError(
            f"{field}: expected an int from 1 to {_MAX_LENGTH}, or one for each axis that varies; found {value!r:.60}"
        )
    return sides
