"""Runs a method with @divco.iteration on several shards or micro-batches, with the result of DDP.

Each of them runs the whole method, but `optimizer.step()` only notes its gradients. The real steps follow the sum.
"""

import dataclasses
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, TypedDict

import torch
from torch import Tensor

from divco._child.training import guards, optimizer_settings
from divco._child.training.guards import Fix, Guard
from divco._child.training.held_gradients import HeldGradients, Pending
from divco._child.training.iterations.iteration import Iteration
from divco._child.training.iterations.loop_objects import list_weights
from divco._child.training.iterations.step_calls import StepCall
from divco._child.training.optimizer_settings import Changes, OptimizerSettings
from divco._child.training.optimizers import Entry, skipping
from divco._child.training.state.leftovers import DROPPED, GRADIENTS
from divco._child.training.updates.accumulation import Accumulation
from divco._child.training.updates.losses import Outcome
from divco._child.training.updates.updates import Computed, ReadRows, Record
from divco._core import messages
from divco._core.errors import require


class _Note(TypedDict):
    """The part of a `_Run` that travels to all workers.

    Attributes:
        choices: A value and its lines for each thing on which the shards must agree, by its description.
        pending: A `Pending` for each weight.
    """

    choices: dict[str, tuple[object, list[str]]]
    pending: list[int]


@dataclasses.dataclass
class _DeferredStep:
    """A call of `optimizer.step()`, with the changes to the settings since the call before."""

    entry: Entry
    changes: Changes
    lines: list[str]
    rates: dict[str, Tensor | float]
    has_gradients: bool


@dataclasses.dataclass
class _Run:
    """The effects of one call of the iteration, apart from its gradients, its buffers and its declared state."""

    settings: OptimizerSettings
    steps: list[_DeferredStep] = dataclasses.field(default_factory=list)
    last_changes: Changes = dataclasses.field(default_factory=dict)
    leftovers: dict[str, dict[str, Any]] = dataclasses.field(default_factory=dict)


@dataclasses.dataclass
class DeferredIteration(Iteration):
    """To the server, it's an ordinary update: only `apply` changes the state."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.guard = Guard(self.step, self.optimizers.entries)
        self._gradients = HeldGradients(self.step, self.guard)
        self._leftovers = require(self.step.leftovers, after="open")
        self._start: dict[str, dict[str, Any]] = {}
        self._notes: dict[int, _Note] = {}
        self._run: _Run | None = None
        """That of the latest call, until it's applied."""

    def compute(
        self,
        step: int,
        update: str,
        nodes: Sequence[messages.SumOrder],
        read_rows: ReadRows,
        observe: Callable[[Outcome], None] = lambda _: None,
    ) -> Computed:
        before = self._leftovers.capture()
        self._start = before | {GRADIENTS: {}, DROPPED: before[DROPPED] | self._describe_real_gradients()}
        self._notes = {}
        try:
            computed = super().compute(step, update, nodes, read_rows, observe)
        finally:
            self._gradients.clear_sums()
            self._leftovers.install(before)
        computed.changes.notes = self._notes
        return computed

    def apply(self, computed: Computed, shards: int, unreached: Collection[int], rates: Mapping[str, float]) -> Record:
        """Raises StepError if the shards disagree. Even after a skip, the schedulers and flags have moved."""
        run = require(self._run, after="compute")
        notes: dict[int, _Note] = computed.changes.notes
        self._check_agreement(notes, "shards")
        pending = map(max, zip(*(note["pending"] for note in notes.values())))
        self._leftovers.install(run.leftovers | {DROPPED: self._name_pending(list(pending))})

        record = super().apply(computed, shards, unreached, rates)
        self._replay(lambda _: None)
        stepped = {network for one in run.steps for network in one.entry.parts}
        record.norms = {network: norm for network, norm in record.norms.items() if network in stepped}
        record.rates = {network: rate for one in reversed(run.steps) for network, rate in one.rates.items()}
        return record

    def call_afters(self, computed: Computed, shards: int) -> None:
        """The methods get placeholders too, because they would see gradients with one shard."""
        if not self.step.afters[self.name]:
            return
        with self._gradients.holding(self._leftovers.dropped):
            super().call_afters(computed, shards)
            self._leftovers.dropped = self._name_pending(self._gradients.list_pending())

    def step_optimizer(self, entry: Entry, step: int, is_skipped: Tensor | None = None) -> None:
        """Clips and applies the gradients that an optimizer's weights have."""
        if not entry.is_plain:
            self.generators.seed(self.seed, step, entry.name, "step")
        if (clip := self.step.updates[self.name].max_grad_norm) is not None:
            torch.nn.utils.clip_grad_norm_(list_weights(entry.optimizer), clip)
        with skipping(entry.optimizer, is_skipped):
            entry.optimizer.step()

    def _optimize(
        self,
        computed: Computed,
        norms: Mapping[str, Tensor],
        rates: Mapping[str, float],
        loss: Tensor,
        is_skipped: Tensor | None,
    ) -> None:
        self._replay(lambda entry: self.step_optimizer(entry, computed.step, is_skipped))
        for weight in self.step.trained.values():
            weight.grad = None

    def _replay(self, step_optimizer: Callable[[Entry], None]) -> None:
        """Repeats the changes to the settings and the steps in their order, unless that has happened."""
        if run := self._run:
            self._run = None
            for deferred in run.steps:
                run.settings.write(deferred.changes)
                step_optimizer(deferred.entry)
            run.settings.write(run.last_changes)

    def _run_micro_batch(
        self, step: int, update: str, number: int, rows: Mapping[str, Any], total: Accumulation
    ) -> Outcome:
        if not total.calls:
            self._gradients.clear_sums()
        self._leftovers.install(self._start)
        self._run = run = _Run(OptimizerSettings(self.optimizers.entries))

        def on_step(call: StepCall) -> object:
            self._check_call(call)
            loss = call_closure(call)
            with torch._C.DisableTorchFunction():
                self._defer(call.entry, run)
            return loss

        try:
            with self._gradients.holding(self._start[DROPPED], total.using_views):
                with self.guard.watching():
                    outcome = self.call(step, number, rows, on_step)
                pending = self._gradients.list_pending()
            run.last_changes = run.settings.take_changes()
        finally:
            run.settings.undo()
        run.leftovers = self._leftovers.capture()
        self._add_note(number, {"choices": _list_choices(run), "pending": pending})
        for name, gradient in self._gradients.sums.items():
            self.step.parameters[name].grad = gradient
        return outcome

    def _add_note(self, number: int, note: _Note) -> None:
        """Joins a micro-batch's note with that of its shard."""
        shard, position = divmod(number, self.step.accumulation)
        if earlier := self._notes.get(shard):
            self._check_agreement({0: earlier, position: note}, "micro-batches")
            note["pending"] = list(map(max, earlier["pending"], note["pending"]))
        self._notes[shard] = note

    def _check_call(self, call: StepCall) -> None:
        kind = type(call.entry.optimizer)
        if call.scaler:
            self.guard.refuse("lets a GradScaler read the gradients", Fix.SCALER)
        if hooks := call.entry.hooks:
            problem = f"has a hook on the step of {call.entry.name}, which would see the state of the iteration's end"
            self.guard.refuse(problem, Fix.GRADIENT, guards.locate(hooks[0]) or None)
        calls_closure_once = kind.__module__.startswith("torch.optim.") and kind is not torch.optim.LBFGS
        if call.arguments and not calls_closure_once:
            self.guard.refuse(f"passes a closure or another argument to {kind.__name__}.step", Fix.OPTIMIZER)
        if kind is torch.optim.SparseAdam:
            self.guard.refuse("uses SparseAdam, but sums are dense", Fix.OPTIMIZER)

    def _defer(self, entry: Entry, run: _Run) -> None:
        """Notes a step, and adds its gradients to those of the shard."""
        trained = self.step.trained
        self.guard.mark_stepped(name for name in dict.fromkeys(entry.weights) if name in trained)
        has_gradients = self._gradients.has_any(entry.weights)
        self._gradients.take(dict.fromkeys(entry.weights))
        if thawed := [name for name in self._gradients.sums if name not in trained]:
            self.guard.refuse(f"trains {thawed[0]}, which was frozen at the start", Fix.THAW)
        vars(entry.optimizer)["_opt_called"] = True  # or a scheduler warns that it moves first
        changes = run.settings.take_changes()
        run.steps.append(_DeferredStep(entry, changes, guards.list_lines(), entry.read_rates(), has_gradients))

    def _check_agreement(self, notes: Mapping[int, _Note], parts: str) -> None:
        """The processes of DDP would hang, or drift apart."""
        first = notes[0]["choices"]
        for number in sorted(notes):
            other = notes[number]["choices"]
            for choice in [*sorted(first.keys() ^ other.keys()), *first]:
                if choice not in first or choice not in other or first[choice][0] != other[choice][0]:
                    _, lines = (other | first)[choice]
                    self.guard.refuse(f"differs between the {parts} 0 and {number} in {choice}", Fix.AGREE, lines)

    def _describe_real_gradients(self) -> dict[str, int]:
        """Only the constructor and a direct iteration can leave those."""
        left = {name: weight.grad for name, weight in self.step.parameters.items() if weight.grad is not None}
        return {name: Pending.OLD if gradient.any() else Pending.ZEROS for name, gradient in left.items()}

    def _name_pending(self, pending: list[int]) -> dict[str, int]:
        return {name: int(kind) for name, kind in zip(self.step.parameters, pending) if kind}


def call_closure(call: StepCall) -> object:
    """Calls a step's closure as PyTorch's optimizers do. Returns its loss, or None if there is no closure."""
    with torch.enable_grad():
        return call.arguments[0]() if call.arguments else None


def _list_choices(run: _Run) -> dict[str, tuple[object, list[str]]]:
    choices: dict[str, tuple[object, list[str]]] = {}
    for position, step in enumerate(run.steps):
        settings = optimizer_settings.describe(step.changes)
        choices[f"if or when the optimizer of {step.entry.name} steps"] = (position, step.lines)
        choices[f"whether {step.entry.name} has gradients at its step"] = (step.has_gradients, step.lines)
        choices[f"the rates or other settings at the step of {step.entry.name}"] = (settings, step.lines)
    choices["the rates and schedulers that it leaves"] = (optimizer_settings.describe(run.last_changes), [])
    choices["the weights that it leaves frozen"] = (run.leftovers["requires_grad"], [])
    choices["the layers that it leaves in eval()"] = (run.leftovers["training"], [])
    return choices
