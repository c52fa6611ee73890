"""Reads the rows that go into a pack, and collects those that can't be used."""

import contextlib
import dataclasses
import itertools
import sys
from collections.abc import Iterable, Mapping, Sized

from divco._core.errors import summarize
from divco._core.row_names import find_listed_name

_MOST_LISTED = 1000


@dataclasses.dataclass(frozen=True)
class Unreadable:
    """Takes the place of a row for which the Dataset has raised an error."""

    error: Exception


class Rows:
    """One pass over a `Dataset` or an iterable. It yields `Unreadable` for a row that the Dataset can't read."""

    def __init__(self, source):
        if isinstance(source, (Mapping, str)) or not (isinstance(source, Iterable) or hasattr(source, "__getitem__")):
            raise ValueError(f"expected a Dataset or an iterable of rows, found a {type(source).__name__}")
        loaders = sys.modules.get("torch.utils.data")
        if loaders and isinstance(source, loaders.DataLoader) and source.batch_sampler is not None:
            raise ValueError("this DataLoader gives batches, not rows; pass its dataset, or set batch_size=None")
        count = len(source) if isinstance(source, Sized) else None

        # Many a Dataset never raises IndexError, so a plain loop over it wouldn't end.
        self._source = source
        self._is_indexed = count is not None and not isinstance(source, Iterable)
        self._rest = map(self._read, range(count)) if self._is_indexed else iter(source)
        self._unreadable = []
        self._first = []
        for row in self._rest:
            if not isinstance(row, Unreadable):
                self._first.append(row)
                break
            self._unreadable.append(row)

    def __iter__(self):
        return itertools.chain(self._unreadable, self._first, self._rest)

    def have_names(self):
        """Returns true if the rows have several tensors or named ones, and aren't just arrays."""
        return any(isinstance(row, Mapping) or _is_tuple(row) for row in self._first)

    def find_name(self, number):
        """Returns a row's name if the Dataset lists its files. Otherwise None."""
        return find_listed_name(self._source, number) if self._is_indexed else None

    def _read(self, number):
        try:
            return self._source[number]
        except Exception as error:
            return Unreadable(error)


class BadRows:
    """The errors of all rows that can't be used, so that the user can mend them at once."""

    def __init__(self):
        self._errors = []
        self._count = 0

    @contextlib.contextmanager
    def collect(self):
        """Ends the block at a ValueError, and keeps that."""
        try:
            yield
        except ValueError as error:
            self._count += 1
            if self._count <= _MOST_LISTED:
                self._errors.append(error)

    def raise_if_any(self):
        if self._count == 1:
            raise self._errors[0]
        if self._count > 1:
            lines = [f"{self._count} rows can't be used:", *map(str, self._errors)]
            if self._count > _MOST_LISTED:
                lines.append(f"and {self._count - _MOST_LISTED} more")
            raise ValueError("\n".join(lines)) from self._errors[0].__cause__


def check_readable(place, row):
    """Raises ValueError if a row is `Unreadable`."""
    if isinstance(row, Unreadable):
        raise ValueError(f"{place} can't be read: {summarize(row.error)}") from row.error


def _is_tuple(row):
    """A DataLoader turns tuples into lists of tensors. Other lists are arrays."""
    return isinstance(row, tuple) or (isinstance(row, list) and any(hasattr(value, "detach") for value in row))
