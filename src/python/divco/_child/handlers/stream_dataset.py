"""Answers the messages of DatasetRole.cs if the training reads a stream."""

import collections
import itertools
import time
from collections.abc import Iterator, Sequence
from typing import Any

import torch

from divco._child.data import whole_batches
from divco._child.data.rows import Rows
from divco._child.data.stream_batches import StreamBatches
from divco._child.handlers.dataset import OwnDataset
from divco._child.process.device import Device
from divco._core import messages
from divco._core.row_names import find_batch_names

_MOST_SKIPPED = 1000
"""The names in another shard's batch aren't worth reading more batches than these."""


class StreamDataset(OwnDataset):
    """The batches of a stream. Checks get the kept examples in `rows`.

    Nobody knows a batch's size before it's read. So the server gets the usual number of indexes for each batch, and
    each index stands for the rows at its place, counted in a circle.
    """

    def __init__(self, rows: Rows, seed: int, device: Device, batches: StreamBatches):
        self.rows = rows
        self.seed = seed
        self.device = device
        self.sampler = None
        self.batches = batches
        self._size = batches.layout.batch_rows

    def list_batches(self, *, first: int, count: int) -> list[messages.DatasetBatch]:
        size = self._size
        starts = range(first * size, (first + count) * size, size)
        return [{"indexes": list(range(start, start + size)), "draws": [0] * size, "epoch": 0} for start in starts]

    def write_batches(self, *, file: int, batches: list[messages.DatasetBatch]) -> list[str]:
        read = [self.read(batch) for batch in batches]
        with open(file, "wb", closefd=False) as stream:
            torch.save(read, stream)
        return [name for batch, named in zip(batches, read) for name in _name_rows(self._find_number(batch), named)]

    def name_rows(self, *, batches: list[messages.DatasetBatch], seconds: float) -> list[str]:
        end = time.monotonic() + seconds
        return [name for batch in batches for name in self._name_indexes(batch, may_read=time.monotonic() < end)]

    def read(self, batch: messages.DatasetBatch) -> dict[str, Any]:
        """Waits for a batch, and returns a copy on the device. The search for a NaN asks for only some of its rows."""
        named = self.batches.read(self._find_number(batch), self.device)
        is_whole = batch["indexes"] == list(range(batch["indexes"][0], batch["indexes"][0] + self._size))
        if not is_whole and (count := whole_batches.count_rows(named)):
            places = [place for index in batch["indexes"] for place in self._list_places(index, count)]
            named = whole_batches.select_rows(named, places)
        return named

    def read_in_order(self, batches: Iterator[messages.DatasetBatch], ahead: int) -> Iterator[dict[str, Any]]:
        numbers = map(self._find_number, batches)
        coming = collections.deque(itertools.islice(numbers, ahead))
        while coming:
            coming.extend(itertools.islice(numbers, 1))
            self.batches.plan(coming)
            yield self.batches.read(coming.popleft(), self.device)

    def audit(self, batch: messages.DatasetBatch) -> None:
        self.batches.audit(self._find_number(batch))

    def forget(self, batch: messages.DatasetBatch) -> None:
        """Keeps the batch, because reading it again could take long."""

    def count_epochs(self, batches: int) -> int:
        return self.batches.count_epochs(batches)

    def _find_number(self, batch: messages.DatasetBatch) -> int:
        return int(batch["indexes"][0]) // self._size

    def _list_places(self, index: int, count: int) -> range:
        return range(index % self._size % count, count, self._size)

    def _name_indexes(self, batch: messages.DatasetBatch, may_read: bool) -> list[str]:
        number = self._find_number(batch)
        if not may_read or self.batches.count_skipped(number) > _MOST_SKIPPED:
            return [_describe(number, index % self._size, None) for index in batch["indexes"]]
        names = _name_rows(number, self.batches.read(number, Device("cpu")))
        places = (self._list_places(index, len(names)) for index in batch["indexes"])
        return [" or ".join(names[place] for place in own) for own in places]


def _name_rows(number: int, named: dict[str, Any]) -> list[str]:
    """Returns a text such as "row 3 of batch 17 (cat/7)" for each row, or only one for a batch that shows no rows."""
    count = whole_batches.count_rows(named)
    if count is None:
        return [f"batch {number}"]
    keys = {"name": named["__key__"]} if "__key__" in named else named  # WebDataset's name for an example
    names: Sequence[str | None] = find_batch_names(keys, count) or [None] * count
    return [_describe(number, place, name) for place, name in enumerate(names)]


def _describe(number: int, place: int, name: str | None) -> str:
    text = f"example {place} of batch {number}"
    return f"{text} ({name})" if name else text
