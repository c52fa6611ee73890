"""Answers the messages that train a step: see TrainingRole.cs."""

import time
from typing import Any

from divco._child.checks.nan_experiments import StateWatch
from divco._child.handlers.dataset import OwnDataset
from divco._child.process import breakpoints
from divco._child.process.compilations import Recompilations
from divco._child.process.device import Device
from divco._child.training.exchange.direct_route import Route
from divco._child.training.loop.runner import Runner
from divco._child.training.results import Record, download_records
from divco._core import messages


class Trainer(messages.TrainingRole):
    """Trains one step after the other.

    Attributes:
        unread: The records that are still on a GPU, oldest first.
        route: None while the collectives travel through the server.
        watch: None unless the server looks for the step that spoils the state.
    """

    def __init__(self, training: Runner, dataset: OwnDataset, device: Device):
        self.collectives = training.collectives
        self.training = training
        self.dataset = dataset
        self.unread: list[Record] = []
        self.route: Route | None = None
        self.watch: StateWatch | None = None
        self._recompilations = Recompilations()
        self._device = device

    def train(
        self, *, step: int, batches: dict[str, messages.DatasetBatch], later: list[messages.DatasetBatch]
    ) -> messages.TrainedStep:
        self.training.optimizers.check_rates(step)
        breakpoints.note_step(step)
        batch = batches[str(self.collectives.shard)]
        self.dataset.plan([batch, *later])
        start = time.perf_counter()
        rows = self.dataset.read(batch)
        seconds = time.perf_counter() - start
        record = self._run(step, rows)
        self._recompilations.check(step)
        self._device.check()
        has_validated = record.validation is not None
        if self.collectives.shards > 1:
            [record] = download_records([record])
        elif self._device.is_gpu:
            self.unread.append(record)
            return {"record": None, "data_seconds": seconds, "has_validated": has_validated}
        return {"record": record.describe(), "data_seconds": seconds, "has_validated": has_validated}

    def read_records(self) -> list[messages.ChildRecord]:
        records = download_records(self.unread)
        self.unread.clear()
        return [record.describe() for record in records]

    def read_pictures(self) -> list[messages.ValidationPicture]:
        return self.training.validation.pictures

    def open_route(self, *, membership: messages.RouteMembership) -> None:
        self._set_route(Route(self._device, membership))

    def close_route(self) -> None:
        if self.route:
            self.route.close()
        self._set_route(None)

    def _set_route(self, route: Route | None) -> None:
        self.route = route
        if self.collectives.link:
            self.collectives.link.route = route

    def _run(self, step: int, rows: dict[str, Any]) -> Record:
        def train() -> Record:
            self.training.draw_for(step, self.collectives.shard)
            return self.training.run(step, rows)

        if self.watch is None:
            return train()
        with self.collectives.rehearsing():
            return self.watch.run(rows, train)
