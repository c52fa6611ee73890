"""Runs a method with @divco.iteration on one shard, as it's written."""

import dataclasses
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

import torch

from divco._child.process import interruption
from divco._child.training.iterations.guarded_steps import GuardedSteps
from divco._child.training.iterations.step_calls import OnStep, StepCalls
from divco._child.training.state.shard_states import StateChanges
from divco._child.training.updates.losses import Outcome, read_reported
from divco._child.training.updates.updates import Computed, ReadRows, Record, Training
from divco._core import messages
from divco._core.batch import create_batch


@dataclasses.dataclass(kw_only=True)
class Prepared(Computed):
    """An iteration that has its rows, but hasn't run."""

    rows: Mapping[str, Any]
    observe: Callable[[Outcome], None]


@dataclasses.dataclass
class Iteration(Training):
    """The training of a step with an iteration, on any number of shards."""

    def __post_init__(self) -> None:
        [self.name] = self.step.updates
        self._calls = StepCalls(self.step, self.optimizers)

    def call(self, step: int, micro_batch: int, rows: Mapping[str, Any], on_step: OnStep) -> Outcome:
        """Calls the user's method. `on_step` decides what each step of an optimizer does."""
        self.generators.seed_iteration(self.seed, step, micro_batch)
        with torch.enable_grad(), self._calls.intercepting(on_step), interruption.allowed():
            result = getattr(self.step.module, self.name)(create_batch(rows, step))
        self.switches.check(self.name)
        self.step.check_parameters(self.name)
        return read_reported(self.name, result)


class DirectIteration(Iteration):
    """The user's code runs in `apply`, because it changes the state. A failure there loses that state."""

    def compute(
        self,
        step: int,
        update: str,
        nodes: Sequence[messages.SumOrder],
        read_rows: ReadRows,
        observe: Callable[[Outcome], None] = lambda _: None,
    ) -> Computed:
        """Only reads the rows."""
        [rows] = read_rows(0)
        return Prepared(step, update, set(), StateChanges([]), rows=rows, observe=observe)

    def apply(self, computed: Computed, shards: int, unreached: Collection[int], rates: Mapping[str, float]) -> Record:
        assert isinstance(computed, Prepared)
        steps = GuardedSteps(self.step.updates[self.name].max_grad_norm)
        outcome = self.call(computed.step, 0, computed.rows, steps)
        self.step.keep_assigned_buffers()
        computed.observe(outcome)
        if self.step.afters[self.name]:
            self.generators.seed(self.seed, computed.step, self.name, "apply")
            self.call_afters(computed, shards)
        return steps.create_record(self.losses.list_curves(self.name, outcome))
