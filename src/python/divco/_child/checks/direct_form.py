"""Compares a deferred iteration with the one that's written, on one micro-batch. That finds what no guard can see."""

import json
from unittest import mock

import torch

from divco._child.checks.rehearsals import Plan, Rehearsals, muting
from divco._child.process.device import Device
from divco._child.training import guards
from divco._child.training.deferred import DeferredIteration, call_closure
from divco._child.training.held_gradients import Pending
from divco._child.training.iterations.loop_objects import list_weights
from divco._child.training.iterations.step_calls import StepCall
from divco._child.training.state.object_graph import Snapshot
from divco._child.training.state.state import ITERATION, State
from divco._child.training.step import SUMMED
from divco._core import tensors
from divco._core.errors import StepError, format_names, format_traceback, require, summarize


def compare(training: DeferredIteration, rehearsals: Rehearsals, plan: Plan, device: Device) -> None:
    """Raises StepError if the two forms leave different states. It leaves out the methods with @divco.after."""
    state = rehearsals.carried.state
    step = plan.updates[0]["step"]
    savepoint = rehearsals.save()
    try:
        with muting(), mock.patch.dict(training.step.afters, {training.name: []}):
            computed = training.compute(step, training.name, [0], lambda _: [next(plan.read_rows())])
            record = training.apply(computed, 1, computed.unreached, {})
            if record.has_bad_gradient or record.has_bad_buffers:
                return
            deferred = _checksum_each(state)
            savepoint.restore()
            training.free_slots(kept=0)  # the direct form has its own gradients
            lines = _run_directly(training, plan, device)
            direct = _checksum_each(state)
    finally:
        savepoint.restore()

    if names := [name for name in direct | deferred if direct.get(name) != deferred.get(name)]:
        problem = (
            f"gives {format_names(names)} other values in step {step} if its optimizers step at once. "
            "So something after this line uses their results, perhaps through NumPy, an extension or a hook"
        )
        raise StepError(training.guard.describe(problem, guards.Fix.USE, lines))


def _run_directly(training: DeferredIteration, plan: Plan, device: Device) -> list[str]:
    """Returns the lines of the first optimizer's step."""
    step = plan.updates[0]["step"]
    lines = []

    def on_step(call: StepCall) -> object:
        loss = call_closure(call)
        lines.append(guards.list_lines())
        for weight in list_weights(call.entry.optimizer):
            if weight.grad is not None:  # as it comes out of a sum
                rounded = weight.grad.detach().to_dense().to(torch.complex64 if weight.is_complex() else torch.float32)
                weight.grad = torch.empty_like(weight).copy_(rounded)
        generators = Snapshot(training.generators.by_path)
        with torch.autocast(training.step.device, enabled=False):
            training.step_optimizer(call.entry, step)
        generators.restore()
        return loss

    for name, kind in require(training.step.leftovers, after="open").dropped.items():
        weight = training.step.parameters[name]
        weight.grad = torch.full_like(weight, 0 if kind == Pending.ZEROS else torch.nan)
    try:
        with training.guard:  # it's idle, but PyTorch chooses some kernels by whether there is a mode
            training.call(step, 0, next(plan.read_rows()), on_step)
    except RuntimeError as error:
        if device.explain(error):
            raise
        raise StepError(
            f"step {step}: {training.name} fails if its optimizers step at once, as in a plain loop: "
            f"{summarize(error)}\n{format_traceback(error)}"
        ) from None
    finally:
        training.step.keep_assigned_buffers()
    return lines[0] if lines else []


def _checksum_each(state: State) -> dict[str, str]:
    """Leaves out pending gradients, which only one form has, and summed buffers, which only one rounds."""
    captured = state.capture()
    summed = {name for name, buffer in state.step.buffers.items() if buffer.rule == SUMMED}
    named = (state.mutable | captured.tensors).items()
    compared = {name: tensor for name, tensor in named if name not in summed and not name.startswith(ITERATION)}
    trees = {"the optimizers": captured.tree["optimizers"], "the declared state": captured.tree["declared"]}
    return tensors.checksum_each(compared) | {name: json.dumps(tree) for name, tree in trees.items()}
