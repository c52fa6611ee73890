"""Joins what the shards have logged in a validation, because divco has given each of them only a part of its examples.

That only changes the trial's metrics. The module and its callbacks see the values that they would see under DDP.
"""

import contextlib
import dataclasses
from collections.abc import Iterator
from typing import Any
from unittest import mock

from torch import distributed


@dataclasses.dataclass(frozen=True)
class _Part:
    """One shard's value of a metric.

    Attributes:
        reduction: The name of the `reduce_fx` of `self.log`.
        weight: For a mean, the number of examples that it covers.
    """

    reduction: str
    value: float
    weight: float


@contextlib.contextmanager
def joining(trainer: Any) -> Iterator[dict[str, float]]:
    """Surrounds a validation. Yields a dictionary that afterwards has the metrics that Lightning hasn't synced."""
    joined: dict[str, float] = {}
    if trainer.world_size == 1:
        yield joined
        return

    connector = trainer._logger_connector
    reset = connector.reset_results
    own: dict[str, _Part] = {}

    def read_and_reset() -> None:
        own.update(_read_unsynced(trainer._results))
        reset()

    with mock.patch.object(connector, "reset_results", read_and_reset):
        yield joined
    shards: list[Any] = [None] * trainer.world_size
    distributed.all_gather_object(shards, own)
    joined |= {name: _join([shard[name] for shard in shards if name in shard]) for name in own}


def _read_unsynced(results: Any) -> dict[str, _Part]:
    parts = {}
    for result in results.values():
        meta = result.meta
        is_own = result.is_tensor and not meta.sync.should and not meta.sync.rank_zero_only
        if is_own and meta.on_epoch and meta.logger and not result.has_reset:
            _, name = results._forked_name(result, on_step=False)
            weight = float(result.cumulated_batch_size) if meta.is_mean_reduction else 1.0
            parts[name] = _Part(meta.reduce_fx.__name__, float(result.compute()), weight)
    return parts


def _join(parts: list[_Part]) -> float:
    values = [part.value for part in parts]
    if parts[0].reduction == "mean":
        return sum(part.value * part.weight for part in parts) / sum(part.weight for part in parts)
    return {"sum": sum(values), "max": max(values), "min": min(values)}[parts[0].reduction]
