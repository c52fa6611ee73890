"""The settings that an iteration may change beside its steps: those in `param_groups`, and the schedulers' state."""

import copy
import dataclasses
import json
from typing import Any

from torch import Tensor

from divco._child.training.optimizers import Entry
from divco._child.training.state.object_graph import ABSENT

Changes = dict[tuple[int, str], object]
"""New values, by the position of their group or scheduler, and their key there."""

_CONTAINERS = (list, dict)


@dataclasses.dataclass
class _Filled:
    """A tensor with the number that it had. Schedulers change such a rate in place, and torchao has no other."""

    tensor: Tensor
    number: float


def is_followed(value: object) -> bool:
    """Returns True for a tensor whose changes in place are noted. Reading it doesn't wait for a GPU."""
    return type(value) is Tensor and value.is_cpu and value.numel() == 1 and not value.requires_grad


class OptimizerSettings:
    """Notes what a shard changes, undoes it for the next shard, and repeats it around the real steps."""

    def __init__(self, entries: list[Entry]):
        self._tables = [group for entry in entries for group in entry.optimizer.param_groups]
        self._tables += [vars(scheduler) for entry in entries for scheduler in entry.schedulers]
        self._first = self._latest = self._read()

    def take_changes(self) -> Changes:
        """Returns the changes since the last call."""
        old = self._latest
        self._latest = self._read()
        return _subtract(old, self._latest)

    def undo(self) -> None:
        self.write(_subtract(self._read(), self._first))

    def write(self, changes: Changes) -> None:
        for (position, key), value in changes.items():
            if value is ABSENT:
                del self._tables[position][key]
            elif isinstance(value, _Filled):
                self._tables[position][key] = value.tensor.fill_(value.number)
            else:
                self._tables[position][key] = value

    def _read(self) -> Changes:
        return {
            (position, key): _copy(value)
            for position, table in enumerate(self._tables)
            for key, value in table.items()
            if key != "params"
        }


def describe(changes: Changes) -> str:
    """Returns a string that's equal for equal changes in all processes."""

    def convert(value: Any) -> object:
        if isinstance(value, _Filled):
            return value.number
        return value.tolist() if hasattr(value, "tolist") else type(value).__name__

    return json.dumps(sorted(changes.items()), default=convert, skipkeys=True)


def _copy(value: Any) -> object:
    if is_followed(value):
        return _Filled(value, value.item())
    return copy.copy(value) if isinstance(value, _CONTAINERS) else value


def _subtract(old: Changes, new: Changes) -> Changes:
    return {key: new.get(key, ABSENT) for key in old | new if not _is_same(old.get(key, ABSENT), new.get(key, ABSENT))}


def _is_same(old: Any, new: Any) -> bool:
    if old is new or type(old) is not type(new):
        return old is new
    if isinstance(old, _Filled):
        return old.tensor is new.tensor and old.number == new.number
    if isinstance(old, dict):
        return _is_same(list(old.items()), list(new.items()))
    if isinstance(old, (list, tuple)):
        return len(old) == len(new) and all(map(_is_same, old, new))
    return isinstance(old, (int, float, str)) and old == new
