"""The two kinds of an epoch: one in which a batch can be skipped unread, and one that only reads on."""

import contextlib
import copy
import dataclasses
from collections.abc import Iterator, Sequence
from typing import Any

import torch
from torch.utils.data import (
    BatchSampler,
    DistributedSampler,
    RandomSampler,
    SequentialSampler,
    SubsetRandomSampler,
    WeightedRandomSampler,
)

from divco._child.data import epochs, persistent_workers
from divco._child.data.examples import Reader, Task, Workers, is_lost_worker
from divco._child.data.iteration import Iteration
from divco._child.data.position import Kept, Position
from divco._child.data.source import Source
from divco._child.process import forks, slow_reads, user_warnings
from divco._child.process.generators import Generators, States
from divco._core.errors import (
    LoaderError,
    MissingRowError,
    RowError,
    StepError,
    explain_lack,
    format_traceback,
    summarize,
)

_FAR = 10_000
"""Users learn why a trial that reads so many batches again takes its time."""

_END = object()


@dataclasses.dataclass(frozen=True)
class Item:
    """A batch as the loader has given it.

    Attributes:
        number: Its place in its epoch, from 0.
        indexes: What the sampler has given for it. None unless the source `is_indexed`.
    """

    batch: Any
    epoch: int
    number: int
    indexes: Any = None


class Passes:
    """Runs one epoch after the other over any iterable. To begin inside an epoch, it reads its earlier batches again.

    Attributes:
        iteration: That of the latest epoch.
    """

    def __init__(self, source: Source, generators: Generators, shard: int):
        self.iteration = Iteration(generators, order=None, own=range(0))
        self._source = source
        self._generators = generators
        self._shard = shard
        self._epoch = 0
        self._followers = source.list_followers()
        self._persistent = [] if source.is_indexed else persistent_workers.select(source.list_loaders())

    @property
    def worker_states(self) -> tuple[States | None, ...]:
        """See `Position.workers`. Nothing knows the generators of a stream's workers."""
        return (None,) * self._source.loader.num_workers if self._source.is_bare else ()

    def start(self, position: Position, own: range) -> Iteration:
        """Starts the epoch of a position with the present generators. `own` is that of `Iteration`."""
        self._epoch = position.epoch
        persistent_workers.prepare(self._persistent, position.kept or self._source.started)
        workers = self._source.loader.num_workers if self._source.is_indexed else 0
        self.iteration = Iteration(self._generators, position.order, own, _is_private(self._source.sampler), workers)
        self.iteration.start(self._create_iterator)
        return self.iteration

    def begin(self, position: Position, own: range) -> None:
        """Like `start`, but also brings the epoch to the position, so that `read` can follow."""
        self.start(position, own)
        if position.calls > _FAR and not self._source.is_indexed:
            user_warnings.alert(
                f"reads more than {_FAR:,} batches again to find its place. If its stream begins at random places, "
                "divco.Data(..., restart=STEPS) limits that"
            )
        self.iteration.repeat(position.calls, position.journal)

    def read(self, number: int) -> Item:
        """Returns the shard's next batch, once `iteration.has` it."""
        return Item(self.iteration.take(number), self._epoch, number)

    def end(self) -> Sequence[Kept | None]:
        """Ends the epoch, also if it has more batches. Returns `Position.kept` for the next one."""
        self.iteration.close()
        return persistent_workers.collect(self._persistent)

    def close(self) -> None:
        self.iteration.close()
        persistent_workers.end(self._persistent)

    def _create_iterator(self) -> Iterator[Any]:
        epochs.set_epoch(self._followers, self._epoch)
        return _guard(self._source, self._epoch)


class IndexedPasses(Passes):
    """Runs a DataLoader over a Dataset. To begin inside an epoch, it only runs the sampler again.

    The sampler gets the calls that PyTorch's iterator would make, at the same moments.
    """

    def __init__(self, source: Source, generators: Generators, shard: int):
        super().__init__(source, generators, shard)
        self._loader = source.loader
        self._reader = Reader(source.loader)
        self._workers: Workers | None = None
        self._seeder = torch.Generator()
        self._started = source.started[0] if source.started else None

    @property
    def worker_states(self) -> tuple[States | None, ...]:
        return tuple(self._workers.states) if self._workers else (None,) * self._loader.num_workers

    def launch(self, position: Position) -> None:
        """Starts persistent workers with the present generators, as the first epoch has, but for a later position."""
        self.start(position, range(0))
        self._create_workers(position).assign([])

    def begin(self, position: Position, own: range) -> None:
        super().begin(position, own)
        if not self._loader.num_workers:
            return
        workers = self._workers or self._create_workers(position)
        workers.assign(self._list_tasks(self.iteration), skipped=own.start // own.step)

    def read(self, number: int) -> Item:
        if self._workers:
            batch, task = self._workers.receive()
        else:
            task = Task(self.iteration.take(number))
            batch = self._reader.read_here(task)
        return Item(batch, self._epoch, number, task.indexes)

    def end(self) -> Sequence[Kept | None]:
        if not self._loader.persistent_workers:
            self._close_workers()
        return super().end()

    def close(self) -> None:
        super().close()
        self._close_workers()

    def _create_iterator(self) -> Iterator[Any]:
        epochs.set_epoch(self._followers, self._epoch)
        sampler = self._source.sampler
        with _explaining_sampler():
            indexes = iter(sampler)
            if self._started:
                self._seeder.manual_seed(self._started.seed + self._shard)
            elif self._workers is None:
                self._draw_seed()
                if self._loader.num_workers:
                    indexes = iter(sampler)  # PyTorch resets an iterator with workers at once
        return _copy_each(indexes)

    def _draw_seed(self) -> None:
        """PyTorch draws a seed for the workers even if there are none."""
        generator = self._loader.generator or torch.default_generator
        if generator.device.type == "cpu":
            self._seeder = generator.clone_state()
        drawn = torch.empty((), dtype=torch.int64, device=torch.get_default_device())
        seed = int(drawn.random_(generator=self._loader.generator).item())
        if self._shard or generator.device.type != "cpu":
            self._seeder.manual_seed(seed + self._shard)

    def _create_workers(self, position: Position) -> Workers:
        states = position.workers or [None] * self._loader.num_workers
        started = None if self._shard else self._started
        earlier = list(map(Task, self.iteration.passed))
        self._workers = Workers(self._reader, self._generators, self._seeder, states, started, earlier)
        return self._workers

    def _close_workers(self) -> None:
        if self._workers:
            self._workers.close()
        self._workers = None

    @staticmethod
    def _list_tasks(iteration: Iteration) -> Iterator[Task]:
        for number in iteration.own:
            if not iteration.has(number):
                return
            yield Task(iteration.take(number))


def create_passes(source: Source, generators: Generators, shard: int = 0) -> Passes:
    """`shard` is 0 unless the shards take turns. It then gives their DataLoader workers different seeds."""
    return (IndexedPasses if source.is_indexed else Passes)(source, generators, shard)


def _is_private(batches: object) -> bool:
    """Returns True for PyTorch's usual samplers, whose later calls only draw from a generator of their iterator."""
    sampler = batches.sampler if type(batches) is BatchSampler else batches
    if type(sampler) is RandomSampler:
        return sampler.generator is None
    return type(sampler) in (DistributedSampler, SequentialSampler, SubsetRandomSampler, WeightedRandomSampler)


def _copy_each(batches: Iterator[Any]) -> Iterator[Any]:
    """A sampler may fill the same list again."""
    with _explaining_sampler():
        for indexes in batches:
            yield copy.copy(indexes) if isinstance(indexes, list) else indexes


@contextlib.contextmanager
def _explaining_sampler() -> Iterator[None]:
    try:
        yield
    except StepError:
        raise
    except Exception as error:
        raise RowError(f"batch_sampler has failed with {summarize(error)}\n{format_traceback(error)}", error) from None


def _guard(source: Source, epoch: int) -> Iterator[Any]:
    """Yields the loader's batches, and names the one at which it fails or hangs."""
    batches: Iterator[Any] | None = None
    has_workers = source.count_workers() > 0
    number = 0
    while True:
        place = f"batch {number} of epoch {epoch}"
        try:
            with slow_reads.waiting(place.__str__, has_workers), forks.separating_files():
                batches = source.iterate() if batches is None else batches
                batch = next(batches, _END)
        except StepError:
            raise
        except Exception as error:
            raise _explain(error, f"train: {source.name} can't give {place}", has_workers) from None
        if batch is _END:
            return
        yield batch
        number += 1


def _explain(error: Exception, start: str, has_workers: bool) -> RowError:
    if is_lost_worker(error):
        return LoaderError(f"{start}: {summarize(error)}")
    if lack := explain_lack(error):
        return MissingRowError(f"{start}: {lack}", error)
    last_line = str(error).strip().rpartition("\n")[2]  # a worker's error begins with its traceback
    cause = last_line if has_workers and last_line else summarize(error)
    return RowError(f"{start}: {cause}\n{format_traceback(error)}", error)
