"""Ends each backward pass with the shards' mean of the gradients that it has reached, as DDP does.

On the direct route, copies of finished gradients travel while the pass goes on. That only saves time: a gradient that
changes after its copy has left is sent again. So the shards plan such a pass once, and keep that plan while it fits.

A model may have thousands of weights. So an ordinary pass calls no function for each of them, not even `hash`.
"""

import collections
import contextlib
import dataclasses
import functools
import zlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor

from divco._child.training.exchange.collectives import Collectives, untraced
from divco._child.training.exchange.link import Link
from divco._child.training.leftovers import Leftovers
from divco._core import gradient_sync
from divco._core.replacing import NOTHING, Replacing

_NAME = "backward()"
_BUCKET_BYTES = 25 << 20  # as in DDP

# What a shard reports about each weight after a pass.
_REACHED = 1
_UNSENT = 2
_SPARSE = 4
_CHANGED = 8  # by this pass, and not only by an earlier one under no_sync


class _Stamps:
    """Shows which gradients of some weights have changed."""

    def __init__(self, weights: Sequence[Tensor]):
        self._weights = weights
        self._gradients = [weight.grad for weight in weights]
        self._versions = [None if gradient is None else gradient._version for gradient in self._gradients]

    def list_changes(self) -> list[bool]:
        return [
            weight.grad is not gradient or (gradient is not None and gradient._version != version)
            for weight, gradient, version in zip(self._weights, self._gradients, self._versions)
        ]


class _Bucket:
    """Copies of some gradients of one type, on their way to the mean.

    Attributes:
        places: The positions of their weights among all.
        vector: This shard's share of the mean. Replace it with the sum of all shards before `assign`.
    """

    def __init__(self, places: list[int], weights: Sequence[Tensor], collectives: Collectives):
        self.places = places
        self._weights = [weights[place] for place in places]
        gradients = _read_dense(self._weights)
        share = 1 / collectives.shards
        joined = torch._utils._flatten_dense_tensors(gradients)
        self.vector = joined.mul_(share) if len(gradients) > 1 else joined * share  # a single one isn't copied
        self._means = torch._utils._unflatten_dense_tensors(self.vector, gradients)

    def assign(self, wanted: set[int]) -> None:
        taken = [at for at, place in enumerate(self.places) if place in wanted]
        weights = [self._weights[at] for at in taken]
        gradients = _read_dense(weights)
        for weight, gradient in zip(weights, gradients):
            if weight.grad is not gradient:
                weight.grad = gradient
        if taken:
            torch._foreach_copy_([gradient.data for gradient in gradients], [self._means[at] for at in taken])


class _SentBucket(_Bucket):
    """A bucket whose sum travels while the pass goes on."""

    def __init__(self, places: list[int], weights: Sequence[Tensor], collectives: Collectives):
        with untraced():
            super().__init__(places, weights, collectives)
            self.stamps = _Stamps(self._weights)
            self.sum = collectives.start_sum(_NAME, [self.vector])


@dataclasses.dataclass(frozen=True)
class _EarlyBucket:
    """The positions of the weights whose gradients leave together during a pass, and of the last ones to arrive."""

    places: list[int]
    last: list[int]


@dataclasses.dataclass(frozen=True)
class _Plan:
    """The early buckets of a pass that reaches some weights. All shards have the same plans."""

    buckets: list[_EarlyBucket]
    reached: list[int]


class _EarlySender:
    """Sends the early buckets of one pass. All shards send all of them in their order, whatever their passes reach.

    Attributes:
        has_met_others: True if the pass has had another collective, such as that of a SyncBatchNorm.
    """

    def __init__(self, buckets: list[_EarlyBucket], weights: Sequence[Tensor], collectives: Collectives):
        self.sent: list[_SentBucket] = []
        self.has_met_others = False
        self._buckets = buckets
        self._weights = weights
        self._collectives = collectives
        self._unfinished = [set(bucket.last) for bucket in buckets]
        self._is_sending = False

    @contextlib.contextmanager
    def sending(self, link: Link, has_equal_graphs: bool) -> Iterator[None]:
        """Surrounds the pass. Unless the shards' graphs are known to be equal, another collective must come last."""
        with contextlib.ExitStack() as hooks:
            hooks.callback(setattr, link, "before_collective", link.before_collective)
            link.before_collective = functools.partial(self._meet, has_equal_graphs)
            for number, bucket in enumerate(self._buckets):
                for place in bucket.last:
                    if self._weights[place].requires_grad:
                        node = torch.autograd.graph.get_gradient_edge(self._weights[place]).node
                        hooks.enter_context(node.register_hook(functools.partial(self._finish, number, place)))
            yield
        self._send(len(self._buckets))

    def _finish(self, number: int, place: int, *_: object) -> None:
        self._unfinished[number].discard(place)
        if not self._unfinished[number]:
            self._send(number + 1)

    def _meet(self, has_equal_graphs: bool) -> None:
        if not self._is_sending:
            self.has_met_others = True
            self._send(0 if has_equal_graphs else len(self._buckets))

    def _send(self, count: int) -> None:
        """Sends those of the first `count` buckets that haven't left yet."""
        self._is_sending = True
        for bucket in self._buckets[len(self.sent) : count]:
            self.sent.append(_SentBucket(bucket.places, self._weights, self._collectives))
        self._is_sending = False


class GradientMean:
    """The mean for some weights, which all shards list in the same order.

    Args:
        optimized: The names of each optimizer's weights. Gradients from a pass under `no_sync` wait for a pass that
            reaches a weight of the same optimizer, as they would wait for the next pass of their own DDP wrapper.
    """

    def __init__(
        self,
        weights: Mapping[str, Tensor],
        optimized: Sequence[Collection[str]],
        collectives: Collectives,
        leftovers: Leftovers,
    ):
        self._optimized = optimized
        self._names = list(weights)
        self._weights = list(weights.values())
        self._collectives = collectives
        self._leftovers = leftovers
        self._plans: dict[object, _Plan] = {}
        """By a pass's number in its step, and a sketch of the pass before. A GAN's steps may take turns."""
        self._passes = 0
        self._sketch: object = None

    def following_passes(self) -> contextlib.AbstractContextManager[None]:
        """Every pass reaches the engine through this function, however the user's code has imported `backward`."""
        if not self._names:
            return NOTHING
        autograd: Any = torch.autograd
        self._passes = 0
        return Replacing(
            autograd, _engine_run_backward=functools.partial(self._run_engine, autograd._engine_run_backward)
        )

    @torch._disable_dynamo
    def _run_engine(
        self,
        engine: Any,
        roots: Any,
        gradients: Any,
        retains: Any,
        creates: Any,
        inputs: Any,
        *rest: Any,
        **options: Any,
    ) -> Any:
        run = functools.partial(engine, roots, gradients, retains, creates, inputs, *rest, **options)
        is_reentrant = torch._C._current_graph_task_id() >= 0
        if is_reentrant or not options.get("accumulate_grad"):
            return run()
        return self._run_pass(run, [] if inputs else roots)

    def _run_pass(self, run: Callable[[], None], roots: Iterable[object]) -> None:
        stamps = _Stamps(self._weights)
        link = self._collectives.link
        if not (gradient_sync.is_on and link and self._collectives.can_overlap):
            run()
            self._end_pass(stamps, sent=[])
            return

        key = (self._passes, self._sketch)
        plan = self._plans.pop(key, None)
        buckets = plan.buckets if plan else self._agree_on_buckets(roots)
        sender = _EarlySender(buckets, self._weights, self._collectives)
        with sender.sending(link, has_equal_graphs=plan is None):
            run()
        reached = self._end_pass(stamps, sender.sent)

        # With other collectives, the buckets can only leave in between if the shards compare their graphs each time.
        if not (buckets and sender.has_met_others) and (plan is None or plan.reached == reached):
            self._plans[key] = _Plan(buckets, reached)
        self._passes += 1
        self._sketch = (len(reached), *reached[:1])

    def _agree_on_buckets(self, roots: Iterable[object]) -> list[_EarlyBucket]:
        """Returns the buckets that are complete before the pass ends. None, unless all shards have the same graph."""
        places = {weight: place for place, weight in enumerate(self._weights)}
        uses = {places[weight]: use for weight, use in _predict_order(roots).items() if weight in places}
        buckets = []
        for own in _split(uses, self._weights):
            if uses[own[-1]] > min(uses.values()):
                buckets.append(_EarlyBucket(own, last=[place for place in own if uses[place] == uses[own[-1]]]))
        checksum = zlib.crc32(repr((list(uses), buckets)).encode())
        checksums = self._collectives.gather(_NAME, torch.tensor(checksum, device="cpu"))
        return buckets if all(other == checksum for other in checksums) else []

    def _end_pass(self, stamps: _Stamps, sent: list[_SentBucket]) -> list[int]:
        """Returns the positions of the weights that have got a mean."""
        changed = {name for name, has_changed in zip(self._names, stamps.list_changes()) if has_changed}
        reached = self._leftovers.unsynced | changed
        if not gradient_sync.is_on:
            self._leftovers.unsynced = reached
            return []
        with untraced():
            flags = self._gather_flags(reached, changed, sent)
            waiting = self._list_waiting(flags)
            self._leftovers.unsynced = reached & waiting
            flags = [0 if name in waiting else own & ~_CHANGED for name, own in zip(self._names, flags)]
            with self._collectives.agreed():
                self._finish(flags, sent)
        return [place for place, own in enumerate(flags) if own]

    def _list_waiting(self, flags: list[int]) -> set[str]:
        """Returns the weights with gradients from `no_sync` whose optimizers this pass has reached in no shard."""
        earlier = {name for name, own in zip(self._names, flags) if 0 < own < _CHANGED}
        if not earlier:
            return earlier
        changed = {name for name, own in zip(self._names, flags) if own & _CHANGED}
        return earlier.difference(*(names for names in self._optimized if not changed.isdisjoint(names)))

    def _gather_flags(self, reached: set[str], changed: set[str], sent: list[_SentBucket]) -> list[int]:
        """Returns the flags that any shard has for each weight."""
        own = bytearray(len(self._weights))
        for place, (name, weight) in enumerate(zip(self._names, self._weights)):
            if name in reached and weight.grad is not None:
                own[place] = _SPARSE if weight.grad.is_sparse else _REACHED | _UNSENT
                own[place] |= _CHANGED if name in changed else 0
        for bucket in sent:
            for place, has_changed in zip(bucket.places, bucket.stamps.list_changes()):
                if not has_changed:
                    own[place] &= ~_UNSENT
        flags = torch.frombuffer(own, dtype=torch.uint8)
        self._collectives.reduce(_NAME, flags, torch.bitwise_or)
        return flags.tolist()

    def _finish(self, flags: list[int], sent: list[_SentBucket]) -> None:
        arrived = {place for place, own in enumerate(flags) if own == _REACHED}
        for bucket in sent:
            bucket.sum.wait()
            bucket.assign(arrived)
        sent.clear()

        unsent = [place for place, own in enumerate(flags) if own & _REACHED and place not in arrived]
        for places in _split(unsent, self._weights):
            self._average(places)

        for weight in [weight for weight, own in zip(self._weights, flags) if own == _SPARSE]:
            gradient = torch.zeros_like(weight) if weight.grad is None else weight.grad
            weight.grad = mean = (gradient if gradient.is_sparse else gradient.to_sparse(1)) / self._collectives.shards
            self._collectives.reduce(_NAME, mean, torch.add)

    def _average(self, places: list[int]) -> None:
        """Nothing could run beside this sum, so it needs no stream of its own."""
        bucket = _Bucket(places, self._weights, self._collectives)
        self._collectives.reduce(_NAME, bucket.vector, torch.add)
        bucket.assign(set(places))


def _predict_order(roots: Iterable[object]) -> dict[Tensor, int]:
    """Returns the leaves that a pass will reach, in the order in which their gradients are complete.

    Autograd runs the newest node first, so that's the reverse order of their first uses. Each has that node's number.
    """
    first_uses: dict[Any, int] = {}
    waiting: list[Any] = [root.grad_fn for root in roots if isinstance(root, Tensor) and root.grad_fn]
    seen = set(waiting)
    while waiting:
        node = waiting.pop()
        number = node._sequence_nr()
        for parent, _ in node.next_functions:
            if type(parent).__name__ == "AccumulateGrad":
                first_uses[parent] = min(number, first_uses.get(parent, number))
            elif parent is not None and parent not in seen:
                seen.add(parent)
                waiting.append(parent)
    return {node.variable: first_uses[node] for node in sorted(first_uses, key=first_uses.__getitem__, reverse=True)}


def _split(places: Iterable[int], weights: Sequence[Tensor]) -> Iterator[list[int]]:
    """Yields the positions of each bucket's weights, as soon as it's full."""
    buckets: dict[object, list[int]] = collections.defaultdict(list)
    sizes: collections.Counter[object] = collections.Counter()
    for place in places:
        weight = weights[place]
        kind = (weight.dtype, weight.device)
        buckets[kind] += [place]
        sizes[kind] += weight.nbytes
        if sizes[kind] >= _BUCKET_BYTES:
            del sizes[kind]
            yield buckets.pop(kind)
    yield from buckets.values()


def _read_dense(weights: Sequence[Tensor]) -> list[Tensor]:
    return [_make_dense(weight) if weight.grad is None or weight.grad.is_sparse else weight.grad for weight in weights]


def _make_dense(weight: Tensor) -> Tensor:
    return torch.zeros_like(weight) if weight.grad is None else weight.grad.to_dense()
