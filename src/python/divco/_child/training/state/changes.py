"""The changes to a step's Python objects since its constructor.

A child remembers its objects as the constructor has left them. Rewinding them, and loading the state, shows what a new
child would have.
"""

import functools
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any

from torch import Tensor

from divco._child.training.optimizers import Optimizers
from divco._child.training.state import attributes, object_graph
from divco._child.training.state.attributes import Attribute, Content
from divco._child.training.state.object_graph import Change, Snapshot
from divco._child.training.step import Step, is_inside
from divco._state.found import ROOT, locate

VARIABLE = "variable "
"""Begins the name of a variable in checkpoints. A module or a closure's variable may be called step too."""


class Changes:
    """Create it before the first call of the step's methods.

    Args:
        seeded: The generators that get a new seed before each use.
        list_saved: Returns the tensors of the optimizers and of the declared state.

    Attributes:
        first: The objects as the constructor has left them.
        optimizers: The optimizers, schedulers and scalers, by the names that changes in them get.
        trained: The ids of those, and of the step's layers and tensors.
    """

    def __init__(
        self,
        step: Step,
        optimizers: Optimizers,
        seeded: Collection[object],
        list_saved: Callable[[], Mapping[str, Tensor]],
    ):
        self._step = step
        self._seeded = seeded
        self._list_saved = list_saved

        entries = optimizers.entries
        self.optimizers: dict[str, object] = {f"the optimizer of {one.name}": one.optimizer for one in entries}
        self.optimizers |= {f"the schedulers of {one.name}": one.schedulers for one in entries}
        self.optimizers["the scalers"] = optimizers.scalers
        self._roots = {ROOT: step.module, **self.optimizers}
        self._custom_optimizers = {id(vars(one.optimizer)) for one in entries if not one.is_plain}
        self.trained = set(map(id, [*step.steppers, *step.module.modules(), *step.tensors.values()]))
        self._linked = self.trained | set(map(id, seeded))

        self.first = Snapshot(self._roots, step.tensors.values(), seeded)
        self._stamps = object_graph.stamp_each(self.first.uncopied)

    def take_snapshot(self, ignored: list[Tensor], list_needed: Callable[[], Iterable[object]]) -> Snapshot:
        """Returns a snapshot that can also undo a rewind. It leaves out the tensors of `list_saved`."""
        skipped = [*ignored, *self._list_saved().values()]
        return Snapshot(self._roots, skipped, self._seeded, lambda: [*self.first.list_arrays(), *list_needed()])

    def list_all(self, kept: Collection[Attribute] = ()) -> list[Change]:
        """Returns the changes, except those of `kept` and of the tensors of `list_saved`."""
        changes = [one for one in self.first.list_changes() if not any(own.covers(one.name) for own in kept)]
        has_tensors = any(isinstance(change.holder, Tensor) for change in changes)
        return leave_out(changes, self._list_saved().values()) if has_tensors else changes

    def list_uncopied(self, is_chosen: Callable[[str, Any], bool]) -> list[Change]:
        """Returns some of the iterators and huge tensors, whose changes nothing undoes. Declared ones don't count."""
        chosen = {name: value for name, value in self.first.uncopied.items() if is_chosen(name, value)}
        if not chosen:
            return []
        declared = set(map(id, self._step.declared.list_objects()))
        own = [Change(name, one, lambda: None, lambda: None) for name, one in chosen.items() if id(one) not in declared]
        return leave_out(own, self._list_saved().values())

    def list_irreversible(self) -> list[Change]:
        """Returns those of `list_uncopied` that have changed."""
        stamps = object_graph.stamp_each(self.first.uncopied)
        changes = self.list_uncopied(lambda name, _: stamps[name] != self._stamps[name])
        copied = set(object_graph.stamp_each(self._list_saved()).values()) if changes else set()  # by get_extra_state
        return [change for change in changes if stamps[change.name] not in copied]

    def is_as_constructed(self) -> bool:
        """Returns True if no Python object has changed, apart from the optimizers' state."""
        return all(one.name in self.optimizers for one in self.find_attributes(self.list_all()))

    def find_attributes(self, changes: Iterable[Change]) -> list[Attribute]:
        return list(dict.fromkeys(map(self._find_attribute, changes)))

    def read(self, looked_at: Iterable[Attribute]) -> dict[Attribute, Content]:
        return {one: attributes.read_content(one.read(), self._linked) for one in looked_at}

    @functools.cached_property
    def variables(self) -> dict[str, object]:
        """The result of `list_variables` for the step as it was constructed."""
        with self.first.visiting():
            return list_variables(self._step)

    def _find_attribute(self, change: Change) -> Attribute:
        root = next((root for root in self.optimizers if is_inside(change.name, root)), None)
        if root is None:
            attribute = attributes.find_attribute(self._step.module, change.name, change.holder, change.read)
            home = locate(self.variables, VARIABLE + change.name) if attribute.path is None else None
            return Attribute(home.name.removeprefix(VARIABLE), None, home.place.read) if home else attribute
        is_standard = change.name.rpartition(".")[2] in ("state", "param_groups", "defaults")
        if id(change.holder) in self._custom_optimizers and not is_standard:
            return Attribute(change.name, None, change.read)
        return Attribute(root, None, change.read)


def list_variables(step: Step) -> dict[str, object]:
    """Returns the `Scopes` of the user's modules, classes and closures that a step reaches."""
    return {VARIABLE + name: scope for name, scope in object_graph.list_scopes({ROOT: step.module}).items()}


def leave_out(changes: Iterable[Change], saved: Iterable[Tensor]) -> list[Change]:
    """Returns the changes without those of some tensors' memory."""
    storages = object_graph.list_storages(saved)

    def is_saved(holder: object) -> bool:
        return isinstance(holder, Tensor) and object_graph.list_storages([holder]) <= storages

    return [change for change in changes if not is_saved(change.holder)]
