"""The decorators and helpers for your own PyTorch module. docs/modules.md is the guide."""

from __future__ import annotations

import contextlib
import dataclasses
import operator
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, TypeVar

from divco._core.keywords import suggest

if TYPE_CHECKING:
    from torch import Tensor

__all__ = ["after", "iteration", "no_sync", "number", "update"]

_Function = TypeVar("_Function", bound=Callable[..., Any])

trial_numbers: dict[str, float] = {}
"""The values that the trial gives to `number`. Only a worker's child has any."""

created_numbers: dict[str, float] = {}
"""The default of each `number` that this process has created."""

syncs_gradients = True
"""False inside `no_sync`."""


@dataclasses.dataclass(frozen=True)
class Update:
    """The arguments of `update`."""

    networks: tuple[str, ...]
    every: int
    start: int
    max_grad_norm: float | None
    count: str | None


@dataclasses.dataclass(frozen=True)
class Iteration(Update):
    """The mark of `iteration`. To the server, it's the module's only update. Its optimizers give it its networks."""


@dataclasses.dataclass(frozen=True)
class After:
    """The argument of `after`."""

    update: str


def iteration(method: _Function, /) -> _Function:
    """Marks a method `(self, batch)` as the body of a training loop. docs/loops.md is the guide.

    The method calls `zero_grad()`, `backward()` and `step()` itself. Checkpoints hold the optimizers, schedulers and
    scalers that the module has after its construction. `batch` and the further parameters are those of `update`. The
    method returns the values for its curves: a tensor or a number, a dictionary of those, or None.

    Each shard runs it in a process of its own, as under torchrun on one machine. Unless the module has a wrapper of
    DDP, divco does what that would do: it averages the gradients of each backward pass, and broadcasts the buffers.

    Raises:
        TypeError: It's given the name of a network.
    """
    if not callable(method):
        raise TypeError(f"divco.iteration finds its networks by itself; remove {method!r}, and write @divco.iteration")
    return _mark(Iteration(networks=(), every=1, start=0, max_grad_norm=None, count=None))(method)


@contextlib.contextmanager
def no_sync() -> Iterator[None]:
    """Leaves the gradients of a block's backward passes in their shard, like `DistributedDataParallel.no_sync`.

    The next pass outside such a block averages them too. If your iteration adds up its gradients by hand, put
    `@divco.no_sync()` on the whole method. In a module with a wrapper of your own, use that wrapper's method instead.
    """
    global syncs_gradients
    before = syncs_gradients
    syncs_gradients = False
    try:
        yield
    finally:
        syncs_gradients = before


@suggest(clip="max_grad_norm")
def update(
    *networks: str, every: int = 1, start: int = 0, max_grad_norm: float | None = None, count: str | None = None
) -> Callable[[_Function], _Function]:
    """Marks a method `(self, batch)` as an update. Updates run in the order of their definitions.

    `batch` has the examples of one shard or micro-batch on the module's device, as a DataLoader would give them.
    Further parameters get their values by name: `step` (completed steps), `epoch`, `batch_idx` (steps within the epoch)
    and `is_last_batch`.
    The method returns its loss, or a dictionary of loss terms of any shape. The loss is then the weighted sum of their
    means. It may also call `backward()` itself.

    Args:
        networks: The attributes of the module that the update trains. All other weights are constants in it.
        every: Runs the update only in steps `start`, `start + every` and so on. Its loss isn't scaled.
        start: The step of its first run. A network's optimizer, warm-up and average count from its first update.
        max_grad_norm: The largest norm of the gradient of all its networks together.
        count: The key under which the method returns how many things, such as tokens, its loss terms are the means of:
            a number, or a mask to add up. Shards are then weighted by it, so the mean is that of the whole batch.

    Raises:
        TypeError: No network is named, or `count` is no string.
        ValueError: A number is out of range.
    """
    if not networks or not all(isinstance(name, str) for name in networks):
        raise TypeError('divco.update needs the names of the networks that it trains, as in @divco.update("G")')
    if operator.index(every) < 1:
        raise ValueError(f"every: expected 1 or more, found {every}")
    if operator.index(start) < 0:
        raise ValueError(f"start: expected 0 or more, found {start}")
    _check_max_grad_norm(max_grad_norm)
    if not isinstance(count, str | None):
        raise TypeError(f'count: expected a key of the update\'s result, as in count="tokens"; found {count!r}')
    return _mark(Update(tuple(dict.fromkeys(networks)), int(every), int(start), max_grad_norm, count))


def after(update: str) -> Callable[[_Function], _Function]:
    """Marks a method `(self, step)` that runs once after an update, for all shards together and without gradients.

    It sees the new weights and the combined buffers, and may change both: it can turn sums into a codebook, adapt a
    probability, clip weights or move a teacher. It may also change other attributes, like an EMA. `step` is the
    number of completed steps, a float32 scalar on the host.
    """
    if not isinstance(update, str):
        raise TypeError('divco.after needs the name of an update, as in @divco.after("g")')
    return _mark(After(update))


def number(name: str, default: float) -> Tensor:
    """Returns a float32 scalar on the host, which a trial can set or search as `numbers.NAME`.

    Use it if you give `divco.run` an instance of your module; the arguments of a class can be searched as they are.
    Keep it in an ordinary attribute, and compute with it inside the module's methods: a value that an instance has
    derived from it stays fixed. In plain PyTorch, it has the value `default`.
    """
    import torch

    created_numbers[name] = float(default)
    scalar = torch.tensor(trial_numbers.get(name, float(default)), dtype=torch.float32, device="cpu")
    vars(scalar)["divco_number"] = (name, float(default))
    return scalar


def _check_max_grad_norm(max_grad_norm: float | None) -> None:
    if max_grad_norm is not None and not max_grad_norm > 0:
        raise ValueError(f"max_grad_norm: expected a number above 0, or None; found {max_grad_norm}")


def _mark(mark: Update | After) -> Callable[[_Function], _Function]:
    def decorate(function: _Function) -> _Function:
        vars(function)["divco_method"] = mark
        return function

    return decorate
