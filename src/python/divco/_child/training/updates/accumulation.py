"""Adds up the gradients of a shard's micro-batches in `.grad`, in their order, as a plain loop does.

A returned loss gets that loop's `(loss / N).backward()`. The user's own backward passes stay as they are, because one
may feed another, or an inner optimizer. Their sum is divided afterwards, which has the same bits if N is a power of 2.
"""

import contextlib
import functools
from collections.abc import Iterator, Mapping

import torch
from torch import Tensor

from divco._child.training.exchange.gradient_sums import view_alone
from divco._child.training.step import Step
from divco._core.errors import StepError


class Accumulation:
    """The gradient of one shard in one update, while it grows.

    Args:
        views: The part of a slot that each of some weights may use as its gradient.

    Attributes:
        calls: The number of micro-batches that are complete.
    """

    def __init__(self, step: Step, update: str, views: Mapping[Tensor, Tensor]):
        self.calls = 0
        self._step = step
        self._update = update
        self._is_split = step.accumulation > 1
        self._weights = step.list_weights(update) if self._is_split else {}
        self._unused_views = dict(views)
        self._versions: dict[str, tuple[Tensor, int]] = {}
        self._has_own_pass = bool(step.iteration)
        self._has_returned_loss = False
        self._loss: Tensor | None = None
        self._count: Tensor | None = None
        self._unit: Tensor | None = None
        """The first count above 0. Relative to it, gradients keep the size that fp16 needs."""

    @contextlib.contextmanager
    def _using_views(self) -> Iterator[None]:
        """Moves each gradient of a backward pass into its slot as soon as it exists, so that it needs memory once.

        A weight that the pass doesn't reach keeps None. A user's hook might keep a gradient, so it gets no view.
        """
        with contextlib.ExitStack() as hooks:
            with torch._C.DisableTorchFunction():
                for weight in self._unused_views:
                    if weight.requires_grad and not weight._post_accumulate_grad_hooks:
                        hooks.enter_context(weight.register_post_accumulate_grad_hook(self._move_gradient))
            yield

    def backward(self, loss: Tensor, count: Tensor | None, scale: Tensor | None) -> None:
        """Backpropagates the loss that an update has returned for a micro-batch."""
        self._has_returned_loss = True
        with self._using_views(), contextlib.ExitStack() as hooks:
            if self._is_split and count is not None:
                loss = loss * self._find_share(count)

                # The mean of nothing may be a NaN, and only a GPU may know that the count is 0.
                mask = functools.partial(_mask, self._to_device(count) == 0)
                for weight in self._weights.values():
                    if weight.requires_grad:
                        hooks.enter_context(weight.register_hook(mask))
            if self._is_split:
                loss = loss / self._step.accumulation
            (loss if scale is None else loss * scale).backward()
        self._note_versions()

    @contextlib.contextmanager
    def own_pass(self) -> Iterator[None]:
        """Surrounds an update's own call of backward(). Without micro-batches, it may do anything to its gradients."""
        self._has_own_pass = True
        self.check_unchanged()
        with self._using_views() if self._is_split else contextlib.nullcontext():
            yield
        self._note_versions()

    def check_unchanged(self) -> None:
        """Raises StepError if an update has changed the sum in another way than with a backward pass."""
        for name, weight in self._weights.items():
            known, version = self._versions.get(name, (None, 0))
            if weight.grad is not known or (known is not None and known._version != version):
                raise self._refuse(
                    f"sets, clears or changes the gradient of {name}, which holds the sum of the micro-batches so far",
                    "Leave zero_grad() to divco, clip with @divco.update(..., max_grad_norm=1.0), "
                    "and change the whole sum in your optimizer's register_step_pre_hook",
                )

    def add(self, loss: Tensor | None, count: Tensor | None) -> None:
        """Ends a micro-batch."""
        self.calls += 1
        if self._is_split and self._has_own_pass:
            if count is not None:
                raise self._refuse("calls backward() before its count can weight the gradient", "Return the loss")
            if self._has_returned_loss:
                raise self._refuse("calls backward() only for some micro-batches", "Always return the loss")
        if self._is_split and loss is not None and count is not None:
            loss = _mask(self._to_device(count) == 0, self._to_device(loss) * count)
        self._loss = _add(self._loss, loss)
        self._count = _add(self._count, count)

    @torch.no_grad()
    def finish(self) -> tuple[Tensor | None, Tensor | None]:
        """Leaves the shard's mean gradient in the weights. Returns its mean loss, and its count."""
        if not self._is_split:
            return self._loss, self._count
        total = self.calls if self._count is None else self._to_device(self._count)
        gradients = [gradient for weight in self._weights.values() if (gradient := weight.grad) is not None]
        if gradients and self._has_own_pass:
            torch._foreach_div_(gradients, self.calls)
        elif gradients and self._unit is not None:
            torch._foreach_mul_(gradients, self._unit * self.calls / total)
        return None if self._loss is None else self._loss / total, self._count

    @torch._disable_dynamo
    def _move_gradient(self, weight: Tensor) -> None:
        with torch._C.DisableTorchFunction():
            gradient = weight.grad
            if type(gradient) is not Tensor or gradient.layout is not torch.strided or gradient.requires_grad:
                return
            if (view := self._unused_views.pop(weight, None)) is not None:
                weight.grad = view_alone(view).copy_(gradient)

    def _note_versions(self) -> None:
        gradients = {name: weight.grad for name, weight in self._weights.items()}
        self._versions = {name: (one, one._version) for name, one in gradients.items() if one is not None}

    def _find_share(self, count: Tensor) -> Tensor:
        self._unit = count if self._unit is None else self._unit + count * (self._unit == 0)
        return count / (self._unit + (self._unit == 0))

    def _to_device(self, number: Tensor) -> Tensor:
        return number.to(self._step.device, non_blocking=True)

    def _refuse(self, problem: str, fix: str) -> StepError:
        return StepError(
            f"with gradient_accumulation: {self._step.accumulation}, {self._update} {problem}. {fix}. "
            "Or split the batch with shards.data instead, which needs more memory for gradients"
        )


def _mask(is_empty: Tensor, values: Tensor | None) -> Tensor | None:
    if values is None:
        return None
    if not values.is_sparse:
        return values.masked_fill(is_empty, 0)
    masked = values.clone()
    masked._values().masked_fill_(is_empty, 0)
    return masked


def _add(total: Tensor | None, part: Tensor | None) -> Tensor | None:
    if total is None:
        return part
    return total if part is None else total + part
