"""Finds out why an update was skipped, or which update has spoiled the state. The server chooses the experiments."""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor
from torch.utils._python_dispatch import _disable_current_modes

from divco._child.checks.nan_tracing import HUGE, Origin, Tracer
from divco._child.checks.rehearsals import Rehearsals
from divco._child.training import finite
from divco._child.training.exchange.gradient_sums import as_real
from divco._child.training.iterations.guarded_steps import GuardedSteps
from divco._child.training.iterations.iteration import Iteration
from divco._child.training.iterations.step_calls import StepCall
from divco._child.training.optimizers import AVERAGE
from divco._child.training.results import Outcome, Record
from divco._child.training.state.state import State
from divco._child.training.step import CONSTANT, FIRST
from divco._child.training.training import Training
from divco._child.training.updates.updates import Updates
from divco._core import messages, split
from divco._state.encoding import PREFIX


def examine_shard(
    training: Updates,
    state: State,
    rehearsals: Rehearsals,
    step: int,
    update: str,
    shard: int,
    micro_batches: Iterable[Mapping[str, Any]],
    seconds: float | None,
) -> messages.ChildFinding | None:
    """Computes one shard of an update, and undoes it. Returns None if its gradient and its buffers are finite.

    Args:
        seconds: The time limit for finding the origin. None to leave that out, and to use the training's own kernels.
    """
    tracer = None if seconds is None else _create_tracer(training, state, seconds)
    remaining = iter(micro_batches)
    spoiled: dict[str, Tensor] = {}

    def read_next() -> Mapping[str, Any] | None:
        """The first spoiled micro-batch has the origin. The Dataset's own operators aren't traced."""
        with _disable_current_modes():
            rows = None if spoiled else next(remaining, None)
            if tracer and rows:
                tracer.name_batch(rows)
        return rows

    named = iter(read_next, None)
    buffers = {name: buffer for name, buffer in training.step.buffers.items() if buffer.rule != CONSTANT}
    if shard > 0:
        buffers = {name: buffer for name, buffer in buffers.items() if buffer.rule != FIRST}
    before = finite.read_grades({name: buffer.tensor for name, buffer in buffers.items()})
    gradients: dict[str, Tensor] = {}
    terms: list[str] = []
    origins: list[Origin | None] = []

    def observe(outcome: Outcome) -> None:
        if outcome.count is None or outcome.count != 0:
            terms[:] = [name for name, mean in outcome.means.items() if not mean.isfinite()]
            gradients.update(_find_bad_gradient(training.step.list_weights(update), training.step.shards))
        spoiled.update(gradients)
        if tracer and spoiled and outcome.loss is not None and not outcome.loss.isfinite():
            # Many backward formulas make a NaN of their own from the same input, but the forward pass came first.
            origins.append(tracer.find_origin(outcome.loss))
        values = {name: buffer.take() for name, buffer in buffers.items()}
        worse = [name for name, grade in finite.read_grades(values).items() if grade > before.get(name, finite.FINITE)]
        spoiled.update({f"the buffer {name}": values[name] for name in worse})
        declared = training.step.declared.capture().tensors
        spoiled.update(
            {f"the state {name.removeprefix(PREFIX)}": declared[name] for name in state.list_non_finite(declared)}
        )
        origins.extend(tracer.find_origin(tensor) for tensor in spoiled.values() if tracer)

    with rehearsals.experiment(), _without_loss_scale(training, update), tracer or contextlib.nullcontext():
        training.compute(step, update, [shard], lambda _: named, observe)
    if not spoiled:
        return None
    target = next(iter(spoiled))
    return _describe(target, terms, next(filter(None, origins), None), is_gradient=target in gradients)


def examine_iteration(
    training: Iteration,
    rehearsals: Rehearsals,
    step: int,
    next_step: int,
    shard: int,
    rows: Mapping[str, Any],
    seconds: float | None,
) -> messages.ChildFinding | None:
    """Like `examine_shard`. The iteration gets the random numbers of `step`, but `next_step` as its number."""
    tracer = None if seconds is None else _create_tracer(training, rehearsals.carried.state, seconds)
    if tracer:
        tracer.name_batch(rows)
    with rehearsals.experiment():
        training.draw_for(step, shard)
        return _find_first_fault(training, next_step, rows, tracer)


def _find_first_fault(
    training: Iteration, step: int, rows: Mapping[str, Any], tracer: Tracer | None
) -> messages.ChildFinding | None:
    """Runs an iteration without earlier gradients and without a scale. Finds its first gradient that isn't finite."""
    weights = training.step.parameters
    steps = GuardedSteps(training.step.split, training.collectives)
    spoiled: dict[str, Origin | None] = {}

    def look(names: Iterable[str]) -> None:
        for target, gradient in _find_bad_gradient({name: weights[name] for name in names}, shards=1).items():
            spoiled.setdefault(target, tracer.find_origin(gradient) if tracer else None)

    def on_step(call: StepCall) -> object:
        look(call.entry.weights)
        return steps(call)

    training.step.module.zero_grad(set_to_none=False)
    for scaler in training.optimizers.scalers:
        scaler._enabled = False
    with tracer or contextlib.nullcontext():
        outcome = training.call(step, rows, on_step)
    look(training.step.trained)  # a later iteration may apply them
    if not spoiled:
        return None
    terms = {name: mean for name, mean in outcome.means.items() if not mean.isfinite()}
    target, origin = next(iter(spoiled.items()))
    forward = [tracer.find_origin(mean) for mean in terms.values() if tracer]
    return _describe(target, list(terms), next(filter(None, forward), origin), is_gradient=True)


@contextlib.contextmanager
def redrawing(training: Training, redraw: int) -> Iterator[None]:
    """Gives updates other random numbers, unless `redraw` is 0. They keep the step's number."""
    training.seed += redraw
    try:
        yield
    finally:
        training.seed -= redraw


class StateWatch:
    """Traces how updates are applied, until one of them spoils the state."""

    def __init__(self, training: Training, state: State, rehearsals: Rehearsals):
        self._training = training
        self._rehearsals = rehearsals
        self._state = state
        self.found: messages.WatchedState = {"fault": None, "update": "", "is_after": False}

    def run(self, update: str, rows: Mapping[str, Any], apply: Callable[[], Record]) -> Record:
        """Calls `apply`, and returns its result. Only an iteration has `rows`."""
        if self.found["fault"]:
            return apply()
        tracer = Tracer(self._training.step.module)
        if isinstance(self._training, Iteration):  # tracing every iteration would take too long
            savepoint = self._rehearsals.save()
            result = apply()
            if not self._find_spoiled():
                return result
            savepoint.restore()
            tracer.name_batch(rows)
        with tracer:
            result = apply()

        if spoiled := self._find_spoiled():
            name, tensor = spoiled
            origin = tracer.find_origin(tensor)
            afters = self._training.step.afters[update]
            is_after = origin is not None and any(method in origin.callers for method in afters)
            fault = _describe(name, [], origin, is_gradient=False)
            self.found = {"fault": fault, "update": update, "is_after": is_after}
        return result

    def _find_spoiled(self) -> tuple[str, Tensor] | None:
        averages = {name + AVERAGE: tensor for name, tensor in self._training.optimizers.averages.items()}
        tensors = self._state.mutable | self._state.capture().tensors | averages
        return next(((name, tensors[name]) for name in self._state.list_non_finite(tensors)), None)


def _create_tracer(training: Training, state: State, seconds: float) -> Tracer:
    step = training.step
    tracer = Tracer(step.module, seconds)
    tracer.name_state(step.tensors, step.buffers, spoiled=state.list_non_finite(step.tensors))
    return tracer


def _find_bad_gradient(weights: Mapping[str, Tensor], shards: int) -> dict[str, Tensor]:
    """Returns the gradient that makes the update's norm a NaN or an infinity, by its description, if there is one."""
    gradients = {name: split.get_part(one.grad).to_dense() for name, one in weights.items() if one.grad is not None}
    if names := list(finite.read_grades(gradients)):
        return {f"the gradient of {names[0]}": gradients[names[0]]}

    sizes = {name: as_real(one).abs().max().item() for name, one in gradients.items() if one.numel()}
    huge = [as_real(gradients[name]).float() / shards for name, size in sizes.items() if size >= HUGE]
    if not huge or torch.stack([part.square().sum() for part in huge]).sum().isfinite():
        return {}
    largest = max(sizes, key=sizes.__getitem__)
    return {f"the norm of the gradient of {largest}": gradients[largest]}


@contextlib.contextmanager
def _without_loss_scale(training: Training, update: str) -> Iterator[None]:
    """An overflow that a smaller scale would cure doesn't count, so it must not look like the fault."""
    scale = training.optimizers.scales.get(update)
    if scale is None:
        yield
        return
    value = scale.value
    scale.value = torch.ones_like(value)
    try:
        yield
    finally:
        scale.value = value


def _describe(target: str, terms: list[str], origin: Origin | None, is_gradient: bool) -> messages.ChildFinding:
    described: messages.FaultOrigin | None = None
    if origin is not None:
        described = {
            "kind": origin.kind,
            "event": origin.event,
            "is_backward": origin.is_backward,
            "places": list(origin.places),
        }
    return {"target": target, "is_gradient": is_gradient, "terms": terms, "origin": described}
