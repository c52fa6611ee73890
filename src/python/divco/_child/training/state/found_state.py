"""Saves the state that a step doesn't declare: each attribute that differs from its constructor's, if it's data.

That needs no audit, so a checkpoint also has what has only just begun to change, and what only `validate` reads.
Audits correct the choice in two ways, and checkpoints carry their corrections:

* They add what usually belongs to the process, once they see it carry state: variables, and PyTorch's own attributes.
* They drop what a new child shouldn't get: times, and the saved half of a cache. A history keeps its times.
"""

import dataclasses
import functools
import json
from collections.abc import Collection, Iterable
from typing import Any

from torch import Tensor, nn

from divco._bundle import environment
from divco._child.training.state import object_graph
from divco._child.training.state.attributes import Attribute
from divco._child.training.state.changes import VARIABLE, Changes, list_variables
from divco._child.training.step import Step, is_inside
from divco._core import split
from divco._state.found import ROOT, FoundValues, Home, StoredValues, locate

_KEPT_CATALOGS = 8


@dataclasses.dataclass
class Saved:
    """The found state at one moment.

    Attributes:
        tensors: The tensors of the nodes. Most are live.
        live: The objects whose content it holds.
    """

    attributes: list[Attribute]
    values: StoredValues
    tensors: dict[str, Tensor]
    live: list[Any]

    def list_file_tensors(self) -> dict[str, Tensor]:
        return self.values.list_tensors(list(self.tensors))


class FoundState:
    """The undeclared state of a training."""

    def __init__(self, step: Step, changes: Changes):
        self._step = step
        self._changes = changes
        self._added: set[str] = set()
        self._dropped: set[str] = set()
        self._create_values = functools.lru_cache(_KEPT_CATALOGS)(self._create_values_anew)

        # Nothing could undo the first rehearsal that changes a huge average, so such tensors count from the start.
        shapes = {split.get_part(weight).shape for weight in step.trained.values()}
        self._averages = changes.list_uncopied(lambda _, one: isinstance(one, Tensor) and one.shape in shapes)

    def capture(self, without: Collection[Attribute] = ()) -> Saved:
        """Returns what a checkpoint would hold now."""
        homes = {one: home for one, home in self._list_homes().items() if self._is_chosen(one, home)}
        homes = {one: home for one, home in homes.items() if not any(other.covers(one.name) for other in without)}
        return self._encode(homes)

    def load(self, stored: StoredValues) -> None:
        """Takes the found state of a checkpoint. All objects must be as the constructor has left them."""
        install(self._step, stored)
        self._added = set(stored.added)
        self._dropped = set(stored.dropped)

    def add(self, carried: Collection[Attribute]) -> bool:
        """Saves those of some attributes from now on that a checkpoint can hold. Returns False if that adds none."""
        if not carried:
            return False
        homes = {one: home for one, home in self._list_homes().items() if one in carried}
        unsaved = {one: home for one, home in homes.items() if not self._is_chosen(one, home)}
        storable = self._encode(unsaved).values.nodes
        self._added.update(storable)
        return bool(storable)

    def drop(self, saved: Iterable[Attribute]) -> bool:
        """Never saves some attributes again. Returns False if that changes nothing."""
        names = set(map(_name_in_checkpoint, saved)) - self._dropped
        self._dropped |= names
        return bool(names)

    def is_dropped(self, attribute: Attribute) -> bool:
        return _name_in_checkpoint(attribute) in self._dropped

    def _list_homes(self) -> dict[Attribute, Home]:
        """Returns the changed attributes that no other part of the state has, unless a checkpoint mustn't."""
        step = self._step
        declared = [f"{ROOT}.{path}" for path in step.declared.paths]
        changes = [
            change
            for change in [*self._changes.list_all(), *self._averages]
            if not object_graph.is_memo(change.holder)
            and not any(is_inside(change.name, path) for path in [*declared, *self._changes.optimizers])
        ]
        if changes and declared:
            held = {id(part) for one in step.declared.list_objects() for part in (one, getattr(one, "__dict__", one))}
            changes = [change for change in changes if id(change.holder) not in held]

        changed = {_name_in_checkpoint(one): one for one in self._changes.find_attributes(changes)}
        homes = {}
        for name, attribute in sorted(changed.items()):
            if name not in self._dropped and changed.keys().isdisjoint(_list_owners(name)):
                homes[attribute] = self._locate(name)
        return {attribute: home for attribute, home in homes.items() if home}

    def _is_chosen(self, attribute: Attribute, home: Home) -> bool:
        if home.name in self._added:
            return True
        if not issubclass(type(home.owner), nn.Module) or home.is_in("_parameters") or home.is_in("_buffers"):
            return attribute.path is not None
        is_pytorchs = split.find_own_class(type(home.owner)).__module__.startswith("torch.") or home.key == "training"
        return attribute.path is not None and (not is_pytorchs or type(home.place.read()) in (int, float))

    def _locate(self, name: str, is_buffer: bool = False) -> Home | None:
        scopes = self._changes.variables if name.startswith(VARIABLE) else {ROOT: self._step.module}
        home = locate(scopes, name, is_buffer)
        return home if home and home.name == name else None

    def _encode(self, homes: dict[Attribute, Home]) -> Saved:
        """Leaves out secrets, and what isn't data. The names of other objects depend on that, so it begins again."""
        secrets = [json.dumps(secret)[1:-1] for secret in environment.list_secrets()] if homes else []
        while True:
            names = tuple(home.name for home in homes.values())
            buffers = tuple(home.name for home in homes.values() if home.is_in("_buffers"))
            encoded, live = self._create_values(names, buffers).encode()
            nodes = {name: node for name, node in encoded.tree.items() if not _holds_any(node, secrets)}
            if len(nodes) == len(homes):
                found = encoded.tensors
                values = StoredValues(nodes, found.__getitem__, [*buffers], sorted(self._added), sorted(self._dropped))
                return Saved(list(homes), values, found, live)
            homes = {one: home for one, home in homes.items() if home.name in nodes}

    def _create_values_anew(self, names: tuple[str, ...], buffers: tuple[str, ...]) -> FoundValues:
        step = self._step
        with self._changes.first.visiting():
            homes = [home for name in names if (home := self._locate(name, name in buffers))]
            return FoundValues(step.module, homes, step.device, step.steppers)


def find_values(step: Step, stored: StoredValues, device: str | None = None) -> tuple[FoundValues, list[str]]:
    """Returns the places of a checkpoint's found state in a step as it was constructed, and the names without one.

    Args:
        device: That of a step which is loaded outside a training.
    """
    has_variables = any(name.startswith(VARIABLE) for name in stored.nodes)
    homes, left_out = stored.list_homes({ROOT: step.module, **(list_variables(step) if has_variables else {})})
    return FoundValues(step.module, homes, device or step.device, None if device else step.steppers), left_out


def install(step: Step, stored: StoredValues) -> None:
    """Gives a step as it was constructed the found state of a checkpoint. Raises ChangedError if that doesn't fit."""
    if stored.nodes:
        values, _ = find_values(step, stored)
        values.install(stored.nodes, stored.read)


def _holds_any(node: object, texts: list[str]) -> bool:
    encoded = json.dumps(node) if texts else ""
    return any(text in encoded for text in texts)


def _name_in_checkpoint(attribute: Attribute) -> str:
    return VARIABLE + attribute.name if attribute.path is None else attribute.name


def _list_owners(name: str) -> list[str]:
    keys = name.split(".")
    return [".".join(keys[:count]) for count in range(1, len(keys))]
