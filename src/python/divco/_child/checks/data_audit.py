"""Tests that a new process would find the same batch: it ends the running epoch, and starts it again at its place."""

import contextlib
from collections.abc import Sequence
from typing import Any

from divco._child.data.batch_values import checksum_batch, copy_batch
from divco._child.data.feed import Feed
from divco._child.data.names import name_examples
from divco._child.data.planning import refuse_unrepeatable
from divco._core.batch import drop_form, name_values
from divco._core.errors import StepError, format_names

_REPEATED_STEPS = (2, 64)
"""A stream reads all earlier batches of its epoch again, so only early steps get a test."""


def find_difference(feed: Feed, step: int) -> StepError | None:
    """Returns the error for data that give another batch after a restart. None if they don't, or no test is due."""
    if not _is_due(feed, step):
        return None
    item = feed.peek(step).item
    first = drop_form(name_values(copy_batch(item.batch)))
    feed.close()
    with feed.objects.keeping_caches():
        second = drop_form(name_values(feed.peek(step).item.batch))
    keys = [key for key in first | second if checksum_batch(first.get(key)) != checksum_batch(second.get(key))]
    if not keys:
        return None
    if not feed.source.is_indexed or checksum_batch(item.indexes) != checksum_batch(feed.peek(step).item.indexes):
        return refuse_unrepeatable(feed.source, f"batch {item.number} of epoch {item.epoch}")

    names = name_examples(feed.source, item, number=0)
    places = _list_differing(first.get(keys[0]), second.get(keys[0]), len(names))
    return StepError(
        f"in epoch {item.epoch}, a new process would read other values of {format_names(map(str, keys))} for "
        f"{format_names(names[place] for place in places)} of the Dataset, so the weights would depend on failures. "
        "An example must depend only on its index, on set_epoch, and on global generators or those that the Dataset "
        "holds: not on earlier examples, on a shared connection, or on files that change. Cache examples only before "
        "their random transforms. Or set exact: false"
    )


def _is_due(feed: Feed, step: int) -> bool:
    """A restart needs new DataLoader workers, so it only follows steps 2, 4, 8 and so on, and the first epoch."""
    is_cheap = feed.source.is_indexed or step in _REPEATED_STEPS
    return (step > 1 and step.bit_count() == 1 and is_cheap) or step == feed.plan.epoch_steps


def _list_differing(first: Any, second: Any, count: int) -> Sequence[int]:
    """Returns the places at which two values of a batch differ. All, unless they have an entry for each example."""
    with contextlib.suppress(TypeError, LookupError):
        if len(first) == len(second) == count:
            return [row for row in range(count) if checksum_batch(first[row]) != checksum_batch(second[row])]
    return range(count)
