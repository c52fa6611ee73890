"""Measures the gradient at each step of a loop's optimizers, and skips a step whose gradient isn't finite."""

import functools
import math
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.amp.grad_scaler import GradScaler

from divco._child.training.exchange.collectives import Collectives
from divco._child.training.loop.step_calls import StepCall
from divco._child.training.optimizers import Entry, skipping
from divco._child.training.results import Record
from divco._child.training.split_weights import SplitWeights
from divco._core import split


class GuardedSteps:
    """The optimizers' steps in one call of the loop's body. It neither copies nor changes a gradient."""

    def __init__(self, weights: SplitWeights, collectives: Collectives):
        self._split = weights
        self._collectives = collectives
        self._norms: dict[str, dict[str, Tensor]] = {}
        """For each network, the latest norm of the part that each optimizer has."""
        self._rates: dict[str, Tensor | float] = {}
        self._steps: list[dict[str, Any]] = []
        self._scale: Tensor | None = None

    def __call__(self, call: StepCall) -> object:
        self._rates = call.entry.read_rates() | self._rates
        if call.scaler:
            return self._run_scaled(call, call.scaler)
        has_pre_hook = bool(getattr(call.entry.optimizer, "_optimizer_step_pre_hooks", None))
        return self._run_unguarded(call) if call.has_closure or has_pre_hook else self._run(call)

    def create_record(self, curves: Mapping[str, Tensor]) -> Record:
        return Record(
            curves=curves,
            norms={name: functools.reduce(torch.hypot, parts.values()) for name, parts in self._norms.items()},
            rates=self._rates,
            loss_scale=self._scale,
            optimizer_steps=self._steps,
        )

    def _run(self, call: StepCall) -> object:
        """A GPU waits for the norm, as it does in GradScaler, unless the optimizer is a fused Adam."""
        entry = call.entry
        norms = self._measure(entry)
        if not norms:
            return call.run()
        total = sum(norms[1:], norms[0])
        if total.is_cuda and entry.can_skip_on_device and not self._is_split(entry):
            is_bad = ~(total < math.inf)
            self._note_step(entry, is_bad)
            with skipping(entry.optimizer, is_bad):
                return call.run()
        is_finite = math.isfinite(total.item())
        self._note_step(entry, not is_finite)
        return call.run() if is_finite else None

    def _run_scaled(self, call: StepCall, scaler: GradScaler) -> object:
        """The scaler itself skips. That's an ordinary overflow as long as it scales the loss up."""
        state = scaler._per_optimizer_states[id(call.entry.optimizer)]
        result = call.run()
        self._measure(call.entry)
        if scaler._scale is not None and state["found_inf_per_device"]:
            self._scale = scaler._scale.clone()
            is_bad = sum(state["found_inf_per_device"].values()) > 0
            self._note_step(call.entry, is_bad, has_overflowed=is_bad & (self._scale > 1))
        return result

    def _run_unguarded(self, call: StepCall) -> object:
        """A closure only computes the gradient inside the step, and a hook may repair it. So nothing is skipped."""
        result = call.run()
        self._measure(call.entry)
        self._note_step(call.entry, is_skipped=False)
        return result

    def _measure(self, entry: Entry) -> list[Tensor]:
        """Notes and returns the norm for each of an optimizer's networks that has a gradient."""
        norms = self._measure_split(entry) if self._is_split(entry) else _measure_networks(entry)
        for network, norm in norms.items():
            self._norms.setdefault(network, {})[entry.name] = norm
        return list(norms.values())

    def _is_split(self, entry: Entry) -> bool:
        return not self._split.pieces.keys().isdisjoint(entry.weights)

    @torch.no_grad()
    def _measure_split(self, entry: Entry) -> dict[str, Tensor]:
        """All shards get the norms of the whole gradients. Otherwise, only some of them might skip the step."""
        squares = []
        for part in entry.parts.values():
            by_copies: dict[int, list[Tensor]] = {}
            for weight in part.weights:
                if weight.grad is not None:
                    copies = self._split.copies.get(self._split.get_name(weight), self._collectives.shards)
                    by_copies.setdefault(copies, []).append(split.get_part(weight.grad))
            own = [_measure_norm(gradients).float().square() / copies for copies, gradients in by_copies.items()]
            squares.append(sum(own, torch.zeros((), dtype=torch.float32, device=part.weights[0].device)))
        total = torch.stack(squares)
        self._collectives.reduce(f"the step of the optimizer of {entry.name}", total, torch.add)
        return dict(zip(entry.parts, total.sqrt()))

    def _note_step(self, entry: Entry, is_skipped: Tensor | bool, has_overflowed: Tensor | bool = False) -> None:
        self._steps.append({"networks": list(entry.parts), "is_skipped": is_skipped, "has_overflowed": has_overflowed})


def _measure_networks(entry: Entry) -> dict[str, Tensor]:
    norms = {}
    for network, part in entry.parts.items():
        if gradients := [gradient for weight in part.weights if (gradient := weight.grad) is not None]:
            norms[network] = _measure_norm(gradients)
    return norms


@torch.no_grad()
def _measure_norm(gradients: Sequence[Tensor]) -> Tensor:
    dense = [gradient.coalesce().values() if gradient.is_sparse else gradient for gradient in gradients]
    has_fp16 = any(gradient.dtype is torch.float16 for gradient in dense)
    norms = torch._foreach_norm(dense, 2, dtype=torch.float32 if has_fp16 else None)
    return torch.linalg.vector_norm(torch.stack(norms))
