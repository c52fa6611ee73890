"""Gives all shards the buffers of shard 0, as a wrapper of DDP around each trained network would.

DDP broadcasts before a forward pass, unless the one before it had no gradients or ran under no_sync. Here, one
collective at the end of a step serves the next first pass of all networks. It also has the buffers outside them.
But nobody would wrap a network without trained weights, such as an EMA, so each shard keeps its own buffers there.
"""

import collections
import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import torch
from torch import Tensor, nn

from divco._child.training.exchange.collectives import Collectives, untraced
from divco._child.training.leftovers import Leftovers
from divco._child.training.step import CONSTANT, Buffer, Step
from divco._core import gradient_sync, tensors
from divco._core.placement import prevent_compiling
from divco._core.replacing import NOTHING
from divco._script.variables import OWNER

_CALL = "_compiled_call_impl"
"""A module calls this attribute if it has one. Unlike a hook, it stays out of the module's copies and pickles."""


class BufferBroadcast:
    """The broadcast of some buffers, which all shards list in the same order. Without any, it has no collective."""

    def __init__(self, step: Step, buffers: list[Buffer], collectives: Collectives, leftovers: Leftovers):
        self._collectives = collectives
        self._leftovers = leftovers
        unwrapped = _find_unwrapped_buffers(step)
        sent = [buffer for buffer in buffers if buffer.tensor not in unwrapped]
        self._buffers = [buffer for buffer in sent if buffer.rule != CONSTANT and buffer.tensor.numel()]
        self._networks: dict[nn.Module, list[Buffer]] = {}
        self._calls: dict[nn.Module, Callable[..., object]] = {}
        self._is_due: dict[nn.Module, bool] = {}
        """For each network that this step has called, True if DDP would broadcast before its next pass."""

        trained = set(step.trained.values())
        for name, network in step.module.named_children():
            inside = set(network.buffers())
            own = [buffer for buffer in self._buffers if buffer.tensor in inside]
            if own and not trained.isdisjoint(network.parameters()):
                self._networks[network] = own
                self._calls[network] = self._wrap(name, network)

    def following_networks(self) -> contextlib.AbstractContextManager[None]:
        """Surrounds the user's method."""
        return self._replacing_calls() if self._calls else NOTHING

    def end_step(self) -> None:
        """Each shard takes part, whichever networks it has called. The others follow the last backward pass."""
        if self._buffers:
            self._broadcast("the broadcast of the buffers after the step", self._buffers, self._list_kept())

    def end_validation(self) -> None:
        """Repeats that broadcast, because a validation in train() changes the statistics of a batch norm."""
        if self._buffers:
            self._broadcast("the broadcast of the buffers after the validation", self._buffers, self._list_kept())

    @contextlib.contextmanager
    def _replacing_calls(self) -> Iterator[None]:
        self._is_due.clear()
        with contextlib.ExitStack() as stack:
            for network, call in self._calls.items():
                stack.callback(_restore_call, network, vars(network).get(_CALL))
                vars(network)[_CALL] = call
            yield

    def _list_kept(self) -> set[str]:
        """Returns the buffers that DDP wouldn't replace before the next pass."""
        is_taken = {buffer.name: not self._leftovers.unsynced for buffer in self._buffers}
        for network, is_due in self._is_due.items():
            is_taken |= {buffer.name: is_due for buffer in self._networks[network]}
        return {name for name in is_taken if not is_taken[name]}

    def _wrap(self, name: str, network: nn.Module) -> Callable[..., object]:
        original: Callable[..., object] = vars(network).get(_CALL) or network._call_impl

        def call(*arguments: Any, **keywords: Any) -> object:
            if not torch.compiler.is_compiling():
                self._begin_pass(name, network)
            return original(*arguments, **keywords)

        prevent_compiling(call)
        return call

    @torch.compiler.disable  # type: ignore[untyped-decorator]
    def _begin_pass(self, name: str, network: nn.Module) -> None:
        buffers = self._networks[network]
        was_due = self._is_due.get(network, False)
        self._is_due[network] = is_due = torch.is_grad_enabled() and gradient_sync.is_on
        can_wait = is_due and _are_only_written(buffers)
        if was_due and not can_wait and not _is_inside_pytorch():
            self._broadcast(f"the broadcast of the buffers of {name}", buffers, kept=set())

    def _broadcast(self, name: str, buffers: list[Buffer], kept: set[str]) -> None:
        """All buffers travel as one vector of bytes. The widest types come first, so that each part is aligned."""
        live = {buffer.name: buffer.read() for buffer in buffers}
        by_type: dict[torch.dtype, list[str]] = collections.defaultdict(list)
        for key, tensor in live.items():
            by_type[tensor.dtype] += [key]
        groups = {dtype: by_type[dtype] for dtype in sorted(by_type, key=lambda dtype: -dtype.itemsize)}

        with untraced():
            values = {dtype: [live[key].data for key in keys] for dtype, keys in groups.items()}
            parts = [tensors.flatten(torch._utils._flatten_dense_tensors(group)) for group in values.values()]
            [first] = self._collectives.gather(name, torch.cat(parts), source=0)
            if self._collectives.shard == 0:
                return
            for (dtype, keys), part in zip(groups.items(), first.split(list(map(len, parts)))):
                received = torch._utils._unflatten_dense_tensors(part.view(dtype), values[dtype])
                if taken := [at for at, key in enumerate(keys) if key not in kept]:
                    torch._foreach_copy_([values[dtype][at] for at in taken], [received[at] for at in taken])


def _find_unwrapped_buffers(step: Step) -> set[Tensor]:
    """Returns the buffers that are only in networks without trained weights."""
    trained = {step.parameters[name] for name in step.optimized}
    wrapped: set[Tensor] = set()
    unwrapped: set[Tensor] = set()
    for network in _list_networks(step.module):
        if trained.isdisjoint(network.parameters()):
            unwrapped.update(network.buffers())
        else:
            wrapped.update(network.buffers())
    return unwrapped - wrapped


def _list_networks(holder: nn.Module) -> Iterator[nn.Module]:
    """Yields the outermost modules that DDP could wrap. A trainer, or a module without forward, only holds those."""
    for name, child in holder.named_children():
        if name == OWNER or type(child).forward is nn.Module.forward:
            yield from _list_networks(child)
        else:
            yield child


def _restore_call(network: nn.Module, call: object) -> None:
    if call is None:
        vars(network).pop(_CALL, None)
    else:
        vars(network)[_CALL] = call


def _are_only_written(buffers: list[Buffer]) -> bool:
    """Returns True for the statistics of batch norms in train(). No result depends on them, so they can wait."""
    usual = nn.modules.batchnorm._BatchNorm.forward
    layers = [layer for buffer in buffers for layer, _ in buffer.places]
    return not [layer for layer in layers if type(layer).forward is not usual or not layer.training]


def _is_inside_pytorch() -> bool:
    """Returns True while a checkpoint repeats a forward pass, or a transform such as vmap makes one."""
    return torch._C._current_graph_task_id() >= 0 or torch._C._are_functorch_transforms_active()
