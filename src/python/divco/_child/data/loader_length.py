"""Warns of `len(loader)` where it isn't the number of steps in an epoch, because a step takes several batches."""

import contextlib
import sys
from collections.abc import Iterator
from typing import Any
from unittest import mock

from torch.utils.data import DataLoader

from divco._child.data.rank_samplers import count_ranks
from divco._core.errors import PRIVATE_FILES


class LengthCalls:
    """The calls of `len` on DataLoaders. Only later does a step show which loader has its training data.

    Attributes:
        trained: The `batch_sampler` of that loader. None if the step has none.
    """

    def __init__(self) -> None:
        self.trained: object = None
        self._calls: dict[int, tuple[object, int, str]] = {}

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        count = DataLoader.__len__

        def count_and_note(loader: DataLoader[Any]) -> int:
            length = count(loader)
            caller = sys._getframe(1)
            if loader.batch_sampler is not None and not caller.f_code.co_filename.startswith(PRIVATE_FILES):
                place = f"{caller.f_code.co_filename}:{caller.f_lineno}"
                self._calls.setdefault(id(loader.batch_sampler), (loader.batch_sampler, length, place))
            return length

        with mock.patch.object(DataLoader, "__len__", count_and_note):
            yield

    def list_warnings(self, shards: int) -> list[str]:
        if id(self.trained) not in self._calls:
            return []
        _, length, place = self._calls[id(self.trained)]
        batches = shards // count_ranks(self.trained)
        if batches <= 1:
            return []
        return [
            f"len(loader) at {place} is {length}, but each step takes {batches} of those batches, so an epoch has "
            f"{length / batches:g} steps. Check that your code allows for that: a schedule for the whole training "
            f"has math.ceil(epochs * len(loader) / {batches}) steps. "
            "With a DistributedSampler, len(loader) is the number of steps, as under torchrun"
        ]
