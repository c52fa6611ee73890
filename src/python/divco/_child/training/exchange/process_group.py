"""The default process group of an iteration, whose ranks are the shards. It opens no port."""

import contextlib
import functools
import sys
import traceback
import weakref
from collections.abc import Callable, Iterable
from typing import Any, NoReturn
from unittest import mock

import torch
from torch import Tensor, distributed
from torch.distributed import ReduceOp, distributed_c10d
from torch.futures import Future

from divco._child.training.exchange import parallel_modules
from divco._child.training.exchange.collectives import Collectives, Combine, complete, untraced
from divco._child.training.exchange.link import locate_caller
from divco._core import torchrun
from divco._core.errors import StepError

BACKEND = "divco"
_ALONE = "divco-alone"

_REDUCTIONS: dict[str, Combine] = {
    "SUM": torch.add,
    "AVG": torch.add,
    "PRODUCT": torch.mul,
    "MIN": torch.minimum,
    "MAX": torch.maximum,
    "BAND": torch.bitwise_and,
    "BOR": torch.bitwise_or,
    "BXOR": torch.bitwise_xor,
}

_SPLITTING_MODULES = {
    "torch.distributed.fsdp": "FSDP",
    "torch.distributed.optim.zero_redundancy_optimizer": "ZeroRedundancyOptimizer",
    "torch.distributed.pipelining": "pipeline parallelism",
    "torch.distributed.device_mesh": "a DeviceMesh, as FSDP and tensor parallelism do",
    "deepspeed": "DeepSpeed",
}

_collectives: "weakref.WeakKeyDictionary[ShardGroup, Collectives]" = weakref.WeakKeyDictionary()
"""As an attribute of the group, they would count as state of each step that has a wrapper."""

_changes = contextlib.ExitStack()
"""Undoes what this module has done to the process."""

_replacements: dict[str, Callable[..., object]] = {}
"""The functions of torch.distributed that `launch` has replaced, by their names."""

_c10d: Any = torch._C._distributed_c10d
_ProcessGroup: Any = distributed.ProcessGroup  # PyTorch's stubs lack the forms that a group in Python gets


def _refuse(feature: str) -> NoReturn:
    raise StepError(
        f"{locate_caller()} uses {feature}, which divco's process group lacks. Each shard has the whole model, and "
        "a group has all shards or one: use all_reduce, broadcast, a gather, scatter or barrier"
    )


def _lack(feature: str) -> Callable[..., NoReturn]:
    return lambda *_, **__: _refuse(feature)


class ShardGroup(_ProcessGroup):  # type: ignore[misc]
    """The methods that torch.distributed and DDP call. Each list of tensors has one for each device, so only one."""

    def __init__(self, collectives: Collectives):
        super().__init__(collectives.shard, collectives.shards)
        _collectives[self] = collectives

    def getBackendName(self) -> str:
        return BACKEND

    def getGroupName(self) -> str:
        return BACKEND

    def size(self) -> int:
        """Code that would split the model asks for this first, so it's refused here."""
        callers = [frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_stack(sys._getframe())]
        for module, feature in _SPLITTING_MODULES.items():
            if any(caller.startswith(module) for caller in callers[:8]):
                _refuse(feature)
        return _collectives[self].shards

    def allreduce(self, tensors: list[Tensor], opts: Any = None) -> Any:
        operation = _name_reduction(opts)
        if operation == "SUM":
            return _to_work(_collectives[self].start_sum("all_reduce with SUM", tensors))
        for tensor in tensors:
            self._reduce("all_reduce", tensor, opts)
        return _to_work(complete(tensors))

    def reduce(self, tensors: list[Tensor], opts: Any) -> Any:
        total = self._reduce(f"reduce to rank {opts.rootRank}", tensors[0].detach().clone(), opts)
        return _fill(tensors, [total]) if self.rank() == opts.rootRank else _fill([], [])

    def reduce_scatter(self, outputs: list[Tensor], inputs: list[list[Tensor]], opts: Any = None) -> Any:
        return self.reduce_scatter_single(outputs[0], torch.stack(inputs[0]), opts)

    def reduce_scatter_single(self, output: Tensor, whole: Tensor, opts: Any = None) -> Any:
        total = self._reduce("reduce_scatter", whole.detach().clone(), opts)
        return _fill([output], [total.chunk(self.size())[self.rank()]])

    def broadcast(self, tensors: list[Tensor], opts: Any = None) -> Any:
        return _fill(tensors, [self._receive("broadcast", tensors[0], opts.rootRank if opts else 0)])

    def scatter(self, outputs: list[Tensor], inputs: list[list[Tensor]], opts: Any) -> Any:
        parts = inputs[0] if inputs else outputs * self.size()
        return _fill(outputs, [self._receive("scatter", torch.stack(parts), opts.rootRank)[self.rank()]])

    def allgather(self, outputs: list[list[Tensor]], inputs: list[Tensor], opts: Any = None) -> Any:
        collectives = _collectives[self]
        is_even = len({output.numel() for output in outputs[0]}) == 1
        gather = collectives.gather if is_even else collectives.gather_uneven
        return _fill(outputs[0], gather("all_gather", inputs[0].flatten()))

    def all_gather_single(self, output: Tensor, own: Tensor, opts: Any = None) -> Any:
        return _fill([output], [torch.stack(_collectives[self].gather("all_gather", own))])

    def all_gather_single_coalesced(self, outputs: list[Tensor], inputs: list[Tensor], opts: Any = None) -> Any:
        """torch.compile and the functional collectives use the coalesced forms."""
        for output, own in zip(outputs, inputs, strict=True):
            self.all_gather_single(output, own)
        return _to_work(complete(outputs))

    def reduce_scatter_single_coalesced(self, outputs: list[Tensor], inputs: list[Tensor], opts: Any = None) -> Any:
        for output, whole in zip(outputs, inputs, strict=True):
            self.reduce_scatter_single(output, whole, opts)
        return _to_work(complete(outputs))

    def gather(self, outputs: list[list[Tensor]], inputs: list[Tensor], opts: Any) -> Any:
        parts = _collectives[self].gather(f"gather to rank {opts.rootRank}", inputs[0])
        return _fill(outputs[0], parts) if outputs else _fill([], [])

    def alltoall(self, outputs: list[Tensor], inputs: list[Tensor], opts: Any = None) -> Any:
        """The backward pass of torch.distributed.nn's all_gather needs it."""
        if len({tensor.shape for tensor in inputs + outputs}) > 1:
            _refuse("all_to_all with different shapes")
        parts = _collectives[self].gather("all_to_all", torch.stack(inputs))
        return _fill(outputs, [part[self.rank()] for part in parts])

    def barrier(self, opts: Any = None) -> Any:
        _collectives[self].gather("barrier", torch.empty(0, dtype=torch.uint8, device="cpu"))
        return _fill([], [])

    allreduce_coalesced = allreduce

    # Their names in older versions of PyTorch.
    _allgather_base = all_gather_single
    _reduce_scatter_base = reduce_scatter_single
    allgather_into_tensor_coalesced = all_gather_single_coalesced
    reduce_scatter_tensor_coalesced = reduce_scatter_single_coalesced

    send = _lack("send")
    recv = recv_anysource = _lack("recv")
    alltoall_base = all_to_all_single = _lack("all_to_all_single")
    gather_single = _lack("gather_single")
    allgather_coalesced = _start_coalescing = _lack("coalesced collectives")

    def _reduce(self, name: str, tensor: Tensor, opts: Any) -> Tensor:
        operation = _name_reduction(opts)
        _collectives[self].reduce(f"{name} with {operation}", tensor, _REDUCTIONS[operation])
        rounding = None if tensor.is_floating_point() or tensor.is_complex() else "trunc"  # as in NCCL
        return tensor.data.div_(self.size(), rounding_mode=rounding) if operation == "AVG" else tensor

    def _receive(self, name: str, tensor: Tensor, source: int) -> Tensor:
        if source not in range(_collectives[self].shards):
            raise ValueError(f"{name}: expected a rank below {self.size()} (shards.data), found {source}")
        [received] = _collectives[self].gather(f"{name} from rank {source}", tensor, source)
        return received


class _GroupOfOne(ShardGroup):
    """The subgroup with only this shard, which needs no exchange."""

    def getGroupName(self) -> str:
        return _ALONE


def launch(collectives: Collectives, device: str) -> None:
    """Makes this process a rank as torchrun starts it, until `uninstall`. Call it before the user's code is imported.

    It sets torchrun's variables, and replaces the functions that create and end groups.
    """
    uninstall()
    _changes.enter_context(torchrun.setting_variables(collectives.shard, collectives.shards))
    replacements: dict[str, Callable[..., object]] = {
        "init_process_group": lambda *_, **__: install(collectives, device),
        "destroy_process_group": lambda *_, **__: None,
        "monitored_barrier": lambda group=None, *_, **__: distributed.barrier(group),
        "new_group": _find_group,
        "split_group": _lack("a subgroup"),
    }
    _replacements.update(replacements)
    _changes.callback(_replacements.clear)
    for name in replacements:
        chosen = _choose(name, getattr(distributed_c10d, name))
        for owner in (distributed, distributed_c10d):
            _changes.enter_context(mock.patch.object(owner, name, chosen, create=True))


def install(collectives: Collectives, device: str) -> None:
    """Makes the shards the default group, unless they are already."""
    if is_installed():
        return
    world = distributed_c10d._world
    _changes.callback(setattr, world, "default_pg", world.default_pg)
    world.default_pg = _register(ShardGroup(collectives), range(collectives.shards))
    _register(_GroupOfOne(Collectives(shards=1)), [collectives.shard])
    _changes.enter_context(parallel_modules.adapting(device))


def uninstall() -> None:
    _changes.close()


def is_installed() -> bool:
    return isinstance(distributed_c10d._world.default_pg, ShardGroup)


def _register(group: ShardGroup, ranks: Iterable[int]) -> ShardGroup:
    """The entries stay, because a loaded step's wrappers outlive the default group."""
    name = group.getGroupName()
    world = distributed_c10d._world
    entries: list[tuple[Any, object]] = [
        (world.pg_map, (BACKEND, distributed.HashStore())),
        (world.pg_names, name),
        (world.pg_backend_config, f"cpu:{BACKEND},cuda:{BACKEND}"),
        (world.pg_group_ranks, {rank: position for position, rank in enumerate(ranks)}),
    ]
    for table, entry in entries:
        table[group] = entry
    _c10d._unregister_process_group(name)
    _c10d._register_process_group(name, group)  # compiled code finds its group by name
    return group


def _choose(name: str, original: Callable[..., object]) -> Callable[..., object]:
    """Code that has imported the result by name gets PyTorch's own function again after `uninstall`."""

    @functools.wraps(original)
    def call(*arguments: Any, **keywords: Any) -> object:
        return _replacements.get(name, original)(*arguments, **keywords)

    return call


def _find_group(ranks: Iterable[int] | None = None, *_: object, **__: object) -> object:
    everybody = list(range(distributed.get_world_size()))
    members = everybody if ranks is None else sorted(ranks)
    if members == everybody:
        return distributed.group.WORLD
    if len(members) != 1 or members[0] not in everybody:
        _refuse("a subgroup")
    if members != [distributed.get_rank()]:
        return distributed.GroupMember.NON_GROUP_MEMBER
    return _c10d._resolve_process_group(_ALONE)


def _name_reduction(opts: Any) -> str:
    operation = opts.reduceOp if opts else ReduceOp.SUM
    return next((name for name in _REDUCTIONS if operation == getattr(ReduceOp, name)), None) or _refuse("PREMUL_SUM")


def _fill(targets: list[Tensor], values: list[Tensor]) -> Any:
    """Like gloo and NCCL, it leaves the versions that autograd checks."""
    with untraced():
        for target, value in zip(targets, values, strict=True):
            target.data.copy_(value.reshape(target.shape))
    return _to_work(complete(targets))


def _to_work(future: Future[list[Tensor]]) -> Any:
    return _c10d._create_work_from_future(future)
