"""Reads a few examples before the training, without a trace in it, so that calls and shards can compare their data.

All trials get the same random numbers for that. So a sample depends only on the data, and not on their place.
"""

import contextlib
import dataclasses
import functools
import itertools
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from torch import Tensor
from torch.utils.data import (
    BatchSampler,
    ConcatDataset,
    DistributedSampler,
    RandomSampler,
    SequentialSampler,
    Subset,
    TensorDataset,
)

from divco._bundle import digests
from divco._bundle.identity import Identity
from divco._child.data import whole_batches
from divco._child.data.batch_values import checksum_batch, copy_batch
from divco._child.data.data_objects import DataObjects
from divco._child.data.examples import Reader, Task, draw_apart, read_apart
from divco._child.data.iteration import Iteration
from divco._child.data.passes import create_passes
from divco._child.data.position import Position
from divco._child.data.source import Source
from divco._child.process.generators import Generators
from divco._core import progress, tensors
from divco._core.batch import name_values
from divco._core.errors import MissingError, RowError

_FIXED_EXAMPLES = 8
_OBSERVED_EXAMPLES = 56
_MOST_BATCHES = 16
_TRIES = 2


@dataclasses.dataclass
class Samples:
    """Use it only while no epoch runs.

    Attributes:
        after_reading: Called after each read, while the objects that the step shares still have its changes.
    """

    source: Source
    generators: Generators
    objects: DataObjects
    after_reading: Callable[[], None] = lambda: None

    @functools.cached_property
    def first_batches(self) -> list[Any]:
        """The indexes of the first batches, or else these batches themselves. Raises StepError if there are none."""
        found = self.read_beginning()
        if not found:
            raise MissingError(
                f"train: {self.source.name} gives no batch; check the path of its files, and lower the batch size"
            )
        return found

    @functools.cached_property
    def length(self) -> int | None:
        """The batches of the first epoch. None if the loader has no length."""
        with self.starting():
            return self.source.count_batches()

    @property
    def count(self) -> int:
        """The number of examples: all of a Dataset with a length, or else those of the first batches."""
        dataset: Any = getattr(self.source.loader, "dataset", None)
        if self.source.is_indexed and hasattr(dataset, "__len__"):
            return int(dataset.__len__())
        return sum(map(self.count_rows, self.first_batches))

    @functools.cached_property
    def fingerprint(self) -> str:
        """A checksum of the data's size, of the first batches, of a few examples, and of what the user has declared."""
        parts = [f"{self.count} {self.length}", checksum_batch(self.first_batches), *self.declared.values()]
        if self.source.is_indexed:
            parts += self._read_examples(_FIXED_EXAMPLES)
        return tensors.combine(parts)

    @property
    def declared_files(self) -> list[str | os.PathLike[str]]:
        files = self.source.data.files
        return [files] if isinstance(files, (str, os.PathLike)) else list(files)

    @functools.cached_property
    def declared(self) -> dict[str, str]:
        """Digests of the files and the version that the user has declared, by readable names."""
        version = self.source.data.version
        parts = {}
        if roots := self.declared_files:
            parts["the declared files of the data"] = digests.hash_declared_files(roots)
        if version is not None:
            parts["the version of the data"] = digests.hash_value(str(version))
        return parts

    def count_rows(self, first_batch: Any) -> int:
        """Returns the examples in one of `first_batches`. A batch that shows none counts as one."""
        if self.source.is_indexed:
            return len(first_batch) if self.source.loader._auto_collation else 1
        return whole_batches.count_rows(name_values(first_batch)) or 1

    def observe(self) -> tuple[dict[str, str], int]:
        """Returns digests of the data by readable names, and the number of the examples in them: 0 if some vary."""
        parts = {"the number of examples": str(self.count)} | self.declared
        if not self.source.is_indexed:
            first = checksum_batch(self.first_batches)
            is_steady = first == checksum_batch(self.read_beginning())
            return (parts | {"the examples of the data": first}, self.count) if is_steady else (parts, 0)

        if held := _list_held(self.source.loader.dataset):
            identity = Identity()
            identity.add_data(held)
            parts["the data in memory"] = digests.hash_value(identity.parts)
        if not self.source.is_shuffled_by_divco:
            parts["the batches of batch_sampler"] = checksum_batch(self.first_batches)
        found = self._read_examples(_OBSERVED_EXAMPLES, may_fail=True)

        # With exact: false, examples may differ each time. Then only what the user has declared can be compared.
        if found[:4] != self._read_examples(_OBSERVED_EXAMPLES, may_fail=True, most=4):
            return parts, 0
        return parts | {"the examples of the data": digests.hash_value(found)}, len(found)

    def read_beginning(self, epoch: int = 0) -> list[Any]:
        """Returns what `first_batches` has, for any epoch."""
        found: list[Any] = []
        rows = 0
        least = 2 * self.source.count_workers()
        with self.starting(epoch) as iteration:
            while iteration.has(len(found)):
                value = iteration.take(len(found))
                found.append(value if self.source.is_indexed else copy_batch(value))
                rows += self.count_rows(value)
                if len(found) >= _MOST_BATCHES or (rows >= _OBSERVED_EXAMPLES and len(found) >= least):
                    break
        return found

    def caches_random_examples(self, is_strict: bool) -> bool:
        """Returns True if an example draws other random numbers at its second read than at its first.

        Args:
            is_strict: False to overlook DataLoader workers, and an example that still draws some.
        """
        loader = self.source.loader
        if not self.source.is_indexed or (loader.num_workers and not is_strict):
            return False
        index = self._list_drawn()[0]
        task = Task([index] if loader._auto_collation else index, collates=False)
        with self.starting():
            first, second = (draw_apart(Reader(loader), self.generators, task) for _ in range(2))
            return first != second and (is_strict or second == self.generators.read())

    def count_by_reading(self, most: int) -> int | None:
        """Returns the batches of the first epoch. None if it has more than `most`."""
        with self.starting() as iteration:
            for number in range(most + 1):
                if not iteration.has(number):
                    return number
                iteration.take(number)
                progress.report()
        return None

    @contextlib.contextmanager
    def starting(self, epoch: int = 0) -> Iterator[Iteration]:
        """Starts an epoch without reading a Dataset's examples, and undoes all that afterwards."""
        passes = create_passes(self.source, self.generators)
        with self.generators.preserving(), contextlib.ExitStack() as undo:
            undo.callback(self.objects.reset)
            undo.callback(lambda: effects.undo())
            effects = undo.enter_context(self.objects.recording())
            undo.enter_context(self.source.running())
            undo.callback(passes.close)
            self.generators.seed("sample", epoch)
            yield passes.start(Position(epoch), range(self.source.most_batches or sys.maxsize))
            self.after_reading()

    def _read_examples(self, count: int, may_fail: bool = False, most: int | None = None) -> list[str]:
        """Returns a checksum for each of some examples. With `may_fail`, it leaves their errors to the training."""
        loader = self.source.loader
        indexes = _spread(self._list_drawn(), count)[:most]
        tasks = [Task([index] if loader._auto_collation else index, collates=False) for index in indexes]
        read = functools.partial(read_apart, Reader(loader), self.generators)

        def read_one(task: Task) -> str:
            for _ in range(_TRIES):
                with contextlib.suppress(RowError):
                    return checksum_batch(read([task])[0])
            return "unreadable"

        with self.starting():
            try:
                return list(map(checksum_batch, read(tasks)))
            except RowError:
                if not may_fail:
                    raise
                return list(map(read_one, tasks))

    @property
    def draws_all(self) -> bool:
        """True if the sampler of a Dataset with indexes is one of PyTorch's over that whole Dataset."""
        loader = self.source.loader
        sampler: Any = loader.batch_sampler.sampler if type(loader.batch_sampler) is BatchSampler else None
        drawn = getattr(sampler, "dataset" if type(sampler) is DistributedSampler else "data_source", None)
        return isinstance(sampler, (DistributedSampler, RandomSampler, SequentialSampler)) and drawn is loader.dataset

    def _list_drawn(self) -> Sequence[Any]:
        """Returns all indexes, or those of the first batches if the sampler may never draw the others."""
        loader = self.source.loader
        if self.draws_all:
            return range(self.count)
        return list(itertools.chain(*self.first_batches)) if loader._auto_collation else self.first_batches


def _list_held(dataset: object) -> list[object]:
    """Lists the examples and the indices in the usual containers. The attributes of other Datasets may hold caches."""
    if isinstance(dataset, Subset):
        return [dataset.indices, *_list_held(dataset.dataset)]
    if isinstance(dataset, ConcatDataset):
        return [held for part in dataset.datasets for held in _list_held(part)]
    if isinstance(dataset, TensorDataset):
        return [dataset.tensors]
    return [dataset] if isinstance(dataset, (list, tuple, Tensor)) else []


def _spread(indexes: Sequence[Any], most: int) -> Sequence[Any]:
    """Chooses some indexes evenly, from the first to the last one."""
    if len(indexes) <= most:
        return indexes
    return [indexes[part * (len(indexes) - 1) // (most - 1)] for part in range(most)]
