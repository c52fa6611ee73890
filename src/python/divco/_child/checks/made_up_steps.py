"""Steps the user's optimizers with made-up gradients, to see before the training what they store and how they round.

PyTorch's own optimizers need no such step: checkpoints hold their state, and they round to the nearest value.
"""

import contextlib
import dataclasses
from collections.abc import Collection, Iterator

import torch
from torch import Tensor

from divco._child.checks.rehearsals import Rehearsals, muting
from divco._child.process.device import Device
from divco._child.training.optimizers import Entry
from divco._core import tensors
from divco._core.errors import StepError, format_names
from divco._state import object_graph

_16_BITS = (torch.bfloat16, torch.float16)
_ENOUGH_VALUES = 256
_RATE = 0.1
"""It moves a weight much further than rounding does. The user's rate may be 0 at first."""


@dataclasses.dataclass
class MadeUpSteps:
    """The checks that need such steps. They leave no trace in the training."""

    rehearsals: Rehearsals
    device: Device

    def __post_init__(self) -> None:
        self._training = self.rehearsals.training
        self._trained = self._training.step.trained
        self._entries = [entry for entry in self._training.optimizers.entries if not entry.is_plain]

    def list_idle(self) -> list[Entry]:
        """Returns the optimizers that have no state for one of their weights, perhaps because they step later."""

        def is_idle(entry: Entry) -> bool:
            state = getattr(entry.optimizer, "state", {})
            return not all(map(state.get, self._list_weights(entry)))

        return list(filter(is_idle, self._entries))

    def check_state(self, entry: Entry) -> None:
        """Raises StepError if a checkpoint can't hold the state that an optimizer has after its first step."""
        with self._undoing():
            self._step(entry, set(self._list_weights(entry)), seed=0)
            self.rehearsals.state.capture()

    def check_rounding(self) -> list[str]:
        """Returns a warning if trained bf16 weights lose their small updates. Raises StepError if fp16 ones do."""
        rounded = {weight: name for name, weight in self._trained.items() if weight.dtype in _16_BITS}
        groups = [(entry, group["params"]) for entry in self._entries for group in entry.optimizer.param_groups]
        for entry, group in groups:
            for dtype in _16_BITS:
                alike = [weight for weight in dict.fromkeys(group) if weight in rounded and weight.dtype == dtype]
                is_whole = not any(rounded[weight] in self._training.step.split.pieces for weight in alike)
                if alike and is_whole and self._keeps_small_updates(entry, _choose_example(alike)):
                    for weight in alike:
                        del rounded[weight]

        advice = "Convert them with float(), and use torch.autocast; frozen weights may keep 16 bits"
        if names := [name for weight, name in rounded.items() if weight.dtype == torch.float16]:
            raise StepError(
                f"the trained weights {format_names(names)} are float16, in which small gradients and their squares "
                f"become 0, so updates get lost or explode. {advice}"
            )
        if not rounded:
            return []
        return [
            f"the trained weights {format_names(rounded.values())} are bfloat16, so an update below about 0.3 % of a "
            f"weight is lost. {advice}. Or use an optimizer with stochastic rounding or float32 master weights"
        ]

    @torch.no_grad()
    def _keeps_small_updates(self, entry: Entry, weight: Tensor) -> bool:
        """Looks for a weight's rounding error: in a Kahan sum, in a master copy, or between two random roundings."""
        with self._undoing():
            self._step(entry, {weight}, seed=0, rate=_RATE)
            first = weight.clone()
            for _, kept in object_graph.walk({"optimizer": entry.optimizer}):
                if issubclass(type(kept), Tensor) and tensors.is_storable("", kept) and kept.numel() == weight.numel():
                    values = kept.to(weight.device, torch.float32).reshape(weight.shape)
                    if _is_rounding_error(values, first) or _is_rounding_error(values - first, first):
                        return True
        with self._undoing():
            self._step(entry, {weight}, seed=1, rate=_RATE)
            return _is_rounding_error(weight.float() - first, first)

    @torch.no_grad()
    def _step(self, entry: Entry, moved: Collection[Tensor], seed: int, rate: float | None = None) -> None:
        """Gives the `moved` weights random gradients, and the others zeros. `seed` is only for the optimizer."""
        self._training.feed.generators.seed("made-up gradients")
        for weight in self._list_weights(entry):
            weight.grad = torch.randn_like(weight) if weight in moved else torch.zeros_like(weight)
        for group in entry.optimizer.param_groups:
            if rate is not None and (old := group.get("lr")) is not None:
                group["lr"] = torch.full_like(old, rate) if isinstance(old, Tensor) else rate
        self._training.feed.generators.seed("made-up step", seed)
        try:
            entry.optimizer.step()
        except Exception as error:  # it may need a closure, or something else that only a real step has
            if self.device.explain(error):
                raise

    def _list_weights(self, entry: Entry) -> list[Tensor]:
        return [self._trained[name] for name in entry.weights if name in self._trained]

    @contextlib.contextmanager
    def _undoing(self) -> Iterator[None]:
        savepoint = self.rehearsals.save()
        try:
            with muting():
                yield
        finally:
            savepoint.restore()


def _choose_example(weights: list[Tensor]) -> Tensor:
    """Prefers a small weight with enough values. Adding to zeros wouldn't round."""
    return max(weights, key=lambda one: (min(int(one.count_nonzero()), _ENOUGH_VALUES), -one.numel()))


def _is_rounding_error(error: Tensor, weight: Tensor) -> bool:
    """Returns True if values are about as large as the last bits of a weight. Adam's squares don't count."""
    limits = torch.finfo(weight.dtype)
    last_bits = error / (limits.eps * weight.float().abs().clamp(min=limits.smallest_normal))
    sizes = last_bits.abs()
    return bool((last_bits < 0).any() and sizes.max() <= 2 and sizes.mean() > 1 / 32)
