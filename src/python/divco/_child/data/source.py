"""Turns the data that a user has given into the one thing over which the training iterates."""

import contextlib
import dataclasses
import functools
import itertools
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from torch.utils.data import DataLoader, Dataset, IterableDataset

from divco._child.data import epochs, hugging_face, web_datasets
from divco._child.data.position import Kept
from divco._core import switches
from divco._core.errors import MissingError, StepError
from divco._core.replacing import NOTHING
from divco._state import objects
from divco.data import Data


@dataclasses.dataclass(frozen=True)
class Source:
    """The iterable of the script's `for`.

    Attributes:
        data: The same with its options, as the user has given it.
        is_bare: True if the user has given a Dataset, and `loader` is divco's DataLoader over it.
        most_batches: The batches after which each epoch ends. None if only the loader ends it.
        is_only_rank: True if the loader must not see the other shards.
        started: The persistent workers that the setup has started, as with `next(iter(loader))`, by loader.
    """

    loader: Any
    data: Data
    is_bare: bool = False
    most_batches: int | None = None
    is_only_rank: bool = False
    started: Sequence[Kept | None] = ()

    @staticmethod
    def create(given: object, batch_size: int, workers: int | None, rules: int) -> "Source":
        """Raises StepError if the data can't give one epoch after the other.

        Args:
            batch_size, workers: Only for a Dataset without a DataLoader. None for the default number of workers.
            rules: Those of the sweep. The first ones took a range for a Dataset, and not for the counter of a `for`.
        """
        data = given if isinstance(given, Data) else Data(given)
        _check_options(data)
        train = data.train
        collate_fn = data.collate_fn or getattr(train, "collate_fn", None)
        loader: DataLoader[Any]
        is_counter = type(train) is range and rules > 1 and data.batch_sampler is None and collate_fn is None
        if objects.has_indexes(train) and not is_counter:
            _check_dataset(train)
            order: dict[str, Any] = {"batch_sampler": data.batch_sampler}
            if data.batch_sampler is None:
                order = {"batch_size": batch_size, "shuffle": True, "drop_last": True}
            loader = DataLoader(train, num_workers=workers or 0, collate_fn=collate_fn, **order)
            return Source(loader, data, is_bare=True)
        if isinstance(train, IterableDataset) and not web_datasets.gives_batches(train):
            # Many streams count on get_worker_info(). But Hugging Face's take and skip keep other examples there.
            default = 0 if hugging_face.has_fixed_order(train) else 1
            workers = default if workers is None else workers
            loader = DataLoader(train, batch_size, num_workers=workers, collate_fn=collate_fn, drop_last=True)
            return Source(loader, data, is_bare=True)
        _check_loader(data)
        return Source(train, data)

    @property
    def name(self) -> str:
        """The class that messages name."""
        return type(self.loader.dataset if type(self.loader) is DataLoader else self.loader).__name__

    @functools.cached_property
    def is_indexed(self) -> bool:
        """True for PyTorch's own iteration over a Dataset with indexes, in which a batch can be skipped unread."""
        return is_indexed(self.loader)

    @property
    def is_shuffled_by_divco(self) -> bool:
        """True for a Dataset with indexes, but without a DataLoader or a sampler of the user."""
        return self.is_bare and self.is_indexed and self.data.batch_sampler is None

    @property
    def is_stream(self) -> bool:
        return isinstance(getattr(self.loader, "dataset", self.loader), IterableDataset)

    @property
    def sampler(self) -> Any:
        """That which gives the indexes of each batch. None unless `is_indexed`."""
        return self.loader._index_sampler if self.is_indexed else None

    def list_loaders(self) -> list[DataLoader[Any]]:
        """Returns all DataLoaders in the data, from the outside."""
        return [part for part in objects.list_iterables(self.loader) if isinstance(part, DataLoader)]

    def count_workers(self) -> int:
        """Returns the most DataLoader workers that one of the DataLoaders has."""
        return max((loader.num_workers for loader in self.list_loaders()), default=0)

    def list_followers(self) -> list[Any]:
        """Returns the objects whose `set_epoch` starts an epoch."""
        return list(itertools.filterfalse(hugging_face.has_fixed_order, epochs.find_followers(self.loader)))

    def count_batches(self) -> int | None:
        """Returns the batches that the present epoch should have. None if the loader has no length."""
        if self.most_batches:
            return self.most_batches
        with contextlib.suppress(TypeError, NotImplementedError, OverflowError):
            return len(self.loader)
        resampled = web_datasets.count_resampled_batches(self.loader)
        return int(resampled) if resampled and resampled < math.inf else None

    def iterate(self) -> Iterator[Any]:
        """Starts an epoch. A stream that ends before `most_batches` starts again."""
        return _repeat(self.loader) if self.most_batches else iter(self.loader)

    def set_workers(self, count: int) -> None:
        """Gives divco's own DataLoader the number of workers with which the trial has begun."""
        if self.is_bare and count != self.loader.num_workers:
            self.loader.num_workers = count
            self.loader.prefetch_factor = 2 if count else None

    def running(self) -> contextlib.AbstractContextManager[None]:
        """Surrounds the code of the data."""
        needs_host = self.is_bare and switches.has_other_default_device()
        return self._adapting(needs_host) if needs_host or not self.is_indexed or self.is_only_rank else NOTHING

    @contextlib.contextmanager
    def _adapting(self, needs_host: bool) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            if needs_host:
                stack.enter_context(switches.default_to_host())
            if not self.is_indexed:
                stack.enter_context(web_datasets.replacing_clocks())
            if self.is_only_rank:
                stack.enter_context(web_datasets.hiding_ranks())
            yield


def is_indexed(loader: Any) -> bool:
    kind = type(loader)
    is_plain = all(getattr(kind, name, None) is getattr(DataLoader, name) for name in ("__iter__", "_get_iterator"))
    return is_plain and not isinstance(loader.dataset, IterableDataset)


def _repeat(loader: Iterable[Any]) -> Iterator[Any]:
    has_batches = True
    while has_batches:
        has_batches = False
        for batch in loader:
            has_batches = True
            yield batch


def _check_options(data: Data) -> None:
    train = data.train
    if isinstance(train, IterableDataset) and data.batch_sampler is not None:
        raise StepError("divco.Data has both a stream and batch_sampler=, but a stream has no indexes; remove that")
    if data.restart is None:
        return
    if objects.has_indexes(train) or is_indexed(train):
        raise StepError(f"restart: is {data.restart!r}, but only applies to an IterableDataset; remove it")
    if type(data.restart) is not int or data.restart < 1:
        raise StepError(f"restart: expected a number of steps above 0, or None, found {data.restart!r}")


def _check_loader(data: Data) -> None:
    name = type(data.train).__name__
    if isinstance(data.train, Iterator) and type(data.train).__module__.startswith(("builtins", "itertools", "torch.")):
        raise StepError(
            f"train: a {name} can't start again, as it must after a failure. Give the loader that it comes from, "
            "or an object whose __iter__ creates it"
        )
    if not isinstance(data.train, Iterable):
        raise StepError(
            f"train: expected a DataLoader, a Dataset or another iterable, found a {name}; "
            "give divco.Loop what your script's for has taken"
        )
    for option in ("collate_fn", "batch_sampler"):
        if getattr(data, option) is not None:
            raise StepError(f"divco.Data has both a {name} and {option}=; give the {option} to the DataLoader")
    if isinstance(data.train, DataLoader) and is_indexed(data.train):
        _check_length(data.train.dataset)


def _check_dataset(dataset: Any) -> None:
    if _has_several(dataset):
        raise StepError(
            f"train: expected one Dataset or DataLoader, found a {type(dataset).__name__} of {len(dataset)}. To mix "
            "sources, give an object whose __iter__ reads them all, or join them in a ConcatDataset. A validation set "
            "belongs in your function validate. For tensors by name, use StackDataset(**tensors)"
        )
    _check_length(dataset)


def _check_length(dataset: Any) -> None:
    if hasattr(dataset, "__len__") and dataset.__len__() <= 0:
        raise MissingError(
            f"train: {type(dataset).__name__} has 0 examples; give at least one, or check the path of its files"
        )


def _has_several(dataset: Any) -> bool:
    """Returns True for a container of Datasets. A list or a dictionary of examples is itself a Dataset."""
    if not isinstance(dataset, (dict, list, tuple)) or not dataset:
        return False
    if isinstance(dataset, dict) and 0 not in dataset:
        return not isinstance(next(iter(dataset.values())), Mapping)
    first = next(iter(dataset))
    return isinstance(first, (Dataset, DataLoader)) or hasattr(type(first), "__getitems__")
