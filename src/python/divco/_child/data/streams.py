"""Iterates over the DataLoader of an IterableDataset, so that its batches depend only on a seed and a rank.

It's PyTorch's own iteration, with the user's workers. Only a copy or a fork of the stream ever moves.
"""

import contextlib
import copy
import dataclasses
import functools
import itertools
import types
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import numpy as np
import torch
from torch import distributed, nn
from torch.utils.data import DataLoader, IterableDataset, default_collate
from torch.utils.data._utils import worker

from divco._child.data import epochs, hugging_face, rank_samplers, web_datasets
from divco._child.data.batch_parts import copy_row
from divco._child.data.loader_inputs import LoaderInputs
from divco._child.process import forks
from divco._child.training.seeds import Generators
from divco._core import torchrun
from divco._core.errors import MissingRowError, RowError, StepError, explain_lack, format_traceback, summarize
from divco._state import object_graph, objects

_MOST_COPIED_BYTES = 64 << 20
_END = object()

Collate = Callable[[list[Any]], Any]


@dataclasses.dataclass(frozen=True)
class Conditions:
    """The facts about a trial and its process that streams need.

    Attributes:
        batch_rows: The rows of a shard's batch, unless a DataLoader decides.
        needs_length: True if the trial's length is given in epochs.
        reads_length: True if the training takes `len(loader)` for the steps of an epoch, as Lightning does.
        on_host: Marks a block in which the data's tensors are on the host.
    """

    shards: int = 1
    batch_rows: int = 1
    is_exact: bool = True
    needs_length: bool = False
    reads_length: bool = False
    may_fork: bool = True
    on_host: Callable[[], contextlib.AbstractContextManager[Any]] = contextlib.nullcontext


def is_stream(source: Any) -> bool:
    return isinstance(source.dataset if isinstance(source, DataLoader) else source, IterableDataset)


class Stream:
    """An IterableDataset or its DataLoader, before anything has been read.

    Args:
        collate_fn: Only for an IterableDataset without a DataLoader.

    Attributes:
        is_bare: True if divco makes the batches. The stream then runs as the only worker of a DataLoader.
        is_copied: False if each iteration needs a fork of its own, because no copy is possible.
        workers: The number of processes between which the stream may split its examples.
        generators: All that it may draw from. Its copies share them, so each of `Passes` keeps their states.
    """

    def __init__(self, source: Any, collate_fn: Collate | None, conditions: Conditions):
        self.conditions = conditions
        self.is_bare = not isinstance(source, DataLoader) and not web_datasets.gives_batches(source)
        self.loader: DataLoader[Any]
        if self.is_bare:
            collate = functools.partial(_collate_outside_worker, collate_fn or default_collate)
            self.loader = DataLoader(source, conditions.batch_rows, collate_fn=collate, drop_last=True)
        elif isinstance(source, DataLoader):
            self.loader = getattr(source, "base_dataloader", source)  # Accelerate's wrappers call collectives
        else:
            self.loader = DataLoader(source, batch_size=None, collate_fn=_keep)
        self.name = type(self.loader.dataset).__name__
        self.workers = max(loader.num_workers for loader in _list_loaders(self.loader))
        self.inputs = LoaderInputs.for_stream(self.loader)
        self.generators = Generators({"stream": self.loader})
        self.first_states = self.generators.get_states()
        self.is_copied = self._can_copy()

    @property
    def forks(self) -> bool:
        return self.conditions.may_fork or not self.is_copied

    @property
    def gives_examples(self) -> bool:
        """True if the result of `collate_fn` is the batch, so that divco can collate the examples itself."""
        return self.loader.batch_size is not None and type(self.loader).__iter__ is DataLoader.__iter__

    def copy_loader(self) -> DataLoader[Any]:
        """Returns a copy that shares networks, generators and large arrays, and has no workers yet."""
        kept = {id(value): value for _, value in object_graph.walk({"stream": self.loader}) if _is_shared(value)}
        iterators = {id(loader._iterator): None for loader in _list_loaders(self.loader)}
        with self.conditions.on_host():
            return copy.deepcopy(self.loader, kept | iterators)

    def _can_copy(self) -> bool:
        with contextlib.suppress(Exception):  # it may have an open file, a lock or a running generator
            self.copy_loader()
            return True
        return False


class Passes:
    """One start of a stream, as a rank of torchrun sees it. It remembers what a stream keeps from pass to pass.

    Args:
        draws_alike: True to give all ranks the same random numbers, so that only the rank can make a difference.
    """

    def __init__(self, stream: Stream, seed: int, rank: int = 0, ranks: int = 1, draws_alike: bool = False):
        self._stream = stream
        self._seed = seed
        self._rank = rank
        self._ranks = ranks
        self._draws_alike = draws_alike
        if stream.is_copied:
            self.loader = stream.copy_loader()
        else:
            self.loader = stream.loader
            forks.renew_pools()
        for loader in _list_loaders(self.loader):
            _prepare(loader)

        self._states = stream.first_states
        self._is_worker = stream.is_bare and not hugging_face.has_fixed_order(self.loader.dataset)
        holders = list_rank_holders(self.loader)
        self._rank_holders = [one for one in holders if vars(one[0])[one[1]] == stream.conditions.shards]
        self._group = distributed.ProcessGroup(rank, ranks) if distributed.is_initialized() else None  # type: ignore[call-arg]

    def iterate(self, epoch: int) -> Iterator[Any]:
        """Yields the batches of one pass. Raises RowError if the user's code fails."""
        generators = self._stream.generators
        generators.set_states(self._states)
        generators.seed_except_chosen(self._seed, "stream", epoch)
        followers = itertools.filterfalse(hugging_face.has_fixed_order, epochs.find_followers(self.loader))
        with self._imitating_rank():
            epochs.set_epoch(followers, epoch)

        # This seeds the DataLoader's workers. Without those, ranks may shuffle alike, and then split the result.
        if self._stream.workers > 0 and not self._draws_alike:
            generators.seed_except_chosen(self._seed, "stream", epoch, self._rank)

        batches = itertools.chain.from_iterable([self.loader])  # __iter__ may draw too
        for number in itertools.count():
            with self._imitating_rank(), self._explaining(f"batch {number} of epoch {epoch}"):
                batch = next(batches, _END)
            self._states = generators.get_states()
            if batch is _END:
                return

            # A stream of whole batches may fill the same tensors again.
            yield copy_row(batch) if self.loader.batch_size is None and not self._stream.workers else batch
            generators.set_states(self._states)  # other code may have drawn meanwhile

    def find_length(self) -> int | None:
        """Returns the `len` of the DataLoader. None if it has none."""
        with self._imitating_rank(), contextlib.suppress(TypeError, NotImplementedError):
            return len(self.loader)
        return None

    @contextlib.contextmanager
    def _imitating_rank(self) -> Iterator[None]:
        """Shows the rank wherever a stream may look for it. The DataLoader's workers inherit all that."""
        with contextlib.ExitStack() as undo:
            undo.enter_context(self._stream.conditions.on_host())
            undo.enter_context(web_datasets.replacing_clocks())
            undo.enter_context(torchrun.setting_variables(self._rank, self._ranks))
            for holder, count, rank in self._rank_holders:
                attributes = vars(holder)
                undo.callback(attributes.update, {count: attributes[count], rank: attributes[rank]})
                attributes.update({count: self._ranks, rank: self._rank})
            if self._group is not None:
                world = distributed.distributed_c10d._world
                undo.callback(setattr, world, "default_pg", world.default_pg)
                world.default_pg = self._group
            if self._is_worker:
                info = worker.WorkerInfo(
                    id=0, num_workers=1, seed=torch.initial_seed() >> 1, dataset=self.loader.dataset
                )
                undo.enter_context(mock.patch.object(worker, "_worker_info", info))
            yield

    @contextlib.contextmanager
    def _explaining(self, place: str) -> Iterator[None]:
        try:
            yield
        except StepError:
            raise
        except Exception as error:
            rank = f" for rank {self._rank}" if self._ranks > 1 else ""
            start = f"train: {self._stream.name} can't give {place}{rank}"
            if lack := explain_lack(error):
                raise MissingRowError(f"{start}: {lack}", error) from None
            last_line = str(error).strip().rpartition("\n")[2]  # a worker's error begins with its traceback
            cause = last_line if self._stream.workers and last_line else summarize(error)
            raise RowError(f"{start}: {cause}\n{format_traceback(error)}", error) from None


def _list_loaders(loader: DataLoader[Any]) -> list[DataLoader[Any]]:
    return [layer for layer in web_datasets.list_layers(loader) if isinstance(layer, DataLoader)]


def _prepare(loader: DataLoader[Any]) -> None:
    """Overrules the options that don't choose the examples."""
    loader.pin_memory = False  # the child pins them
    loader.in_order = True
    loader._iterator = None
    if loader.num_workers:
        loader.multiprocessing_context = "fork"


def list_rank_holders(loader: DataLoader[Any]) -> list[tuple[object, str, str]]:
    """Returns each object that has noted one of several ranks, with its attributes for their number and the rank."""
    holders: list[tuple[object, str, str]] = []
    for _, value in object_graph.walk({"stream": loader}):
        is_instance = not issubclass(type(value), (type, types.ModuleType)) and object_graph.has_attributes(value)
        names = rank_samplers.find_rank_attributes(value) if is_instance and hasattr(value, "__dict__") else None
        if names and vars(value)[names[0]] > 1:
            holders.append((value, *names))
    return holders


def _is_shared(value: object) -> bool:
    kind = type(value)
    if issubclass(kind, (nn.Module, np.memmap, *objects.GENERATORS)):
        return True
    return kind in object_graph.ARRAYS and getattr(value, "nbytes", 0) > _MOST_COPIED_BYTES


def _collate_outside_worker(collate: Collate, examples: list[Any]) -> Any:
    """In a worker, default_collate would put its tensors into /dev/shm."""
    with mock.patch.object(worker, "_worker_info", None):
        return collate(examples)


def _keep(batch: Any) -> Any:
    return batch
