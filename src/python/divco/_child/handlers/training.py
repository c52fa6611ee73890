"""Answers the messages that train a step: see TrainingRole.cs."""

import dataclasses
import functools
import itertools
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from torch import Tensor

from divco._child.checks.nan_experiments import StateWatch
from divco._child.handlers.dataset import OwnDataset
from divco._child.process import breakpoints
from divco._child.process.compilations import Recompilations
from divco._child.process.device import Device
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.exchange.direct_route import Route
from divco._child.training.exchange.gradient_sums import count_slots
from divco._child.training.iterations.iteration import Iteration
from divco._child.training.results import Record, download_records
from divco._child.training.state.carried import Carried
from divco._child.training.updates.updates import Computed, Updates
from divco._core import messages, tensors
from divco._core.errors import require


@dataclasses.dataclass
class Batches:
    """The batches of a training, which come from the server's file or from the step's own Dataset.

    Attributes:
        seconds: The time that `read` has taken so far.
    """

    file: int
    dataset: OwnDataset | None
    device: Device
    seconds: float = 0.0

    def read(self, shard: list[messages.TrainingBatch]) -> Iterator[dict[str, Any]]:
        """Yields a shard's micro-batches. Each reaches the device only when it's needed."""
        return map(self._read_one, shard)

    def _read_one(self, batch: messages.TrainingBatch) -> dict[str, Any]:
        """Returns new tensors on the device. Each has its own allocation, because alignment can choose kernels."""
        start = time.perf_counter()
        if "indexes" in batch:
            found = require(self.dataset, after="open").read(batch)
        else:
            found = {entry["name"]: self._read_tensor(entry) for entry in batch["tensors"]}
        self.seconds += time.perf_counter() - start
        return found

    def _read_tensor(self, entry: messages.TensorEntry) -> Tensor:
        host = self.device.allocate_on_host(entry["shape"], tensors.TYPES[entry["dtype"]])
        tensors.read_into(self.file, entry["offset"], host)
        return self.device.upload(host)

    def plan(self, batches: Iterable[messages.TrainingBatch]) -> None:
        """Lets the Dataset's loaders read these batches in this order, and forget all others."""
        if self.dataset:
            self.dataset.plan([batch for batch in batches if "tensors" not in batch])

    def audit(self, batch: messages.TrainingBatch) -> None:
        """Raises StepError if another process reads other values for a batch of the Dataset."""
        if self.dataset and "tensors" not in batch:
            self.dataset.audit(batch)

    def forget(self, batch: messages.TrainingBatch) -> None:
        if self.dataset and "tensors" not in batch:
            self.dataset.forget(batch)


@dataclasses.dataclass
class LatestUpdate:
    """The update that was computed last, with the micro-batches of each shard. It has no record until it's applied.

    Attributes:
        computed: None for an iteration. Its code changes the state, so it only runs when it's applied.
        rows: Only for an iteration.
    """

    step: int
    name: str
    batches: dict[str, list[messages.TrainingBatch]]
    computed: Computed | None = None
    rows: dict[str, Any] = dataclasses.field(default_factory=dict)
    record: Record | None = None


class Trainer(messages.TrainingRole):
    """Computes and applies one update after the other.

    Attributes:
        unread: The records that are still on a GPU, oldest first.
        route: None while the sums travel through the server.
        watch: None unless the server looks for the update that spoils the state.
    """

    def __init__(
        self,
        training: Updates | Iteration,
        carried: Carried,
        batches: Batches,
        changes_file: int,
        device: Device,
        collectives: Collectives,
    ):
        self.collectives = collectives
        self.training = training
        self.batches = batches
        self.changes_file = changes_file
        self.unread: list[Record] = []
        self.route: Route | None = None
        self.watch: StateWatch | None = None
        self._carried = carried
        self._recompilations = Recompilations()
        self._device = device
        self._latest: LatestUpdate | None = None

    @property
    def latest(self) -> LatestUpdate:
        return require(self._latest, after="compute")

    def compute(
        self,
        *,
        step: int,
        update: str,
        nodes: list[messages.SumOrder],
        batches: dict[str, list[messages.TrainingBatch]],
        later: list[messages.DatasetBatch] | None,
        shares: bool,
    ) -> messages.ShardResults:
        self.training.optimizers.check_rates(step)  # not in rehearsals, which may lie beyond the last step
        breakpoints.note_step(step)
        seconds_before = self.batches.seconds
        if later is not None:
            own = [batches[str(self.collectives.shard)]] if self.collectives.link else batches.values()
            self.batches.plan(itertools.chain(*own, later))
        if isinstance(self.training, Iteration):
            [rows] = self.batches.read(batches[str(self.collectives.shard)])
            self._latest = LatestUpdate(step, update, batches, rows=rows)
            self._device.check()
            seconds = self.batches.seconds - seconds_before
            return {"unreached": [], "losses": [] if shares else None, "data_seconds": seconds, "changed_bytes": 0}

        self.training.free_slots(kept=count_slots(nodes))
        with self._carried.changes.watching_real_update(update):
            computed = self.training.compute(step, update, nodes, lambda shard: self.batches.read(batches[str(shard)]))
        self._latest = LatestUpdate(step, update, batches, computed)
        self._device.check()
        if shares and not self.route:
            self.training.slots.download(len(nodes), self._sum_length)
        return {
            "unreached": sorted(computed.unreached),
            "losses": tensors.read_numbers(computed.curves) if shares else None,
            "data_seconds": self.batches.seconds - seconds_before,
            "changed_bytes": computed.changes.write(self.changes_file) if shares else 0,
        }

    def apply(
        self,
        *,
        unreached: list[int],
        rates: dict[str, float],
        decays: dict[str, float] | None,
        shares: bool,
        changes: list[int],
    ) -> messages.AppliedUpdate:
        training = self.training
        latest = self.latest
        train: Callable[[], Record]
        if isinstance(training, Iteration):
            train = functools.partial(self._run_iteration, training)
        else:
            train = self._receive_sum(set(unreached), rates, shares, changes)

        def change_state() -> Record:
            record = train()
            if decays is not None:
                training.optimizers.end_step(latest.step, decays)
            return record

        if self.watch:
            with self.collectives.rehearsing():
                record = self.watch.run(latest.name, latest.rows, change_state)
        else:
            record = change_state()
        latest.record = record
        self._recompilations.check(latest.step)
        self._device.check()
        if training.step.iteration and self.collectives.shards > 1:
            [record] = download_records([record])
        elif self._device.is_gpu:
            self.unread.append(record)
            return {"record": None}
        return {"record": record.describe()}

    def read_records(self) -> list[messages.ChildRecord]:
        records = download_records(self.unread)
        self.unread.clear()
        return [record.describe() for record in records]

    def open_route(self, *, membership: messages.RouteMembership) -> None:
        self._set_route(Route(self._device, membership))

    def exchange(self) -> None:
        route = require(self.route, after="open_route")
        route.add_up([self._updates.slots[slot][: self._sum_length] for slot in range(route.count)])

    def close_route(self) -> None:
        if self.route:
            self.route.close()
        self._set_route(None)

    def _set_route(self, route: Route | None) -> None:
        self.route = route
        if self.collectives.link:
            self.collectives.link.route = route

    def _run_iteration(self, iteration: Iteration) -> Record:
        iteration.draw_for(self.latest.step, self.collectives.shard)
        _, record = iteration.run(self.latest.step, self.latest.rows)
        return record

    def _receive_sum(
        self, unreached: set[int], rates: dict[str, float], shares: bool, changes: list[int]
    ) -> Callable[[], Record]:
        """Takes the results of the other workers. Returns a function that applies the update."""
        updates = self._updates
        computed = require(self.latest.computed, after="compute")
        if shares and not self.route:
            updates.slots.upload(self._sum_length)
        for offset in changes:
            computed.changes.read(self.changes_file, offset)
        return functools.partial(updates.apply, computed, updates.step.shards, unreached, rates)

    @property
    def _updates(self) -> Updates:
        assert isinstance(self.training, Updates), "an iteration has no sums"
        return self.training

    @property
    def _sum_length(self) -> int:
        return self._updates.places[self.latest.name].layout.length
