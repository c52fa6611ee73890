"""Finds out why an optimizer's step was skipped, or what has spoiled the state. The server chooses the experiments."""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.checks.nan_tracing import HUGE, Origin, Tracer
from divco._child.checks.rehearsals import Rehearsals
from divco._child.training import finite
from divco._child.training.loop.guarded_steps import GuardedSteps
from divco._child.training.loop.runner import Runner
from divco._child.training.loop.step_calls import StepCall
from divco._child.training.results import Record
from divco._child.training.state.state import State
from divco._core import messages, split
from divco._core.tensors import as_real


def examine_step(
    training: Runner,
    rehearsals: Rehearsals,
    step: int,
    next_step: int,
    shard: int,
    rows: Mapping[str, Any],
    seconds: float | None,
) -> messages.ChildFinding | None:
    """Computes one shard of a step, and undoes it. Returns None if its gradients are finite.

    Args:
        step: Selects the random numbers.
        next_step: The number that the loop's body gets.
        seconds: The time limit for finding the origin. None to leave that out, and to use the training's own kernels.
    """
    tracer = None if seconds is None else _create_tracer(training, rehearsals.state, seconds)
    if tracer:
        tracer.name_batch(rows)
    with rehearsals.experiment():
        training.draw_for(step, shard)
        return _find_first_fault(training, next_step, rows, tracer)


def _find_first_fault(
    training: Runner, step: int, rows: Mapping[str, Any], tracer: Tracer | None
) -> messages.ChildFinding | None:
    """Runs a step without earlier gradients and without a scale. Finds its first gradient that isn't finite."""
    weights = training.step.parameters
    steps = GuardedSteps(training.step.split, training.collectives)
    spoiled: dict[str, Origin | None] = {}

    def look(names: Iterable[str]) -> None:
        for target, gradient in _find_bad_gradient({name: weights[name] for name in names}).items():
            spoiled.setdefault(target, tracer.find_origin(gradient) if tracer else None)

    def on_step(call: StepCall) -> object:
        look(call.entry.weights)
        return steps(call)

    training.step.module.zero_grad(set_to_none=False)
    for scaler in training.optimizers.scalers:
        scaler._enabled = False
    with tracer or contextlib.nullcontext():
        curves = training.call(step, rows, on_step)
    look(training.step.trained)  # a later step may apply them
    if not spoiled:
        return None
    terms = {name: mean for name, mean in curves.items() if not mean.isfinite()}
    target, origin = next(iter(spoiled.items()))
    forward = [tracer.find_origin(mean) for mean in terms.values() if tracer]
    return _describe(target, list(terms), next(filter(None, forward), origin), is_gradient=True)


@contextlib.contextmanager
def redrawing(training: Runner, redraw: int) -> Iterator[None]:
    """Gives steps other random numbers, unless `redraw` is 0. They keep the step's number."""
    training.seed += redraw
    try:
        yield
    finally:
        training.seed -= redraw


class StateWatch:
    """Watches the steps, and traces the one that spoils the state."""

    def __init__(self, training: Runner, state: State, rehearsals: Rehearsals):
        self._training = training
        self._rehearsals = rehearsals
        self._state = state
        self.found: messages.WatchedState = {"fault": None}

    def run(self, rows: Mapping[str, Any], train: Callable[[], Record]) -> Record:
        """Calls `train`, and returns its result. Tracing takes long, so only a step that has done harm gets it."""
        if self.found["fault"]:
            return train()
        savepoint = self._rehearsals.save()
        record = train()
        if not self._find_spoiled():
            return record

        savepoint.restore()
        tracer = Tracer(self._training.step.module)
        tracer.name_batch(rows)
        with tracer:
            record = train()
        if spoiled := self._find_spoiled():
            name, tensor = spoiled
            self.found = {"fault": _describe(name, [], tracer.find_origin(tensor), is_gradient=False)}
        return record

    def _find_spoiled(self) -> tuple[str, Tensor] | None:
        tensors = self._state.mutable | self._state.capture().tensors
        return next(((name, tensors[name]) for name in self._state.list_non_finite(tensors)), None)


def _create_tracer(training: Runner, state: State, seconds: float) -> Tracer:
    step = training.step
    tracer = Tracer(step.module, seconds)
    tracer.name_state(step.tensors, step.buffers, spoiled=state.list_non_finite(step.tensors))
    return tracer


def _find_bad_gradient(weights: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Returns the gradient that makes the whole norm a NaN or an infinity, by its description, if there is one."""
    gradients = {name: split.get_part(one.grad).to_dense() for name, one in weights.items() if one.grad is not None}
    if names := list(finite.read_grades(gradients)):
        return {f"the gradient of {names[0]}": gradients[names[0]]}

    sizes = {name: as_real(one).abs().max().item() for name, one in gradients.items() if one.numel()}
    huge = [as_real(gradients[name]).float() for name, size in sizes.items() if size >= HUGE]
    if not huge or torch.stack([part.square().sum() for part in huge]).sum().isfinite():
        return {}
    largest = max(sizes, key=sizes.__getitem__)
    return {f"the norm of the gradient of {largest}": gradients[largest]}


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
