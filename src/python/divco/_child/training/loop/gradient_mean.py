"""Ends each backward pass with the shards' mean of the gradients that it has reached, as DDP does.

On the direct route, copies of finished gradients travel while the pass goes on. That only saves time: a gradient that
changes after its copy has left is sent again.
"""

import collections
import contextlib
import functools
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.training.exchange.collectives import Collectives, untraced
from divco._child.training.state.leftovers import Leftovers
from divco._core import gradient_sync

_NAME = "backward()"
_BUCKET_BYTES = 25 << 20  # as in DDP

# What a shard reports about each weight after a pass.
_REACHED = 1
_UNSENT = 2
_SPARSE = 4


class _Stamp:
    """Shows whether a weight's gradient has changed."""

    def __init__(self, weight: Tensor):
        self._weight = weight
        self._gradient = weight.grad
        self._version = None if weight.grad is None else weight.grad._version

    def has_changed(self) -> bool:
        gradient = self._weight.grad
        return gradient is not self._gradient or (gradient is not None and gradient._version != self._version)


class _Bucket:
    """Copies of some gradients of one type, on their way to the mean."""

    def __init__(self, weights: list[Tensor], collectives: Collectives):
        self.stamps = {weight: _Stamp(weight) for weight in weights}
        with untraced():
            sizes = [weight.numel() for weight in weights]
            vector = weights[0].new_empty(sum(sizes))
            self._means = [part.view(weight.shape) for weight, part in zip(weights, vector.split(sizes))]
            for weight, part in zip(weights, self._means):
                torch.mul(_read_dense(weight), 1 / collectives.shards, out=part)
            self._sum = collectives.start_sum(_NAME, [vector])

    def assign(self, wanted: set[Tensor]) -> None:
        self._sum.wait()
        gradients = []
        means = []
        for weight, mean in zip(self.stamps, self._means):
            if weight in wanted:
                weight.grad = gradient = _read_dense(weight)
                gradients.append(gradient.data)
                means.append(mean)
        if gradients:
            torch._foreach_copy_(gradients, means)


class GradientMean:
    """The mean for some weights, which all shards list in the same order."""

    def __init__(self, weights: Mapping[str, Tensor], collectives: Collectives, leftovers: Leftovers):
        self._names = {weight: name for name, weight in weights.items()}
        self._collectives = collectives
        self._leftovers = leftovers

    @contextlib.contextmanager
    def following_passes(self) -> Iterator[None]:
        """Every pass reaches the engine through this function, however the user's code has imported `backward`."""
        autograd: Any = torch.autograd
        original = autograd._engine_run_backward

        @torch._disable_dynamo
        def run_engine(
            roots: Any, gradients: Any, retains: Any, creates: Any, inputs: Any, *rest: Any, **options: Any
        ) -> Any:
            run = functools.partial(original, roots, gradients, retains, creates, inputs, *rest, **options)
            is_reentrant = torch._C._current_graph_task_id() >= 0
            if is_reentrant or not options.get("accumulate_grad"):
                return run()
            return self._run_pass(run, [] if inputs else roots)

        autograd._engine_run_backward = run_engine if self._names else original
        try:
            yield
        finally:
            autograd._engine_run_backward = original

    def _run_pass(self, run: Callable[[], None], roots: Iterable[object]) -> None:
        stamps = {name: _Stamp(weight) for weight, name in self._names.items()}
        overlaps = gradient_sync.is_on and self._collectives.can_overlap
        with self._sending_early(self._agree_on_order(roots) if overlaps else {}) as sent:
            run()

        reached = self._leftovers.unsynced | {name for name, stamp in stamps.items() if stamp.has_changed()}
        self._leftovers.unsynced = set() if gradient_sync.is_on else reached
        if gradient_sync.is_on:
            with untraced():
                self._finish(self._gather_flags(reached, sent), sent)

    def _agree_on_order(self, roots: Iterable[object]) -> dict[Tensor, Any]:
        """Returns the result of `_predict_order` if it's the same in all shards. Otherwise nothing."""
        order = {weight: node for weight, node in _predict_order(roots).items() if weight in self._names}
        checksum = zlib.crc32(repr([self._names[weight] for weight in order]).encode())
        checksums = self._collectives.gather(_NAME, torch.tensor(checksum, device="cpu"))
        return order if all(other == checksum for other in checksums) else {}

    @contextlib.contextmanager
    def _sending_early(self, order: Mapping[Tensor, Any]) -> Iterator[list[_Bucket]]:
        waiting = collections.deque(_split(order))
        unfinished = set(order)
        sent: list[_Bucket] = []

        def finish(weight: Tensor, *_: object) -> None:
            unfinished.discard(weight)
            while waiting and unfinished.isdisjoint(reversed(waiting[0])):
                sent.append(_Bucket(waiting.popleft(), self._collectives))

        with contextlib.ExitStack() as hooks:
            for weight, node in order.items():
                hooks.enter_context(node.register_hook(functools.partial(finish, weight)))
            yield sent
        sent += [_Bucket(weights, self._collectives) for weights in waiting]

    def _gather_flags(self, reached: set[str], sent: list[_Bucket]) -> dict[Tensor, int]:
        """Returns the flags that any shard has for each weight."""
        current = {weight for bucket in sent for weight, stamp in bucket.stamps.items() if not stamp.has_changed()}

        def describe(weight: Tensor) -> int:
            if self._names[weight] not in reached or weight.grad is None:
                return 0
            if weight.grad.is_sparse:
                return _SPARSE
            return _REACHED if weight in current else _REACHED | _UNSENT

        own = torch.tensor(list(map(describe, self._names)), dtype=torch.uint8, device="cpu")
        self._collectives.reduce(_NAME, own, torch.bitwise_or)
        return dict(zip(self._names, own.tolist()))

    def _finish(self, flags: Mapping[Tensor, int], sent: list[_Bucket]) -> None:
        arrived = {weight for weight, own in flags.items() if own == _REACHED}
        for bucket in sent:
            bucket.assign(arrived)
        sent.clear()

        for weights in _split(weight for weight, own in flags.items() if own & _REACHED and weight not in arrived):
            _Bucket(weights, self._collectives).assign(set(weights))

        for weight in (weight for weight, own in flags.items() if own == _SPARSE):
            gradient = torch.zeros_like(weight) if weight.grad is None else weight.grad
            weight.grad = mean = (gradient if gradient.is_sparse else gradient.to_sparse(1)) / self._collectives.shards
            self._collectives.reduce(_NAME, mean, torch.add)


def _predict_order(roots: Iterable[object]) -> dict[Tensor, Any]:
    """Returns the leaves that a pass will reach with their nodes, in the order in which their gradients are complete.

    Autograd runs the newest node first, so that's the reverse order of their first uses.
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
    return {node.variable: node for node in sorted(first_uses, key=first_uses.__getitem__, reverse=True)}


def _split(weights: Iterable[Tensor]) -> Iterator[list[Tensor]]:
    """Yields the weights of each bucket, as soon as it's full."""
    buckets: dict[object, list[Tensor]] = {}
    sizes: collections.Counter[object] = collections.Counter()
    for weight in weights:
        kind = (weight.dtype, weight.device)
        buckets.setdefault(kind, []).append(weight)
        sizes[kind] += weight.nbytes
        if sizes[kind] >= _BUCKET_BYTES:
            del sizes[kind]
            yield buckets.pop(kind)
    yield from buckets.values()


def _read_dense(weight: Tensor) -> Tensor:
    if weight.grad is None:
        return torch.zeros_like(weight)
    return weight.grad.to_dense() if weight.grad.is_sparse else weight.grad
