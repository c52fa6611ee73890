"""Intercepts a loop's calls of `optimizer.step()` and `scaler.step(optimizer)`."""

import contextlib
import dataclasses
import functools
import gc
import types
import weakref
from collections.abc import Callable, Iterator
from typing import Any

import torch
from torch.amp import GradScaler
from torch.optim import Optimizer
from torch.optim.optimizer import _global_optimizer_pre_hooks

from divco._child.training.loop_objects import is_container, is_wrapper, list_weights
from divco._child.training.optimizers import Entry, Optimizers
from divco._child.training.step import Step
from divco._core.errors import StepError, format_names

_HOOK = -1
"""The key of our global hook. Registering it would give it a new one in each step, and torch.compile would restart."""


@dataclasses.dataclass(frozen=True)
class StepCall:
    """A call that hasn't run yet.

    Attributes:
        run: Makes the real call, and returns its result.
        scaler: None if the loop calls the optimizer itself.
    """

    entry: Entry
    run: Callable[[], object]
    has_closure: bool
    scaler: GradScaler | None


OnStep = Callable[[StepCall], object]


class StepCalls:
    """Replaces the method `step` of each optimizer and scaler. Outside `intercepting`, they behave as before."""

    def __init__(self, step: Step, optimizers: Optimizers):
        self._step = step
        self._entries = {id(entry.optimizer): entry for entry in optimizers.entries}
        self._on_step: OnStep | None = None
        self._unknown: weakref.WeakSet[Optimizer] = weakref.WeakSet()
        for entry in optimizers.entries:
            if not is_wrapper(entry.optimizer):
                self._replace_step(entry.optimizer)

                # Schedulers warn without these marks, which pickle and checkpoints drop.
                vars(entry.optimizer)["_opt_called"] = True
                vars(entry.optimizer.step)["_wrapped_by_lr_sched"] = True
        for scaler in optimizers.scalers:
            self._replace_step(scaler)

    @contextlib.contextmanager
    def intercepting(self, on_step: OnStep) -> Iterator[None]:
        """Hands each call of a block to `on_step`. Raises StepError if it uses optimizers that can't be saved."""
        self._unknown.clear()
        self._on_step = on_step
        _global_optimizer_pre_hooks[_HOOK] = self._note
        try:
            yield
        finally:
            self._on_step = None
            del _global_optimizer_pre_hooks[_HOOK]
        self._check_unknown()

    def check_groups(self) -> None:
        """Raises StepError if an optimizer has got or lost weights."""
        for entry in self._entries.values():
            if sum(len(group["params"]) for group in entry.optimizer.param_groups) != len(entry.weights):
                raise StepError(
                    f"{self._step.body} changes which weights the optimizer of {entry.name} has, so a new worker "
                    "couldn't load its state. Give it all of them from the start, and switch their requires_grad"
                    " instead"
                )

    def _replace_step(self, owner: Optimizer | GradScaler) -> None:
        original: Callable[..., object] = owner.step

        @functools.wraps(getattr(original, "__func__", original))
        def step(_: object, *arguments: Any, **keywords: Any) -> object:
            return self._dispatch(owner, functools.partial(original, *arguments, **keywords))

        vars(owner)["step"] = types.MethodType(step, owner)  # a new scheduler needs a method

    @torch.compiler.disable  # type: ignore[untyped-decorator]
    def _dispatch(self, owner: Optimizer | GradScaler, run: functools.partial[object]) -> object:
        given = [*run.args, *run.keywords.values()]
        scaler = owner if isinstance(owner, GradScaler) else None
        entry = self._entries.get(id(given[0] if scaler else owner))
        on_step = self._on_step
        if on_step is None or entry is None or (scaler and not scaler.is_enabled()):
            return run()
        self._on_step = None  # a scaler calls its optimizer
        try:
            return on_step(StepCall(entry, run, any(map(callable, given)), scaler))
        finally:
            self._on_step = on_step

    def _note(self, optimizer: Optimizer, *_: object) -> None:
        if torch.compiler.is_compiling() or id(optimizer) in self._entries:
            return
        if not is_container(optimizer):
            self._unknown.add(optimizer)

    def _check_unknown(self) -> None:
        """An optimizer that ends with the step, such as that of an inner loop, has nothing to save."""
        if not self._unknown:
            return
        gc.collect()
        for optimizer in self._unknown:
            own = set(map(id, list_weights(optimizer)))
            names = [name for name, weight in self._step.parameters.items() if id(weight) in own]
            raise StepError(
                f"{self._step.body} steps the {type(optimizer).__name__} of "
                f"{format_names(names) or 'tensors outside the step'}, which checkpoints don't hold. Create it "
                "before the training, in main. If each step needs a new one, keep that in a local variable"
            )
