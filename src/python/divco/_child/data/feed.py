"""Gives the steps their batches and their random numbers, just as the script's own `for` would.

Both are state: `progress` is a value that a checkpoint holds, and that a rehearsal puts back. The running iterator
can't go back. So a rehearsal gets a copy of the next batch, which the feed keeps for the real step. For any other
position, the feed starts the epoch again, and runs it up to there.
"""

import contextlib
import dataclasses
import time
from collections.abc import Callable, Container, Iterator, Sequence
from typing import Any

from torch import Tensor

from divco._child.data import position as positions
from divco._child.data.batch_values import copy_batch
from divco._child.data.cursor import Cursor, Plan, Taken
from divco._child.data.data_objects import DataObjects, Effects
from divco._child.data.position import Kept, Position, Progress
from divco._child.data.source import Source
from divco._child.process.generators import Generators, States
from divco._core.progress import report as report_progress
from divco._core.replacing import NOTHING, Replacing


@dataclasses.dataclass
class _Move:
    """A move of the cursor that a rehearsal has made, with all that it takes to make it again.

    Attributes:
        drawn: The generators that it has changed, as it has left them.
        taken: None for the end of an epoch.
    """

    before: Position
    after: Position
    drawn: States
    effects: Effects
    taken: Taken | None


class Feed:
    """Create it when the setup has ended, and the generators are as the first step must find them.

    Args:
        order: See `Position.order`.

    Attributes:
        wait_seconds: The time that `take` has needed so far.
    """

    def __init__(self, source: Source, plan: Plan, generators: Generators, objects: DataObjects, order: States | None):
        self.source = source
        self.plan = plan
        self.generators = generators
        self.objects = objects
        self.wait_seconds = 0.0
        workers = source.loader.num_workers if source.is_bare or source.is_indexed else 0
        self._first = Position(order=order, workers=(None,) * workers)
        self._first_generators = generators.read()
        self._progress = Progress(self._first, self._first_generators)
        self._is_drawing = False
        self._cursor: Cursor | None = None
        self._cursor_position: Position | None = None
        self._next: _Move | None = None
        self._end: _Move | None = None

    @property
    def progress(self) -> Progress:
        return self._progress

    def restore(self, progress: Progress) -> None:
        """Returns to an earlier value of `progress`."""
        if self._end and self._end.after is self._progress.position and progress.position is not self._end.after:
            self._end.effects.undo()
        self._progress = progress

    def list_file_tensors(self) -> dict[str, Tensor]:
        """Returns what the optimizer's file gets."""
        position = self._progress.position
        return {} if position is None else positions.encode(position, self._progress)

    def load(self, names: Container[str], read: Callable[[str], Tensor]) -> None:
        """Reverses `list_file_tensors`. The data only move when a step needs them."""
        self.close()
        self._progress = positions.decode(names, read) or Progress(None, self._first_generators)
        if self._progress.position:
            self.source.set_workers(len(self._progress.position.workers))

    def drawing(self) -> contextlib.AbstractContextManager[None]:
        """Surrounds the user's code. Whatever other code draws in between doesn't reach the training.

        That takes as long as a tiny step, so one block may surround those of many steps.
        """
        return NOTHING if self._is_drawing else self._lending_generators()

    def locate(self, step: int) -> Position:
        """Returns the position after so many steps, which the state has had."""
        if self._progress.position is None:
            self._move_to(self._count_to(step))
        assert self._progress.position is not None
        return self._progress.position

    def peek(self, step: int) -> Taken:
        """Returns the next step's batch, which nobody may change, and keeps it for that step. The state stays."""
        before = self.locate(step)
        if self._next is None or self._next.before is not before:
            self._place_cursor(before)
            self.generators.write(self._progress.generators)
            self._next = self._record(before, lambda cursor: cursor.read(), with_own=False)
            self._next.effects.undo()
        assert self._next.taken is not None
        return self._next.taken

    def peek_generators(self, step: int) -> States:
        """Returns the generators as the next step's body will find them."""
        self.peek(step)
        assert self._next is not None
        return self._progress.generators | self._next.drawn

    def take(self, step: int) -> Taken:
        """Returns the next step's batch, and moves on. Call it while `drawing`."""
        start = time.perf_counter()
        before = self.locate(step)
        if self._next and self._next.before is before:
            assert self._next.taken is not None
            self._repeat(self._next)
            item = self._next.taken.item
            taken = dataclasses.replace(self._next.taken, item=dataclasses.replace(item, batch=copy_batch(item.batch)))
        else:
            self._next = self._end = None
            self._place_cursor(before)
            with self._moving() as cursor:
                taken = cursor.read()
            self._move_to(self._cursor_position)
        self.wait_seconds += time.perf_counter() - start
        return taken

    def finish_epoch(self) -> None:
        """Call it while `drawing`, after the body of a step that `is_last_batch`."""
        before = self._progress.position
        assert before is not None
        if self._end is None or self._end.before is not before:
            self._place_cursor(before)
            self._end = self._record(before, lambda cursor: cursor.finish_epoch(), with_own=True)
        self._repeat(self._end)

    def keep_validation_workers(self, kept: Sequence[Kept | None]) -> None:
        self._progress = dataclasses.replace(self._progress, validation_workers=kept)

    def read_ahead(self, step: int, count: int) -> list[Taken]:
        """Returns copies of the batches of some steps, from the next one on. The state stays."""
        progress = self._progress
        coming = []
        with self.objects.recording() as effects, self.drawing():
            for number in range(step, step + count):
                taken = self.take(number)
                item = dataclasses.replace(taken.item, batch=copy_batch(taken.item.batch))
                coming.append(dataclasses.replace(taken, item=item))
                if taken.is_last_batch:
                    self.finish_epoch()
        effects.undo()
        self.close()
        self._progress = progress
        return coming

    @contextlib.contextmanager
    def pausing(self) -> Iterator[None]:
        """Lends the data to a block, as the setup has left them."""
        self.close()
        self.objects.reset()
        yield

    def close(self) -> None:
        """Ends the iterator and its workers. The next step then starts them as a new process would."""
        if self._cursor:
            self._cursor.close()
        self._cursor = self._cursor_position = self._next = self._end = None

    @contextlib.contextmanager
    def _lending_generators(self) -> Iterator[None]:
        self.generators.write(self._progress.generators)
        with Replacing(self, _is_drawing=True):
            yield
        self._progress = dataclasses.replace(self._progress, generators=self.generators.read())

    def _place_cursor(self, position: Position) -> None:
        if self._cursor_position is position:
            return
        self.close()
        self._cursor = Cursor(self.source, self.plan, self.generators, self.objects)
        with self.generators.preserving(), self.objects.recording() as effects, self._moving() as cursor:
            cursor.seek(position, self._first, self._first_generators)
        effects.undo()  # the state has them already
        self._cursor_position = position

    @contextlib.contextmanager
    def _moving(self) -> Iterator[Cursor]:
        """After an exception, the cursor has no position."""
        cursor = self._cursor
        assert cursor is not None
        self._cursor_position = None
        with self.source.running():
            yield cursor
        self._cursor_position = cursor.position

    def _record(self, before: Position, move: Callable[[Cursor], Any], with_own: bool) -> _Move:
        states = self.generators.read()
        with self.objects.recording(with_own) as effects, self._moving() as cursor:
            taken = move(cursor)
        drawn = {path: state for path, state in self.generators.read().items() if state != states[path]}
        assert self._cursor_position is not None
        return _Move(before, self._cursor_position, drawn, effects, taken)

    def _repeat(self, move: _Move) -> None:
        move.effects.redo()
        self.generators.write(move.drawn)
        self._move_to(move.after)

    def _move_to(self, position: Position | None) -> None:
        self._progress = Progress(position, self._progress.generators, self._progress.validation_workers)

    def _count_to(self, step: int) -> Position:
        """Returns a position with the epoch and the number of batches that so many steps have reached."""
        turns = self.plan.turns
        if length := self.plan.length:
            epoch, taken = divmod(step * turns, length)
            start = self._first_generators if taken else None
            last_epoch = max(0, step - 1) * turns // length
            return dataclasses.replace(
                self._first, epoch=epoch, taken=taken, last_epoch=last_epoch, start=start, calls=taken
            )

        self._place_cursor(self._first)
        with self.generators.preserving(), self.objects.recording() as effects, self._moving() as cursor:
            for _ in range(step):
                cursor.read()
                cursor.finish_epoch()
                report_progress()
        effects.undo()
        assert self._cursor_position is not None
        return self._cursor_position
