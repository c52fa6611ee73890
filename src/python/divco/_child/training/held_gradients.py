"""Keeps a shard's gradients away from an iteration. In DDP, it would see their mean, which doesn't exist yet."""

import contextlib
import enum
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.training.guards import Access, Fix, Function, Guard, classify, locate, read_name
from divco._child.training.step import Step

_ALIASES = ("data", "detach", "detach_", "to", "cuda")
"""Functions that return the placeholder itself. Calls of zero_grad and Module.to need them."""


class Pending(enum.IntEnum):
    """The gradient that a loop would keep for a weight. Of those of several shards, the largest counts."""

    NONE = 0
    ZEROS = 1
    OLD = 2
    """Values that divco has dropped. The iteration must clear them before the weight's next step."""


class HeldGradients:
    """Outside backward passes, a weight has a placeholder for its gradient, which can only be removed or zeroed."""

    def __init__(self, step: Step, guard: Guard):
        self._weights = step.parameters
        self._guard = guard
        self._held: dict[str, Tensor | Pending] = {}
        self._placeholders: dict[str, _Placeholder] = {}

    @contextlib.contextmanager
    def holding(self, pending: Mapping[str, int]) -> Iterator[None]:
        """Surrounds a call of the user's code. `pending` has each weight that would have a gradient before it."""
        original = torch.autograd.backward

        @torch._disable_dynamo
        def backward(*arguments: Any, **keywords: Any) -> None:
            torch.autograd.backward = original  # reentrant checkpoints call it again
            try:
                with torch._C.DisableTorchFunction():
                    self._show()
                original(*arguments, **keywords)
            finally:
                torch.autograd.backward = backward
                with torch._C.DisableTorchFunction():
                    self._hide()

        kinds = list(Pending)
        self._held = {name: kinds[kind] for name, kind in pending.items() if name in self._weights}
        self._hide()
        torch.autograd.backward = backward
        try:
            yield
        finally:
            torch.autograd.backward = original
            self._held = {}
            for weight in self._weights.values():
                weight.grad = None

    def has_any(self, names: Iterable[str]) -> bool:
        """Returns True if one of the weights has a gradient of this iteration that wasn't cleared."""
        self._forget_removed()
        return any(isinstance(self._held.get(name), Tensor) for name in names)

    def take(self, names: Iterable[str]) -> dict[str, Tensor]:
        """Returns the gradients with which an optimizer would step now."""
        self._forget_removed()
        taken = {}
        for name in filter(self._held.__contains__, names):
            held = self._held[name]
            if isinstance(held, Tensor):
                taken[name] = held
                self._held[name] = Pending.OLD
            elif held is Pending.ZEROS:
                taken[name] = torch.zeros_like(self._weights[name])
            else:
                self._guard.refuse(f"steps {name} with an earlier iteration's gradient, which wasn't kept", Fix.ZERO)
        return taken

    def list_pending(self) -> list[int]:
        self._forget_removed()
        kinds = (self._held.get(name, Pending.NONE) for name in self._weights)
        return [kind if type(kind) is Pending else Pending.OLD for kind in kinds]

    def _forget_removed(self) -> None:
        for name, weight in self._weights.items():
            gradient = weight.grad
            if gradient is None:
                self._held.pop(name, None)
            elif gradient is not self._placeholders.get(name):
                self._guard.refuse(f"has given {name} a gradient without Tensor.backward()", Fix.GRADIENT)

    def _show(self) -> None:
        self._forget_removed()
        for name, held in self._held.items():
            self._weights[name].grad = None if isinstance(held, Pending) else held
        for name, weight in self._weights.items():
            if hooks := weight._backward_hooks or weight._post_accumulate_grad_hooks:
                [first, *_] = hooks.values()
                self._guard.refuse(f"has a hook on the gradient of {name}", Fix.GRADIENT, locate(first))

    def _hide(self) -> None:
        for name, weight in self._weights.items():
            gradient = weight.grad
            held = self._held.get(name)
            if gradient is not None and held is not Pending.OLD:
                self._held[name] = torch.zeros_like(weight) + gradient if held is Pending.ZEROS else gradient
            if name in self._held:
                weight.grad = self._find_placeholder(name)

    def _find_placeholder(self, name: str) -> Tensor:
        if name not in self._placeholders:
            weight = self._weights[name]
            placeholder = weight.new_empty(()).expand(weight.shape).as_subclass(_Placeholder)
            placeholder.on_zero = lambda: self._held.update({name: Pending.ZEROS})
            placeholder.on_use = lambda: self._guard.refuse(f"reads or changes the gradient of {name}", Fix.GRADIENT)
            self._placeholders[name] = placeholder
        return self._placeholders[name]


class _Placeholder(Tensor):
    on_zero: Callable[[], None]
    on_use: Callable[[], None]

    @classmethod
    @torch._disable_dynamo
    def __torch_function__(cls, function: Function, types: Any, arguments: Any = (), keywords: Any = None) -> Any:
        keywords = keywords or {}
        name = read_name(function)
        used = list(_list_placeholders([*arguments, *keywords.values()]))
        if name in ("zero_", "_foreach_zero_"):
            for placeholder in used:
                placeholder.on_zero()
        elif name in _ALIASES and all(one is used[0] for one in arguments if isinstance(one, Tensor)):
            return used[0]
        elif classify(function) is not Access.NONE:
            used[0].on_use()
        with torch._C.DisableTorchFunction():
            return function(*arguments, **keywords)


def _list_placeholders(values: Iterable[object]) -> Iterator[_Placeholder]:
    for value in values:
        if isinstance(value, _Placeholder):
            yield value
        elif isinstance(value, (list, tuple)):
            yield from _list_placeholders(value)
