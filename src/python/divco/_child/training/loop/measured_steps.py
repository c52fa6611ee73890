"""Measures the gradient at each step of a loop's optimizers. A GPU never waits for that."""

import math
from collections.abc import Mapping, Sequence

import torch
from torch import Tensor

from divco._child.training.exchange.collectives import Collectives
from divco._child.training.loop.step_calls import StepCall
from divco._child.training.optimizers import Entry
from divco._child.training.results import Record
from divco._child.training.split_weights import SplitWeights
from divco._core import split


class MeasuredSteps:
    """The optimizers' steps in one call of the loop's body. It neither copies nor changes a gradient."""

    def __init__(self, weights: SplitWeights, collectives: Collectives):
        self._split = weights
        self._collectives = collectives
        self._norms: dict[str, dict[str, Tensor | float]] = {}
        """For each network, the latest norm of the part that each optimizer has."""
        self._rates: dict[str, Tensor | float] = {}
        self._scale: Tensor | None = None

    def __call__(self, call: StepCall) -> object:
        self._rates = call.entry.read_rates() | self._rates
        if call.scaler and call.scaler._scale is not None:
            self._scale = call.scaler._scale.clone()

        # A scaler, a closure or a hook only completes the gradient inside the call.
        has_pre_hook = bool(getattr(call.entry.optimizer, "_optimizer_step_pre_hooks", None))
        if call.scaler or call.has_closure or has_pre_hook:
            result = call.run()
            self._measure(call.entry)
            return result
        self._measure(call.entry)
        return call.run()

    def create_record(self, curves: Mapping[str, Tensor]) -> Record:
        return Record(
            curves=curves,
            norms={name: _join(list(parts.values())) for name, parts in self._norms.items()},
            rates=self._rates,
            loss_scale=self._scale,
        )

    def _measure(self, entry: Entry) -> None:
        """Notes the norm for each of an optimizer's networks that has a gradient."""
        norms = self._measure_split(entry) if self._is_split(entry) else _measure_networks(entry)
        for network, norm in norms.items():
            self._norms.setdefault(network, {})[entry.name] = norm

    def _is_split(self, entry: Entry) -> bool:
        return not self._split.pieces.keys().isdisjoint(entry.weights)

    @torch.no_grad()
    def _measure_split(self, entry: Entry) -> dict[str, Tensor]:
        """Returns the norms of the whole gradients, in all shards."""
        squares = []
        for part in entry.parts.values():
            by_copies: dict[int, list[Tensor]] = {}
            for weight in part.weights:
                if weight.grad is not None:
                    copies = self._split.copies.get(self._split.get_name(weight), self._collectives.shards)
                    by_copies.setdefault(copies, []).append(split.get_part(weight.grad))
            own = [_add_norms(_measure_each(part)).float().square() / copies for copies, part in by_copies.items()]
            squares.append(sum(own, torch.zeros((), dtype=torch.float32, device=part.weights[0].device)))
        total = torch.stack(squares)
        self._collectives.reduce(f"the step of the optimizer of {entry.name}", total, torch.add)
        return dict(zip(entry.parts, total.sqrt()))


def _measure_networks(entry: Entry) -> dict[str, Tensor | float]:
    norms = {}
    for network, part in entry.parts.items():
        if gradients := [gradient for weight in part.weights if (gradient := weight.grad) is not None]:
            each = _measure_each(gradients)
            # On a CPU, reading the numbers costs less than two more operators.
            norms[network] = (
                math.sqrt(sum([norm * norm for norm in map(Tensor.item, each)])) if each[0].is_cpu else _add_norms(each)
            )
    return norms


def _measure_each(gradients: Sequence[Tensor]) -> Sequence[Tensor]:
    with torch.no_grad():
        dense = [gradient.coalesce().values() if gradient.is_sparse else gradient for gradient in gradients]
        has_fp16 = torch.float16 in [gradient.dtype for gradient in dense]
        norms: Sequence[Tensor] = torch._foreach_norm(dense, 2, dtype=torch.float32 if has_fp16 else None)
    return norms


def _add_norms(norms: Sequence[Tensor]) -> Tensor:
    total: Tensor = torch.linalg.vector_norm(torch.stack(list(norms)))
    return total


def _join(norms: list[Tensor | float]) -> Tensor | float:
    """Returns the norm of a network whose parts have their own optimizers."""
    return norms[0] if len(norms) == 1 else sum(norm * norm for norm in norms) ** 0.5
