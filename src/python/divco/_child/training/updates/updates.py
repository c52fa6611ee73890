"""Computes the shards of an update, and applies their sum."""

import dataclasses
import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.multiprocessing.reductions import StorageWeakRef

from divco._child.process import interruption
from divco._child.training.exchange.gradient_sums import Layout, Slots, as_real, measure_norm, view_alone
from divco._child.training.results import Outcome, Record, download_records
from divco._child.training.state.shard_states import StateChanges
from divco._child.training.step import Step
from divco._child.training.training import Training
from divco._child.training.updates.accumulation import Accumulation
from divco._child.training.updates.buffers import BufferChanges
from divco._child.training.updates.losses import Losses, watch_backward
from divco._core import messages
from divco._core.batch import create_batch, create_number
from divco._core.errors import StepError

ReadRows = Callable[[int], Iterable[Mapping[str, Any]]]
"""Yields new tensors for each micro-batch of a shard."""

_SMALLEST_VIEWED = 1 << 16
"""Smaller gradients aren't worth a hook and a kernel each, so one kernel copies them all into their slot."""


class Places:
    """The places of an update in a vector: its loss, its gradients, its count, and the changes of the buffers."""

    def __init__(self, step: Step, update: str, buffers: BufferChanges):
        weights = step.list_weights(update)
        self.layout = Layout()
        self.loss = self.layout.add(torch.empty((), device="cpu"))
        self.start = self.layout.length
        self.weights = list(weights.values())
        self.names = list(weights)
        self.gradients = [self.layout.add(as_real(weight.detach())) for weight in self.weights]
        self.end = self.layout.length
        self.viewed = {
            weight: place
            for weight, place in zip(self.weights, self.gradients)
            if weight.dtype is torch.float32 and weight.numel() >= _SMALLEST_VIEWED
        }
        self.count = None if step.updates[update].count is None else self.layout.add(torch.empty((), device="cpu"))
        by_name = dict(zip(self.names, self.gradients))
        self.networks = {
            network: self.layout.find_ranges(by_name[name] for name in step.networks[network])
            for network in step.updates[update].networks
            if step.networks[network]
        }
        self.buffers = buffers.reserve(self.layout)


@dataclasses.dataclass
class Computed:
    """An update whose sums wait in the slots.

    Attributes:
        unreached: The positions of the weights for which none of this worker's shards had a gradient.
        curves: The `ShardLosses` of each of their micro-batches, with tensors for its numbers.
    """

    step: int
    update: str
    unreached: set[int]
    changes: StateChanges
    curves: list[dict[str, Any]] = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Updates(Training):
    """The training of a step with @divco.update. Only `apply` changes the state."""

    losses: Losses
    buffers: BufferChanges
    places: dict[str, Places]
    slots: Slots
    keeps_gradients: bool = dataclasses.field(default=False, init=False)
    """True once an optimizer has kept a gradient beyond its step."""

    def compute(
        self,
        step: int,
        update: str,
        nodes: Sequence[messages.SumOrder],
        read_rows: ReadRows,
        observe: Callable[[Outcome], None] = lambda _: None,
    ) -> Computed:
        """Leaves the sum of each node in the slot of its position."""
        places = self.places[update]
        computed = Computed(step, update, set(range(len(places.weights))), self.states.begin_update())

        def add_shard(shard: int, slot: int, is_first: bool) -> None:
            self.step.prepare(update)

            # A later shard needs memory of its own: if its backward passes added to the sum, the order would change.
            views = places.layout.split(self.slots[slot])
            own = {weight: views[place] for weight, place in places.viewed.items() if is_first}
            total = Accumulation(self.step, update, own)
            self.states.begin_shard(computed.changes, shard)
            for rows in read_rows(shard):
                number = shard * self.step.accumulation + total.calls
                end_micro_batch(self._run_micro_batch(step, update, number, rows, total), total)
            loss, count = total.finish()
            gradients = {i: one for i, weight in enumerate(places.weights) if (one := weight.grad) is not None}
            with torch.no_grad():
                parts = {places.gradients[i]: _to_dense(gradient) for i, gradient in gradients.items()}
                parts |= {} if loss is None else {places.loss: loss}
                parts = self._weigh(parts, places, views, count)
                parts |= self.buffers.describe(shard, places.buffers)
                combine = places.layout.fill if is_first else places.layout.add_to
                combine(self.slots[slot], parts)
            self.states.end_shard(computed.changes, shard)
            self.buffers.end_shard()
            computed.unreached -= gradients.keys()

        def end_micro_batch(outcome: Outcome, total: Accumulation) -> None:
            observe(outcome)
            total.add(outcome.loss, outcome.count)
            count = 1.0 if outcome.count is None else outcome.count
            computed.curves.append({"curves": self.losses.list_curves(update, outcome), "count": count})

        def add_up(pairs: messages.SumOrder, slot: int) -> None:
            if isinstance(pairs, int):
                add_shard(pairs, slot, is_first=True)
                return
            left, right = pairs
            add_up(left, slot)
            if isinstance(right, int):
                add_shard(right, slot, is_first=False)
            else:
                add_up(right, slot + 1)
                self.slots[slot][: places.layout.length].add_(self.slots[slot + 1][: places.layout.length])

        self.buffers.begin_update()
        try:
            with self.states.computing(update, computed.changes):
                for slot, pairs in enumerate(nodes):
                    add_up(pairs, slot)
        except BaseException:
            # The training goes on after an experiment that has failed.
            self.step.prepare(None)
            self.buffers.discard_shard()
            raise
        self.step.prepare(None)
        return computed

    def free_slots(self, kept: int) -> None:
        """Frees all but the first slots, until they are needed again."""
        if self.slots.keep(kept):
            for places in self.places.values():
                places.layout.forget_vectors()

    def apply(self, computed: Computed, shards: int, unreached: Collection[int], rates: Mapping[str, float]) -> Record:
        """Applies the sum over so many shards, which is in slot 0. Skips it as a whole if it isn't finite.

        A GPU skips without a wait, unless the user's optimizer, Python state or @divco.after needs the decision.

        Args:
            unreached: The positions of the weights that no shard has reached. They keep None, as in PyTorch.
            rates: The learning rate of each network without an optimizer of the user's.

        Returns:
            The update's numbers, as tensors if they are still on a GPU.
        """
        update = computed.update
        places = self.places[update]
        views = places.layout.split(self.slots[0])
        if places.count is not None:
            count = views[places.count]
            self.slots[0][: places.end].div_(torch.where(count == 0, 1, count))
        elif shards > 1:
            self.slots[0][: places.end].div_(shards)
        buffers = self.buffers.combine(views, places.buffers)
        norms = self._measure_norms(update)
        record, is_bad = self._examine(computed, rates, views[places.loss], buffers, norms)

        is_skipped: Tensor | None = is_bad
        self.optimizers.hold_averages(update, is_bad)
        if not is_bad.is_cuda or not self._can_skip_on_device(computed):
            [record] = download_records([record])
            if record.has_bad_gradient or record.has_bad_buffers:
                computed.changes.release()
                return record
            is_skipped = None

        lent = self._give_gradients(update, views, unreached)
        self.buffers.assign(buffers, is_skipped)
        self.states.commit(computed.changes, is_skipped)
        computed.changes.release()
        self.generators.seed(self.seed, computed.step, update, "apply")
        self.optimizers.clip(update, norms)
        self.optimizers.step(rates, views[places.loss], is_skipped)
        self.step.prepare(None)
        if not all(storage.expired() for storage in lent):
            self.keeps_gradients = True
            self.free_slots(kept=0)  # this memory now belongs to the optimizer
        self._call_afters(computed, shards)
        return record

    def _call_afters(self, computed: Computed, shards: int) -> None:
        for method in self.step.afters[computed.update]:
            with self.states.sharing(method, is_rehearsal=shards < self.step.shards):
                self.buffers.call_after(method, create_number(computed.step))
            self.switches.check(method)
            self.step.check_flags(method)

    def _give_gradients(self, update: str, views: list[Tensor], unreached: Collection[int]) -> list[StorageWeakRef]:
        """Gives the weights their parts of the sum. Returns those that are only lent, until the optimizers' step ends.

        The user's optimizer may keep a gradient, but the next update overwrites the slot. A GPU can then take a new
        slot, so it saves the copies until that happens.
        """
        places = self.places[update]
        may_keep = self.optimizers.may_keep_gradients(update)
        lent = []
        for position, (weight, place) in enumerate(zip(places.weights, places.gradients)):
            if position in unreached:
                continue
            if weight.dtype is torch.float32 and not may_keep:
                weight.grad = views[place]
            elif weight.is_cuda and weight in places.viewed and not self.keeps_gradients:
                weight.grad = view_alone(views[place])
                lent.append(StorageWeakRef(weight.grad.untyped_storage()))
            else:
                weight.grad = _copy_as(weight, views[place])
        return lent

    def _can_skip_on_device(self, computed: Computed) -> bool:
        if self.step.afters[computed.update]:
            return False
        return self.optimizers.can_skip_on_device(computed.update) and computed.changes.can_skip_on_device

    def _weigh(
        self, means: dict[int, Tensor], places: Places, views: list[Tensor], count: Tensor | None
    ) -> dict[int, Tensor]:
        """Returns a shard's means as sums over its count, with that count. The mean of nothing may be a NaN."""
        if count is None or places.count is None:
            return means
        count = count.to(self.step.device, non_blocking=True)
        is_empty = count == 0
        if self.step.shards == 1:
            count = torch.where(is_empty, 0, count / count)  # keeps the bits of a plain loop
        sums = {places.count: count}
        for place, mean in means.items():
            is_in_slot = mean.data_ptr() == views[place].data_ptr()
            product = views[place].mul_(count) if is_in_slot else as_real(mean).float() * count
            sums[place] = product.masked_fill_(is_empty, 0)
        return sums

    def _measure_norms(self, update: str) -> dict[str, Tensor]:
        """Unscales the gradient in slot 0, and returns its norm for each network."""
        places = self.places[update]
        total = self.slots[0]
        scale = self.optimizers.scales.get(update)
        if scale:
            total[places.start : places.end].div_(scale.value)
        return {name: measure_norm([total[part] for part in parts]) for name, parts in places.networks.items()}

    def _examine(
        self,
        computed: Computed,
        rates: Mapping[str, float],
        loss: Tensor,
        buffers: list[Tensor],
        norms: dict[str, Tensor],
    ) -> tuple[Record, Tensor]:
        """Adapts the loss scale. Returns the update's numbers, and whether it must be skipped."""
        scale = self.optimizers.scales.get(computed.update)
        first, *others = norms.values()
        has_bad_gradient = ~(sum(others, first) < math.inf)  # cheaper than isfinite
        has_bad_buffers = self.states.include_spoiled(computed.changes, self.buffers.are_spoiled(buffers))
        loss_scale = scale.value.clone() if scale else None
        has_overflowed = scale.adapt(has_bad_gradient & loss.isfinite() & ~has_bad_buffers) if scale else False
        used_rates = self.optimizers.read_rates(computed.update, rates)
        record = Record(
            has_bad_gradient, has_bad_buffers, has_overflowed, computed.curves, norms, used_rates, loss_scale
        )
        return record, has_bad_gradient | has_bad_buffers

    def _run_micro_batch(
        self, step: int, update: str, number: int, rows: Mapping[str, Any], total: Accumulation
    ) -> Outcome:
        """Adds to the weights' gradients. `number` counts the micro-batches of all shards."""
        if total.calls:
            self.step.set_flags(update)
        versions = [weight._version for weight in self.step.trained.values()]
        position = self.positions.find(update, step)
        self.generators.seed(self.seed, step, update, number)
        scale = self.optimizers.scales[update].value if self.optimizers.scales else None
        with torch.enable_grad():
            with (
                watch_backward(self.step.device, scale, total) as backpropagated,
                self.step.autocast(),
                interruption.allowed(),
            ):
                result = getattr(self.step.module, update)(create_batch(rows, step), **position)
            total.check_unchanged()
            outcome = self.losses.backpropagate(update, result, backpropagated, scale, total)

        self.switches.check(update)
        for (name, weight), version in zip(self.step.trained.items(), versions):
            if self.is_exact and weight._version != version:
                raise refuse_write(update, name)
        self.step.check_thawed(update)
        return outcome


def _to_dense(gradient: Tensor) -> Tensor:
    return gradient if gradient.layout is torch.strided else gradient.to_dense()


def _copy_as(weight: Tensor, real: Tensor) -> Tensor:
    """Returns a gradient from a sum as a new tensor of its weight's type."""
    return (torch.view_as_complex(real) if weight.is_complex() else real).to(weight.dtype, copy=True)


def refuse_write(update: str, tensor: str) -> StepError:
    return StepError(
        f"{update} writes to {tensor}, so the weights would depend on the number of workers. Leave optimizer.step() to "
        f'divco, move other changes into __init__ or a method with @divco.after("{update}"), or set exact: false. '
        "A method that calls its optimizers itself needs @divco.iteration"
    )
