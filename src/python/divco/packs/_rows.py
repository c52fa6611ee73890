"""Reads the rows that go into a pack, and collects those that can't be used."""

import contextlib
import dataclasses
import itertools
import sys
from collections.abc import Iterable, Iterator, Mapping, Sized
from typing import Protocol

from divco._core.errors import summarize
from divco._core.row_names import find_listed_name

_MOST_LISTED = 1000


class Indexed(Protocol):
    """A source of rows by their numbers, such as a Dataset."""

    def __getitem__(self, number: int, /) -> object: ...


@dataclasses.dataclass(frozen=True)
class Unreadable:
    """Takes the place of a row for which the Dataset has raised an error."""

    error: Exception


class Rows:
    """One pass over a `Dataset` or an iterable. It yields `Unreadable` for a row that the Dataset can't read."""

    def __init__(self, source: Iterable[object] | Indexed) -> None:
        if isinstance(source, (Mapping, str)) or not (isinstance(source, Iterable) or hasattr(source, "__getitem__")):
            raise ValueError(f"expected a Dataset or an iterable of rows, found a {type(source).__name__}")
        loaders = sys.modules.get("torch.utils.data")
        if loaders and isinstance(source, loaders.DataLoader) and source.batch_sampler is not None:
            raise ValueError("this DataLoader gives batches, not rows; pass its dataset, or set batch_size=None")

        # Many a Dataset never raises IndexError, so a plain loop over it wouldn't end.
        self._indexed: Indexed | None = None
        self._rest: Iterator[object]
        if isinstance(source, Iterable) or not isinstance(source, Sized):
            self._rest = iter(source)
        else:
            self._indexed = source
            self._rest = (_read(source, number) for number in range(len(source)))
        self._unreadable = []
        self._first = []
        for row in self._rest:
            if not isinstance(row, Unreadable):
                self._first.append(row)
                break
            self._unreadable.append(row)

    def __iter__(self) -> Iterator[object]:
        return itertools.chain(self._unreadable, self._first, self._rest)

    def have_names(self) -> bool:
        """Returns true if the rows have several tensors or named ones, and aren't just arrays."""
        return any(isinstance(row, Mapping) or _is_tuple(row) for row in self._first)

    def find_name(self, number: int) -> str | None:
        """Returns a row's name if the Dataset lists its files. Otherwise None."""
        return None if self._indexed is None else find_listed_name(self._indexed, number)


def _read(dataset: Indexed, number: int) -> object:
    try:
        return dataset[number]
    except Exception as error:
        return Unreadable(error)


class BadRows:
    """The errors of all rows that can't be used, so that the user can mend them at once."""

    def __init__(self) -> None:
        self._errors: list[ValueError] = []
        self._count = 0

    @contextlib.contextmanager
    def collect(self) -> Iterator[None]:
        """Ends the block at a ValueError, and keeps that."""
        try:
            yield
        except ValueError as error:
            self._count += 1
            if self._count <= _MOST_LISTED:
                self._errors.append(error)

    def raise_if_any(self) -> None:
        if self._count == 1:
            raise self._errors[0]
        if self._count > 1:
            lines = [f"{self._count} rows can't be used:", *map(str, self._errors)]
            if self._count > _MOST_LISTED:
                lines.append(f"and {self._count - _MOST_LISTED} more")
            raise ValueError("\n".join(lines)) from self._errors[0].__cause__


def check_readable(place: str, row: object) -> None:
    """Raises ValueError if a row is `Unreadable`."""
    if isinstance(row, Unreadable):
        raise ValueError(f"{place} can't be read: {summarize(row.error)}") from row.error


def _is_tuple(row: object) -> bool:
    """A DataLoader turns tuples into lists of tensors. Other lists are arrays."""
    return isinstance(row, tuple) or (isinstance(row, list) and any(hasattr(value, "detach") for value in row))
