"""Runs a method with @divco.iteration on this process's shard, as it's written."""

import dataclasses
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

import torch

from divco._child.process import interruption
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.iterations.gradient_mean import GradientMean
from divco._child.training.iterations.guarded_steps import GuardedSteps
from divco._child.training.iterations.step_calls import OnStep, StepCalls
from divco._child.training.state.shard_states import StateChanges
from divco._child.training.step import Step
from divco._child.training.updates.losses import Outcome, read_reported
from divco._child.training.updates.updates import Computed, ReadRows, Record, Training
from divco._core import messages, tensors
from divco._core.batch import create_batch
from divco._core.errors import require
from divco._state.places import PER_SHARD


@dataclasses.dataclass(kw_only=True)
class Prepared(Computed):
    """An iteration that has its rows, but hasn't run."""

    rows: Mapping[str, Any]
    observe: Callable[[Outcome], None]


@dataclasses.dataclass(kw_only=True)
class Iteration(Training):
    """The user's code runs in `apply`, because it changes the state. A failure there loses that state.

    Attributes:
        common: The result of `take_first_weights`.
    """

    collectives: Collectives
    common: list[str]

    def __post_init__(self) -> None:
        [self.name] = self.step.updates
        self._calls = StepCalls(self.step, self.optimizers)
        leftovers = require(self.step.leftovers, after="open")
        wrapped = leftovers.list_wrapped()
        weights = {name: self.step.parameters[name] for name in self.common if name in self.step.parameters}
        unwrapped = {name: weight for name, weight in weights.items() if weight not in wrapped}
        has_only_wrapped = wrapped.issuperset(self.step.trained.values())
        self._mean = GradientMean({} if has_only_wrapped else unwrapped, self.collectives, leftovers)

    def compute(
        self,
        step: int,
        update: str,
        nodes: Sequence[messages.SumOrder],
        read_rows: ReadRows,
        observe: Callable[[Outcome], None] = lambda _: None,
    ) -> Computed:
        """Only reads the rows."""
        [rows] = read_rows(self.collectives.shard)
        return Prepared(step, update, set(), StateChanges([]), rows=rows, observe=observe)

    def apply(self, computed: Computed, shards: int, unreached: Collection[int], rates: Mapping[str, float]) -> Record:
        assert isinstance(computed, Prepared)
        steps = GuardedSteps()
        outcome = self.call(computed.step, self.collectives.shard, computed.rows, steps)
        self.step.keep_assigned_buffers()
        computed.observe(outcome)
        return steps.create_record(self.losses.list_curves(self.name, outcome))

    def call(self, step: int, shard: int, rows: Mapping[str, Any], on_step: OnStep) -> Outcome:
        """Calls the user's method with a shard's random numbers. `on_step` gets each step of an optimizer."""
        self.generators.seed_iteration(self.seed, step, shard)
        with (
            torch.enable_grad(),
            self.collectives.stepping(),
            self._mean.following_passes(),
            self._calls.intercepting(on_step),
            interruption.allowed(),
        ):
            result = getattr(self.step.module, self.name)(create_batch(rows, step))
        self.switches.check(self.name)
        self.step.check_parameters(self.name)
        return read_reported(self.name, result)


def take_first_weights(step: Step, collectives: Collectives) -> list[str]:
    """Gives a new step the weights and buffers of shard 0. Returns the names of those that all running shards have."""
    if collectives.link is None:
        return []

    separate = {name for name, buffer in step.buffers.items() if buffer.rule == PER_SHARD}
    own = {name: tensor for name, tensor in step.tensors.items() if name not in separate}
    first, *others = collectives.gather_json("the end of __init__", tensors.hash_each(own))
    common = [name for name in first if all(name in hashes for hashes in others)]
    for name in common:
        if any(hashes[name] != first[name] for hashes in others):
            [value] = collectives.gather(f"the broadcast of {name}", own[name], source=0)
            own[name].data.copy_(value)
    return common
