"""Warns of `len(loader)` where it isn't the number of steps in an epoch, because a step takes several batches."""

import contextlib
import sys
from collections.abc import Iterator
from typing import Any
from unittest import mock

from torch.utils.data import DataLoader

from divco._core.errors import PRIVATE_FILES


class LengthCalls:
    """The calls of `len` on DataLoaders. Only later does a step show which loader has its training data."""

    def __init__(self) -> None:
        self._calls: dict[int, tuple[object, int, str]] = {}

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        count = DataLoader.__len__

        def count_and_note(loader: DataLoader[Any]) -> int:
            length = count(loader)
            caller = sys._getframe(1)
            if not caller.f_code.co_filename.startswith(PRIVATE_FILES):
                place = f"{caller.f_code.co_filename}:{caller.f_lineno}"
                self._calls.setdefault(id(loader), (loader, length, place))
            return length

        with mock.patch.object(DataLoader, "__len__", count_and_note):
            yield

    def list_warnings(self, trained: list[DataLoader[Any]], batches: int) -> list[str]:
        """Returns a warning if the code has called it on one of the training's loaders, and a step takes `batches`."""
        calls = [self._calls[id(loader)] for loader in trained if id(loader) in self._calls]
        if not calls or batches <= 1:
            return []
        _, length, place = calls[0]
        return [
            f"len(loader) at {place} is {length}, but each step takes {batches} of those batches, so an epoch has "
            f"{length / batches:g} steps. Check that your code allows for that: a schedule for the whole training "
            f"has math.ceil(epochs * len(loader) / {batches}) steps. "
            "With a DistributedSampler, len(loader) is the number of steps, as under torchrun"
        ]
