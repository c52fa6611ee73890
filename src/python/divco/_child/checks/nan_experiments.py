"""Finds out whether a step spoils the state with a NaN or an infinity, and how. The server chooses the experiments."""

import contextlib
import dataclasses
from collections.abc import Iterable, Mapping
from typing import Any

from torch import Tensor

from divco._child.checks.nan_tracing import Origin, Tracer
from divco._child.checks.rehearsals import Rehearsals
from divco._child.data.batch_values import move_batch
from divco._child.data.cursor import Taken
from divco._child.stepping.recent_batches import Recent
from divco._child.training import finite
from divco._child.training.step import Step
from divco._core import messages, split
from divco._core.batch import name_values


@dataclasses.dataclass(frozen=True)
class Experiment:
    """One shard's part of a step, as it was or with changes.

    Attributes:
        step: The number of completed steps.
        start: The place and the random numbers of that step.
        source: The batch to take the examples from.
        places: Those of the examples in that batch. None for all.
        redraw: Above 0, selects other random numbers.
    """

    step: int
    start: Recent
    source: Taken
    places: list[int] | None
    redraw: int


def examine_step(
    rehearsals: Rehearsals, experiment: Experiment, seconds: float | None, checks_gradients: bool
) -> messages.ChildFinding | None:
    """Computes one shard of a step, and undoes it. Returns None if the state stays finite.

    Args:
        seconds: The time limit for finding the origin. None to leave that out, and to use the training's own kernels.
        checks_gradients: True to start without gradients, and to look at those that the step leaves for a later one.
    """
    training = rehearsals.training
    with rehearsals.experiment():
        if checks_gradients:
            training.step.module.zero_grad(set_to_none=False)
        generators = training.feed.generators
        if experiment.redraw:
            generators.seed("redraw", experiment.redraw, training.collectives.shard)
        batch = training.recent.create_batch(experiment.source, experiment.places, is_redrawn=experiment.redraw > 0)
        batch = move_batch(batch, training.device)
        if not experiment.redraw:
            generators.write(experiment.start.generators)
        tracer = None if seconds is None else _create_tracer(training.step, name_values(batch), seconds)
        with tracer or contextlib.nullcontext():
            record = training.experiment(experiment.step, experiment.start.taken, batch)

        spoiled = rehearsals.state.find_spoiled()
        if checks_gradients:
            gradients = _list_gradients(training.step)
            spoiled |= {name: gradients[name] for name in finite.read_grades(gradients)}
        if not spoiled:
            return None

        target = next(iter(spoiled))
        terms = {name: mean for name, mean in record.curves.items() if not mean.isfinite()}
        origin = _find_origin(tracer, spoiled[target], terms.values()) if tracer else None
        return {"target": target, "terms": list(terms), "origin": _describe(origin) if origin else None}


def _create_tracer(step: Step, rows: Mapping[str, Any], seconds: float) -> Tracer:
    tracer = Tracer(step.module, seconds)
    tracer.name_batch(rows)
    tracer.name_state(step.tensors, step.buffers, _list_gradients(step))
    return tracer


def _find_origin(tracer: Tracer, spoiled: Tensor, bad_losses: Iterable[Tensor]) -> Origin | None:
    """If the loss isn't finite either, its operator is easier to fix than one of the backward pass."""
    origin = tracer.find_origin(split.get_part(spoiled))
    if origin is not None and not origin.is_backward:
        return origin
    return next(filter(None, map(tracer.find_origin, bad_losses)), origin)


def _list_gradients(step: Step) -> dict[str, Tensor]:
    weights = step.parameters.items()
    return {f"the gradient of {name}": split.get_part(one.grad) for name, one in weights if one.grad is not None}


def _describe(origin: Origin) -> messages.FaultOrigin:
    return {
        "kind": origin.kind,
        "event": origin.event,
        "is_backward": origin.is_backward,
        "places": list(origin.places),
    }
