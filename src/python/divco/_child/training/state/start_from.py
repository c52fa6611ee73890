"""Takes parts of another trial's checkpoint into a new state."""

import dataclasses
import functools
import re
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.training.optimizers import AVERAGE, Entry
from divco._child.training.state import constants, found_state, whole_files
from divco._child.training.state.continued_schedules import SourceSchedule, count_on, restart
from divco._child.training.state.leftovers import GRADIENTS
from divco._child.training.state.state import (
    ITERATION,
    TREE,
    State,
    StoredFile,
    is_equal,
    list_kinds,
    load_optimizer,
    read_found,
    read_tree,
)
from divco._child.training.step import Step, find_attribute
from divco._core import messages, split, tensors
from divco._core.errors import StepError, format_names
from divco._state import merging
from divco._state.encoding import PREFIX
from divco._state.found import ROOT, StoredValues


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
    tree = _read_source_tree(state, optimizer)
    was_trained = set(tree["trained"])
    trained = set(map(find_attribute, step.trained))
    frozen = {name for name in step.tensors if "." in name and find_attribute(name) not in trained}
    frozen |= step.frozen.keys()
    networks = {name: network for network, weights in step.networks.items() for name in weights}
    checksums = tensors.checksum_each({name: one for name, one in step.tensors.items() if name in tree["frozen"]})

    # Shard 0 alone doesn't know the checksums of whole weights. `start_from` compares those later.
    for whole in tree["frozen"].keys() & step.split.list_wholes(step.split.pieces):
        checksums[whole] = step.split.checksums.get(whole, tree["frozen"][whole])
    return [
        {
            "name": whole,
            "shape": shape,
            "network": networks.get(name),
            "is_frozen": name in frozen,
            "has_average": name in state.optimizers.averages,
            "was_trained": whole in was_trained,
            "matches_checksum": checksums[whole] == tree["frozen"][whole] if whole in checksums else None,
        }
        for name, tensor in step.tensors.items()
        for whole, shape in _list_shapes(step, name, tensor).items()
    ]


def _list_shapes(step: Step, name: str, tensor: Tensor) -> dict[str, list[int]]:
    """Returns the shapes of the whole tensors for which a tensor of the step stands."""
    return {piece.name: piece.shape for piece in step.split.pieces.get(name, [])} or {name: list(tensor.shape)}


def start_from(state: State, weights: StoredFile, optimizer: StoredFile, source: Source) -> messages.StartedState:
    """Takes parts of another trial's checkpoint into a new state. Its settings stay this trial's."""
    tree = _read_source_tree(state, optimizer)
    _check_split(state.step, tree, source)
    weights = whole_files.select_weights(state.step, weights, source.taken)
    optimizer = whole_files.select_optimizer(state.step, optimizer)
    source = _select_parts(state.step, source)
    wholes = set(state.step.split.list_wholes(state.step.split.pieces))
    unsplit = {name: checksum for name, checksum in tree["frozen"].items() if name not in wholes}
    chosen = constants.choose(state.step, state.constructor, [optimizer, weights], tree | {"frozen": unsplit})
    taken = {name: rows for name, rows in source.taken.items() if name not in chosen.own}
    with torch.no_grad(), state.optimizers.keeping_groups():
        for name in chosen.own.keys() & state.step.tensors.keys():
            state.overwrite(name, state.step.tensors[name], chosen.own[name])
        _take_tensors(state, weights, taken)
        restarted = _take_optimizers(state, optimizer, tree, source)
        whole = {name for name, rows in taken.items() if rows is None}
        if ITERATION in tree and state.step.iteration:
            _take_leftovers(state, state.create_decoder(optimizer.read)(tree[ITERATION], ITERATION), whole)
        has_same_weights = all(name in whole for name in tree["trained"] if name in state.step.tensors)
        new_state = _take_found(state.step, read_found(optimizer), has_same_weights)
        new_state += state.shards.start_from(tree, functools.partial(_read_declared, optimizer, chosen), whole)

    live = constants.list_tensors(state.step)
    now = tensors.checksum_each({name: live[name] for name in chosen.created if name in live})
    inherited = [name for name in now if now[name] != chosen.created[name]]
    state.creation["inherited"] = {name: [chosen.created[name], now[name]] for name in inherited}
    state.creation["seed"] = tree["creation"]["seed"]

    kept = [name.removeprefix(PREFIX) for name in now if now[name] != chosen.stored[name]]
    kept += _list_kept_values(state.step, tree.get("declared", {}), new_state)
    replaced = [name.removeprefix(PREFIX) for name in now if now[name] == chosen.stored[name]]
    return {"restarted": restarted, "new_state": new_state, "kept": kept, "replaced": replaced}


def _check_split(step: Step, tree: Mapping[str, Any], source: Source) -> None:
    """Raises StepError if FSDP keeps this trial from taking what the server has chosen."""
    wholes = [name for name in step.split.list_wholes(step.split.pieces) if name in source.taken]
    if merged := [name for name in wholes if source.taken[name] is not None]:
        raise StepError(f"start_from: FSDP splits {merged[0]}, so its classes can't change; keep those of the source")

    frozen = tree["frozen"]
    if other := [
        name for name in wholes if name in frozen and step.split.checksums.get(name, frozen[name]) != frozen[name]
    ]:
        raise StepError(
            f"start_from: the constructor gives the frozen weights {format_names(other)} other values than the "
            "source has. FSDP splits them, so divco can't tell which are meant; keep the source's seed, and the "
            "arguments that create them"
        )

    trained = step.split.list_wholes(step.trained)
    own = step.split.describe_layout()
    stored = tree.get("layout", {})
    continued = source.taken.keys() - source.new
    if moved := [name for name in trained if name in continued and own.get(name) != stored.get(name)]:
        raise StepError(
            f"start_from: FullyShardedDataParallel splits {format_names(moved)} in another way than in the source, so "
            "the optimizer's state doesn't fit. Keep the source's shards.data and its wrapping, or take only the "
            "weights: export the source, and load them in the constructor before you wrap"
        )


def _select_parts(step: Step, source: Source) -> Source:
    """Returns the decisions by the names of the step's own tensors. A flat parameter stands for several weights."""
    live = step.tensors
    taken = {name: rows for name, rows in source.taken.items() if name in live}
    new = set(source.new)
    for name in step.split.pieces:
        wholes = step.split.list_wholes([name])
        if not source.taken.keys().isdisjoint(wholes):
            taken[name] = None
        if new.issuperset(wholes):
            new.add(name)
        elif mixed := new.intersection(wholes):
            raise StepError(
                f"start_from: {format_names(sorted(mixed))} need a new state of their optimizer, but share the flat "
                f"parameter {name} with weights that continue; wrap them by themselves"
            )
    return dataclasses.replace(source, taken=taken, new=sorted(new))


def _take_found(step: Step, stored: StoredValues, has_same_weights: bool) -> list[str]:
    """Takes the source's undeclared state, unless it belongs to other tensors. Returns the paths that start anew."""
    values, left_out = found_state.find_values(step, stored)
    own, _ = values.encode()
    shapes = {split.get_part(weight).shape for weight in step.trained.values()}
    averages = {name for name, tensor in own.tensors.items() if tensor.shape in shapes and tensor.ndim > 0}
    has_all_averages = averages <= set(merging.list_tensors(list(stored.nodes.values())))
    is_taken = has_same_weights and has_all_averages and values.try_install(stored.nodes, stored.read)
    return [name.removeprefix(f"{ROOT}.") for name in (left_out if is_taken else stored.nodes)]


def _read_declared(optimizer: StoredFile, chosen: constants.Constants, name: str) -> Tensor:
    """Returns a tensor of any shard's declared state: the source's, unless it's one of this trial's constants."""
    own = chosen.own.get(re.sub(r"^shard\d+\.", "", name))
    return optimizer.read(name) if own is None else own.detach().to("cpu", copy=True)


def _list_kept_values(step: Step, stored: Mapping[str, Any], new_state: list[str]) -> list[str]:
    """Returns the paths of the declared numbers and strings that differ from the source's, such as an EMA's decay."""
    found: list[str] = []
    for rule, nodes in step.declared.select(stored).items():
        for path, own in step.declared.capture_rule(rule).tree.items():
            if path in nodes and path not in new_state:
                found += merging.list_differences(path, nodes[path], own)
    return list(dict.fromkeys(found))


def _take_tensors(state: State, weights: StoredFile, taken: Mapping[str, messages.ClassRows | None]) -> None:
    live = state.step.tensors
    for name, rows in taken.items():
        # The source's samples came from its averages, so a network that is frozen now keeps those.
        is_frozen_average = name not in state.step.trained and name + AVERAGE in weights
        stored = weights.read(name + AVERAGE if is_frozen_average else name)
        state.overwrite(name, live[name], _merge(live[name], stored, rows))
    for name, average in state.optimizers.averages.items():
        average.copy_(live[name])
        if name in taken and name + AVERAGE in weights:
            average.copy_(_merge(average, weights.read(name + AVERAGE), taken[name]))


def _take_leftovers(state: State, stored: dict[str, Any], whole: set[str]) -> None:
    """A pending gradient only fits a weight that's taken as a whole, and that still trains."""
    weights = {name: weight for name, weight in state.step.parameters.items() if name in whole}
    gradients = {}
    for name, gradient in stored[GRADIENTS].items():
        if name in weights and (weights[name].requires_grad or name in stored["requires_grad"]):
            gradients[name] = gradient.to(weights[name].dtype) if isinstance(gradient, Tensor) else gradient
    state.take_leftovers(stored | {GRADIENTS: gradients})


def _take_optimizers(state: State, optimizer: StoredFile, tree: Mapping[str, Any], source: Source) -> list[str]:
    """Returns the networks whose own schedulers start again."""
    decode = state.create_decoder(optimizer.read)
    state.take_controls(tree, optimizer.read)
    restarted = []
    for entry in state.optimizers.entries:
        before = [dict(group) for group in entry.optimizer.param_groups]
        old = _find_schedule(entry, state, tree, decode, source)
        if old is None or not count_on(entry, state.step, state.creation["rates"][entry.name], old):
            restart(entry, source.step)
            if entry.schedulers and entry.start <= source.step:
                restarted += entry.name.rstrip("'").split("+")
        _continue_optimizer(entry, state.step, tree["optimizers"], decode, source, before)
    return restarted


def _read_source_tree(state: State, optimizer: StoredFile) -> dict[str, Any]:
    """Like `read_tree`, but the checkpoint may be that of a built-in task."""
    empty: dict[str, Any] = {
        "optimizers": {},
        "frozen": {},
        "trained": [],
        "creation": state.creation | {"optimizers": {}},
    }
    return empty | read_tree(optimizer) if TREE in optimizer else empty


def _find_schedule(
    entry: Entry, state: State, tree: Mapping[str, Any], decode: Any, source: Source
) -> SourceSchedule | None:
    """Returns None unless both trials have this optimizer of their own, with alike schedulers and no new weight."""
    stored = tree["optimizers"].get(entry.name)
    created = tree["creation"]
    if stored is None or entry.network is not None or entry.name not in created["optimizers"]:
        return None
    if stored["scheduler_kinds"] != list_kinds(entry.schedulers) or not set(source.new).isdisjoint(entry.weights):
        return None
    return SourceSchedule(
        source.step,
        source.is_fork,
        is_unchanged=created["optimizers"][entry.name] == state.creation["optimizers"][entry.name],
        groups=decode(stored["rest"], f"optimizer.{entry.name}")["param_groups"],
        schedulers=decode(stored["schedulers"], f"scheduler.{entry.name}"),
        first_rates=created["rates"][entry.name],
    )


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
            old = decode(known[name], name)
            states[name] = {key: _fit(one, weight, source.taken[name]) for key, one in old.items()}

    rest = dict(entry.optimizer.state_dict())
    if same and states and len(same["learned"]) == len(before):
        old_groups = decode(same["rest"], f"optimizer.{entry.name}")["param_groups"]
        _take_learned(rest["param_groups"], before, old_groups, same["learned"])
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
    if split.is_split(weight):
        return split.split_like(value, weight)
    if not isinstance(value, Tensor) or value.dim() != weight.dim() or value.dim() == 0:
        return value
    if rows is None and (value.shape != weight.shape or tensors.is_wrapper(value)):
        return value
    if tensors.is_wrapper(value):
        raise StepError(
            f"start_from: the optimizer's {type(value).__name__} {list(value.shape)} can't be divided by classes; "
            "keep the classes of the source, or use another optimizer"
        )
    return _merge(torch.zeros_like(weight, dtype=value.dtype), value, rows)


def _merge(new: Tensor, old: Tensor, rows: messages.ClassRows | None) -> Tensor:
    """Returns a copy of `new` with all values of `old`, or with some of its rows."""
    merged = new.detach().clone()
    if rows is None:
        return merged.copy_(old)
    for row in rows["rows"]:
        merged.select(rows["axis"], row["new"]).copy_(old.select(rows["axis"], row["old"]))
    return merged
