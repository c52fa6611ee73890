"""Continues the rates and schedulers of a user's optimizer from another trial's checkpoint."""

import dataclasses
import math
import warnings
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import torch
from torch import Tensor
from torch.optim.lr_scheduler import ReduceLROnPlateau

from divco._child.training.optimizers import Entry, sum_factors
from divco._child.training.state import object_graph
from divco._child.training.state.state import load_schedulers
from divco._child.training.step import Step

_MOST_CALLS_PER_STEP = 1000
_PLATEAU_PROGRESS = ("best", "num_bad_epochs", "cooldown_counter", "last_epoch")


@dataclasses.dataclass
class SourceSchedule:
    """An optimizer of the source that has trained the same weights, with the same classes of schedulers.

    Attributes:
        step: The checkpoint's step.
        is_fork: True if both trials end at the same step.
        is_unchanged: True if both trials have created equal optimizers and schedulers.
        groups: Its `param_groups` at that step.
        schedulers: The state of each scheduler at that step.
        first_rates: The rate that each group was given.
    """

    step: int
    is_fork: bool
    is_unchanged: bool
    groups: list[dict[str, Any]]
    schedulers: list[dict[str, Any]]
    first_rates: list[float]


def count_on(entry: Entry, step: Step, first_rates: list[float], source: SourceSchedule) -> bool:
    """Moves a new optimizer's schedule to the checkpoint's step if it continues the source's. Otherwise returns False.

    The entry's own numbers, such as `schedule`, must have the source's values.
    """
    are_plateaus = [isinstance(scheduler, ReduceLROnPlateau) for scheduler in entry.schedulers]

    # Other schedulers may have a length, which more steps would exceed.
    is_unchanged = source.is_unchanged and not any(map(_has_function, entry.schedulers))
    if is_unchanged and (source.is_fork or all(are_plateaus)):
        _load(entry, source)
        return True
    replay = _replay_calls if step.iteration else _replay
    if entry.schedulers and not replay(entry, step, source):
        return False
    follows_training = any(are_plateaus) or not entry.schedulers
    if source.is_fork and follows_training and len(first_rates) == len(source.first_rates):
        _take_reductions(entry, first_rates, source)
    return True


def restart(entry: Entry, step: int) -> None:
    """Lets a new optimizer's schedulers count from a step, or from its first update if that comes later."""
    entry.schedule.copy_(torch.tensor([max(entry.start, step), 0], dtype=torch.float64, device="cpu"))
    entry.epoch_losses.zero_()


def _has_function(scheduler: object) -> bool:
    """Returns True for a scheduler such as LambdaLR, whose state doesn't show whether its schedule has changed."""
    own = vars(scheduler)
    has_own = "lr_lambdas" in own or any(map(callable, own.values()))
    return has_own or any(map(_has_function, own.get("_schedulers", ())))


def _load(entry: Entry, source: SourceSchedule) -> None:
    entry.optimizer.load_state_dict(dict(entry.optimizer.state_dict()) | {"param_groups": source.groups})
    load_schedulers(entry, source.schedulers)


def _take_reductions(entry: Entry, first_rates: list[float], source: SourceSchedule) -> None:
    """Takes what no replay can repeat: the share of each rate that the losses or the step's own code have left."""
    for group, first, old, old_first in zip(
        entry.optimizer.param_groups, first_rates, source.groups, source.first_rates
    ):
        if first == 0 or old_first == 0:
            continue
        rate = float(old["lr"]) if first == old_first else first * (float(old["lr"]) / old_first)
        group["lr"] = torch.full_like(group["lr"], rate) if isinstance(group["lr"], Tensor) else rate
    for scheduler, state in zip(entry.schedulers, source.schedulers):
        if isinstance(scheduler, ReduceLROnPlateau):
            vars(scheduler).update({key: state[key] for key in _PLATEAU_PROGRESS})
            scheduler._last_lr = [group["lr"] for group in entry.optimizer.param_groups]


def _replay(entry: Entry, step: Step, source: SourceSchedule) -> bool:
    """Moves the schedulers through the source's steps. Undoes that and returns False unless they count on.

    They do in a fork, or if they have given the same factors so far, and their decay hasn't ended.
    """
    old_start, old_sum = entry.schedule.tolist()
    epoch_losses = entry.epoch_losses.clone()
    restart(entry, int(old_start))
    steps = range(max(entry.start, int(old_start)), source.step)
    restore = _save_schedulers(entry, step)
    factors = [entry.factor, *_advance(entry, steps, entry.advance)]
    if not steps or len(factors) <= len(steps):
        counts_on = False
    elif source.is_fork:
        counts_on = True
    else:
        is_alike = math.isclose(entry.schedule[1].item(), old_sum)
        counts_on = is_alike and not _has_decayed(entry, step, source.step, factors, entry.advance)

    entry.epoch_losses.copy_(epoch_losses)
    if not counts_on:
        restore()
    return counts_on


def _replay_calls(entry: Entry, step: Step, source: SourceSchedule) -> bool:
    """Like `_replay`, but only the schedulers' own counts tell how often an iteration has moved them."""
    counts = {
        scheduler: state["last_epoch"]
        for scheduler, state in zip(entry.schedulers, source.schedulers)
        if "last_epoch" in state and not isinstance(scheduler, ReduceLROnPlateau)
    }
    calls = max(counts.values(), default=0)
    if calls > _MOST_CALLS_PER_STEP * (source.step + 1):  # a damaged count would never be reached
        return False

    def move(call: int) -> None:
        """Each count is reached with the last call. An outer scheduler moves its inner ones."""
        for scheduler, count in counts.items():
            if scheduler.last_epoch <= call - calls + count and not _is_inner(scheduler, counts):
                scheduler.step()

    restore = _save_schedulers(entry, step)
    factors = [entry.factor, *_advance(entry, range(calls), move)]
    is_alike = math.isclose(entry.factor, sum_factors(source.groups))
    if len(factors) > calls and (source.is_fork or (is_alike and not _has_decayed(entry, step, calls, factors, move))):
        return True
    restore()
    return False


def _is_inner(scheduler: object, schedulers: Iterable[object]) -> bool:
    parts = [part for one in schedulers for part in (*vars(one).values(), *getattr(one, "_schedulers", ()))]
    return any(part is scheduler for part in parts)


def _has_decayed(entry: Entry, step: Step, now: int, factors: list[float], move: Callable[[int], None]) -> bool:
    """Returns True if the rate has fallen, and wouldn't fall further in as many steps again. A cosine would rise.

    `factors` are those from the schedulers' first step to their present one.
    """
    present = factors[-1]
    if present >= max(factors):
        return False
    restore = _save_schedulers(entry, step)
    later = range(now, now + len(factors))
    falls = any(factor < present * (1 - 1e-9) for factor in _advance(entry, later, move))
    restore()
    return not falls


def _advance(entry: Entry, steps: range, move: Callable[[int], None]) -> Iterator[float]:
    """Moves the schedulers without training, and yields each new factor. Stops early if they have a last step."""
    for step in steps:
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore", UserWarning)  # about a scheduler that steps before its optimizer
                move(step)
        except (ArithmeticError, LookupError, ValueError):
            return
        yield entry.factor


def _save_schedulers(entry: Entry, step: Step) -> Callable[[], None]:
    """Returns a function that undoes later calls of `advance`."""
    snapshot = object_graph.Snapshot(
        {"schedulers": entry.schedulers, "optimizer": entry.optimizer}, step.tensors.values()
    )
    schedule = entry.schedule.clone()

    def restore() -> None:
        snapshot.restore()
        entry.schedule.copy_(schedule)

    return restore
