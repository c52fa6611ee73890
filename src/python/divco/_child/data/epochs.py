"""Calls `set_epoch` of Datasets and samplers as a training loop does: once for each epoch, and in their order."""

from collections.abc import Iterable
from typing import Any

from torch.utils.data import Dataset, Sampler

from divco._child.training.seeds import Generators
from divco._core.errors import RowError, format_traceback, summarize


class Epochs:
    """The epoch of some Datasets in this process. It only moves forward, because `set_epoch` may change anything.

    Attributes:
        followers: The objects whose `set_epoch` gets called.
    """

    def __init__(self, followers: list[Any], generators: Generators):
        self.followers = followers
        self._generators = generators
        self._next = 0

    def advance(self, epoch: int) -> None:
        """Starts all epochs up to this one. As in `load_data`, all trials get the same random numbers."""
        while self.followers and self._next <= epoch:
            self.start(self._next)
            self._next += 1

    def start(self, epoch: int) -> None:
        """Calls `set_epoch` for this epoch alone."""
        self._generators.seed("epoch", epoch)
        set_epoch(self.followers, epoch)


def set_epoch(followers: Iterable[Any], epoch: int) -> None:
    for follower in followers:
        try:
            follower.set_epoch(epoch)
        except Exception as error:
            call = f"{type(follower).__name__}.set_epoch({epoch})"
            raise RowError(f"{call} has failed with {summarize(error)}\n{format_traceback(error)}", error) from None


def find_followers(root: Any, besides: Any = None) -> list[Any]:
    """Returns the outermost parts that have `set_epoch`. Wrappers such as Subset and BatchSampler don't pass it on.

    Args:
        besides: Leaves out the parts of this Dataset.
    """
    seen = set(map(id, list_parts(besides)))
    followers = []
    parts = [root]
    for part in parts:
        if id(part) not in seen:
            seen.add(id(part))
            if _follows(part):
                followers.append(part)
            else:
                parts.extend(_list_wrapped(part))
    return followers


def list_parts(root: Any) -> list[Any]:
    """Returns a Dataset or a sampler, and all others within it."""
    parts = {id(root): root}
    waiting = [root]
    while waiting:
        new = {id(part): part for part in _list_wrapped(waiting.pop()) if id(part) not in parts}
        parts.update(new)
        waiting.extend(new.values())
    return list(parts.values())


def _list_wrapped(wrapper: Any) -> list[Any]:
    wrapped = []
    for name, value in getattr(wrapper, "__dict__", {}).items():
        if isinstance(value, (dict, list, tuple)):
            members = value.values() if isinstance(value, dict) else value

            # Other lists may have millions of entries.
            if name == "datasets" or _is_part(next(iter(members), None)):
                wrapped += [member for member in members if _is_part(member)]
        elif _is_part(value):
            wrapped.append(value)
    return wrapped


def _is_part(value: Any) -> bool:
    gives_values = hasattr(type(value), "__getitem__") or hasattr(type(value), "__iter__")
    return isinstance(value, (Dataset, Sampler)) or (gives_values and _follows(value))


def _follows(value: Any) -> bool:
    return callable(getattr(type(value), "set_epoch", None))
