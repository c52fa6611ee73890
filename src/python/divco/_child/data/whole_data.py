"""Describes all examples of the training and of the validation, so that a later call knows whether it has the same.

A fork reads them, so that this leaves no trace in the training. It gives up on data that take too long: the later call
must then ask its user.
"""

import contextlib
import functools
import itertools
import multiprocessing
import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from multiprocessing.connection import Connection
from typing import Any

import numpy
import torch
from torch import Tensor
from torch.utils.data import ConcatDataset, DataLoader, Dataset, IterableDataset, Subset, TensorDataset
from torch.utils.data._utils import collate, worker

from divco._bundle import digests
from divco._bundle.identity import Identity
from divco._child.data.batch_values import checksum_batch
from divco._child.data.examples import Reader, Task
from divco._child.data.planning import list_ranked, refuse_random_cache
from divco._child.data.samples import Samples
from divco._child.data.source import is_indexed
from divco._child.files.scope import discarding
from divco._child.process import forks
from divco._child.process.generators import States
from divco._core import messages
from divco._state import objects

TRAINING = "the examples of the data"
VALIDATION = "the examples of the validation"
ORDER = "the examples that the sampler draws"
SECONDS = 3.0
"""The time for reading all examples."""

_STREAM_SECONDS = 0.25
"""The time for a stream without a length, which usually has no end."""

_ESTIMATE_SECONDS = 0.1
_GRACE_SECONDS = 3
_CHUNK = 8
_DEFAULT_COLLATES = (collate.default_collate, collate.default_convert)


class _GivenUp(Exception):
    """The data take too long, or differ each time."""


def describe(samples: Samples, validated: Sequence[object], has_own_part: bool) -> list[messages.DataPart]:
    """Call it only while no epoch runs.

    Args:
        validated: The DataLoaders and Datasets that only the validation reads, with their parts.
        has_own_part: True if there are other shards, each with a loader of its own.
    """
    source = samples.source
    trained = source.list_loaders()
    held_out = _list_loaders(validated)
    is_stream = not trained or any(isinstance(loader.dataset, IterableDataset) for loader in trained)
    reader = _WholeReader(samples)
    readers: dict[str, Callable[[], str]] = {}
    if held_out:
        readers[VALIDATION] = functools.partial(reader.read_loaders, held_out)
    if not samples.declared:
        readers[TRAINING] = functools.partial(reader.read_loaders, [] if is_stream else trained)
        readers[ORDER] = reader.read_epoch
    contents = _run_in_fork(readers) if readers else {}

    stamps = {TRAINING: _stamp_folders(trained), VALIDATION: _stamp_folders(held_out)}
    if samples.declared:
        stamps = dict.fromkeys(readers, "declared")
    elif is_stream:
        contents[TRAINING] = contents.pop(ORDER, None)
        del readers[ORDER]
    parts: list[messages.DataPart] = [
        {"name": name, "content": contents.get(name), "stamp": stamps.get(name)} for name in sorted(readers)
    ]
    if has_own_part and not samples.declared and (is_stream or not list_ranked(source)):
        parts.append({"name": "the examples of the other shards", "content": None, "stamp": None})
    return parts


def check_validation(samples: Samples, validated: Sequence[object]) -> None:
    """Raises StepError for a Dataset that keeps random examples in memory, because no undo empties that cache."""
    lasting = [loader for loader in _list_loaders(validated) if loader.persistent_workers or not loader.num_workers]
    loaders = [loader for loader in lasting if is_indexed(loader) and _list_held(loader.dataset) is None]
    reader = _WholeReader(samples)
    tests = {str(at): functools.partial(reader.name_random_cache, loader) for at, loader in enumerate(loaders)}
    if tests and (name := next(filter(None, _run_in_fork(tests).values()), None)):
        raise refuse_random_cache("validate", name)


class _WholeReader:
    """Its methods only run in the fork."""

    def __init__(self, samples: Samples):
        self._samples = samples
        self._end = time.monotonic() + SECONDS

    def read_loaders(self, loaders: Sequence[Any]) -> str:
        with self._samples.source.running():
            return digests.hash_value([self._read_loader(loader) for loader in loaders])

    def read_epoch(self) -> str:
        """Returns a digest of the first epoch's indexes, or else of its batches."""
        samples = self._samples
        source = samples.source
        if source.is_indexed and (samples.draws_all or samples.length is None):
            return ""
        if source.most_batches and not source.is_indexed:
            raise _GivenUp  # its first epoch only has some of the examples
        with samples.starting() as iteration:
            numbers = itertools.takewhile(iteration.has, itertools.count())
            return self._digest(map(iteration.take, numbers), samples.length)

    def name_random_cache(self, loader: DataLoader[Any]) -> str:
        """Returns the Dataset's class if its first example draws other numbers at its second read. Otherwise empty."""
        generators = self._samples.generators.extend([])  # without those of a GPU
        _imitate_worker(loader)

        def draw() -> States:
            with generators.preserving(), discarding():  # a journal undoes a cache on disk
                loader.dataset[0]
                return generators.read()

        return type(loader.dataset).__name__ if draw() != draw() else ""

    def _read_loader(self, loader: Any) -> list[str]:
        dataset = loader.dataset
        if not is_indexed(loader) and isinstance(dataset, IterableDataset):
            return [self._digest(loader, None)]
        order = checksum_batch(getattr(loader.sampler, "indices", None))
        collates = loader.collate_fn not in _DEFAULT_COLLATES  # it may read the files that the examples name
        if not collates and (held := _list_held(dataset)):
            identity = Identity()
            identity.add_data(held)
            return [order, digests.hash_value(identity.parts)]

        size = (loader.batch_size or 1) if collates else _CHUNK
        indexes = range(len(dataset))
        chunks = [list(indexes[at : at + size]) for at in indexes[::size]] if loader._auto_collation else indexes
        _imitate_worker(loader)
        first = self._read_chunks(loader, chunks[:1], collates)
        if first != self._read_chunks(loader, chunks[:1], collates):
            raise _GivenUp
        return [order, self._read_chunks(loader, chunks, collates)]

    def _read_chunks(self, loader: DataLoader[Any], chunks: Sequence[Any], collates: bool) -> str:
        self._samples.generators.seed("sample", 0)
        reader = Reader(loader)
        return self._digest((reader.read(Task(chunk, collates)) for chunk in chunks), len(chunks))

    def _digest(self, values: Iterable[Any], count: int | None) -> str:
        """Gives up as soon as the speed so far shows that the rest would take too long."""
        checksums = []
        start = 0.0
        for value in values:
            checksums.append(checksum_batch(value))
            now = time.monotonic()
            start = start or now  # the first value may have opened files and started workers
            spent = now - start
            rest = spent / len(checksums) * ((count or 0) - len(checksums)) if spent > _ESTIMATE_SECONDS else 0
            if now + rest > self._end or (count is None and spent > _STREAM_SECONDS):
                raise _GivenUp
        return digests.hash_value(checksums)


def _run_in_fork(readers: Mapping[str, Callable[[], str]]) -> dict[str, str | None]:
    """Returns the results of those functions that neither fail nor take too long."""
    context = multiprocessing.get_context("fork")
    receiver, sender = context.Pipe(duplex=False)
    process = context.Process(target=_answer, args=(readers, sender))
    with forks.separating_files():
        process.start()
    sender.close()
    found: dict[str, str | None] = {}
    end = time.monotonic() + SECONDS + _GRACE_SECONDS
    with receiver, contextlib.suppress(EOFError):
        while receiver.poll(max(0, end - time.monotonic())) and (line := receiver.recv_bytes().decode()):
            name, _, digest = line.partition("=")
            found[name] = digest
    process.kill()
    process.join()
    return found


def _answer(readers: Mapping[str, Callable[[], str]], sender: Connection) -> None:
    torch.set_num_threads(1)
    forks.renew_pools()
    with open(os.devnull, "w") as nothing, contextlib.redirect_stdout(nothing), discarding():
        for name, read in readers.items():
            with contextlib.suppress(Exception):  # the training reports a bad example
                sender.send_bytes(f"{name}={read()}".encode())
    sender.send_bytes(b"")


def _imitate_worker(loader: DataLoader[Any]) -> None:
    """A Dataset may open its files in `worker_init_fn`."""
    if loader.num_workers:
        worker._worker_info = worker.WorkerInfo(id=0, num_workers=1, seed=0, dataset=loader.dataset)
        if loader.worker_init_fn:
            loader.worker_init_fn(0)


def _list_loaders(parts: Sequence[object]) -> list[DataLoader[Any]]:
    """Returns the DataLoaders, and one for each Dataset that none of them reads."""
    loaders = [part for part in parts if isinstance(part, DataLoader)]
    known = {id(part) for loader in loaders for part in objects.list_iterables(loader)}
    return loaders + [DataLoader(part) for part in parts if isinstance(part, Dataset) and id(part) not in known]


def _list_held(dataset: Any) -> list[object] | None:
    """Returns the containers with all examples of a Dataset. None if it may read or compute them."""
    kind = type(dataset)
    if kind is Subset or kind is ConcatDataset:
        inner = list(map(_list_held, _list_inner(dataset)))
        return None if None in inner else [getattr(dataset, "indices", None), *inner]
    if kind is TensorDataset:
        return [dataset.tensors]
    if _is_of_torchvision(kind) and type(getattr(dataset, "data", None)) in (Tensor, numpy.ndarray):
        return [dataset.data, getattr(dataset, "targets", None), getattr(dataset, "labels", None)]
    return [dataset] if kind in (list, tuple, Tensor) else None


def _stamp_folders(loaders: Sequence[DataLoader[Any]]) -> str | None:
    """Returns a digest of the sizes and times of all files, if all Datasets are torchvision's folders. Else None."""
    with contextlib.suppress(_GivenUp, OSError):
        end = time.monotonic() + SECONDS
        stamps = [stamp for loader in loaders for stamp in _list_stamps(loader.dataset, end)]
        return digests.hash_value(stamps) if stamps else None
    return None


def _list_stamps(dataset: Any, end: float) -> Iterator[object]:
    if type(dataset) in (Subset, ConcatDataset):
        yield checksum_batch(getattr(dataset, "indices", None))
        for inner in _list_inner(dataset):
            yield from _list_stamps(inner, end)
        return
    if not _is_of_torchvision(type(dataset)) or type(dataset).__name__ not in ("DatasetFolder", "ImageFolder"):
        raise _GivenUp
    start = time.monotonic()
    for done, (path, label) in enumerate(dataset.samples, 1):
        status = os.stat(path)
        yield f"{os.path.basename(path)} {label} {status.st_size} {status.st_mtime_ns}"
        spent = time.monotonic() - start
        if spent > _ESTIMATE_SECONDS and start + spent / done * len(dataset.samples) > end:
            raise _GivenUp


def _list_inner(dataset: Any) -> list[Any]:
    return [dataset.dataset] if type(dataset) is Subset else list(dataset.datasets)


def _is_of_torchvision(kind: type) -> bool:
    return kind.__module__.startswith("torchvision.datasets.")
