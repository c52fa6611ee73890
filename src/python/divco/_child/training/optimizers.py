"""The optimizers of a step, their schedulers, and the averages of its weights."""

import contextlib
import dataclasses
import functools
import inspect
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor
from torch.amp import GradScaler
from torch.optim import Optimizer
from torch.optim.lr_scheduler import ReduceLROnPlateau

from divco._child.training import loop_objects
from divco._child.training.exchange.gradient_sums import as_real
from divco._child.training.loss_scaling import LossScale
from divco._child.training.schedulers import Returned, flatten
from divco._child.training.step import Step, group_by_network
from divco._core import messages
from divco._core.errors import StepError, format_names

AVERAGE = ".average"
"""The ending of an average's name in checkpoints."""

_FUSED_TYPES = (torch.float32, torch.float64, torch.bfloat16, torch.float16)
_WIDENED_BYTES = 32 << 20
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
        network: The network whose settings it follows. None for the user's own optimizer.
        start: The step of its first update.
        schedule: The step from which its schedulers count, and the sum of their factors so far. By these, a later
            stage sees whether it has the same schedule.
        intervals: For each scheduler, see `Returned.interval`. Empty if an iteration moves them itself.
        parts: By their networks. Only for an iteration.
        epoch_losses: The sum and the number of this epoch's losses, for a ReduceLROnPlateau that counts epochs.
        count_epochs: Returns the number of epochs that are complete after so many steps.
    """

    name: str
    optimizer: Optimizer
    weights: list[str]
    network: str | None
    start: int
    schedulers: list[Any] = dataclasses.field(default_factory=list)
    intervals: list[str | None] = dataclasses.field(default_factory=list)
    parts: dict[str, Part] = dataclasses.field(default_factory=dict)
    count_epochs: Callable[[int], int] = dataclasses.field(init=False)

    def __post_init__(self) -> None:
        self.first_groups = [dict(group) for group in self.optimizer.param_groups]
        self.schedule = torch.tensor([self.start, 0], dtype=torch.float64, device="cpu")
        self.epoch_losses = torch.zeros(2, dtype=torch.float64, device="cpu")

    @property
    def counts_epochs(self) -> bool:
        return "epoch" in self.intervals

    @property
    def is_schedule_free(self) -> bool:
        """True if the optimizer has other weights for evaluation than for training."""
        return all(callable(getattr(self.optimizer, name, None)) for name in ("train", "eval"))

    @property
    def is_plain(self) -> bool:
        """True if the optimizer's step runs only PyTorch's own code."""
        return type(self.optimizer).__module__.startswith("torch.optim.") and not self.hooks

    @property
    def hooks(self) -> list[object]:
        """The functions that run before or after the optimizer's step."""
        tables = ("_optimizer_step_pre_hooks", "_optimizer_step_post_hooks")
        return [hook for table in tables for hook in getattr(self.optimizer, table, {}).values()]

    @property
    def can_skip_on_device(self) -> bool:
        """True for a fused Adam, which reads from the device whether to skip, unless a scheduler needs the loss."""
        is_adam = self.is_plain and isinstance(self.optimizer, torch.optim.Adam)
        needs_loss = any(isinstance(scheduler, ReduceLROnPlateau) for scheduler in self.schedulers)
        return is_adam and not needs_loss and all(group["fused"] for group in self.optimizer.param_groups)

    @property
    def factor(self) -> float:
        """The sum of the factors by which the schedulers now multiply the first rate of each group."""
        return sum_factors(self.optimizer.param_groups)

    def read_rates(self) -> dict[str, Tensor | float]:
        """Returns the present rate of each of the `parts`."""
        rates: dict[str, Tensor | float] = {}
        for network, part in self.parts.items():
            rate = self.optimizer.param_groups[part.group].get("lr")
            if rate is not None:
                rates[network] = rate.clone() if isinstance(rate, Tensor) else float(rate)
        return rates

    def observe(self, loss: Tensor) -> None:
        """Gives an update's loss to each ReduceLROnPlateau, or keeps it for the epoch's end."""
        for scheduler, interval in zip(self.schedulers, self.intervals):
            if not isinstance(scheduler, ReduceLROnPlateau):
                continue
            if interval == "epoch":
                self.epoch_losses[0] += loss.item()
                self.epoch_losses[1] += 1
            else:
                scheduler.step(loss.item())

    def advance(self, step: int) -> None:
        """Moves the schedulers past a step, which is counted from 0."""
        if self.intervals:
            self.schedule[1] += self.factor
        for scheduler, interval in zip(self.schedulers, self.intervals):
            if interval != "epoch" and not isinstance(scheduler, ReduceLROnPlateau):
                scheduler.step()
        if self.counts_epochs:
            for _ in range(self.count_epochs(step), self.count_epochs(step + 1)):
                self._end_epoch()

    def check_rates(self, step: int) -> None:
        """Raises StepError if a rate is negative. One that's on a GPU is read only now and then."""
        for group in self.optimizer.param_groups:
            rate = group.get("lr")
            is_on_gpu = isinstance(rate, Tensor) and rate.is_cuda
            if rate is None or (is_on_gpu and step % _STEPS_BETWEEN_WAITS != 0):
                continue
            if rate < -_ROUNDING * abs(group.get("initial_lr") or 0):
                advice = "Keep it at 0 or above, or lower steps"
                if None in self.intervals:
                    advice += '. If its scheduler counts epochs, return {"scheduler": ..., "interval": "epoch"}'
                raise StepError(
                    f"step {step}: the learning rate of {self.name} is {float(rate):.3g}, "
                    f"so its updates would raise the loss. {advice}"
                )

    def _end_epoch(self) -> None:
        total, count = self.epoch_losses.tolist()
        self.epoch_losses.zero_()
        for scheduler, interval in zip(self.schedulers, self.intervals):
            if interval != "epoch":
                continue
            if not isinstance(scheduler, ReduceLROnPlateau):
                scheduler.step()
            elif count > 0:
                scheduler.step(total / count)


class Optimizers:
    """Creates the user's own optimizers. `configure` adds one for each remaining network."""

    def __init__(self, step: Step):
        self._step = step
        self._names = {id(parameter): name for name, parameter in step.parameters.items()}
        self._clips: dict[str, float] = {}
        self.entries: list[Entry] = []
        self.scalers: list[GradScaler] = []
        """Those of an iteration."""
        self.averages: dict[str, Tensor] = {}
        """The average of each weight that has one, by the weight's name."""
        self._holds: dict[str, Tensor] = {}
        """For each network with an average, 1 if one of its updates was skipped in this step, and otherwise 0."""
        self._by_rate: dict[str, dict[str, list[str]]] = {}
        self._by_decay: dict[str, dict[str, list[str]]] = {}
        self.set_starts({})

        is_fp16 = step.autocast_type == torch.float16
        self.scales = {update: LossScale(step.device) for update in step.updates if is_fp16}

        create = getattr(step.module, "create_optimizers", None)
        returned = [] if create is None else list(flatten(create()))
        if step.iteration:
            self._add_found(returned)
        else:
            self._add_own(returned)
        owned = {name for entry in self.entries for name in entry.weights}
        self.own_networks = [name for name, own in step.networks.items() if step.iteration or owned & own.keys()]

    def list_objects(self) -> list[object]:
        """Returns the optimizers, schedulers and scalers, all of which checkpoints hold."""
        return [*(one for entry in self.entries for one in (entry.optimizer, *entry.schedulers)), *self.scalers]

    @contextlib.contextmanager
    def keeping_groups(self) -> Iterator[None]:
        """Makes `load_state_dict` fill the old `param_groups`. An iteration or a wrapper may refer to those."""
        before = [(entry.optimizer, entry.optimizer.param_groups) for entry in self.entries if self._step.iteration]
        yield
        for optimizer, groups in before:
            for old, new in zip(groups, optimizer.param_groups):
                old.update(new)
            optimizer.param_groups = groups

    def configure(self, settings: Mapping[str, messages.OptimizerSettings], count_epochs: Callable[[int], int]) -> None:
        """Takes the server's settings for each network, and `Entry.count_epochs`."""
        for network, weights in self._step.networks.items():
            own = settings[network]
            if network not in self.own_networks:
                self._add_adam(network, own)
            if own["max_grad_norm"] is not None:
                self._clips[network] = own["max_grad_norm"]
            if own["has_average"]:
                self.averages |= {name: _widen(weight) for name, weight in weights.items()}
                self._holds[network] = torch.zeros((), dtype=torch.float32, device=self._step.device)
        for entry in self.entries:
            entry.count_epochs = count_epochs

    def set_starts(self, starts: Mapping[str, int]) -> None:
        """Takes the steps at which weights and averages were new. Their rates and decays have names such as G@3000."""

        def split(network: str, suffix: str) -> dict[str, list[str]]:
            groups: dict[str, list[str]] = {}
            for name in self._step.networks[network]:
                start = starts.get(name + suffix)
                groups.setdefault(f"{network}@{start}" if start else network, []).append(name)
            return groups

        self._by_rate = {network: split(network, "") for network in self._step.networks}
        self._by_decay = {network: split(network, AVERAGE) for network in self._step.networks}

    @property
    def controls(self) -> dict[str, Tensor]:
        """The numbers that belong to the state, but to no optimizer."""
        controls = {f"holds_average.{network}": hold for network, hold in self._holds.items()}
        controls |= {f"schedule.{entry.name}": entry.schedule for entry in self.entries if entry.schedulers}
        controls |= {f"epoch_losses.{entry.name}": entry.epoch_losses for entry in self.entries if entry.counts_epochs}
        for update, scale in self.scales.items():
            controls |= {f"loss_scale.{update}.value": scale.value, f"loss_scale.{update}.age": scale.age}
        return controls

    def can_skip_on_device(self, update: str) -> bool:
        """Returns True if no optimizer of an update needs to know on the host whether it's skipped."""
        return all(entry.can_skip_on_device for entry in self._list_entries(update))

    def may_keep_gradients(self, update: str) -> bool:
        """Returns True if an optimizer of an update may refer to a gradient after its step."""
        return not all(entry.is_plain for entry in self._list_entries(update))

    def read_rates(self, update: str, rates: Mapping[str, float]) -> dict[str, float | Tensor]:
        """Returns `rates`, but for a network with the user's optimizer the rate of the first group that trains it."""
        found: dict[str, float | Tensor] = {}
        for network in self._step.updates[update].networks:
            if network not in self.own_networks:
                found[network] = rates[network]
            elif (rate := self._find_own_rate(network)) is not None:
                found[network] = rate.clone() if isinstance(rate, Tensor) else float(rate)
        return found

    def check_rates(self, step: int) -> None:
        """Raises StepError if one of the user's optimizers has a negative rate."""
        for entry in self.entries:
            if entry.network is None:
                entry.check_rates(step)

    def hold_averages(self, update: str, is_skipped: Tensor) -> None:
        """Keeps the averages of an update's networks from moving in this step, if the update is skipped."""
        for network in self._holds.keys() & self._step.updates[update].networks:
            self._holds[network].masked_fill_(is_skipped, 1)

    @torch.no_grad()
    def clip(self, update: str, norms: Mapping[str, Tensor]) -> None:
        """Scales the gradients in place: first all of an update together, then those of each network.

        Args:
            norms: The norm of each network's gradient before any clipping.
        """
        mark = self._step.updates[update]
        limits = [] if mark.max_grad_norm is None else [(mark.networks, mark.max_grad_norm)]
        limits += [((network,), self._clips[network]) for network in mark.networks if network in self._clips]
        scaled: set[str] = set()
        for networks, limit in limits:
            names = [name for network in networks for name in self._step.networks[network]]
            weights = [self._step.parameters[name] for name in dict.fromkeys(names)]
            if len(weights) == len(names) and scaled.isdisjoint(names):
                norm = functools.reduce(torch.hypot, [norms[network] for network in networks])
                torch.nn.utils.clip_grads_with_norm_(weights, limit, norm)
            else:  # the known norms count a shared weight twice, or are out of date
                torch.nn.utils.clip_grad_norm_(weights, limit)
            scaled.update(names)

    @torch.no_grad()
    def step(self, rates: Mapping[str, float], loss: Tensor, is_skipped: Tensor | None) -> None:
        """Applies the gradients that the weights have.

        Args:
            rates: The learning rate of each network.
            is_skipped: If this is True on the device, nothing changes. Needs `can_skip_on_device`.
        """
        for entry in self.entries:
            if any(self._step.parameters[name].grad is not None for name in entry.weights):
                with skipping(entry.optimizer, is_skipped):
                    if entry.network is None:
                        entry.optimizer.step()
                    else:
                        self._step_adam(entry, entry.network, rates)
                entry.observe(loss)

    @torch.no_grad()
    def end_step(self, step: int, decays: Mapping[str, float]) -> None:
        """Advances the schedulers, and moves the average of each network in `decays`."""
        for entry in self.entries:
            if step >= entry.start:
                entry.advance(step)
        for network, hold in self._holds.items():
            for group, names in self._by_decay[network].items():
                if group in decays:
                    averages = [self.averages[name] for name in names]
                    weights = [self._step.parameters[name] for name in names]
                    _move_averages(averages, weights, 1 - decays[group], hold)
            hold.zero_()

    def read_evaluation_weights(self) -> dict[str, Tensor]:
        """Returns the weights for samples and exports where they differ: averages, and those of `optimizer.eval()`."""
        found: dict[str, Tensor] = {}
        for entry in self.entries:
            if entry.is_schedule_free:
                with _evaluating(entry, self._step.parameters):
                    trained = [name for name in entry.weights if name in self._step.trained]
                    found |= {name: self._step.parameters[name].detach().to("cpu", copy=True) for name in trained}
        return found | self.averages

    def _list_entries(self, update: str) -> list[Entry]:
        networks = [self._step.networks[name].keys() for name in self._step.updates[update].networks]
        return [entry for entry in self.entries if not all(one.isdisjoint(entry.weights) for one in networks)]

    def _step_adam(self, entry: Entry, network: str, rates: Mapping[str, float]) -> None:
        """Calls Adam once for the weights of each rate. It keeps a count for each weight."""
        [group] = entry.optimizer.param_groups
        weights = group["params"]
        try:
            for rate, names in self._by_rate[network].items():
                group["lr"] = rates[rate]
                group["params"] = [self._step.parameters[name] for name in names]
                entry.optimizer.step()
        finally:
            group["params"] = weights

    def _find_own_rate(self, network: str) -> float | Tensor | None:
        weights = self._step.networks[network]
        for entry in self.entries:
            for group in entry.optimizer.param_groups:
                if any(self._names.get(id(parameter)) in weights for parameter in group["params"]):
                    return group.get("lr")
        return None

    def _add_own(self, returned: list[Returned]) -> None:
        scheduled = {id(one.scheduler): one for one in returned if one.scheduler is not None}
        for optimizer in {id(one.optimizer): one.optimizer for one in returned}.values():
            _check(optimizer)
            entry = self._add(optimizer, network=None)
            own = [one for one in scheduled.values() if one.optimizer is optimizer]
            entry.schedulers = [one.scheduler for one in own]
            entry.intervals = [one.interval for one in own]
            if entry.is_schedule_free:
                optimizer.train()

    def _add_found(self, returned: list[Returned]) -> None:
        found, self.scalers = loop_objects.find(self._step, returned)
        optimizers = {id(one.optimizer): one.optimizer for one in found}.values()
        scheduled = {id(one.scheduler): one for one in found if one.scheduler is not None}.values()
        optimized = [[self._names[id(weight)] for weight in loop_objects.list_weights(one)] for one in optimizers]
        self._step.derive_networks(optimized)
        for optimizer in optimizers:
            entry = self._add(optimizer, network=None)
            entry.schedulers = [one.scheduler for one in scheduled if one.optimizer is optimizer]
            groups = {id(weight): at for at, group in enumerate(optimizer.param_groups) for weight in group["params"]}
            for network, names in group_by_network(entry.weights, optimized).items():
                weights = [self._step.parameters[name] for name in names]
                entry.parts[network] = Part(weights, groups[id(weights[0])])
            if entry.is_schedule_free:
                optimizer.train()

        # Adagrad creates its state at once, before the step has its device. Loading moves that.
        with self.keeping_groups():
            for optimizer in optimizers:
                if optimizer.state and self._step.device != "cpu":
                    optimizer.load_state_dict(optimizer.state_dict())

    def _add_adam(self, network: str, settings: messages.OptimizerSettings) -> None:
        weights = self._step.networks[network]
        for entry in self.entries:
            if shared := [name for name in entry.weights if name in weights]:
                raise StepError(
                    f"{network} and {entry.name} share the weight {shared[0]}, but it can only have one optimizer; "
                    "make the shared layers a network of their own, and name it in both updates"
                )
        create = torch.optim.AdamW if settings["decouples_decay"] else torch.optim.Adam
        optimizer = create(
            weights.values(),
            betas=(float(settings["beta1"]), float(settings["beta2"])),
            eps=float(settings["epsilon"]),
            weight_decay=float(settings["weight_decay"]),
            fused=all(weight.dtype in _FUSED_TYPES for weight in weights.values()) or None,
        )
        self._add(optimizer, network)

    def _add(self, optimizer: Optimizer, network: str | None) -> Entry:
        parameters = [parameter for group in optimizer.param_groups for parameter in group["params"]]
        if strangers := [one for one in parameters if id(one) not in self._names]:
            loop_objects.refuse_copy(self._step, strangers[0])
            raise StepError(
                f"create_optimizers: {type(optimizer).__name__} has a tensor {list(strangers[0].shape)} that is no "
                f"parameter of {self._step.name}; make it an nn.Parameter of a network"
            )
        weights = [self._names[id(parameter)] for parameter in parameters]
        networks = [name for name, own in self._step.networks.items() if own.keys() & set(weights)]
        if not networks:
            raise StepError(
                f"create_optimizers: no update trains the weights of {type(optimizer).__name__}, "
                f"{format_names(weights)}; name their network in @divco.update, or remove the optimizer"
            )

        name = network or "+".join(networks)
        while any(entry.name == name for entry in self.entries):
            name += "'"
        start = min(update.start for update in self._step.updates.values() if set(update.networks) & set(networks))
        self.entries.append(Entry(name, optimizer, weights, network, start))
        return self.entries[-1]


def sum_factors(groups: list[dict[str, Any]]) -> float:
    return sum(float(group.get("lr") or 0) / float(group.get("initial_lr") or 1) for group in groups)


def _check(optimizer: Optimizer) -> None:
    name = type(optimizer).__name__
    closure = inspect.signature(optimizer.step).parameters.get("closure")
    if closure is not None and closure.default is inspect.Parameter.empty:
        raise StepError(
            f"create_optimizers: {name} needs a closure, but shards compute each gradient once; use another"
        )
    if isinstance(optimizer, torch.optim.SparseAdam):
        raise StepError(f"create_optimizers: {name} needs sparse gradients, but their sums are dense; use Adam")


@contextlib.contextmanager
def skipping(optimizer: Optimizer, is_skipped: Tensor | None) -> Iterator[None]:
    """Lets a fused optimizer skip its step on the device, as torch.amp.GradScaler does."""
    if is_skipped is None:
        yield
        return
    vars(optimizer)["found_inf"] = is_skipped.float()
    try:
        yield
    finally:
        del vars(optimizer)["found_inf"]


def _move_averages(averages: list[Tensor], weights: list[Tensor], share: float, hold: Tensor) -> None:
    """Like `_interpolate`, but the weights may have 16 bits. It widens only a few of those at a time."""
    targets = []
    widened_bytes = 0
    for end, (average, weight) in enumerate(zip(averages, weights), 1):
        targets.append(weight.to(average.dtype))
        widened_bytes += 0 if weight.dtype == average.dtype else average.nbytes
        if widened_bytes >= _WIDENED_BYTES or end == len(averages):
            _interpolate(averages[end - len(targets) : end], targets, share, hold)
            targets = []
            widened_bytes = 0


def _interpolate(averages: list[Tensor], targets: list[Tensor], share: float, hold: Tensor) -> None:
    """Moves the averages by a share of their distance to the targets, unless `hold` is 1."""
    if not hold.is_cuda:
        if not hold:
            torch._foreach_lerp_(averages, targets, share)
        return

    # Only fused optimizers can skip without a wait. SGD computes p - lr * (g + weight_decay * p).
    pairs = [(as_real(average), as_real(target)) for average, target in zip(averages, targets)]
    for dtype in dict.fromkeys(average.dtype for average, _ in pairs):
        torch._fused_sgd_(
            [average for average, _ in pairs if average.dtype == dtype],
            [target for _, target in pairs if target.dtype == dtype],
            [],
            weight_decay=-1.0,
            momentum=0.0,
            lr=-share,
            dampening=0.0,
            nesterov=False,
            maximize=False,
            is_first_step=False,
            found_inf=hold,
        )


def _widen(weight: Tensor) -> Tensor:
    """Returns a copy with at least 32 bits. In bf16, an average wouldn't move."""
    return weight.detach().to(torch.promote_types(weight.dtype, torch.float32), copy=True)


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
