"""The state that a step doesn't declare: all data that it reaches, and that differ from what its setup has left.

That depends on no audit. Caches and times are data like any other.
"""

import collections
import inspect
import json
import types
from collections.abc import Callable, Collection, Container, Iterable, Mapping
from typing import Any

from torch import Tensor, nn
from torch.amp import GradScaler
from torch.optim import Optimizer
from torch.utils.data import DataLoader

from divco._bundle import environment
from divco._child.training import finite
from divco._child.training.step import Step, is_inside
from divco._core import split
from divco._core.errors import StepError, format_names
from divco._lightning.step import LightningStep
from divco._script.variables import find_iterators
from divco._state import object_graph, objects
from divco._state.catalog import HOOKS
from divco._state.found import FOUND, ROOT, FoundValues, Saved, StoredValues
from divco._state.object_graph import Change, Snapshot
from divco._state.places import ABSENT

_OPTIMIZER_INTERNALS = ("state", "param_groups", "defaults", "_opt_called", "_warned_capturable_if_run_uncaptured")
_PROCESS_MODULES = ("torch.nn.parallel.", "torch.distributed.", DataLoader.__module__)
"""The attributes of their classes describe this process: its buckets, its workers and so on."""

_TABLES = (list, dict, collections.defaultdict)
_TWO_SOURCES = 'give the loop one iterable that yields the batches of both; see "Two sources" in docs/datasets.md'


class FoundState:
    """Create it before the first call of the step's methods.

    Args:
        seeded: The generators of the feed.
        list_saved: Returns the tensors of the optimizers and of the declared state.

    Attributes:
        first: The objects as the setup has left them.
    """

    def __init__(self, step: Step, seeded: Collection[object], list_saved: Callable[[], Mapping[str, Tensor]]):
        self._step = step
        self._seeded = seeded
        self._list_saved = list_saved
        self.first = Snapshot({ROOT: step.module}, step.tensors.values(), seeded)
        self._values = FoundValues(step.module, self.first, step.device, is_training=True)
        self._held = _find_held(step)

        # Nothing could undo the first rehearsal that changes a huge average, so such tensors count from the start.
        shapes = {split.get_part(weight).shape for weight in step.trained.values()}
        huge = [(path, one) for path, one in self.first.uncopied if isinstance(one, Tensor)]
        self._averages = [(path, one) for path, one in huge if one.shape in shapes]
        self._weight_shapes = {weight.shape for weight in step.trained.values()} | shapes
        loose = [one for one in [*self.first.list_arrays(), *(one for _, one in huge)] if isinstance(one, Tensor)]
        self._first_grades = {id(one): finite.FINITE for one in loose}
        spoiled = finite.read_grades({str(at): one for at, one in enumerate(loose)})
        self._first_grades |= {id(loose[int(at)]): grade for at, grade in spoiled.items()}

    def capture(self) -> Saved:
        """Returns what a checkpoint would hold now."""
        changes = self._list_changes()
        secrets = [json.dumps(secret)[1:-1] for secret in environment.list_secrets()] if changes else []
        return self._values.encode(changes, secrets, lambda path: self.spell([path])[0])

    def find_spoiled(self, saved: Mapping[str, Tensor]) -> dict[str, Tensor]:
        """Returns those of some found tensors that have got a NaN or an infinity, by the names that the user knows.

        Only the tensors of the setup count, and those with a weight's shape. A single number or any other tensor may
        be the loss or the output of a step that the loop has discarded.
        """
        lasting = {
            name: one
            for name, one in saved.items()
            if one.dim() and (id(one) in self._first_grades or one.shape in self._weight_shapes)
        }
        grades = finite.read_grades(lasting).items()
        names = [name for name, grade in grades if grade > self._first_grades.get(id(lasting[name]), finite.INFINITE)]
        return {self.spell([name.removeprefix(f"{FOUND}.")])[0]: lasting[name] for name in names}

    def install(self, stored: StoredValues) -> None:
        """Raises ChangedError if the values don't fit. All objects must be as the setup has left them."""
        if stored.nodes:
            self._values.install(stored)

    def renew(self) -> Saved:
        """Gives the objects what a new child would have after it has loaded their present values. Returns those."""
        saved = self.capture()
        changes = _leave_out(self.first.list_changes(), [*saved.tensors.values(), *self._list_saved().values()])
        for change in changes:
            change.undo()
        self.install(StoredValues(saved.nodes, saved.tensors.__getitem__))
        return saved

    def take_snapshot(self, ignored: list[Tensor]) -> Snapshot:
        """Returns a snapshot that can also undo `renew`. It has all of the found state, however large that is."""
        skipped = [*ignored, *self._list_saved().values()]
        roots = {ROOT: self._step.module}
        return Snapshot(roots, skipped, self._seeded, lambda: [*self.first.list_arrays(), *self.capture().live])

    def is_as_constructed(self) -> bool:
        return not self._list_changes() and not self.list_memos()

    def list_memos(self) -> list[str]:
        """Returns the functions with a functools.cache that the training has filled. No checkpoint holds those."""
        return [change.name for change in self.first.list_assignments() if object_graph.is_memo(change.holder)]

    def check_sources(self) -> None:
        """Raises StepError if the step reads an iterator, or has replaced its loader."""
        module = self._step.module
        body = self._step.body
        if iterators := find_iterators(module, body):
            raise StepError(
                f"{body} uses the iterator {self.format(iterators)}, whose position no checkpoint holds, so a resumed "
                f"trial would get other values. For a second loader, {_TWO_SOURCES}. "
                "Compute other values from the parameter step"
            )
        loaders = set(map(id, vars(module).get(objects.LOADERS, ())[:1]))
        if replaced := [change.name for change in self.first.list_assignments() if id(change.old) in loaders]:
            raise StepError(
                f"the loop replaces its loader {self.format(replaced)}, but divco only reads the one that divco.Loop "
                "has got. Let its Dataset change in set_epoch, or train in two stages, as docs/reuse.md shows"
            )

    def format(self, paths: Iterable[str]) -> str:
        """Returns some paths as the user's code spells them."""
        return format_names(self.spell(paths))

    def spell(self, paths: Iterable[str]) -> list[str]:
        if isinstance(self._step.module, LightningStep):
            return [path.replace(f"{ROOT}.module.", f"{ROOT}.", 1) for path in paths]
        return [path.removeprefix(f"{ROOT}.") for path in paths]

    def _list_changes(self) -> list[Change]:
        """Returns the changes that no other part of the state has."""
        changes = [change for change in self.first.list_changes() if not self._is_held(change)]
        wholes = [*self._averages, *self.first.list_irreversible()]
        changes += [Change(path, one, undo=lambda: None) for path, one in wholes]
        if changes and self._step.declared:
            declared = self._step.declared
            held = {id(part) for one in declared.list_objects() for part in (one, object_graph.get_attributes(one))}
            paths = [f"{ROOT}.{path}" for path in declared.paths]
            changes = [one for one in changes if id(one.holder) not in held]
            changes = [one for one in changes if not any(is_inside(one.name, path) for path in paths)]
        has_tensors = any(isinstance(change.holder, Tensor) for change in changes)
        return _leave_out(changes, self._list_saved().values()) if has_tensors else changes

    def _is_held(self, change: Change) -> bool:
        keys = self._held.get(id(change.holder), ())
        return keys is None or change.key in keys or object_graph.is_memo(change.holder) or _restores_method(change)


class _ProcessAttributes(Container[object]):
    """The attributes that a class such as DDP uses itself. Any others are the user's, as in `model.calls += 1`."""

    def __init__(self, kind: type):
        members = [member for base in kind.__mro__ for member in vars(base).values()]
        codes = [member.__code__ for member in map(_unwrap_method, members) if type(member) is types.FunctionType]
        self._names = {name for code in codes for name in object_graph.list_names(code)}

    def __contains__(self, key: object) -> bool:
        return key in self._names or str(key).startswith("_")


def _restores_method(change: Change) -> bool:
    """Returns True if an object has got its own method as an attribute. Lightning's DDP ends a patch like that."""
    method = change.new
    if change.old is not ABSENT or type(method) is not types.MethodType:
        return False
    is_own = object_graph.get_attributes(method.__self__) is change.holder
    return is_own and objects.find_member(type(method.__self__), str(change.key)) is method.__func__


def _unwrap_method(member: object) -> object:
    return inspect.unwrap(member) if type(member) is types.FunctionType else member


def _find_held(step: Step) -> dict[int, Container[object] | None]:
    """Returns the keys that are no found state, by the ids of their holders. None stands for all keys."""
    held: dict[int, Container[object] | None] = {}
    wholes: list[object] = []
    layers = set(map(id, step.module.modules()))
    for _, value in object_graph.walk({ROOT: step.module}):
        kind = split.find_own_class(type(value))
        if str(kind.__module__).startswith(_PROCESS_MODULES) and object_graph.get_attributes(value):
            keys = held[id(vars(value))] = _ProcessAttributes(kind)
            wholes += [part for key, part in vars(value).items() if key in keys]
        elif issubclass(kind, nn.Module):
            held[id(vars(value))] = HOOKS | {"training"} if id(value) in layers else HOOKS

    for stepper in step.steppers:
        if isinstance(stepper, Optimizer):
            held[id(vars(stepper))] = _OPTIMIZER_INTERNALS
            held[id(getattr(stepper, "defaults", None))] = ("differentiable",)  # load_state_dict adds it
            wholes += [getattr(stepper, "state", None), stepper.param_groups]
        elif isinstance(stepper, GradScaler):
            wholes.append(vars(stepper))
        else:
            scheduler: Any = stepper
            state = scheduler.state_dict()
            held[id(vars(stepper))] = list(state)
            wholes += [part for key, part in vars(stepper).items() if key in state]
    parts = [part for _, part in object_graph.walk({"": wholes}, enter=_list_items)]
    return held | {id(part): None for part in parts if type(part) in _TABLES}


def _list_items(path: str, value: object) -> object_graph.Parts:
    return object_graph.list_parts(path, value) if type(value) in _TABLES else []


def _leave_out(changes: Iterable[Change], saved: Iterable[Tensor]) -> list[Change]:
    """Returns the changes without those of some tensors' memory."""
    storages = object_graph.list_storages(saved)

    def is_saved(holder: object) -> bool:
        return isinstance(holder, Tensor) and object_graph.list_storages([holder]) <= storages

    return [change for change in changes if not is_saved(change.holder)]
