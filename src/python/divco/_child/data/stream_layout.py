"""Reads the beginnings of a stream, to learn how its batches reach the shards, and to keep some of its examples.

Checks ask for rows by their indexes. So the kept examples take the stream's place in `Rows`.
"""

import contextlib
import dataclasses
import functools
import itertools
import math
import pickle
from collections.abc import Callable
from typing import Any, TypeVar

from torch.utils.data import DataLoader, Dataset

from divco._child.data import web_datasets, whole_batches
from divco._child.data.batch_parts import copy_row
from divco._child.data.loaders import Loaders
from divco._child.data.rows import checksum_batch
from divco._child.data.streams import Collate, Conditions, Passes, Stream, is_stream, list_rank_holders
from divco._child.process import user_warnings
from divco._child.process.device import Device
from divco._core import messages, tensors
from divco._core.batch import name_values
from divco._core.errors import MissingError, RowError, StepError
from divco.data import Data

_KEPT_ROWS = 256
_MOST_BYTES = 256 << 20
_COMPARED_ROWS = 32
_MOST_COUNTED_ROWS = 100_000
_COMPARED_RESTARTS = 3
_MOST_REPEATED = 1 / 8
"""The share of its first examples that a restart may have in common with the first start."""

_Result = TypeVar("_Result")


@dataclasses.dataclass(frozen=True)
class Layout:
    """The way in which a stream's batches reach the steps. All numbers of batches count for one rank.

    Attributes:
        batch_rows: The usual number of rows in a batch.
        checksum: Of the first examples, which all shards must have alike. Empty if each start gives others.
        ranks: The number of shards, or 1 if they take turns with the batches of one DataLoader.
        restart: The batches after which the stream starts anew, without memory. None if it never does.
        epoch_batches: None if an epoch ends where the stream does. With `restart`, it then never ends.
        length: The batches from which the server computes the steps of `epochs`. None if they are unknown.
    """

    stream: Stream
    batch_rows: int
    checksum: str
    ranks: int = 1
    restart: int | None = None
    epoch_batches: int | None = None
    length: int | None = None

    @property
    def step_batches(self) -> int:
        return self.stream.conditions.shards // self.ranks

    def describe(self, kept: messages.RowsDefinition) -> messages.RowsDefinition:
        """Adds to the description of the kept examples. To the server, the batches are those of a sampler."""
        order = f"{self.batch_rows} {self.stream.workers} {self.ranks} {self.restart} {self.epoch_batches}"
        loader: messages.LoaderDefinition = {
            "batch_size": self.batch_rows,
            "epoch_rows": self.length * self.batch_rows * self.ranks if self.length else None,
            "drops_last": False,
            "is_distributed": self.ranks > 1,
        }
        described = kept.copy()
        described["has_sampler"] = True
        described["is_stream"] = True
        described["drawn"] = tensors.combine([kept["drawn"], self.checksum])
        described["fingerprint"] = tensors.combine([kept["fingerprint"], order])
        described["loader"] = None if self.stream.is_bare else loader
        return described


class KeptExamples(Dataset[Any]):
    """Pickled examples. Each reader gets its own copy, so a `collate_fn` may change them."""

    def __init__(self, examples: list[bytes], collate_fn: Collate | None):
        self._examples = examples
        self.collate_fn = collate_fn

    def __len__(self) -> int:
        return len(self._examples)

    def __getitem__(self, index: int) -> Any:
        return pickle.loads(self._examples[index])


@dataclasses.dataclass
class _Beginning:
    """The first batches of a pass, each as a list of pickled examples."""

    batches: list[list[bytes]]
    has_ended: bool
    is_repeatable: bool = True

    @property
    def examples(self) -> list[bytes]:
        return [example for batch in self.batches for example in batch]

    @functools.cached_property
    def checksums(self) -> list[list[str]]:
        """Equal tensors have different pickles."""
        return [[checksum_batch(pickle.loads(example)) for example in batch] for batch in self.batches]

    @functools.cached_property
    def identities(self) -> list[list[str]]:
        return [[_identify(pickle.loads(example)) for example in batch] for batch in self.batches]

    def begins_like(self, other: "_Beginning") -> bool:
        return all(own == found for own, found in zip(self.checksums, other.checksums))


def take_apart(source: Any, conditions: Conditions) -> tuple[Any, Layout | None]:
    """Returns data with kept examples in place of a stream, and its layout. Other data stay as they are.

    Raises StepError for a stream that can't be trained.
    """
    data = source if isinstance(source, Data) else Data(source)
    _check_options(data)
    if not is_stream(data.train):
        return source, None

    stream = Stream(data.train, data.collate_fn or getattr(data.train, "collate_fn", None), conditions)
    first = _read_first(stream)
    _refuse_equal_workers(stream, first)
    checksum = checksum_batch(first.checksums) if first.is_repeatable else ""
    layout = Layout(stream, _count_batch_rows(stream, first), checksum, _count_ranks(stream))
    layout = _choose_restart(layout, data.restart, first)
    if conditions.needs_length:
        layout = dataclasses.replace(layout, length=layout.epoch_batches or _find_length(layout))
    stream.inputs.learn_own_changes()
    return dataclasses.replace(data, train=_keep(stream, data.train, first)), layout


def _check_options(data: Data) -> None:
    if is_stream(data.train) and data.batch_sampler is not None:
        raise StepError("divco.Data has both a stream and batch_sampler=, but a stream has no indexes; remove that")
    if data.restart is None:
        return
    if not is_stream(data.train):
        raise StepError(f"restart: is {data.restart!r}, but only applies to an IterableDataset; remove it")
    if type(data.restart) is not int or data.restart < 1:
        raise StepError(f"restart: expected a number of steps above 0, or None, found {data.restart!r}")


def _keep(stream: Stream, source: Any, first: _Beginning) -> Any:
    """Returns the examples as a Dataset, or as a DataLoader if the user has decided about the batches."""
    if stream.is_bare:
        return KeptExamples(first.examples, getattr(source, "collate_fn", None))
    collate = stream.loader.collate_fn if stream.gives_examples else whole_batches.join
    return DataLoader(KeptExamples(first.examples, None), _count_batch_rows(stream, first), collate_fn=collate)


def _count_batch_rows(stream: Stream, first: _Beginning) -> int:
    given = stream.loader.batch_size if stream.gives_examples else None
    return given or max(map(len, first.batches))


def _read_first(stream: Stream) -> _Beginning:
    """Reads as the only rank. Raises StepError for a stream that is empty, or that gives other examples each time."""
    first = _read_beginning(stream, _KEPT_ROWS, least_batches=stream.workers + 1)
    if not first.batches:
        raise MissingError(
            f"train: {stream.name} gives no batch; check the path of its files, and lower the batch size"
        )
    first.is_repeatable = first.begins_like(_read_beginning(stream, _COMPARED_ROWS))
    if stream.conditions.is_exact and not first.is_repeatable:
        raise refuse_unrepeatable(stream, "its first batches")
    _warn_of_other_ranks(stream)
    return first


def _warn_of_other_ranks(stream: Stream) -> None:
    """It's no refusal, because such attributes may also belong to a config that the stream doesn't follow."""
    shards = stream.conditions.shards
    for holder, count, _ in list_rank_holders(stream.loader):
        if (ranks := vars(holder)[count]) != shards:
            user_warnings.add(
                f"has a {type(holder).__name__} with {count}={ranks} in its stream, but shards.data is "
                f"{shards}. If that splits the examples, those of the other ranks never come; give both one value"
            )


def refuse_unrepeatable(stream: Stream, batches: str) -> StepError:
    return StepError(
        f"train: a second start of {stream.name} gives other examples in {batches}, so the results would "
        "depend on failures. Draw from a global generator, from one that the stream holds, or from one with a seed "
        "such as get_worker_info().seed. Don't use the clock, racing threads or global lists. Or set exact: false"
    )


def _refuse_equal_workers(stream: Stream, first: _Beginning) -> None:
    """A stream whose examples are all equal may be a placeholder."""
    if stream.workers < 2 or len(first.batches) < 2:
        return
    identities = first.identities
    if identities[0] == identities[1] and len(set(itertools.chain(*identities))) > 1:
        raise StepError(
            f"train: the {stream.workers} workers of the DataLoader all give the same examples of {stream.name}; "
            "let its __iter__ split them by get_worker_info(), or set num_workers=1"
        )


def _count_ranks(stream: Stream) -> int:
    """Returns the number of shards if the stream gives each rank its own examples, and otherwise 1."""
    shards = stream.conditions.shards
    if shards == 1:
        return 1

    try:
        first, second = (_read_beginning(stream, _COMPARED_ROWS, rank=rank, ranks=shards) for rank in range(2))
        if first.batches and second.batches and not first.begins_like(second):
            return shards
    except RowError as error:
        if not web_datasets.lacks_node_splitter(error):
            raise
    if stream.conditions.reads_length and (length := Passes(stream, seed=0).find_length()):
        raise StepError(
            f"train_dataloader: its length is {length}, but {stream.name} doesn't split its examples by rank, so the "
            f"{shards} shards take turns at those batches. Lightning would count on {length} steps in an epoch, and "
            "estimated_stepping_batches would be wrong. Let __iter__ and __len__ split by rank, or remove __len__"
        )
    user_warnings.add(
        f"deals the batches of {stream.name} out to its {shards} shards, so each worker reads all of them. "
        "A stream that splits its examples by rank avoids that"
    )
    return 1


def _choose_restart(layout: Layout, steps: int | None, first: _Beginning) -> Layout:
    """Only restarts a stream that is known to begin anywhere. Others would lose their later examples."""
    stream = layout.stream
    resampled = web_datasets.count_resampled_batches(stream.loader)
    if steps is not None:
        batches = steps * layout.step_batches
        if not resampled and _repeats_beginning(stream, first, batches):
            user_warnings.add(
                f"reads on instead of restarting after {steps} steps, because {stream.name} would give the same "
                "examples again. Let it shuffle its files with the epoch of set_epoch, or remove restart="
            )
            return dataclasses.replace(layout, epoch_batches=batches)
        return dataclasses.replace(layout, restart=batches, epoch_batches=batches)
    if resampled == math.inf:
        batches = max(1, stream.workers) * math.ceil(web_datasets.FILE_EXAMPLES / layout.batch_rows)
        return dataclasses.replace(layout, restart=batches)
    if resampled:
        return dataclasses.replace(layout, restart=int(resampled), epoch_batches=int(resampled))
    return layout


def _repeats_beginning(stream: Stream, first: _Beginning, batches: int) -> bool:
    """Returns True if each of several restarts gives many examples of the first start."""
    if first.has_ended and len(first.batches) <= batches:
        return False  # it has given all its examples by then
    known = list(itertools.chain(*first.identities[:batches]))
    for epoch in range(1, 1 + _COMPARED_RESTARTS):
        later = itertools.chain(*_read_beginning(stream, len(known), epoch=epoch).identities[:batches])
        if len(set(known) & set(later)) <= len(known) * _MOST_REPEATED:
            return False
    return True


def _identify(example: Any) -> str:
    """A random transform changes an example's values, but not its name."""
    names = [example[key] for key in ("__key__", "id", "path") if key in example] if type(example) is dict else []
    return checksum_batch(names or example)


def _find_length(layout: Layout) -> int | None:
    """Returns the `len` of the DataLoader, or counts the batches of a short stream."""
    if layout.restart:
        return None

    def find() -> int | None:
        passes = Passes(layout.stream, seed=0, ranks=layout.ranks)
        if length := passes.find_length():
            return length
        most = _MOST_COUNTED_ROWS // layout.batch_rows
        count = sum(1 for _ in zip(range(most + 1), passes.iterate(epoch=0)))
        return count if count <= most else None

    return _run_apart(layout.stream, find)


def _read_beginning(
    stream: Stream,
    rows: int,
    least_batches: int = 1,
    rank: int = 0,
    ranks: int = 1,
    epoch: int = 0,
) -> _Beginning:
    """Reads whole batches until it has so many rows or bytes. All trials get the same ones."""

    def read() -> _Beginning:
        passes = Passes(stream, seed=0, rank=rank, ranks=ranks, draws_alike=True)
        if stream.gives_examples:
            passes.loader.collate_fn = _pickle_each  # each tensor from a worker would need an open file
        batches: list[list[bytes]] = []
        count = size = 0
        for batch in passes.iterate(epoch):
            if len(batches) >= least_batches and (count >= rows or size >= _MOST_BYTES):
                return _Beginning(batches, has_ended=False)
            batches.append(batch if stream.gives_examples else _pickle_each(whole_batches.split(name_values(batch))))
            count += len(batches[-1])
            size += sum(map(len, batches[-1]))
        return _Beginning(batches, has_ended=True)

    return _run_apart(stream, read)


def _pickle_each(examples: list[Any]) -> list[bytes]:
    return [pickle.dumps(copy_row(example)) for example in examples]


def _run_apart(stream: Stream, read: Callable[[], _Result]) -> _Result:
    with contextlib.closing(Loaders(lambda _: read(), int(stream.forks))) as process:
        result: _Result = process.get(f"the first examples of {stream.name}", Device("cpu"))
        return result
