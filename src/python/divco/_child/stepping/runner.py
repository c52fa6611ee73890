"""Runs a loop's body on this process's shard, as it's written."""

import contextlib
import dataclasses
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch

from divco._child.data.batch_values import move_batch
from divco._child.data.changed_data import ChangedData
from divco._child.data.cursor import Taken
from divco._child.data.feed import Feed
from divco._child.process import interruption
from divco._child.process.backend_flags import Switches
from divco._child.process.device import Device
from divco._child.stepping.positions import Positions
from divco._child.stepping.recent_batches import RecentBatches
from divco._child.stepping.validation import Validation
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.loop.buffer_broadcast import BufferBroadcast
from divco._child.training.loop.gradient_mean import GradientMean
from divco._child.training.loop.measured_steps import MeasuredSteps
from divco._child.training.loop.step_calls import OnStep, StepCalls
from divco._child.training.optimizers import Optimizers
from divco._child.training.results import Curves, Record, read_curves
from divco._child.training.step import Step
from divco._core import split
from divco._core.errors import NotingStep, StepError
from divco._core.fixed_data import FixedData
from divco._core.replacing import NOTHING
from divco._lightning.step import LightningStep


@dataclasses.dataclass
class Runner:
    """A loop's body with all that it needs to train. Each call changes the state, and a failure loses that state.

    A step for torchrun decides by itself what its shards exchange. Any other gets all that DDP would do.

    Attributes:
        common: The result of `take_first_weights`.
        check_inputs: Raises StepError if the training has changed a value that the data read.
        noting_reads, refusing_lengths: Surround the body and the validation.
        changes: None to let a loop change its Dataset.
    """

    step: Step
    feed: Feed
    device: Device
    optimizers: Optimizers
    switches: Switches
    positions: Positions
    collectives: Collectives
    common: list[str]
    check_inputs: Callable[[], None]
    validation: Validation
    noting_reads: Callable[[], contextlib.AbstractContextManager[None]]
    refusing_lengths: Callable[[], contextlib.AbstractContextManager[None]]
    changes: ChangedData | None

    def __post_init__(self) -> None:
        self.recent = RecentBatches(self.feed)
        self._fixed_sampler = FixedData(self.feed.source.sampler, may_read=True)
        self._calls = StepCalls(self.step, self.optimizers)
        for entry in self.optimizers.entries:
            if entry.is_schedule_free and not self.step.split.pieces.keys().isdisjoint(entry.weights):
                raise StepError(
                    f"the optimizer of {entry.name} has other weights for evaluation, which divco can't save while "
                    "FSDP splits them; use another optimizer"
                )
        leftovers = self.step.leftovers
        weights = {name: self.step.parameters[name] for name in self.common if name in self.step.parameters}
        buffers = [self.step.buffers[name] for name in self.common if name in self.step.buffers]
        optimized = [entry.weights for entry in self.optimizers.entries]
        self._mean = GradientMean(weights, optimized, self.collectives, leftovers)
        self._broadcast = BufferBroadcast(self.step, buffers, self.collectives, leftovers)

    @contextlib.contextmanager
    def spanning(self) -> Iterator[None]:
        """Surrounds several calls of `run`, to prepare them only once. Nothing may read the state meanwhile."""
        module = self.step.module
        with self.feed.drawing(), module.unpacking_logs() if isinstance(module, LightningStep) else NOTHING:
            yield

    def run(self, step: int, is_checked: bool = False) -> Record:
        """Makes one turn of the script's `for`: reads a batch, trains on it, and validates if that's due.

        Args:
            is_checked: True to refuse a body that changes the data. That takes a walk through them.
        """
        feed = self.feed
        with NotingStep(step), self.collectives.stepping(), interruption.allowed(), feed.drawing():
            taken = feed.take(step)
            self.recent.note(step, taken)
            is_thorough = is_checked or taken.is_last_batch or taken.batch_idx == 0
            is_thorough |= isinstance(self.step.module, LightningStep) and self.step.module.may_validate(
                step, taken.batch_idx
            )
            with (
                self._refusing_changes(self.step.body, is_thorough),
                feed.objects.refusing_changes(self.step.body) if is_checked else NOTHING,
            ):
                record = self._train(step, taken, move_batch(taken.item.batch, self.device))

            # A script validates every few steps inside its `for`, and at the end of an epoch after it.
            if taken.is_last_batch and self.validation.follows_epochs:
                feed.finish_epoch()
            self._validate(step, taken, record)
            if taken.is_last_batch and not self.validation.follows_epochs:
                feed.finish_epoch()
        return record

    def experiment(self, step: int, taken: Taken, batch: Any) -> Record:
        """Like `run`, but with the present random numbers, and with a batch on the device. The data don't move."""
        with NotingStep(step), self.collectives.stepping(), interruption.allowed():
            record = self._train(step, taken, batch)
            self._validate(step, taken, record)
        return record

    def peek(self, step: int) -> Taken:
        """Reads the next batch for the rehearsals that follow. All shards must call it, outside a rehearsal."""
        with NotingStep(step), self.collectives.connected(), interruption.allowed():
            return self.feed.peek(step)

    def check(self) -> None:
        """Raises StepError if the steps so far have changed a switch, the parameters, or the inputs of the data."""
        self.switches.check(self.step.body)
        self.step.check_parameters()
        self._calls.check_groups()
        self.check_inputs()

    def _train(self, step: int, taken: Taken, batch: Any) -> Record:
        steps = MeasuredSteps(self.step.split, self.collectives)
        self.validation.prepare_step()
        return steps.create_record(self._call_body(batch, self.positions.select(step, taken), steps))

    def _validate(self, step: int, taken: Taken, record: Record) -> None:
        if self.validation.is_due(step + 1, taken):
            self.step.leftovers.rescue_gradients()
            with self.noting_reads(), self.refusing_lengths(), self._refusing_changes("validate", True):
                record.validation = self.validation.run(step + 1, taken.epoch)
        else:
            record.validation = self.validation.take_from_lightning()
        if record.validation is not None:
            self._broadcast.end_validation()

    def _refusing_changes(self, code: str, is_thorough: bool) -> contextlib.AbstractContextManager[None]:
        return self.changes.refusing(code, is_thorough) if self.changes else NOTHING

    def _call_body(self, batch: Any, position: Mapping[str, int], on_step: OnStep) -> Curves:
        is_split = bool(self.step.split)
        with (
            self.step.split.settling(self.step.body) if is_split else NOTHING,
            self.noting_reads(),
            self.refusing_lengths(),
            torch.enable_grad(),
            self._fixed_sampler.checking(self.step.body),
            self._mean.following_passes(),
            self._broadcast.following_networks(),
            self._calls.intercepting(on_step),
        ):
            result = getattr(self.step.module, self.step.body)(batch, **position)
        self.step.keep_assigned_buffers()
        self._broadcast.end_step()
        result = _gather(result) if is_split else result
        return read_curves(self.step.body, result)


def _gather(result: Any) -> Any:
    """Replaces each DTensor with its value, such as the norm from `clip_grad_norm_`. That may be a collective."""
    if isinstance(result, Mapping):
        return {name: _gather(term) for name, term in result.items()}
    return result.full_tensor() if split.is_split(result) else result
