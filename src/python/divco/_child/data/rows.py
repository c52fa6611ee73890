"""The rows of a step's Dataset. The server or a sampler chooses them, and loaders read them."""

import contextlib
import dataclasses
import functools
import gc
import itertools
import os
import pickle
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from typing import Any

from torch import Tensor
from torch.utils._pytree import tree_map_only
from torch.utils.data import (
    DataLoader,
    Dataset,
    Subset,
    TensorDataset,
    default_collate,
)

from divco._bundle import digests, environment
from divco._child.data import data_loader, epochs, rank_samplers, unforked
from divco._child.data.batch_parts import copy_row, take_rows
from divco._child.data.batch_sampler import EpochPlan, Page, PageRequest, Pages, SampledBatches
from divco._child.data.host_copies import HostCopies
from divco._child.data.loader_inputs import LoaderInputs
from divco._child.data.loaders import Loaders, note_row
from divco._child.process import forks
from divco._child.process.device import Device
from divco._child.training.seeds import Generators
from divco._core import tensors
from divco._core.batch import name_values
from divco._core.errors import (
    CollateError,
    MissingError,
    MissingRowError,
    RowError,
    StepError,
    explain_lack,
    format_names,
    format_traceback,
    suggest_fix,
    summarize,
)
from divco._core.row_names import describe_row, find_batch_names, find_listed_name
from divco._state import object_graph
from divco._state.found import ROOT
from divco.data import Data

_FIXED_ROWS = 8
_HOST = Device("cpu")
_MOST_ROWS = 100_000_000
"""The server needs 20 bytes for each row while it shuffles them."""


@dataclasses.dataclass(frozen=True)
class Request:
    """The rows of one batch.

    Attributes:
        rows: Each row's index, and the number of its draw, such as the epoch. Together with the seed, they select the
            random numbers of its transforms. Only a `batch_sampler` can give other indexes than numbers.
        epoch: For the Dataset's `set_epoch`.
        is_trained: True for a batch of the training, which is whole at any size. Checks ask for fewer rows than
            a `collate_fn` may expect, so it gets copies of them too.
    """

    rows: tuple[tuple[Any, int], ...]
    seed: int = 0
    epoch: int = 0
    is_trained: bool = False

    def split(self, size: int = 1) -> list["Request"]:
        """Returns a request for each `size` rows."""
        starts = range(0, len(self.rows), size)
        return [dataclasses.replace(self, rows=self.rows[start : start + size]) for start in starts]

    def __str__(self) -> str:
        return f"the examples {format_names(str(row) for row, _ in self.rows)}"


class Rows:
    """Reads batches of the user's data in `loaders`.

    Args:
        may_fork: False to do everything in this process, also the checks.
        copies: None if the data can't have been written for a GPU.
        batch_rows: The rows of a shard's batch, unless a `batch_sampler` decides.
        is_replay: True if a recording has the batches, and only one step is read. The sampler isn't copied then.

    Attributes:
        loader: The options of the user's DataLoader. None if the user gives a Dataset.
        count: The number of rows.
        first_drawn: The rows in the first batches of the `batch_sampler`, which may never draw the others. Empty if
            the training draws all rows.
    """

    def __init__(
        self,
        source: Any,
        loaders: int,
        may_fork: bool = True,
        copies: HostCopies | None = None,
        batch_rows: int = 1,
        is_replay: bool = False,
    ):
        data, self.loader = data_loader.take_apart(source)
        self._data = data
        _check_kind(data.train)
        self.may_fork = may_fork
        self._is_replay = is_replay
        self._on_host = copies.reading if copies else contextlib.nullcontext
        self._first_process = self._process = os.getpid()
        self._prepared_process: int | None = None
        self._generators = self._find_generators()
        self._may_have_names = True
        self._witness: Loaders | None = None

        self._epochs = epochs.Epochs(epochs.find_followers(data.train), self._generators)
        self._visits = None if may_fork else unforked.EpochVisits(self._epochs)
        with self._on_host():
            self._epochs.advance(0)
            self.count = _count(data.train)

        watched = None if is_replay else data.batch_sampler
        self.sampler_inputs = LoaderInputs.for_sampler(watched, epochs.list_parts(data.train))
        self.first_batches = self._list_first_batches() if self.has_sampler and not is_replay else []
        self.sampler_inputs.learn_own_changes()
        rank_samplers.refuse_equal_ranks(data.batch_sampler, self.first_batches)
        first_rows = len(self.first_batches[0]) if self.first_batches else batch_rows
        self._batch_rows = (self.loader and self.loader.batch_size) or first_rows
        self._draws_all = not self.has_sampler or data_loader.draws_all_rows(data.batch_sampler, self.count)
        drawn = [] if self._draws_all else list(dict.fromkeys(itertools.chain(*self.first_batches)))
        numbers = [index for index in drawn if isinstance(index, int)]
        self._keys = [] if numbers else drawn
        self.first_drawn = numbers or list(range(min(len(drawn), self.count)))

        # New loaders are copies of this process, so it must stay in the first epoch. A loader swaps tensors only once.
        if may_fork and (self._epochs.followers or (copies and copies.pairs)):
            loaders = max(1, loaders)
        self.loaders = self._start_loaders(loaders)

    @property
    def data(self) -> Data:
        return self._data

    @property
    def has_sampler(self) -> bool:
        return self._data.batch_sampler is not None

    @property
    def batch_size(self) -> int:
        """The usual number of rows in a training batch of one shard."""
        return self._batch_rows

    def open_sampler(self, seed: int, plan: EpochPlan | None = None) -> SampledBatches | None:
        """Returns the batches of a trial. None if there is no `batch_sampler`."""
        if not self.has_sampler:
            return None
        return SampledBatches(self._open_pages(seed), self.may_fork, plan)

    @property
    def declared_files(self) -> list[str | os.PathLike[str]]:
        files = self._data.files
        return [files] if isinstance(files, (str, os.PathLike)) else list(files)

    @functools.cached_property
    def declared(self) -> dict[str, str]:
        """Digests of the files and the version that the user has declared, by readable names."""
        version = self._data.version
        parts = {}
        if roots := self.declared_files:
            parts["the declared files of the data"] = digests.hash_declared_files(roots)
        if version is not None:
            parts["the version of the data"] = digests.hash_value(str(version))
        return parts

    def fingerprint(self, is_exact: bool) -> str:
        """Returns a checksum of the number of rows, the sampler's first batches, and a few fixed rows.

        Raises StepError if `is_exact`, and a row depends on what its process has read before.
        """
        choice = self.first_drawn or range(self.count)
        indexes = sorted({choice[len(choice) * part // _FIXED_ROWS] for part in range(_FIXED_ROWS)})
        fixed = self.create_requests(indexes)
        if is_exact and self._visits:
            self._check_unforked(self._visits, indexes)
        found = self._read_apart(fixed)
        if is_exact:
            later = self.create_requests(indexes, draw=1)
            if found != self._read_apart([*later, *reversed(fixed)])[: -len(fixed) - 1 : -1]:
                raise self._refuse_state(later)
        if is_exact and self.has_sampler:
            self._refuse_steering()
        counts = f"{self.count} 0 {self.first_batches or ''}"  # any other text would refuse existing checkpoints
        return tensors.combine([counts, *found, *self.declared.values()])

    def checksum_drawn(self) -> str:
        """Returns a checksum of the indexes in the first batches. All shards need the same."""
        return tensors.combine([str(self.first_batches)])

    def hide_epochs_from(self, step: object) -> None:
        """Keeps the Dataset in its first epoch between two batches if the step holds it, as it is with loaders."""
        if self._visits and self._epochs.followers and not self._is_replay:
            followers = set(map(id, self._epochs.followers))
            self._visits.returns_to_start = any(id(value) in followers for _, value in object_graph.walk({ROOT: step}))

    def run_apart(self, read: Callable[[Any], Any], request: Hashable) -> Any:
        """Returns `read(request)` from a new process. Without forks, this one calls it."""

        def describe(request: Hashable, place: int | None) -> str:
            return self._describe(request, place) if isinstance(request, Request) else str(request)

        with contextlib.closing(Loaders(read, int(self.may_fork), describe=describe)) as process:
            with contextlib.nullcontext() if self.may_fork else self._reading_here():
                return process.get(request, _HOST)

    def keep_witness(self) -> None:
        """Starts one process for all later audits. A Dataset can only use CUDA in forks from before its start."""
        self._witness = self._start_loaders(int(self.may_fork))

    def audit(self, request: Request) -> None:
        """Reads a batch again in another process. Raises StepError if that gives other values."""
        first = self.loaders.get(request, _HOST)
        if self._epochs.followers and not self._witness:
            self.keep_witness()  # each new process would repeat all epochs
        if self._witness:
            second = self._witness.get(request, _HOST)
            self._witness.forget(request)
        else:
            second = self.run_apart(self._read, request)
        names = [name for name in first | second if checksum_batch(first.get(name)) != checksum_batch(second.get(name))]
        if not names:
            return
        rows = self.name(request, may_read=False)
        positions = _list_differing_rows(first.get(names[0]), second.get(names[0]), len(rows))
        raise StepError(
            f"in epoch {request.epoch}, a second process reads other values of {format_names(map(str, names))} for "
            f"{format_names(rows[position] for position in positions)} of the Dataset, so the weights would depend on "
            "the loaders, and on failures. An example must depend only on its index, on set_epoch and on seeded "
            "generators: not on earlier examples, on the module, on a shared connection, or on files that change. "
            "Or set exact: false"
        )

    def name(self, request: Request, may_read: bool) -> list[str]:
        """Returns a name for each row of a batch, such as "row 29 (cat/7.png)", or only "row 29"."""
        names = self._find_names(request, may_read)
        return [describe_row(index, name) for index, name in zip(self._list_indexes(request), names)]

    def _find_names(self, request: Request, may_read: bool) -> Sequence[str | None]:
        """Returns the file or the id of each row of a batch. None for a row that has neither."""
        indexes = self._list_indexes(request)
        names: Sequence[str | None] = [None] * len(indexes)
        with contextlib.suppress(Exception):  # names aren't worth a failure of the user's code
            names = [find_listed_name(self._data.train, index) for index in indexes]
            if not any(names) and may_read and self._may_have_names:
                found = find_batch_names(self.loaders.get(request, _HOST), len(indexes))
                self.loaders.forget(request)
                self._may_have_names = found is not None
                names = found or names
        return names

    def create_requests(self, indexes: Sequence[int], draw: int = 0) -> list[Request]:
        """Returns requests for a check. Rows that could meet in the training share one, which saves copies."""
        size = self._count_collated() if self._draws_all else 1
        return Request(tuple((index, draw) for index in indexes)).split(size)

    def _list_indexes(self, request: Request) -> list[Any]:
        """Checks ask for rows by their numbers. A Dataset that takes no numbers gets its sampler's keys."""
        keys = self._keys
        return [keys[index % len(keys)] if keys and isinstance(index, int) else index for index, _ in request.rows]

    def _fetch(self, request: Request, begin_row: Callable[[int], None]) -> Any:
        """Returns the argument of `collate_fn`, as a DataLoader reads it. Raises the Dataset's own exception.

        Args:
            begin_row: Gets the place of each row in the request, unless the Dataset reads them together.
        """
        self._enter_epoch(request.epoch)
        self._prepare_process()
        dataset = self._data.train
        indexes = self._list_indexes(request)
        fillers = self._count_fillers(request)
        if _reads_batches(dataset):
            self._generators.seed(request.seed, "rows", request.rows)
            return dataset.__getitems__(indexes + indexes[-1:] * fillers)

        may_draw = not _only_looks_up(dataset)
        rows = []
        for place, (index, (_, draw)) in enumerate(zip(indexes, request.rows)):
            begin_row(place)
            if may_draw:
                self._generators.seed(request.seed, "row", index, draw)
            rows.append(dataset[index])
        return rows + [copy_row(rows[-1]) for _ in range(fillers)]

    def _join(self, request: Request, rows: Any) -> dict[str, Any]:
        """Returns the named values of a request's batch, without the copies that `_fetch` has added."""
        self._generators.seed(request.seed, "collate", request.rows)
        collate = self._find_collate_fn() or _collate
        batch = name_values(collate(rows))
        if fillers := self._count_fillers(request):
            batch = take_rows(batch, slice(len(request.rows)), len(request.rows) + fillers)
        return batch

    def _find_collate_fn(self) -> Callable[[list[Any]], Any] | None:
        """Returns the user's own function. None if PyTorch's stacks the rows."""
        if self.loader:
            return self.loader.collate_fn
        return self._data.collate_fn or getattr(self._data.train, "collate_fn", None)

    def _count_collated(self) -> int:
        """Returns the number of rows that the user's `collate_fn` gets in a check. 1 if there is none."""
        return 1 if self._find_collate_fn() is None else self._batch_rows

    def _count_fillers(self, request: Request) -> int:
        return 0 if request.is_trained else max(0, self._count_collated() - len(request.rows))

    def _start_loaders(self, count: int) -> Loaders:
        if not self._epochs.followers:
            return Loaders(self._read, count, describe=self._describe)
        return Loaders(self._read, count, lambda request: request.epoch, describe=self._describe)

    def _enter_epoch(self, epoch: int) -> None:
        """Prepares this process for the user's code."""
        if self._process != os.getpid():
            self._process = os.getpid()
            self._lifetime = contextlib.ExitStack()
            self._lifetime.enter_context(self._on_host())
            forks.renew_pools()
            gc.freeze()  # the collector would touch all inherited rows, and so copy their memory
        if self._visits:
            self._visits.enter(epoch)
        else:
            self._epochs.advance(epoch)
        if self._epochs.followers and not self.has_sampler and len(self._data.train) != self.count:
            raise StepError(
                f"train: set_epoch({epoch}) changes the Dataset's length from {self.count} to {len(self._data.train)}; "
                "for epochs of several lengths, give divco a DataLoader, whose batch_sampler then follows the length"
            )

    def _prepare_process(self) -> None:
        """Calls `worker_init_fn` before the first row of this process."""
        if self._prepared_process != os.getpid() and self.loader and self.loader.worker_init_fn:
            self._generators.seed("worker_init_fn")
            self.loader.prepare_process()
            self._generators = self._find_generators()  # it may have created some
        self._prepared_process = os.getpid()

    def _find_generators(self) -> Generators:
        return Generators({"data": self._data, "loaders": [self.loader]})

    def _create_pages(self, seed: int) -> Pages:
        data = self._data
        if not self.may_fork and not self._is_replay:
            shared = [*epochs.list_parts(data.train), *self._generators.by_path.values()]
            data = dataclasses.replace(data, batch_sampler=unforked.copy_sampler(data.batch_sampler, shared))
        return Pages(data, seed, self._generators, self._enter_epoch)

    def _open_pages(self, seed: int) -> Callable[[PageRequest], Page]:
        if self.may_fork:
            return self._create_pages(seed).read
        pages = unforked.UnforkedPages(lambda: self._create_pages(seed), self._generators, self._enter_epoch)

        def read(request: PageRequest) -> Page:
            with self._reading_here():
                return pages.read(request)

        return read

    def _list_first_batches(self) -> list[list[Any]]:
        first: Page = self.run_apart(self._create_pages(seed=0).read, PageRequest(0))
        if first != self.run_apart(self._create_pages(seed=0).read, PageRequest(0)):
            raise StepError(
                "batch_sampler: two processes list other batches, but all workers need the same ones. Draw from a "
                "global generator, from one that the sampler holds, or from one with a seed"
            )
        return first.batches

    def _refuse_steering(self) -> None:
        """Raises StepError if the sampler changes the Dataset's rows, which it could only do in its own process."""

        def read_beside_sampler(_: PageRequest) -> dict[Request, str]:
            batches = itertools.islice(self._create_pages(seed=0).start_epoch(0), _FIXED_ROWS)
            requests = (Request(((batch[0], draw),)) for draw, batch in enumerate(batches))
            return {request: checksum_batch(self._read(request)) for request in requests}

        found = self.run_apart(read_beside_sampler, PageRequest(0))
        if list(found.values()) != self._read_apart(list(found)):
            if self._draws_all:  # PyTorch's own samplers change nothing
                raise self._refuse_state(list(found))
            raise StepError(
                "batch_sampler: it changes the examples of the Dataset, but loaders read them in other processes; "
                "yield what an example needs as its index, as in (number, size), "
                "or change the Dataset in its set_epoch"
            )

    def _check_unforked(self, visits: unforked.EpochVisits, indexes: list[int]) -> None:
        """Raises StepError for a Dataset whose rows depend on earlier ones, although no new process can show that."""

        def list_draws(request: Request) -> bytes:
            self._generators.seed("draws")
            self._fetch_or_explain(request)
            return pickle.dumps(self._generators.get_states())

        def checksum_rows(epoch: int) -> list[str | None]:
            requests = self.create_requests(indexes[::2])
            return [self._try_checksum(dataclasses.replace(request, epoch=epoch)) for request in requests]

        # A cache of transformed rows draws no random numbers the second time. The first row may open something.
        first, *_, last = Request(tuple((index, 0) for index in indexes * 2)).split()
        _, before, after = (self.run_apart(list_draws, request) for request in (first, last, last))
        if before != after and first != last:
            raise self._refuse_state(self.create_requests(indexes, draw=1))

        visits.checksum_rows = checksum_rows
        self.run_apart(lambda _: visits.enter(1), "set_epoch(1)")
        self.run_apart(lambda _: visits.enter(0), "set_epoch(0)")

    def _try_checksum(self, request: Request) -> str | None:
        """Returns None for rows that can't be read, for example because the Dataset is shorter in that epoch."""
        with contextlib.suppress(RowError):
            return checksum_batch(self._read(request))
        return None

    def _read_apart(self, requests: list[Request]) -> list[str]:
        loaders = Loaders(self._read, int(self.may_fork), describe=self._describe)
        try:
            loaders.plan(requests)
            return [checksum_batch(loaders.get(request, _HOST)) for request in requests]
        finally:
            loaders.close()

    def _refuse_state(self, requests: list[Request]) -> StepError:
        before = object_graph.Snapshot({"data": self._data}, seeded=self._generators.by_path.values())
        for request in requests:
            self._read(request)
        names = [change.name for change in before.list_changes()]
        cause = f"it changes {format_names(names)}" if names else "it may create a generator without a seed"
        return StepError(
            f"an example of the Dataset depends on more than its index, so the weights would depend on the number of "
            f"workers: {cause}. Cache examples only before their random transforms, draw from a global generator or "
            "from one that the Dataset holds, or set exact: false"
        )

    def _describe(self, request: Request, place: int | None) -> str:
        names = self.name(request, may_read=False)
        return ", ".join(names if place is None else names[place : place + 1])

    def _read(self, request: Request) -> dict[str, Any]:
        with self._reading_here() if os.getpid() == self._first_process else contextlib.nullcontext():
            return self._read_batch(request)

    @contextlib.contextmanager
    def _reading_here(self) -> Iterator[None]:
        """Lets the step's own process run the code of the data."""
        with self._on_host(), self._visits.visiting() if self._visits else contextlib.nullcontext():
            yield

    def _read_batch(self, request: Request) -> dict[str, Any]:
        if _reads_batches(self._data.train):
            rows = self._fetch_together(request)
        else:
            rows = self._fetch_or_explain(request)
            note_row(None)
        try:
            return self._join(request, rows)
        except StepError:
            raise
        except Exception as error:
            names = ", ".join(self.name(request, may_read=False))
            raise CollateError(
                f"examples of the Dataset can't be joined into a batch: {summarize(error)}\n"
                f"its entries are {names}\n{format_traceback(error)}"
            ) from None

    def _fetch_together(self, request: Request) -> Any:
        try:
            return self._fetch_or_explain(request)
        except RowError:
            for single in request.split():  # one row may be to blame
                self._fetch_or_explain(single)
            raise

    def _fetch_or_explain(self, request: Request) -> Any:
        begun = []

        def begin_row(place: int) -> None:
            note_row(place)
            begun.append(place)

        try:
            return self._fetch(request, begin_row)
        except StepError:
            raise
        except Exception as error:
            failed = request.split()[begun[-1]] if begun else request
            names = format_names(self.name(failed, may_read=False))
            start = f"{names} of the Dataset can't be read"
            if lack := explain_lack(error):
                raise MissingRowError(f"{start}: {lack}", error) from None
            if "cuda" in str(error).lower() and (advice := suggest_fix(error)):
                raise StepError(f"{start}: {summarize(error)}; {advice}\n{format_traceback(error)}") from None
            if "MDB_READERS_FULL" in str(error):  # in a fork, py-lmdb never frees a reader's slot
                raise StepError(f"{start}: {summarize(error)}; open it with readonly=True, lock=False") from None
            raise RowError(f"{start}: {summarize(error)}\n{format_traceback(error)}", error) from None


def _reads_batches(dataset: Any) -> bool:
    """Every Subset has `__getitems__`, but only passes it on. Without it, each row gets its own random numbers."""
    kind = type(dataset)
    method = getattr(kind, "__getitems__", None)
    if method is Subset.__getitems__:
        return kind.__getitem__ is Subset.__getitem__ and _reads_batches(dataset.dataset)
    return callable(method)


def _only_looks_up(dataset: Any) -> bool:
    """Returns True if reading a row runs none of the user's code. Seeding would take ten times as long as that row.

    All other rows get their seeds. Code may read a generator and leave no trace, as `torch.random.fork_rng` does.
    """
    kind = type(dataset)
    if kind is Subset:
        return _only_looks_up(dataset.dataset) and _only_looks_up(dataset.indices)
    if kind is TensorDataset:
        return all(map(_only_looks_up, dataset.tensors))
    return kind in (list, tuple, range, *object_graph.ARRAYS)


def _list_differing_rows(first: Any, second: Any, count: int) -> Sequence[int]:
    """Returns the positions at which two values of a batch differ. All, unless they have an entry for each row."""
    with contextlib.suppress(TypeError, LookupError):
        if len(first) == len(second) == count:
            return [row for row in range(count) if checksum_batch(first[row]) != checksum_batch(second[row])]
    return range(count)


def _collate(rows: list[Any]) -> Any:
    """In PyTorch's loader processes, default_collate returns contiguous tensors, and code relies on that."""
    return tree_map_only(Tensor, Tensor.contiguous, default_collate(rows))


def checksum_batch(value: Any) -> str:
    """Returns a checksum of the tensors, arrays, numbers and texts in nested containers."""
    if isinstance(value, Tensor):
        return tensors.checksum(value.as_subclass(Tensor))
    if isinstance(value, Mapping):
        return tensors.combine(f"{name} {checksum_batch(part)}" for name, part in value.items())
    if isinstance(value, (list, tuple)):
        return tensors.combine(map(checksum_batch, value))
    if dataclasses.is_dataclass(value):
        return checksum_batch([getattr(value, field.name, None) for field in dataclasses.fields(value)])
    if getattr(getattr(value, "dtype", None), "hasobject", False):  # its bytes are addresses
        return checksum_batch(value.tolist())
    if isinstance(value, str):  # many rows have the path of their file
        return repr(environment.remove_place(value))
    if hasattr(value, "tobytes"):  # arrays and Pillow's images
        return tensors.combine([value.tobytes().hex()])
    return repr(value) if isinstance(value, (int, float, bytes)) else type(value).__name__


def _check_kind(dataset: Any) -> None:
    name = type(dataset).__name__
    if not _is_indexed(dataset):
        raise StepError(
            f"train: expected a Dataset or a DataLoader, found a {name}. Give it __len__ and __getitem__, or derive "
            "it from IterableDataset, with an __iter__ that starts anew each time"
        )
    if _has_several(dataset):
        raise StepError(
            f"train: expected one Dataset or DataLoader, found a {name} of {len(dataset)}. To mix sources, join "
            "them in a ConcatDataset, and give its DataLoader a batch_sampler that takes each batch from one of them. "
            "A validation set belongs in your function validate. For tensors by name, use StackDataset(**tensors)"
        )


def _is_indexed(value: Any) -> bool:
    return hasattr(value, "__len__") and (hasattr(value, "__getitem__") or _reads_batches(value))


def _has_several(dataset: Any) -> bool:
    """Returns True for a container of Datasets. A list or a dictionary of rows is itself a Dataset."""
    if not isinstance(dataset, (dict, list, tuple)) or not dataset:
        return False
    if isinstance(dataset, dict) and 0 not in dataset:
        return not isinstance(next(iter(dataset.values())), Mapping)
    first = next(iter(dataset))
    return isinstance(first, (Dataset, DataLoader)) or _reads_batches(first)


def _count(dataset: Any) -> int:
    name = type(dataset).__name__
    count = int(dataset.__len__())  # len() would raise an error for a huge number
    if count <= 0:
        raise MissingError(f"train: {name} has {count} examples; give at least one, or check the path of its files")
    if count > _MOST_ROWS:
        raise StepError(
            f"train: {name} has {count:,} examples, but divco can shuffle at most {_MOST_ROWS:,}. Return a smaller "
            "length, such as 100000, and let __getitem__ draw a random one of your examples; "
            "each epoch then draws others"
        )
    return count
