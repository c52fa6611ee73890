"""Divides the Python objects that the training data reach into three kinds, by the way in which they come back.

* The step reaches the *shared* ones too, so they are its found state.
* The *Datasets* are no state. They may fill caches, but an example must not depend on earlier ones.
* All others are the data's *own*, such as a sampler, a stream, or a Dataset with `set_epoch`. A checkpoint holds them
  as they were at the start of the epoch, and running the epoch up to its place does the rest.
"""

import contextlib
import json
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any

from torch import nn
from torch.utils.data import DataLoader, IterableDataset

from divco._bundle import environment
from divco._child.data.source import Source
from divco._core.errors import StepError
from divco._core.fixed_data import SET_EPOCH_ADVICE
from divco._state import object_graph, objects
from divco._state.found import ROOT, FoundValues, Saved, StoredValues
from divco._state.object_graph import ARRAYS, Change, Snapshot

_LOADER_ATTRIBUTES = ("_iterator", "_IterableDataset_len_called", "generator", "num_workers", "prefetch_factor")


class Effects:
    """The changes that a block has made to some objects, apart from the values of their tensors."""

    def __init__(self, snapshot: Snapshot):
        self._snapshot = snapshot
        self._changes: list[Change] = []

    def end(self) -> None:
        """Call it at the end of the block."""
        self._changes = [change for change in self._snapshot.list_changes() if not object_graph.is_memo(change.holder)]

    def undo(self) -> None:
        for change in self._changes:
            self._snapshot.write(change.holder, change.key, change.old)

    def redo(self) -> None:
        for change in self._changes:
            self._snapshot.write(change.holder, change.key, change.new)


class DataObjects:
    """Create it before anything reads the data."""

    def __init__(self, source: Source, module: nn.Module, generators: Collection[object], device: str):
        self._source = source
        self._generators = generators
        iterables = set(map(id, vars(module).get(objects.LOADERS, ())))
        self._is_named = False
        """True if the step reaches one of the data's iterables, and so could change it."""

        def enter_step(path: str, value: Any) -> object_graph.Parts:
            parts = object_graph.list_parts(path, value)
            is_list = value is vars(module).get(objects.LOADERS)
            self._is_named |= not is_list and any(id(part) in iterables for _, part in parts)
            return parts

        of_step = {id(value): value for _, value in object_graph.walk({ROOT: module}, enter=enter_step)}
        reached = [value for _, value in object_graph.walk({"data": source.loader})]
        self._shared = [value for value in reached if id(value) in of_step]

        followers = source.list_followers()
        datasets = [part for part in _list_datasets(source) if not any(part is one for one in followers)]
        self._own_roots = {"data": source.loader} | {f"follower {at}": one for at, one in enumerate(followers)}
        self._enter_own = _enter_except({*of_step, *map(id, datasets)})
        self._own = Snapshot(self._own_roots, seeded=generators, enter=self._enter_own)
        self._values = FoundValues(nn.Module(), self._own, device, is_training=True)

        known = {*of_step, *(id(value) for _, value in self._own.reached)}
        inside = object_graph.walk({"": datasets}, enter=_enter_except(known))
        self._datasets = self._watch([value for _, value in inside])
        self.unshared = {id(value) for value in reached} - of_step.keys()
        """The ids of the data's own objects and of the Datasets."""
        self.shared = set(map(id, self._shared))
        self.reachable = [*_list_datasets(source), *objects.list_iterables(source.sampler)] if self._is_named else []
        """The Datasets and the samplers. Empty if the step can't reach the data."""

    def capture(self) -> Saved:
        """Returns a copy of the changes in the data's own objects. It leaves out what isn't data, such as a file."""
        changes = [change for change in self._own.list_changes() if self._is_state(change, self._own)]
        secrets = [json.dumps(secret)[1:-1] for secret in environment.list_secrets()] if changes else []
        saved = self._values.encode(changes, secrets)
        return Saved(saved.nodes, {name: tensor.detach().clone() for name, tensor in saved.tensors.items()}, [], {})

    def reset(self) -> None:
        """Gives the data's own objects and the Datasets what the setup has left in them."""
        for change in self._own.list_changes():
            if self._is_state(change, self._own):
                change.undo()
        self._datasets.restore()

    def install(self, saved: Saved) -> None:
        """Reverses `capture`, after `reset`."""
        if saved.nodes:
            self._values.install(StoredValues(saved.nodes, saved.tensors.__getitem__))

    @contextlib.contextmanager
    def recording(self, with_own: bool = False) -> Iterator[Effects]:
        """Notes what a block changes in the shared objects."""
        own = object_graph.walk(self._own_roots, enter=self._enter_own) if with_own else ()
        effects = Effects(self._watch([*self._shared, *(value for _, value in own)]))
        try:
            yield effects
        finally:
            effects.end()

    @contextlib.contextmanager
    def keeping_caches(self) -> Iterator[None]:
        """Gives the Datasets their present content back after a block that calls `reset`."""
        content = Effects(self._datasets)
        content.end()
        yield
        self._datasets.restore()
        content.redo()

    @contextlib.contextmanager
    def refusing_changes(self, code: str) -> Iterator[None]:
        """Raises StepError if a block changes the data's own objects, because no checkpoint would hold that."""
        if not self._is_named:
            yield
            return
        before = Snapshot(self._own_roots, seeded=self._generators, enter=self._enter_own, copies_arrays=False)
        yield
        changed = [change.name for change in before.list_changes() if self._is_lost(change, before)]
        if paths := changed + [path for path, value in before.list_irreversible() if isinstance(value, ARRAYS)]:
            raise StepError(
                f"{code} changes {paths[0]}, but checkpoints only hold the data as they were when the epoch began; "
                f"keep that value in a variable of your own, or {SET_EPOCH_ADVICE}"
            )

    def _watch(self, values: Iterable[object]) -> Snapshot:
        roots = {str(at): value for at, value in enumerate(values) if not issubclass(type(value), ARRAYS)}
        return Snapshot(roots, seeded=self._generators, enter=lambda *_: [])

    @staticmethod
    def _is_state(change: Change, snapshot: Snapshot) -> bool:
        """A DataLoader's own attributes describe this process, such as its workers."""
        is_loader = isinstance(snapshot.owners.get(id(change.holder)), DataLoader)
        return not (is_loader and change.key in _LOADER_ATTRIBUTES) and not object_graph.is_memo(change.holder)

    def _is_lost(self, change: Change, snapshot: Snapshot) -> bool:
        """The step may call `set_epoch` itself, and Accelerate sets its flags anew in each step."""
        owner = snapshot.owners.get(id(change.holder))
        set_epoch = getattr(objects.find_member(type(owner), "set_epoch"), "__code__", None)
        is_epoch = set_epoch is not None and change.key in set_epoch.co_names
        return self._is_state(change, snapshot) and not is_epoch and type(owner).__name__ != "GradientState"


def _list_datasets(source: Source) -> list[object]:
    """Returns the Datasets with indexes in all DataLoaders, and those that they wrap."""
    outer = [loader.dataset for loader in source.list_loaders() if not isinstance(loader.dataset, IterableDataset)]
    return [part for dataset in outer for part in objects.list_iterables(dataset)]


def _enter_except(excluded: Collection[int]) -> Callable[[str, Any], object_graph.Parts]:
    return lambda path, value: [part for part in object_graph.list_parts(path, value) if id(part[1]) not in excluded]
