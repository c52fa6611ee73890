"""Reads what create_optimizers returns: optimizers, and schedulers with Lightning's options."""

import dataclasses
from collections.abc import Iterator, Mapping
from typing import Any

from torch.optim.lr_scheduler import ReduceLROnPlateau

from divco._core.errors import StepError

_OPTIONS = {"interval", "frequency", "monitor"}


@dataclasses.dataclass(frozen=True)
class Returned:
    """An optimizer, or one of its schedulers.

    Attributes:
        interval: "step" or "epoch". None if the user hasn't said it, which means steps.
    """

    optimizer: Any
    scheduler: Any = None
    interval: str | None = None


def flatten(result: Any, interval: str | None = None) -> Iterator[Returned]:
    """Raises StepError for any other object, and for an option that divco can't follow."""
    if isinstance(result, Mapping) and result.get("lr_scheduler") is not None:
        given = result["lr_scheduler"]
        options = given if isinstance(given, Mapping) else {"scheduler": given}
        others = [part for key, part in result.items() if key not in ("lr_scheduler", "monitor")]
        yield from flatten([*others, {"monitor": result.get("monitor"), **options}])
    elif isinstance(result, Mapping) and result.keys() & _OPTIONS and "scheduler" in result:
        yield from flatten([result["scheduler"], result.get("optimizer")], _read_interval(result))
    elif isinstance(result, (list, tuple, Mapping)):
        for part in result.values() if isinstance(result, Mapping) else result:
            yield from flatten(part, interval)
    elif _is_optimizer(result):
        yield Returned(result)
    elif _is_optimizer(getattr(result, "optimizer", None)):
        yield Returned(result.optimizer, result, interval)
    elif result is not None:
        raise StepError(
            f"create_optimizers returns {result!r:.60}; expected optimizers and schedulers, in lists or dictionaries"
        )


def _is_optimizer(value: object) -> bool:
    return hasattr(value, "param_groups")


def _read_interval(options: Mapping[str, Any]) -> str:
    interval: str = options.get("interval", "epoch")  # Lightning's default
    if interval not in ("step", "epoch"):
        raise StepError(f"create_optimizers: a scheduler's interval is {interval!r}; use 'step' or 'epoch'")
    if options.get("frequency", 1) != 1:
        raise StepError(
            f"create_optimizers: a scheduler's frequency is {options['frequency']!r}, but divco moves it in each "
            f"{interval}; remove that option, and stretch the schedule instead"
        )
    if options.get("monitor") and isinstance(options["scheduler"], ReduceLROnPlateau):
        raise StepError(
            f"create_optimizers: ReduceLROnPlateau can't monitor {options['monitor']!r}, because measuring never "
            "changes a training; remove that option, and it gets the training's loss"
        )
    return interval
