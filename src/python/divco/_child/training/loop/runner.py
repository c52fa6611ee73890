"""Runs a loop's body on this process's shard, as it's written."""

import dataclasses
from collections.abc import Callable, Mapping
from typing import Any

import torch

from divco._child.process import interruption
from divco._child.process.backend_flags import Switches
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.loop.buffer_broadcast import BufferBroadcast
from divco._child.training.loop.gradient_mean import GradientMean
from divco._child.training.loop.measured_steps import MeasuredSteps
from divco._child.training.loop.step_calls import OnStep, StepCalls
from divco._child.training.optimizers import Optimizers
from divco._child.training.positions import Positions
from divco._child.training.results import Curves, Record, read_curves
from divco._child.training.seeds import Generators
from divco._child.training.step import Step
from divco._child.training.validation import Validation
from divco._core import split
from divco._core.batch import create_batch
from divco._core.errors import StepError, noting_step
from divco._core.fixed_data import FixedData


@dataclasses.dataclass
class Runner:
    """A loop's body with all that it needs to train. Each call changes the state, and a failure loses that state.

    A step for torchrun decides by itself what its shards exchange. Any other gets all that DDP would do.

    Attributes:
        common: The result of `take_first_weights`.
        fixed_data: Watches the sampler. A change of the Dataset fails the next audit instead.
        check_sampler: Raises StepError if a value that the sampler reads has changed since the first call.
    """

    step: Step
    seed: int
    optimizers: Optimizers
    generators: Generators
    switches: Switches
    positions: Positions
    collectives: Collectives
    common: list[str]
    fixed_data: FixedData
    check_sampler: Callable[[], None]
    validation: Validation

    def __post_init__(self) -> None:
        self.check_sampler()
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

    def run(self, step: int, rows: Mapping[str, Any]) -> Record:
        """Trains one step with the random numbers that `draw_for` has chosen, and validates if that's due."""
        steps = MeasuredSteps(self.step.split, self.collectives)
        with noting_step(step), self.collectives.stepping(), interruption.allowed():
            record = steps.create_record(self._train(step, rows, steps))
            record.validation = self.validation.follow(step + 1)
            if record.validation is not None:
                self._broadcast.end_validation()
        return record

    def check(self) -> None:
        """Raises StepError if the steps so far have changed a switch, the parameters, or the sampler's inputs."""
        self.switches.check(self.step.body)
        self.step.check_parameters()
        self._calls.check_groups()
        self.check_sampler()

    def draw_for(self, step: int, shard: int) -> None:
        """Gives the next call the random numbers of a step and a shard."""
        self.positions.find(step)  # it may run a sampler, which must not draw after this
        self.validation.prepare_step()
        self.generators.seed_step(self.seed, step, shard)

    def _train(self, step: int, rows: Mapping[str, Any], on_step: OnStep) -> Curves:
        position = self.positions.find(step)
        with (
            self.step.split.settling(self.step.body),
            torch.enable_grad(),
            self.fixed_data.checking(self.step.body),
            self._mean.following_passes(),
            self._broadcast.following_networks(),
            self._calls.intercepting(on_step),
        ):
            result = getattr(self.step.module, self.step.body)(create_batch(rows), **position)
        self.step.keep_assigned_buffers()
        self._broadcast.end_step()
        result = _gather(result) if self.step.split else result
        return read_curves(self.step.body, result)


def _gather(result: Any) -> Any:
    """Replaces each DTensor with its value, such as the norm from `clip_grad_norm_`. That may be a collective."""
    if isinstance(result, Mapping):
        return {name: _gather(term) for name, term in result.items()}
    return result.full_tensor() if split.is_split(result) else result
