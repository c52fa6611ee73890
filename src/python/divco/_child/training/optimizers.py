"""The optimizers that a loop calls, with their schedulers and scalers."""

import contextlib
import dataclasses
from collections.abc import Iterator, Mapping
from typing import Any

from torch import Tensor
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

from divco._child.training import loop_objects
from divco._child.training.step import Step, group_by_network
from divco._core.errors import StepError

AVERAGE = ".average"
"""The ending of the name under which checkpoints have a weight for evaluation."""

_ROUNDING = 1e-9
"""The share of its first rate by which a schedule that ends at 0 may miss it."""
_STEPS_BETWEEN_WAITS = 100


@dataclasses.dataclass
class Part:
    """An optimizer's weights in one network, and the position of the first group with any of them."""

    weights: list[Tensor]
    group: int


@dataclasses.dataclass
class Entry:
    """An optimizer with its schedulers.

    Attributes:
        name: The networks whose weights it has, such as G, or encoder+decoder.
        weights: The names of its parameters, in the order of its groups.
        parts: By their networks.
    """

    name: str
    optimizer: Optimizer
    weights: list[str]
    schedulers: list[LRScheduler]
    parts: dict[str, Part]

    @property
    def is_schedule_free(self) -> bool:
        """True if the optimizer has other weights for evaluation than for training."""
        return all(callable(getattr(self.optimizer, name, None)) for name in ("train", "eval"))

    @property
    def is_plain(self) -> bool:
        """True if the optimizer's step runs only PyTorch's own code."""
        tables = ("_optimizer_step_pre_hooks", "_optimizer_step_post_hooks")
        has_hooks = any(getattr(self.optimizer, table, None) for table in tables)
        return type(self.optimizer).__module__.startswith("torch.optim.") and not has_hooks

    def read_rates(self) -> dict[str, Tensor | float]:
        """Returns the present rate of each of the `parts`."""
        rates: dict[str, Tensor | float] = {}
        for network, part in self.parts.items():
            rate = self.optimizer.param_groups[part.group].get("lr")
            if rate is not None:
                rates[network] = rate.clone() if isinstance(rate, Tensor) else float(rate)
        return rates

    def check_rates(self, step: int) -> None:
        """Raises StepError if a rate is negative. One that's on a GPU is read only now and then."""
        for group in self.optimizer.param_groups:
            rate = group.get("lr")
            is_on_gpu = isinstance(rate, Tensor) and rate.is_cuda
            if rate is None or (is_on_gpu and step % _STEPS_BETWEEN_WAITS != 0):
                continue
            if rate < -_ROUNDING * abs(group.get("initial_lr") or 0):
                raise StepError(
                    f"step {step}: the learning rate of {self.name} is {float(rate):.3g}, "
                    "so its updates would raise the loss. Keep it at 0 or above, or lower steps"
                )


class Optimizers:
    """Finds the optimizers of a new step, and gives the step its networks.

    Raises StepError if one has weights that a checkpoint wouldn't hold.
    """

    def __init__(self, step: Step):
        self._step = step
        found = loop_objects.find(step)
        self.scalers = found.scalers
        names = {id(weight): name for name, weight in step.parameters.items()}
        optimized = [[names[id(weight)] for weight in loop_objects.list_weights(one)] for one in found.optimizers]
        step.derive_networks(optimized)

        self.entries: list[Entry] = []
        for optimizer, weights in zip(found.optimizers, optimized):
            parts = self._split(optimizer, group_by_network(weights, optimized))
            name = self._choose_name(parts)
            self.entries.append(Entry(name, optimizer, weights, found.list_schedulers(optimizer), parts))
        self._prepare()

    def list_objects(self) -> list[object]:
        """Returns the optimizers, schedulers and scalers, all of which checkpoints hold."""
        return [*(one for entry in self.entries for one in (entry.optimizer, *entry.schedulers)), *self.scalers]

    @contextlib.contextmanager
    def keeping_groups(self) -> Iterator[None]:
        """Makes `load_state_dict` fill the old `param_groups`. The loop or a wrapper may refer to those."""
        before = [(entry.optimizer, entry.optimizer.param_groups) for entry in self.entries]
        yield
        for optimizer, groups in before:
            for old, new in zip(groups, optimizer.param_groups):
                old.update(new)
            optimizer.param_groups = groups

    def check_rates(self, step: int) -> None:
        """Raises StepError if an optimizer has a negative rate."""
        for entry in self.entries:
            entry.check_rates(step)

    def read_evaluation_weights(self) -> dict[str, Tensor]:
        """Returns the weights that `optimizer.eval()` gives for `load()` and exports, if an optimizer has that."""
        found: dict[str, Tensor] = {}
        for entry in self.entries:
            if entry.is_schedule_free:
                with _evaluating(entry, self._step.parameters):
                    trained = [name for name in entry.weights if name in self._step.trained]
                    found |= {name: self._step.parameters[name].detach().to("cpu", copy=True) for name in trained}
        return found

    def _split(self, optimizer: Optimizer, networks: Mapping[str, list[str]]) -> dict[str, Part]:
        groups = {id(weight): at for at, group in enumerate(optimizer.param_groups) for weight in group["params"]}
        parts = {}
        for network, names in networks.items():
            weights = [self._step.parameters[name] for name in names]
            parts[network] = Part(weights, groups[id(weights[0])])
        return parts

    def _choose_name(self, parts: Mapping[str, Part]) -> str:
        name = "+".join(network for network in self._step.networks if network in parts)
        while any(entry.name == name for entry in self.entries):
            name += "'"
        return name

    def _prepare(self) -> None:
        with self.keeping_groups():
            for entry in self.entries:
                optimizer: Any = entry.optimizer
                if entry.is_schedule_free:
                    optimizer.train()

                # Adagrad creates its state at once, before the step has its device. Loading moves that.
                if optimizer.state and self._step.device != "cpu":
                    optimizer.load_state_dict(optimizer.state_dict())


@contextlib.contextmanager
def _evaluating(entry: Entry, parameters: Mapping[str, Tensor]) -> Iterator[None]:
    """Calls `eval()` and then `train()`. Those round, so it puts the weights' bits back afterwards."""
    weights = [parameters[name] for name in entry.weights if parameters[name].requires_grad]
    copies = [weight.detach().to("cpu", copy=True) for weight in weights]
    optimizer: Any = entry.optimizer  # only a schedule-free one has these methods
    optimizer.eval()
    try:
        yield
    finally:
        optimizer.train()
        for weight, copy in zip(weights, copies):
            weight.detach().copy_(copy)
