"""Numbers the batches of a stream. Batch n depends only on the seed and n, so no checkpoint holds a position.

A reader only moves forward. To find an earlier batch, a new one begins at the stream's latest restart.
"""

import bisect
import contextlib
import dataclasses
import itertools
import os
from collections.abc import Generator, Iterable
from typing import Any, NamedTuple

from divco._child.data.batch_sampler import refuse_epoch
from divco._child.data.loaders import Loaders, PackedBatch
from divco._child.data.rows import checksum_batch
from divco._child.data.stream_layout import Layout, refuse_unrepeatable
from divco._child.data.streams import Passes
from divco._child.process import user_warnings
from divco._child.process.device import Device
from divco._child.training.seeds import Generators
from divco._core import progress
from divco._core.batch import name_values
from divco._core.errors import StepError

_HOST = Device("cpu")
_STRIDE = 32
"""The batches that a reader skips between two signs of progress."""

_FAR = 10_000
"""Users learn why a reader that skips so many batches takes its time."""

_RECENT_BATCHES = 128
_RECENT_BYTES = 512 << 20
"""The examination of a NaN asks for recent batches again."""

_IDLE_STEPS = 4
_STEPS_BETWEEN_CHECKS = 256
_AUDITED_STEPS = (2, 64)
"""An audit reads all earlier batches again, so only early steps get one."""

_PASS_EPOCHS = 1_000_000
"""If a stream ends before its next restart, it needs an epoch that no restart has."""


class Place(NamedTuple):
    """A batch of one rank, counted from 0 through all epochs."""

    rank: int
    position: int


@dataclasses.dataclass(frozen=True)
class _Request:
    position: int
    wants_batch: bool = True

    def __str__(self) -> str:
        return f"batch {self.position} of the stream"


@dataclasses.dataclass(frozen=True)
class _Found:
    """A batch, and the numbers of batches after which the stream has ended, at least up to the end of its step."""

    named: dict[str, Any]
    ends: list[int]


class _Cursor:
    """Reads a rank's batches from one restart on, in the process that calls `read`. It keeps those of one step."""

    def __init__(self, layout: Layout, seed: int, start: Place):
        self._layout = layout
        self._batches = self._iterate(seed, start)
        self._next = start.position
        self._kept: dict[int, Any] = {}
        self._ends: list[int] = []
        self._error: StepError | None = None

    def read(self, request: _Request) -> _Found | None:
        layout = self._layout
        step_start = request.position - request.position % layout.step_batches
        self._kept = {position: batch for position, batch in self._kept.items() if position >= step_start}

        # Only the batch after a step shows whether an epoch ends with it.
        last = request.position if layout.restart else step_start + layout.step_batches
        while self._next <= last and self._error is None:
            try:
                batch = next(self._batches)
            except StepError as error:
                self._error = error
                break
            if self._next >= step_start:
                self._kept[self._next] = batch
            self._next += 1
        if request.position >= self._next and self._error:
            raise self._error
        return _Found(name_values(self._kept[request.position]), self._ends) if request.wants_batch else None

    def close(self) -> None:
        """Ends the DataLoader's workers, if this process has started them."""
        self._batches.close()

    def _iterate(self, seed: int, start: Place) -> Generator[Any, None, None]:
        layout = self._layout
        passes = Passes(layout.stream, seed, start.rank, layout.ranks)
        epochs = (
            itertools.count(start.position // layout.restart, _PASS_EPOCHS) if layout.restart else itertools.count()
        )
        for epoch in epochs:
            before = self._next
            yield from passes.iterate(epoch)
            if self._next == before:
                raise StepError(
                    f"train: {layout.stream.name} gives rank {start.rank} of {layout.ranks} no batch in epoch {epoch}; "
                    "give each rank at least one, and let __iter__ start anew each time"
                )
            self._ends.append(self._next)


class _Reader:
    """A cursor in a process of its own, unless nothing may fork.

    Attributes:
        earliest: The first position that it can still give.
        last_use: The number of plans before its latest request.
    """

    def __init__(self, layout: Layout, seed: int, start: Place):
        self.start = start
        self.earliest = start.position
        self.last_use = 0
        self._layout = layout
        self._cursor = _Cursor(layout, seed, start)
        self._process = Loaders(self._cursor.read, int(layout.stream.forks))

    def request(self, position: int) -> None:
        """Starts to read a batch. Waits while the reader skips many others."""
        step_batches = self._layout.step_batches
        if position - self.earliest > _FAR:
            user_warnings.alert(
                f"reads more than {_FAR:,} batches of its stream again to find its place. If the stream begins at "
                "random places, divco.Data(..., restart=STEPS) limits that"
            )
        stride = max(_STRIDE, 2 * step_batches)
        for skipped in range(self.earliest + stride, position, stride):
            self._take(_Request(skipped, wants_batch=False)).open(_HOST)
            progress.report()
        self.earliest = max(self.earliest, position - position % step_batches)
        self._process.prefetch(_Request(position))

    def receive(self, position: int) -> PackedBatch:
        return self._take(_Request(position))

    def close(self) -> None:
        self._process.close()
        self._cursor.close()

    def _take(self, request: _Request) -> PackedBatch:
        packed = self._process.wait(request)
        self._process.forget(request)
        return packed


class StreamBatches:
    """The batches of one trial, by the server's numbers: through all shards and steps.

    Args:
        shard: This process's shard. If ranks have their own batches, each also has its own epochs.
    """

    def __init__(self, layout: Layout, seed: int, shard: int = 0):
        self.layout = layout
        self._seed = seed
        self._own_rank = shard % layout.ranks
        self._readers: list[_Reader] = []
        self._requested: dict[Place, _Reader] = {}
        self._recent: dict[Place, tuple[PackedBatch, int]] = {}
        self._planned: list[Place] = []
        self._plans = 0
        self._ends: list[int] = []
        self._known = 0
        """The number of batches up to which `_ends` is complete."""

    def plan(self, numbers: Iterable[int]) -> None:
        """Starts to read these batches, and ends the readers that the training no longer uses."""
        self._plans += 1
        self._planned = sorted(map(self._locate, numbers))
        if self.layout.stream.forks:
            for place in self._planned:
                self._request(place)
        needed = [self._requested.get(place) for place in self._planned]
        for reader in list(self._readers):
            if reader not in needed and reader.last_use < self._plans - _IDLE_STEPS:
                self._close(reader)

    def read(self, number: int, device: Device) -> dict[str, Any]:
        """Waits for a batch, and returns a copy on the device. Raises StepError if the user's code has failed."""
        place = self._locate(number)
        if self._checks_inputs(place):
            self.layout.stream.inputs.check()
        return self._read(place, device)

    def count_skipped(self, number: int) -> int:
        """Returns the number of other batches that `read` would have to pass."""
        place = self._locate(number)
        if place in self._recent or place in self._requested:
            return 0
        reader = self._find_reader(place)
        return place.position - (reader.earliest if reader else self._find_start(place).position)

    def audit(self, number: int) -> None:
        """Raises StepError if a new start of the stream gives other values for a batch."""
        self.layout.stream.inputs.check()
        place = self._locate(number)
        if place.position // self.layout.step_batches not in _AUDITED_STEPS:
            return
        first = self._read(place, _HOST)
        with contextlib.closing(_Reader(self.layout, self._seed, self._find_start(place))) as witness:
            witness.request(place.position)
            second: _Found = witness.receive(place.position).open(_HOST)
        if checksum_batch(first) != checksum_batch(second.named):
            raise refuse_unrepeatable(self.layout.stream, f"batch {number}")

    def count_epochs(self, batches: int) -> int:
        """Returns the number of epochs that are complete after so many batches of all shards."""
        layout = self.layout
        count = batches // layout.ranks
        if layout.epoch_batches:
            return count // layout.epoch_batches
        if layout.restart:
            return 0
        if count > self._known:
            self._learn_ends(count)
        return bisect.bisect_right(self._ends, count)

    def close(self) -> None:
        for reader in list(self._readers):
            self._close(reader)

    def _locate(self, number: int) -> Place:
        step, rank = divmod(number, self.layout.ranks)
        return Place(rank, step)

    def _checks_inputs(self, place: Place) -> bool:
        """Returns True for steps 0, 1, 2, 4 and so on, for a step that begins an epoch, and in between now and then."""
        size = self.layout.step_batches
        step = place.position // size
        if step.bit_count() <= 1 or step % _STEPS_BETWEEN_CHECKS == 0:
            return True
        start = step * size
        if self.layout.epoch_batches:
            return start % self.layout.epoch_batches < size
        return bisect.bisect_right(self._ends, start) > bisect.bisect_right(self._ends, start - size)

    def _learn_ends(self, count: int) -> None:
        """Reads a batch of the step that ends after `count` batches, or a later one that's under way already."""
        step_start = count - self.layout.step_batches
        coming = [place for place in self._requested if place.rank == self._own_rank and place.position >= step_start]
        generators = Generators()
        states = generators.get_states()  # the step may have got its seeds already
        self._read(min(coming, default=Place(self._own_rank, count - 1)), _HOST)
        generators.set_states(states)

    def _read(self, place: Place, device: Device) -> dict[str, Any]:
        if place not in self._recent:
            self._request(place)
            self._remember(place, self._requested.pop(place).receive(place.position))
        found: _Found = self._recent[place][0].open(device)
        self._note_ends(place, found.ends)
        return found.named

    def _note_ends(self, place: Place, ends: list[int]) -> None:
        layout = self.layout
        step_end = (place.position // layout.step_batches + 1) * layout.step_batches
        if layout.restart or layout.epoch_batches or place.rank != self._own_rank or step_end <= self._known:
            return
        if layout.length:
            _check_ends(ends, len(self._ends), layout.length, step_end)
        self._known = step_end
        self._ends = ends

    def _remember(self, place: Place, packed: PackedBatch) -> None:
        self._recent[place] = (packed, os.fstat(packed.file).st_size)
        size = sum(own for _, own in self._recent.values())
        for old in list(self._recent):
            if len(self._recent) <= _RECENT_BATCHES and size <= _RECENT_BYTES:
                return
            if old != place and old not in self._planned:
                size -= self._recent.pop(old)[1]

    def _request(self, place: Place) -> None:
        if place in self._recent or place in self._requested:
            return
        reader = self._find_reader(place)
        if reader is None:
            reader = _Reader(self.layout, self._seed, self._find_start(place))
            self._readers.append(reader)
        reader.last_use = self._plans
        reader.request(place.position)
        self._requested[place] = reader

    def _find_reader(self, place: Place) -> _Reader | None:
        """Returns the reader that is nearest before a batch."""
        start = self._find_start(place)
        able = [reader for reader in self._readers if reader.start == start and reader.earliest <= place.position]
        return max(able, key=lambda reader: reader.earliest, default=None)

    def _find_start(self, place: Place) -> Place:
        restart = self.layout.restart
        return Place(place.rank, place.position - place.position % restart if restart else 0)

    def _close(self, reader: _Reader) -> None:
        reader.close()
        self._readers.remove(reader)
        self._requested = {place: other for place, other in self._requested.items() if other is not reader}


def _check_ends(ends: list[int], checked: int, length: int, count: int) -> None:
    """Raises StepError unless each pass among the first `count` batches has the `length` that `epochs=` has used."""
    for epoch in range(checked, len(ends)):
        if (found := ends[epoch] - epoch * length) != length:
            raise refuse_epoch(epoch, length, found)
    if len(ends) < count // length:
        raise refuse_epoch(len(ends), length, found=None)
