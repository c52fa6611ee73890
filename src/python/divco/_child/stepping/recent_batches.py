"""The batches with which the search for a NaN's cause experiments."""

import dataclasses
from typing import Any

from divco._child.data import whole_batches
from divco._child.data.batch_values import copy_batch
from divco._child.data.cursor import Taken
from divco._child.data.examples import Reader, Task, read_apart
from divco._child.data.feed import Feed
from divco._child.process.generators import States
from divco._core.batch import create_batch, name_values

_KEPT_STEPS = 68
"""PythonStepExperiments.LongestAccumulation, and the steps before those that serve as replacements."""


@dataclasses.dataclass(frozen=True)
class Recent:
    """The start of a step: its batch, which nobody may change, and the generators as its body has found them."""

    taken: Taken
    generators: States


class RecentBatches:
    """Only keeps batches while the server examines a failure, because they take memory."""

    def __init__(self, feed: Feed):
        self.is_keeping = False
        self._feed = feed
        self._by_step: dict[int, Recent] = {}
        self._coming: dict[int, Recent] = {}

    def note(self, step: int, taken: Taken) -> None:
        """Call it before the body of a step."""
        if self.is_keeping:
            item = dataclasses.replace(taken.item, batch=copy_batch(taken.item.batch))
            self._by_step[step] = Recent(dataclasses.replace(taken, item=item), self._feed.generators.read())
            self._by_step.pop(step - _KEPT_STEPS, None)

    def find(self, step: int, present: int) -> Recent | None:
        """Returns the start of a step, while the state is that after `present` steps. None if it's too long ago."""
        if step == present:
            return Recent(self._feed.peek(step), self._feed.peek_generators(step))
        if step < present:
            return self._by_step.get(step)
        if step not in self._coming:
            generators = self._feed.peek_generators(present)
            coming = self._feed.read_ahead(present, count=step + 1 - present)
            self._coming = {number: Recent(taken, generators) for number, taken in enumerate(coming, present)}
        return self._coming[step]

    def find_any(self, step: int, present: int) -> Recent:
        """Like `find`, but a later step stands in for one that's too long ago."""
        found = self.find(step, present) or self.find(2 * present - step, present)
        assert found is not None
        return found

    def create_batch(self, taken: Taken, places: list[int] | None, is_redrawn: bool) -> Any:
        """Returns a new batch with the examples at some places, or with all.

        Args:
            is_redrawn: True to give a Dataset's transforms the present random numbers.
        """
        item = taken.item
        loader = self._feed.source.loader
        named = name_values(copy_batch(item.batch))
        has_indexes = self._feed.source.is_indexed and loader._auto_collation
        has_rows = whole_batches.count_rows(named) == len(item.indexes) if has_indexes else True
        if has_indexes and (is_redrawn or (places is not None and not has_rows)):
            indexes = item.indexes if places is None else [item.indexes[place] for place in places]
            with self._feed.source.running():
                return read_apart(Reader(loader), self._feed.generators, [Task(indexes)])[0]
        if places is not None and whole_batches.count_rows(named):
            named = whole_batches.select_rows(named, places)
        return create_batch(named)
