"""One pass over a sampler or over any other iterable, which a new process can repeat up to the same place.

Nothing can save an iterator. But its values follow from the generators with which it has started, unless it shares one
of them with the step. For that case, it keeps a journal of the states in which it has found that generator.
"""

import collections
import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from divco._child.data.position import Note
from divco._child.process import user_warnings
from divco._child.process.generators import Generators, States
from divco._core import progress
from divco._core.replacing import NOTHING

_END = object()
_CALLS_PER_REPORT = 32
_LONG_JOURNAL = 10_000


class Iteration:
    """The numbered values of one pass. It only keeps those that its shard needs, and only until they are taken.

    Args:
        order: The states to draw from in place of the process's own, so that all shards get the same values.
        own: The numbers of this shard's values, as far as the pass has them.
        is_private: True if the iterator is known to share no generator after its first call. Later calls then need
            neither a journal nor `order`.
        most_passed: The longest that `passed` may get.

    Attributes:
        calls: The number of calls of the iterator so far, also that which has found its end.
        passed: The first values that the shard has had before `own`, if it begins inside the pass.
    """

    def __init__(
        self, generators: Generators, order: States | None, own: range, is_private: bool = False, most_passed: int = 0
    ):
        self.order = order
        self.own = own
        self.calls = 0
        self.journal: list[Note] = []
        self.passed: list[Any] = []
        self._passed_numbers = range(own.start % own.step, own.start, own.step)[:most_passed]
        self._generators = generators
        self._is_private = is_private
        self._iterator: Iterator[Any] = iter(())
        self._left: States = {}
        """Each generator as this pass has left it."""
        self._values: dict[int, Any] = {}
        self._has_ended = False

    def start(self, create: Callable[[], Iterator[Any]]) -> None:
        """Calls a function that starts the epoch, and returns its iterator."""
        with self._ordering():
            self._iterator = create()
        self._left = self._generators.read()

    def repeat(self, calls: int, journal: Sequence[Note]) -> None:
        """Brings a pass that has just started to the place of an earlier one. That changes the generators."""
        notes: dict[int, States] = collections.defaultdict(dict)
        for note in journal:
            notes[note.call][note.path] = note.state
        while self.calls < calls and not self._has_ended:
            self._generators.write(notes.get(self.calls, {}))
            self._advance()
            if self.calls % _CALLS_PER_REPORT == 0:
                progress.report()

    def has(self, number: int) -> bool:
        """Runs the iterator up to a value. Returns False if the pass ends before that."""
        if number >= self.own.stop:
            return False
        while self.calls <= number and not self._has_ended:
            self._advance()
        return number < self.calls - self._has_ended

    def take(self, number: int) -> Any:
        """Returns one of the shard's own values, for which `has` has returned True."""
        return self._values.pop(number)

    def close(self) -> None:
        """Lets the iterator end its processes."""
        self._iterator = iter(())
        self._values.clear()

    def _advance(self) -> None:
        with self._calling():
            value = next(self._iterator, _END)
        if value is _END:
            self._has_ended = True
        elif self.calls in self.own:
            self._values[self.calls] = value
        elif self.calls in self._passed_numbers:
            self.passed.append(value)
        self.calls += 1

    def _calling(self) -> contextlib.AbstractContextManager[None]:
        """Reading and writing all generators takes as long as a tiny step."""
        if self.order is None:
            return NOTHING if self._is_private else self._noting()
        return NOTHING if self._is_private and self.calls > 0 else self._ordering()

    @contextlib.contextmanager
    def _ordering(self) -> Iterator[None]:
        if self.order is None:
            yield
            return
        with self._generators.preserving():
            self._generators.write(self.order)
            yield
            self.order = self._generators.read()

    @contextlib.contextmanager
    def _noting(self) -> Iterator[None]:
        before = self._generators.read()
        yield
        for path, state in self._generators.read().items():
            if state != before[path]:
                if before[path] != self._left[path]:
                    self._note(Note(self.calls, path, before[path]))
                self._left[path] = state

    def _note(self, note: Note) -> None:
        self.journal.append(note)
        if len(self.journal) == _LONG_JOURNAL:
            user_warnings.add(
                f"draws from the generator {note.path} both in its steps and while it reads its data, so its "
                "checkpoints grow by 5 KB with each step of an epoch. To avoid that, give the data a generator of "
                "their own"
            )
