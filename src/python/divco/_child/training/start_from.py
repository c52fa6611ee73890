"""Takes parts of another trial's checkpoint into a new state."""

import dataclasses
import math
import warnings
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.training import object_graph, serialization
from divco._child.training.optimizers import AVERAGE, Entry
from divco._child.training.state import TREE, State, StoredFile, is_equal, list_kinds, load_optimizer, read_tree
from divco._child.training.step import Step, find_attribute
from divco._core import messages, tensors


@dataclasses.dataclass
class Source:
    """The server's decisions about another trial's checkpoint, from which this trial starts.

    Attributes:
        step: The checkpoint's step.
        taken: None for each tensor to take as a whole. For a tensor with a row for each class, the rows to take.
        new: The weights whose optimizer starts anew, even if they are taken.
        is_fork: True if both trials end at the same step.
    """

    step: int
    taken: Mapping[str, messages.ClassRows | None]
    new: list[str]
    is_fork: bool


def compare(state: State, optimizer: StoredFile) -> list[messages.TensorShape]:
    """Describes each tensor for a start from another trial's checkpoint."""
    step = state.step
    tree = _read_source_tree(optimizer)
    was_trained = set(tree["trained"])
    trained = set(map(find_attribute, step.trained))
    frozen = {name for name in step.buffers if "." in name and find_attribute(name) not in trained}
    frozen |= step.parameters.keys() - step.trained.keys()
    networks = {name: network for network, weights in step.networks.items() for name in weights}
    checksums = tensors.checksum_each({name: one for name, one in step.tensors.items() if name in tree["frozen"]})
    return [
        {
            "name": name,
            "shape": list(tensor.shape),
            "network": networks.get(name),
            "is_frozen": name in frozen,
            "has_average": name in state.optimizers.averages,
            "was_trained": name in was_trained,
            "matches_checksum": checksums[name] == tree["frozen"][name] if name in checksums else None,
        }
        for name, tensor in step.tensors.items()
    ]


@torch.no_grad()
def start_from(state: State, weights: StoredFile, optimizer: StoredFile, source: Source) -> messages.RestartedParts:
    """Takes parts of another trial's checkpoint into a new state. Rates and schedulers stay this trial's."""
    live = state.step.tensors
    taken = source.taken
    for name, rows in taken.items():
        # The source's samples came from its averages, so a network that is frozen now keeps those.
        is_frozen_average = name not in state.step.trained and name + AVERAGE in weights
        stored = weights.read(name + AVERAGE if is_frozen_average else name)
        state.overwrite(name, live[name], _merge(live[name], stored, rows))
    for name, average in state.optimizers.averages.items():
        average.copy_(live[name])
        if name in taken and name + AVERAGE in weights:
            average.copy_(_merge(average, weights.read(name + AVERAGE), taken[name]))

    tree = _read_source_tree(optimizer)

    def decode(value: Any) -> Any:
        return serialization.decode(value, optimizer.read, state.step.device)

    state.take_controls(tree, optimizer.read)
    restarted = []
    for entry in state.optimizers.entries:
        before = [dict(group) for group in entry.optimizer.param_groups]
        if entry.schedulers and not _continue_schedulers(entry, state.step, tree["optimizers"], source):
            restarted += entry.name.rstrip("'").split("+")
        _continue_optimizer(entry, state.step, tree["optimizers"], decode, source, before)
    whole = {name for name, rows in taken.items() if rows is None}
    return {"schedulers": restarted, "state": state.shards.start_from(tree, optimizer.read, whole)}


def _read_source_tree(optimizer: StoredFile) -> dict[str, Any]:
    """Like `read_tree`, but the checkpoint may be that of a built-in task."""
    empty: dict[str, Any] = {"optimizers": {}, "frozen": {}, "trained": []}
    return empty | read_tree(optimizer) if TREE in optimizer else empty


def _continue_schedulers(entry: Entry, step: Step, stored: Mapping[str, Any], source: Source) -> bool:
    """Moves new schedulers to the checkpoint's step if they continue the source's. Otherwise returns False.

    They continue if their optimizer has no new weight, they would have given the same factors so far, and their decay
    hasn't ended. In a fork, they only need the same classes. `entry.schedule` must have the source's values.
    """
    old_start, old_sum = entry.schedule.tolist()
    entry.schedule.copy_(torch.tensor([max(entry.start, source.step), 0], dtype=torch.float64))
    is_alike = stored.get(entry.name, {}).get("scheduler_kinds") == list_kinds(entry.schedulers)
    start = max(entry.start, int(old_start))
    if start >= source.step or not is_alike or not set(source.new).isdisjoint(entry.weights):
        return entry.start > source.step

    restore = _save_schedulers(entry, step)
    factors = [entry.factor, *_advance(entry, range(start, source.step))]
    if len(factors) <= source.step - start:
        counts_on = False
    elif source.is_fork:
        counts_on = True
    else:
        counts_on = math.isclose(entry.schedule[1].item(), old_sum) and not _has_decayed(entry, step, source, factors)

    if counts_on:
        entry.schedule[0] = start
    else:
        restore()
    return counts_on


def _has_decayed(entry: Entry, step: Step, source: Source, factors: list[float]) -> bool:
    """Returns True if the rate has fallen, and wouldn't fall further in as many steps again. A cosine would rise.

    `factors` are those from the schedulers' first step to their present one.
    """
    present = factors[-1]
    if present >= max(factors):
        return False
    restore = _save_schedulers(entry, step)
    later = range(source.step, source.step + len(factors))
    falls = any(factor < present * (1 - 1e-9) for factor in _advance(entry, later))
    restore()
    return not falls


def _advance(entry: Entry, steps: range) -> Iterator[float]:
    """Moves the schedulers without training, and yields each new factor. Stops early if they have a last step."""
    for step in steps:
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore", UserWarning)  # about a scheduler that steps before its optimizer
                entry.advance(step)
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


def _continue_optimizer(
    entry: Entry, step: Step, stored: Mapping[str, Any], decode: Any, source: Source, before: list[dict[str, Any]]
) -> None:
    """Gives a new optimizer the state of the taken weights. `before` has its groups before any scheduler has moved."""
    family = type(entry.optimizer).__name__.removesuffix("W")  # Adam and AdamW have the same moments
    related = {name: one for name, one in stored.items() if one["kind"].removesuffix("W") == family}
    same = related.get(entry.name)
    new = set(source.new) & set(entry.weights)
    if new and same and any(same["learned"]):
        return  # it may count its steps for a whole group, so old and new weights can't differ

    known = {name: state for one in related.values() for name, state in one["state"].items()}
    states = {}
    for name in entry.weights:
        if name in source.taken and name in known and name not in new:
            weight = step.parameters[name]
            states[name] = {key: _fit(one, weight, source.taken[name]) for key, one in decode(known[name]).items()}

    rest = dict(entry.optimizer.state_dict())
    if same and states and len(same["learned"]) == len(before):
        _take_learned(rest["param_groups"], before, decode(same["rest"])["param_groups"], same["learned"])
    if states:
        load_optimizer(entry, step, rest, states)


def _take_learned(
    groups: list[dict[str, Any]],
    before: list[dict[str, Any]],
    old_groups: list[dict[str, Any]],
    learned: list[list[str]],
) -> None:
    """Takes what the old optimizer itself has changed in its groups, such as Prodigy's estimate of the step size."""
    for group, first, old, keys in zip(groups, before, old_groups, learned):
        for key in keys:
            is_scheduled = not is_equal(group.get(key), first.get(key))
            if not is_scheduled:
                group[key] = old[key]


def _fit(value: Any, weight: Tensor, rows: messages.ClassRows | None) -> Any:
    """Returns a part of a weight's optimizer state for the new weight, which may have other classes."""
    if not isinstance(value, Tensor) or value.dim() != weight.dim() or value.dim() == 0:
        return value
    if rows is None and value.shape != weight.shape:
        return value
    return _merge(torch.zeros_like(weight, dtype=value.dtype), value, rows)


def _merge(new: Tensor, old: Tensor, rows: messages.ClassRows | None) -> Tensor:
    """Returns a copy of `new` with all values of `old`, or with some of its rows."""
    merged = new.detach().clone()
    if rows is None:
        return merged.copy_(old)
    for row in rows["rows"]:
        merged.select(rows["axis"], row["new"]).copy_(old.select(rows["axis"], row["old"]))
    return merged
