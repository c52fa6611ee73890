"""The running `for` over the training data: it counts epochs and batches, and deals the batches out to the shards."""

import dataclasses
import math
import sys

from divco._child.data.batch_values import copy_batch
from divco._child.data.data_objects import DataObjects
from divco._child.data.passes import IndexedPasses, Item, create_passes
from divco._child.data.position import Position
from divco._child.data.source import Source
from divco._child.process.generators import Generators, States
from divco._core.errors import StepError


@dataclasses.dataclass(frozen=True)
class Plan:
    """The way in which the batches reach the steps.

    Attributes:
        turns: The batches that a step takes. Above 1, the shards take turns, and this one gets that of `turn`.
        length: The batches of the first epoch. None if only reading tells where an epoch ends.
        epochs: None if the trial's length is given in steps.
        needs_ends: True if a step must know that it's the last of its epoch.
        is_lightning: Lightning never calls an iterator whose length it has reached, and otherwise reads ahead.
    """

    turns: int = 1
    turn: int = 0
    length: int | None = None
    epochs: int | None = None
    needs_ends: bool = False
    is_lightning: bool = False

    @property
    def epoch_steps(self) -> int | None:
        """The steps until the first epoch has ended."""
        return math.ceil(self.length / self.turns) if self.length else None


@dataclasses.dataclass(frozen=True)
class Taken:
    """A step's batch, and the values of the loop's parameters. A step belongs to the epoch in which it begins.

    Attributes:
        is_last_batch: Always False unless the plan `needs_ends`.
    """

    item: Item
    epoch: int
    batch_idx: int
    is_last_batch: bool


class Cursor:
    """It only moves forward. To go back, close it, and create another. After an exception, do the same."""

    def __init__(self, source: Source, plan: Plan, generators: Generators, objects: DataObjects):
        self._source = source
        self._plan = plan
        self._generators = generators
        self._objects = objects
        self._passes = create_passes(source, generators, plan.turn)
        self._start = Position()
        """That at which the present epoch has begun, or will begin."""
        self._taken = 0
        self._last_epoch = 0
        self._length = plan.length

    @property
    def position(self) -> Position:
        start = self._start
        running = self._passes.iteration if self._is_running else start
        return Position(
            epoch=start.epoch,
            taken=self._taken,
            last_epoch=self._last_epoch,
            objects=start.objects,
            order=start.order,
            start=start.start,
            calls=running.calls,
            journal=running.journal,
            workers=self._passes.worker_states,
            kept=start.kept,
        )

    @property
    def _is_running(self) -> bool:
        return self._start.start is not None

    def seek(self, position: Position, first: Position, first_generators: States) -> None:
        """Brings a new cursor and the data's objects to a position. That changes the generators.

        Args:
            first, first_generators: Those with which the trial has begun.
        """
        self._objects.reset()
        passes = self._passes
        if isinstance(passes, IndexedPasses) and self._source.loader.persistent_workers and position.epoch > 0:
            self._generators.write(first_generators)
            passes.launch(dataclasses.replace(first, workers=position.workers))
        self._objects.install(position.objects)
        self._start = dataclasses.replace(position, taken=0, calls=0, journal=())
        self._taken = position.taken
        self._last_epoch = position.last_epoch
        if position.start is not None:
            self._generators.write(position.start)
            self._begin(position, first_own=position.taken + self._plan.turn)

    def read(self) -> Taken:
        """Takes the batches of the next step, and returns this shard's."""
        plan = self._plan
        items = []
        batch_idx = 0
        is_last_batch = False
        for turn in range(plan.turns):
            if turn > 0:
                self.finish_epoch()
            self._reach_batch(turn)
            if turn == 0:
                self._last_epoch = self._start.epoch
                batch_idx = self._taken // plan.turns
            if turn == plan.turn:
                items.append(self._read_own())
            self._taken += 1
            is_last_batch |= self.is_at_end()
        return Taken(items[0], self._last_epoch, batch_idx, is_last_batch)

    def is_at_end(self) -> bool:
        """Returns True if the running epoch has given its last batch, and somebody needs to know that."""
        if not self._plan.needs_ends or not self._is_running:
            return False
        if self._looks_ahead:
            return not self._passes.iteration.has(self._taken)
        return self._taken == self._length

    def finish_epoch(self) -> None:
        """After the last batch of an epoch, calls the iterator once more, as a `for` does."""
        if not self.is_at_end():
            return
        before = self._generators.read()
        if self._passes.iteration.has(self._taken):
            raise self._refuse_length(found=None)
        if self._plan.is_lightning:
            self._generators.write(before)
        self._end()

    def close(self) -> None:
        self._passes.close()

    @property
    def _looks_ahead(self) -> bool:
        return self._length is None or (self._plan.is_lightning and self._source.count_batches() is None)

    def _reach_batch(self, turn: int) -> None:
        """Makes sure that the running epoch has another batch."""
        if self._is_running and not self._passes.iteration.has(self._taken):
            self._end()
        if self._is_running:
            return
        self._start = dataclasses.replace(self._start, start=self._generators.read())
        self._begin(self._start, first_own=(self._plan.turn - turn) % self._plan.turns)
        if not self._passes.iteration.has(0):
            epoch = self._start.epoch
            advice = "let its __iter__ start anew each time" if epoch else "check its files, and lower the batch size"
            raise StepError(f"train: {self._source.name} gives no batch in epoch {epoch}; {advice}")

    def _begin(self, position: Position, first_own: int) -> None:
        plan = self._plan
        self._passes.begin(position, range(first_own, self._source.most_batches or sys.maxsize, plan.turns))
        is_planned = plan.epochs is not None and position.epoch < plan.epochs
        if plan.length is not None and not is_planned:
            self._length = self._source.count_batches()  # set_epoch may have changed it

    def _read_own(self) -> Item:
        item = self._passes.read(self._taken)
        reads_on = self._plan.turns > 1 or (self._plan.needs_ends and self._looks_ahead)
        if reads_on and not self._source.is_indexed:  # a stream may fill the same tensors again
            return dataclasses.replace(item, batch=copy_batch(item.batch))
        return item

    def _end(self) -> None:
        if self._plan.needs_ends and self._length not in (None, self._taken):
            raise self._refuse_length(found=self._taken)
        order = self._passes.iteration.order
        kept = self._passes.end()
        self._start = Position(self._start.epoch + 1, objects=self._objects.capture(), order=order, kept=kept)
        self._taken = 0

    def _refuse_length(self, found: int | None) -> StepError:
        other = "steps= instead of epochs=" if self._plan.epochs else "the loader no __len__"
        return StepError(
            f"train: expected len(loader) = {self._length} batches in each epoch, found {found or 'more'} in epoch "
            f"{self._start.epoch}. Let each pass end after len(loader) batches, or give {other}"
        )
