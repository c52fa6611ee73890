"""Carries persistent DataLoader workers from one pass to the next as a value, which a checkpoint can hold.

This is for the loaders that the user's own code iterates over. Their workers end with each pass. Those of the next one
get the same seeds, and go on with the generators of the old ones, and with what a stream has changed in itself there.
"""

import contextlib
import copy
import dataclasses
import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any
from unittest import mock

import safetensors.torch
import torch
from torch import nn
from torch.utils.data import DataLoader, IterableDataset, _DatasetKind, get_worker_info
from torch.utils.data._utils.fetch import _MapDatasetFetcher
from torch.utils.data._utils.worker import _ResumeIteration
from torch.utils.data.dataloader import _MultiProcessingDataLoaderIter

from divco._child.data.data_objects import DataObjects
from divco._child.data.position import Kept
from divco._child.data.source import Source
from divco._child.process import slow_reads
from divco._child.process.generators import Generators, States
from divco._core import switches
from divco._state.captured import format_tree, parse_tree
from divco._state.found import Saved
from divco.data import Data

_NODES = "+nodes"
_TENSORS = "+tensors"
_SEEDS_PER_STEP = 1024

_stream: DataObjects | None = None
"""Only in a worker of a stream."""


def select(parts: Iterable[object]) -> list[DataLoader[Any]]:
    return [part for part in parts if isinstance(part, DataLoader) and part.persistent_workers]


def prepare(loaders: Sequence[DataLoader[Any]], kept: Sequence[Kept | None]) -> None:
    """Lets the next pass over each loader go on from a result of `collect`, or start anew if that's empty."""
    for loader, own in itertools.zip_longest(loaders, kept[: len(loaders)]):
        loader._iterator = _Launcher(own)


def collect(loaders: Sequence[DataLoader[Any]]) -> tuple[Kept | None, ...]:
    """Ends the workers once they have done their tasks. A loader that has never had any gets None."""
    with slow_reads.waiting(lambda: "the persistent workers of a DataLoader", is_forked=True):
        kept = tuple(_collect(loader._iterator) for loader in loaders)
    end(loaders)
    return kept


def end(loaders: Iterable[DataLoader[Any]]) -> None:
    for loader in loaders:
        loader._iterator = None


@contextlib.contextmanager
def lending(loaders: Iterable[DataLoader[Any]], step: int) -> Iterator[None]:
    """Gives a block workers of its own for loaders whose workers belong to the training. That draws no seed."""
    seed = (torch.initial_seed() + step * _SEEDS_PER_STEP) % 2**63
    with contextlib.ExitStack() as stack:
        for loader in loaders:
            stack.callback(setattr, loader, "_iterator", loader._iterator)
            prepare([loader], [Kept(seed, [{}] * loader.num_workers)])
        yield


def find_generators() -> Generators:
    """Returns those of the worker in which it runs, with the paths that `Kept` has."""
    return Generators.find({"worker": _get_dataset()})


@dataclasses.dataclass(frozen=True)
class _Launcher:
    """Stands in for the iterator that a loader keeps. The loader resets it when the user's code starts a pass."""

    kept: Kept | None

    def _reset(self, loader: DataLoader[Any]) -> None:
        twin = copy.copy(loader)
        twin.worker_init_fn = _WorkerStart(loader.worker_init_fn, self.kept)
        loader._iterator = twin._get_iterator() if self.kept is None else _LaterPass(twin, self.kept.seed)


class _LaterPass(_MultiProcessingDataLoaderIter):
    """Starts new workers, but treats the sampler and the generators as PyTorch does if it still has the old ones."""

    def __init__(self, twin: DataLoader[Any], seed: int):
        self._seed = seed
        twin.generator = torch.Generator()
        vars(twin)["batch_sampler" if twin._auto_collation else "sampler"] = _Deferred(twin._index_sampler)
        with switches.default_to_host():
            super().__init__(twin)

    @property
    def _base_seed(self) -> int:
        return self._seed

    @_base_seed.setter
    def _base_seed(self, _: int) -> None:
        pass


@dataclasses.dataclass(frozen=True)
class _Deferred:
    """A new iterator starts its sampler twice. This only passes on the start that it goes on to use."""

    sampler: Any

    def __iter__(self) -> Iterator[Any]:
        yield from self.sampler

    def __len__(self) -> int:
        return len(self.sampler)


@dataclasses.dataclass(frozen=True)
class _WorkerStart:
    own_function: Callable[[int], None] | None
    kept: Kept | None

    def __call__(self, worker_id: int) -> None:
        global _stream
        if self.own_function:
            self.own_function(worker_id)
        generators = find_generators()
        states = self.kept.workers[worker_id] if self.kept else {}
        if isinstance(stream := _get_dataset(), IterableDataset):
            source = Source(stream, Data(stream))
            _stream = DataObjects(source, nn.Module(), list(generators.by_path.values()), "cpu")
            if _NODES in states:
                _stream.install(Saved(parse_tree(states[_NODES]), safetensors.torch.load(states[_TENSORS]), [], {}))
        elif states:
            _write_before_first_batch(states)
        find_generators().write(states)  # the stream may have got new ones


def _write_before_first_batch(states: States) -> None:
    """Makes a worker read its first batch twice: a transform may create or seed a generator at its first call."""
    fetch: Callable[[_MapDatasetFetcher, Any], Any] = _MapDatasetFetcher.fetch

    def fetch_first(fetcher: _MapDatasetFetcher, indexes: Any) -> Any:
        patch.stop()
        fetch(fetcher, indexes)
        find_generators().write(states)
        return fetch(fetcher, indexes)

    patch = mock.patch.object(_MapDatasetFetcher, "fetch", fetch_first)
    patch.start()


class _Question:
    """A worker has no message for its state. But it unpickles this after its earlier tasks, and echoes the result."""

    def __reduce__(self) -> tuple[Any, ...]:
        return _answer, ()


class _Answer(_ResumeIteration):
    worker_id: int
    states: States


def _answer() -> _Answer:
    info: Any = get_worker_info()
    answer = _Answer(seed=0)
    answer.worker_id = info.id
    answer.states = find_generators().read()
    if _stream and (saved := _stream.capture()).nodes:
        answer.states |= {_NODES: format_tree(saved.nodes), _TENSORS: safetensors.torch.save(saved.tensors)}
    _DatasetKind.create_fetcher = lambda *_: None  # type: ignore[method-assign]  # no other pass follows
    return answer


def _collect(iterator: Any) -> Kept | None:
    if isinstance(iterator, _Launcher):
        return iterator.kept
    if iterator is None:
        return None

    for tasks in iterator._index_queues:
        tasks.put(_Question())
    answers: dict[int, States] = {}
    while len(answers) < len(iterator._index_queues):
        answer, _ = iterator._get_data()
        if isinstance(answer, _Answer):
            answers[answer.worker_id] = answer.states
    return Kept(iterator._base_seed, [states for _, states in sorted(answers.items())])


def _get_dataset() -> object:
    info: Any = get_worker_info()
    return info.dataset
