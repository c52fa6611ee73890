"""Answers the messages about a step's own Dataset: see DatasetRole.cs."""

import collections
import dataclasses
import itertools
import math
import time
from collections.abc import Iterator
from typing import Any

import torch

from divco._child.data.batch_sampler import EpochPlan, to_index
from divco._child.data.rows import Request, Rows
from divco._child.process.device import Device
from divco._core import messages
from divco._core.errors import require


@dataclasses.dataclass
class OwnDataset(messages.DatasetRole):
    """The rows of a Dataset, with the random transforms of a trial's seed."""

    rows: Rows
    seed: int
    device: Device
    epoch_plan: EpochPlan | None = None

    def __post_init__(self) -> None:
        self.sampler = self.rows.open_sampler(self.seed, self.epoch_plan)

    def list_batches(self, *, first: int, count: int) -> list[messages.DatasetBatch]:
        assert self.sampler is not None, "the data have no batch_sampler"
        return [self.sampler.get(number) for number in range(first, first + count)]

    def write_batches(self, *, file: int, batches: list[messages.DatasetBatch]) -> list[str]:
        with open(file, "wb", closefd=False) as stream:
            torch.save([self.read(batch) for batch in batches], stream)
        return self.name_rows(batches=batches, seconds=math.inf)

    def name_rows(self, *, batches: list[messages.DatasetBatch], seconds: float) -> list[str]:
        end = time.monotonic() + seconds
        requests = map(self.to_request, batches)
        return [name for request in requests for name in self.rows.name(request, may_read=time.monotonic() < end)]

    def read(self, batch: messages.DatasetBatch) -> dict[str, Any]:
        """Waits for a batch, and returns a copy on the device."""
        return self.rows.loaders.get(self.to_request(batch), self.device)

    def read_in_order(self, batches: Iterator[messages.DatasetBatch], ahead: int) -> Iterator[dict[str, Any]]:
        """Yields what `read` returns for each batch. The loaders read `ahead` further ones meanwhile."""
        loaders = self.rows.loaders
        requests = map(self.to_request, batches)
        coming = collections.deque(itertools.islice(requests, ahead))
        loaders.plan(coming)
        while coming:
            if following := next(requests, None):
                coming.append(following)
                loaders.extend_plan(following)
            request = coming.popleft()
            yield loaders.get_once(request, self.device)
            loaders.forget(request)

    def audit(self, batch: messages.DatasetBatch) -> None:
        self.rows.audit(self.to_request(batch))

    def forget(self, batch: messages.DatasetBatch) -> None:
        self.rows.loaders.forget(self.to_request(batch))

    def count_epochs(self, batches: int) -> int:
        """Returns the number of the sampler's epochs that are complete after so many batches."""
        return require(self.sampler, after="open").count_epochs(batches)

    def to_request(self, batch: messages.DatasetBatch) -> Request:
        indexes = batch["indexes"]
        has_only_numbers = set(map(type, indexes)) == {int}
        rows = zip(indexes if has_only_numbers else map(to_index, indexes), batch["draws"])
        return Request(tuple(rows), self.seed, epoch=batch["epoch"], is_trained=True)
