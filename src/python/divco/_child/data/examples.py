"""Reads the examples of a DataLoader's Dataset by their indexes, in this process or in DataLoader workers.

PyTorch's own iterator can't begin in the middle of an epoch, and it hides the generators of its workers. So an
ordinary DataLoader runs a `Reader` instead, which gives the same batches, and sends those generators with each.
"""

import collections
import contextlib
import dataclasses
import gc
import itertools
import mmap
import multiprocessing
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import torch
from torch.utils.data import DataLoader, Dataset, get_worker_info

from divco._child.data import persistent_workers
from divco._child.data.position import Kept
from divco._child.process import forks, signals, slow_reads
from divco._child.process.generators import GLOBAL, Generators, States
from divco._core import switches
from divco._core.errors import (
    CollateError,
    LoaderError,
    MissingRowError,
    RowError,
    StepError,
    explain_lack,
    format_names,
    format_traceback,
    suggest_fix,
    summarize,
)
from divco._core.row_names import describe_row, find_listed_name
from divco._state import object_graph

_MOST_WORKERS = 1024


@dataclasses.dataclass(frozen=True)
class Task:
    """One call of the Dataset.

    Attributes:
        indexes: What the sampler has given for a batch.
        collates: False to get the list of the examples.
    """

    indexes: Any
    collates: bool = True


class Answer(NamedTuple):
    """The result of a task in a worker, and that worker's generators afterwards. It has a batch or an error."""

    batch: Any
    error: StepError | None
    generators: States


class Reader:
    """Does the work of a DataLoader's fetcher, and names the example at which that fails or hangs."""

    def __init__(self, loader: DataLoader[Any]):
        self.loader = loader
        self._places = memoryview(mmap.mmap(-1, 4 * (_MOST_WORKERS + 1))).cast("i")
        """For each worker, and last for this process, the place in its batch of the example that it reads, from 1."""

    def read(self, task: Task, worker_id: int = -1) -> Any:
        """Raises StepError if the user's code fails."""
        examples = self._fetch(task.indexes, worker_id)
        self._places[worker_id] = 0
        try:
            return self.loader.collate_fn(examples) if task.collates else examples
        except Exception as error:
            raise CollateError(
                f"examples of the Dataset can't be joined into a batch: {summarize(error)}\n"
                f"its entries are {', '.join(self.name(task.indexes))}\n{format_traceback(error)}"
            ) from None

    def read_here(self, task: Task) -> Any:
        with slow_reads.waiting(lambda: self.describe(task, worker_id=-1), is_forked=False):
            return self.read(task)

    def name(self, indexes: Any) -> list[str]:
        """Returns a text for each example of a batch, such as "example 29 (cat/7.png)", or only "example 29"."""
        listed = list(indexes) if self.loader._auto_collation else [indexes]
        return [describe_row(_to_plain(index), self._find_name(index)) for index in listed]

    def describe(self, task: Task, worker_id: int) -> str:
        """Names the example that a process reads now, or else all of its task."""
        names = self.name(task.indexes)
        place = self._places[worker_id]
        return names[place - 1] if 0 < place <= len(names) else format_names(names)

    def _find_name(self, index: Any) -> str | None:
        with contextlib.suppress(Exception):  # a name isn't worth a failure of the user's code
            return find_listed_name(self.loader.dataset, index)
        return None

    def _fetch(self, indexes: Any, worker_id: int) -> Any:
        dataset: Any = self.loader.dataset
        if not self.loader._auto_collation:
            with self._explaining(indexes):
                return dataset[indexes]
        if getattr(dataset, "__getitems__", None):
            return self._fetch_together(indexes)

        examples = []
        try:
            for place, index in enumerate(indexes, 1):
                self._places[worker_id] = place
                examples.append(dataset[index])
        except Exception as error:
            raise self._explain(error, list(indexes)[len(examples) :][:1]) from None
        return examples

    def _fetch_together(self, indexes: Any) -> Any:
        dataset: Any = self.loader.dataset
        try:
            with self._explaining(indexes):
                return dataset.__getitems__(indexes)
        except RowError:
            for index in indexes:  # one example may be to blame
                with self._explaining([index]):
                    dataset.__getitems__([index])
            raise

    @contextlib.contextmanager
    def _explaining(self, indexes: Any) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            raise self._explain(error, indexes) from None

    def _explain(self, error: Exception, indexes: Any) -> StepError:
        if isinstance(error, StepError):
            return error
        start = f"{format_names(self.name(indexes))} of the Dataset can't be read"
        if lack := explain_lack(error):
            return MissingRowError(f"{start}: {lack}", error)
        if "cuda" in str(error).lower() and (advice := suggest_fix(error)):
            return StepError(f"{start}: {summarize(error)}; {advice}\n{format_traceback(error)}")
        if "MDB_READERS_FULL" in str(error):  # in a fork, py-lmdb never frees a reader's slot
            return StepError(f"{start}: {summarize(error)}; open it with readonly=True, lock=False")
        return RowError(f"{start}: {summarize(error)}\n{format_traceback(error)}", error)


class Workers:
    """The DataLoader workers of a loader. They start with the first call of `assign`.

    Args:
        generators: Those of this process. The workers inherit them, and PyTorch then seeds the global ones.
        seeder: PyTorch draws the workers' seeds from it.
        states: Each worker goes on with these generators, unless it has None.
        started: The workers that the setup has started. Those without `states` go on with their generators.
        earlier: Only if `states` and `started` come from workers that have read examples: the first task of each in
            the running epoch, as far as they have had one.

    Attributes:
        states: Each worker's generators after its latest batch that `receive` has returned.
    """

    def __init__(
        self,
        reader: Reader,
        generators: Generators,
        seeder: torch.Generator,
        states: Sequence[States | None],
        started: Kept | None = None,
        earlier: Sequence[Task] | None = None,
    ):
        self.states = list(states)
        self._reader = reader
        self._tasks = _Tasks()
        self._received = 0
        self._answers: Any = None
        loader = reader.loader
        work = _Work(reader, generators, self.states, started, earlier)
        self._loader: DataLoader[Any] = DataLoader(
            work,
            batch_size=None,
            sampler=self._tasks,
            num_workers=len(states),
            collate_fn=_keep,
            pin_memory=loader.pin_memory and torch.cuda.is_initialized(),
            timeout=loader.timeout,
            worker_init_fn=work.prepare,
            multiprocessing_context="fork",
            generator=seeder,
            prefetch_factor=loader.prefetch_factor,
            persistent_workers=loader.persistent_workers,
        )

    def assign(self, tasks: Iterable[Task], skipped: int = 0) -> None:
        """Lets the workers read the batches of an epoch, of which they have read `skipped` in another process."""
        idle = skipped % len(self.states)  # the workers take turns, and PyTorch always begins with the first
        self._tasks.coming = itertools.chain([None] * idle, tasks)
        self._received = skipped
        with switches.default_to_host(), forks.separating_files(), signals.passing_on(), warnings.catch_warnings():
            warnings.simplefilter("ignore")  # about the number of workers, which the user's own loader has got
            self._answers = iter(self._loader)
        for _ in range(idle):
            self._wait(lambda: "the start of the DataLoader's workers")

    def receive(self) -> tuple[Any, Task]:
        """Waits for the next batch. Raises StepError if the user's code has failed."""
        worker_id = self._received % len(self.states)
        task = self._tasks.sent.popleft()
        answer: Answer = self._wait(lambda: self._reader.describe(task, worker_id))
        if answer.error:
            raise answer.error
        self.states[worker_id] = answer.generators
        self._received += 1
        return answer.batch, task

    def close(self) -> None:
        if self._answers is not None:
            self._answers._shutdown_workers()
            for process in self._answers._workers:
                process.kill()  # one that hangs has outlasted PyTorch's signal
            self._answers = None

    def _wait(self, describe: Callable[[], str]) -> Any:
        try:
            with slow_reads.waiting(describe, is_forked=True):
                return next(self._answers)
        except (RuntimeError, ConnectionError, EOFError, FileNotFoundError) as error:
            if isinstance(error, RuntimeError) and not is_lost_worker(error):
                raise
            raise LoaderError(
                f"a DataLoader worker has ended while the training waited for {describe()}; check that, and the "
                f"machine's memory. {summarize(error)}"
            ) from None


class _Tasks:
    """The sampler of the workers' DataLoader. None is a task without work."""

    def __init__(self) -> None:
        self.coming: Iterator[Task | None] = iter(())
        self.sent: collections.deque[Task] = collections.deque()

    def __iter__(self) -> Iterator[Task | None]:
        for task in self.coming:
            if task is not None:
                self.sent.append(task)
            yield task


class _Work(Dataset[Any]):
    """The Dataset of the workers' DataLoader. Its methods only run in the workers.

    A transform may create or seed a generator at its first call in each worker. So a worker looks for generators again
    after its first batch. One that takes the place of another reads a batch and drops it, before it gets their states.
    """

    def __init__(
        self,
        reader: Reader,
        generators: Generators,
        states: Sequence[States | None],
        started: Kept | None,
        earlier: Sequence[Task] | None,
    ):
        self._reader = reader
        self._generators = generators.extend([])  # without those of a GPU
        self._states = states
        self._started = started
        self._earlier = earlier
        self._id = 0
        self._has_read = False
        self._error: StepError | None = None

    def prepare(self, worker_id: int) -> None:
        loader = self._reader.loader
        self._id = worker_id
        object.__setattr__(get_worker_info(), "dataset", loader.dataset)  # PyTorch freezes that object
        signals.ignore_if_passed_on()  # the trial needs its batches until it has saved its last step
        vars(multiprocessing.current_process())["_config"]["daemon"] = False  # so that an example may use a pool
        forks.renew_pools()
        gc.freeze()  # the collector would touch all inherited examples, and so copy their memory

        if loader.worker_init_fn:
            try:
                loader.worker_init_fn(worker_id)
            except Exception as error:
                message = f"worker_init_fn has failed with {summarize(error)}\n{format_traceback(error)}"
                self._error = RowError(message, error)
            self._add_generators({"worker": loader.dataset})

    def __getitem__(self, task: Any) -> Answer | None:
        if task is None:
            return None
        try:
            if self._error:
                raise self._error
            if not self._has_read:
                self._take_over(task)
            return Answer(self._read(task), None, self._generators.read())
        except StepError as error:
            return Answer(None, error, {})

    def _take_over(self, task: Task) -> None:
        """Gives the generators the states with which this worker must begin its first task."""
        states = self._states[self._id]
        if self._earlier is not None and (states or self._started):
            # With the batch that the old worker has begun with, a cache gets no example that is still to come.
            first = self._earlier[self._id] if self._id < len(self._earlier) else task
            with contextlib.suppress(StepError):  # if the training needs those examples, it gets their error then
                self._read(first)
        if self._started:
            persistent_workers.find_generators().write(self._started.workers[self._id])
        self._generators.write(states or {})

    def _read(self, task: Task) -> Any:
        try:
            return self._reader.read(task, self._id)
        finally:
            if not self._has_read:
                loader = self._reader.loader
                self._add_generators({"worker": loader.dataset, "collate_fn": loader.collate_fn})
            self._has_read = True

    def _add_generators(self, roots: Mapping[str, object]) -> None:
        self._generators = self._generators.extend(object_graph.walk(roots))


def read_apart(reader: Reader, generators: Generators, tasks: Sequence[Task]) -> list[Any]:
    """Returns the results of tasks outside the training. If the loader has workers, a new one reads them.

    Otherwise a file that the Dataset opens for its first example would stay open here, and all workers would share it.
    """
    if not reader.loader.num_workers:
        return list(map(reader.read_here, tasks))
    with _create_one_worker(reader, generators) as workers:
        workers.assign(tasks)
        return [workers.receive()[0] for _ in tasks]


def draw_apart(reader: Reader, generators: Generators, task: Task) -> States:
    """Like `read_apart`, but returns the states that a task would leave in the generators."""
    if not reader.loader.num_workers:
        with generators.preserving():
            reader.read_here(task)
            return generators.read()
    with _create_one_worker(reader, generators) as workers:
        workers.assign([task])
        workers.receive()
        return {path: state for path, state in (workers.states[0] or {}).items() if path in GLOBAL}


def _create_one_worker(reader: Reader, generators: Generators) -> contextlib.closing[Workers]:
    seeder = torch.Generator().manual_seed(0)
    return contextlib.closing(Workers(reader, generators, seeder, [generators.extend([]).read()]))


def is_lost_worker(error: BaseException) -> bool:
    """Returns True for the errors with which PyTorch reports a worker that has died, at any line, or has timed out."""
    return type(error) is RuntimeError and str(error).startswith(("DataLoader worker (pid", "DataLoader timed out"))


def _to_plain(index: Any) -> Any:
    return index.tolist() if hasattr(index, "tolist") else index


def _keep(answer: Any) -> Any:
    return answer
