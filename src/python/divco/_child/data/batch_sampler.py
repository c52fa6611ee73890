"""Numbers the batches of a user's `batch_sampler`, through all its epochs.

The sampler runs in a process of its own or as a copy, always from its start. So a batch depends only on the seed and
its number, whatever the sampler remembers, and no checkpoint has to hold that.
"""

import bisect
import dataclasses
import functools
import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from divco._child.data import epochs, rank_samplers
from divco._child.data.loaders import Loaders
from divco._child.process.device import Device
from divco._child.training.seeds import Generators
from divco._core import messages, progress
from divco._core.errors import RowError, StepError, format_traceback, summarize
from divco.data import Data

_MOST_BATCH_ROWS = 1 << 16
_PAGE_BATCHES = 64
_PAGE_ROWS = 8192
_KEPT_PAGES = 128
_PAGES_PER_REPORT = 64
_HOST = Device("cpu")


@dataclasses.dataclass(frozen=True)
class Page:
    """Consecutive batches of one epoch, each with the indexes of its rows."""

    epoch: int
    batches: list[list[Any]]
    ends_epoch: bool


@dataclasses.dataclass(frozen=True)
class PageRequest:
    number: int

    def __str__(self) -> str:
        return "the batches of batch_sampler"


@dataclasses.dataclass(frozen=True)
class EpochPlan:
    """The numbers from which `epochs=` has computed the steps. `batches` is the `len(loader)` of each rank."""

    epochs: int
    batches: int
    ranks: int

    def check(self, page: Page, count: int) -> None:
        """Raises StepError unless a page fits, with which its epoch has `count` batches of all ranks."""
        found = count // self.ranks
        fits = found == self.batches if page.ends_epoch else found < self.batches
        if not fits and page.epoch < self.epochs:
            raise refuse_epoch(page.epoch, self.batches, found if page.ends_epoch else None)


def refuse_epoch(epoch: int, expected: int, found: int | None) -> StepError:
    """Returns the error for a pass that doesn't have `len(loader)` batches. `found` is None if it hasn't ended."""
    return StepError(
        f"epochs: expected len(loader) = {expected} batches in each epoch, found {found or 'more'} in epoch {epoch}. "
        "Let each pass end after len(loader) batches. Or give steps= instead of epochs=; the parameters epoch and "
        "is_last_batch then follow the ends of the passes, and an endless one has none"
    )


class Pages:
    """Runs the sampler in the process that calls `read`. It only moves forward.

    Args:
        enter_epoch: Brings the Dataset to an epoch, because the sampler may look at it.
    """

    def __init__(self, data: Data, seed: int, generators: Generators, enter_epoch: Callable[[int], None]):
        self._data = data
        self._seed = seed
        self._generators = generators
        self._enter_epoch = enter_epoch
        shared = [*epochs.list_parts(data.train), *generators.by_path.values()]
        self._samplers = rank_samplers.copy_for_ranks(data.batch_sampler, shared)
        self._coming = (page for epoch in itertools.count() for page in self._list_epoch(epoch))
        self._number = -1
        self._latest: Page | StepError = Page(0, [], ends_epoch=False)

    def read(self, request: PageRequest) -> Page:
        while self._number < request.number and isinstance(self._latest, Page):
            self._number += 1
            try:
                self._latest = next(self._coming)
            except StepError as error:
                self._latest = error
            except Exception as error:
                self._latest = RowError(
                    f"batch_sampler has failed with {summarize(error)}\n{format_traceback(error)}", error
                )
        if isinstance(self._latest, StepError):
            raise self._latest
        return self._latest

    def start_epoch(self, epoch: int) -> Iterator[list[Any]]:
        """Returns the batches of the next epoch. If the sampler knows its rank, the ranks take turns."""
        seed = functools.partial(self._generators.seed, self._seed, "batch_sampler", epoch)
        self._enter_epoch(epoch)
        for sampler in self._samplers:
            seed()
            epochs.set_epoch(epochs.find_followers(sampler, besides=self._data.train), epoch)
        batches = self._samplers[0] if len(self._samplers) == 1 else rank_samplers.interleave(self._samplers, seed)
        return map(_check_batch, batches)

    def _list_epoch(self, epoch: int) -> Iterator[Page]:
        batches: list[list[Any]] = []
        rows = 0
        for batch in self.start_epoch(epoch):
            if len(batches) == _PAGE_BATCHES or rows >= _PAGE_ROWS:
                yield Page(epoch, batches, ends_epoch=False)
                batches = []
                rows = 0
            batches.append(batch)
            rows += len(batch)
        if not batches:
            advice = "let its __iter__ start anew each time, which a generator can't" if epoch else "check its sizes"
            raise StepError(f"batch_sampler: expected at least one batch in epoch {epoch}, found none; {advice}")
        yield Page(epoch, batches, ends_epoch=True)


class SampledBatches:
    """The batches of one trial.

    Args:
        may_fork: False to call `read_page` in this process, so that it must also give earlier pages.
        plan: None if the trial's length isn't given in epochs.
    """

    def __init__(self, read_page: Callable[[PageRequest], Page], may_fork: bool, plan: EpochPlan | None):
        self._plan = plan
        self._process = Loaders(read_page, int(may_fork), find_position=lambda request: request.number)
        self._kept: dict[int, Page] = {}
        self._starts = [0]
        """The number of the first batch of each page so far, and of the next page."""
        self._epoch_ends: list[int] = []

    def get(self, number: int) -> messages.DatasetBatch:
        """Returns a batch. Each row has a draw of its own, because a sampler may repeat a row within an epoch."""
        self._reach(number + 1)
        page_number = bisect.bisect_right(self._starts, number) - 1
        page = self._read(page_number)
        indexes = page.batches[number - self._starts[page_number]]
        draws = [number * _MOST_BATCH_ROWS + position for position in range(len(indexes))]
        return {"indexes": indexes, "draws": draws, "epoch": page.epoch}

    def count_epochs(self, batches: int) -> int:
        """Returns the number of epochs that are complete after so many batches."""
        self._reach(batches)
        return bisect.bisect_right(self._epoch_ends, batches)

    def close(self) -> None:
        self._process.close()

    def _reach(self, batches: int) -> None:
        while self._starts[-1] < batches:
            page = self._read(len(self._starts) - 1)
            end = self._starts[-1] + len(page.batches)
            if self._plan:
                self._plan.check(page, end - page.epoch * self._plan.batches * self._plan.ranks)
            self._starts.append(end)
            if page.ends_epoch:
                self._epoch_ends.append(self._starts[-1])

            # A new child runs the sampler from its start, and must not seem to hang meanwhile.
            if len(self._starts) % _PAGES_PER_REPORT == 0:
                progress.report()

    def _read(self, number: int) -> Page:
        if number not in self._kept:
            if len(self._kept) == _KEPT_PAGES:
                del self._kept[next(iter(self._kept))]
            request = PageRequest(number)
            try:
                self._kept[number] = self._process.get(request, _HOST)
            finally:
                self._process.forget(request)
        return self._kept[number]


def to_index(given: Any) -> Any:
    """Returns a row's index in the form that it also has after its way through JSON."""
    if type(given) in (int, str, float, bool, type(None)):
        return given
    if type(given) in (tuple, list):
        return tuple(map(to_index, given))
    if getattr(given, "ndim", None) == 0:  # a number of NumPy or PyTorch
        return to_index(given.item())
    raise StepError(
        f"batch_sampler: expected an example's index, found the {type(given).__name__} {given!r:.60}; "
        "yield lists of numbers, of strings, or of plain tuples of these"
    )


def _check_batch(given: Any) -> list[Any]:
    """Returns the indexes of a batch that a sampler has yielded."""
    batch = given.tolist() if hasattr(given, "tolist") else given
    if not isinstance(batch, Iterable) or isinstance(batch, str):
        raise StepError(
            f"batch_sampler: expected a list of indexes for each batch, found {given!r:.60}; "
            "wrap a sampler of single examples, as in BatchSampler(sampler, 8, drop_last=True)"
        )
    indexes = list(map(to_index, itertools.islice(batch, _MOST_BATCH_ROWS + 1)))
    if not 0 < len(indexes) <= _MOST_BATCH_ROWS:
        found = "more; split it" if indexes else "none; leave it out"
        raise StepError(f"batch_sampler: expected 1 to {_MOST_BATCH_ROWS} examples in a batch, found {found}")
    return indexes
