"""Calls `set_epoch` of a loader, a sampler or a Dataset, as a training loop does before each epoch."""

from collections.abc import Iterable
from typing import Any

from divco._core.errors import RowError, format_traceback, summarize
from divco._state import objects


def set_epoch(followers: Iterable[Any], epoch: int) -> None:
    for follower in followers:
        try:
            follower.set_epoch(epoch)
        except Exception as error:
            call = f"{type(follower).__name__}.set_epoch({epoch})"
            raise RowError(f"{call} has failed with {summarize(error)}\n{format_traceback(error)}", error) from None


def find_followers(loader: Any) -> list[Any]:
    """Returns the outermost parts that have `set_epoch`. Wrappers such as DataLoader and Subset don't pass it on."""
    seen = set()
    followers = []
    parts = [loader]
    for part in parts:
        if id(part) not in seen:
            seen.add(id(part))
            if objects.has_set_epoch(part):
                followers.append(part)
            else:
                parts.extend(objects.list_wrapped(part))
    return followers
