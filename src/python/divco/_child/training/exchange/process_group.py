"""The process groups of a loop, whose ranks are the shards. They open no port."""

import contextlib
import functools
import itertools
import math
import sys
import traceback
import types
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NoReturn
from unittest import mock

import torch
from torch import Tensor, distributed
from torch.distributed import ReduceOp, device_mesh, distributed_c10d
from torch.futures import Future

from divco._child.patches import fsdp, parallel_modules, refusals
from divco._child.training.exchange.collectives import Collectives, Combine, Subgroup, complete, untraced
from divco._child.training.exchange.link import locate_caller
from divco._core import torchrun
from divco._core.errors import StepError

BACKEND = "divco"

_OWNERS = (distributed, distributed_c10d, device_mesh)
"""Each of these has its own names for the functions that divco replaces. A pickle refers to the second one."""

_MOST_ASKERS = 2
"""The caller of `is_initialized` may be a function such as `is_distributed`, so its own caller counts too."""

_REDUCTIONS: dict[str, Combine] = {
    "SUM": torch.add,
    "AVG": torch.add,
    "PREMUL_SUM": torch.add,
    "PRODUCT": torch.mul,
    "MIN": torch.minimum,
    "MAX": torch.maximum,
    "BAND": torch.bitwise_and,
    "BOR": torch.bitwise_or,
    "BXOR": torch.bitwise_xor,
}

_collectives: "weakref.WeakKeyDictionary[ShardGroup, Collectives]" = weakref.WeakKeyDictionary()
"""As an attribute of the group, they would count as state of each step that has a wrapper."""

_changes = contextlib.ExitStack()
"""Undoes what this module has done to the process."""

_replacements: dict[str, Callable[..., object]] = {}
"""The functions of torch.distributed that `launch` has replaced, by their names."""

_subgroups: dict[str, "ShardGroup"] = {}
"""Those with this shard, by their names."""

_divisions: list[set[tuple[int, ...]]] = []
"""The ranks of all subgroups. Those in one set have one size and share no shard, as along an axis of a mesh."""

_is_requested = False
"""True once the user's code has called `init_process_group`."""

_c10d: Any = torch._C._distributed_c10d
_ProcessGroup: Any = distributed.ProcessGroup  # PyTorch's stubs lack the forms that a group in Python gets


def _refuse(feature: str) -> NoReturn:
    raise StepError(
        f"{locate_caller()} uses {feature}, which divco's process group lacks. All shards take part in each "
        "collective: use all_reduce, broadcast, a gather, a scatter, all_to_all or barrier"
    )


def _lack(feature: str) -> Callable[..., NoReturn]:
    return lambda *_, **__: _refuse(feature)


class ShardGroup(_ProcessGroup):  # type: ignore[misc]
    """The methods that torch.distributed and DDP call. Each list of tensors has one for each device, so only one."""

    def __init__(self, collectives: Collectives, name: str = BACKEND):
        super().__init__(collectives.shard, collectives.shards)
        self._name = name
        _collectives[self] = collectives

    def getBackendName(self) -> str:
        return BACKEND

    def getGroupName(self) -> str:
        return self._name

    def size(self) -> int:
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
        operation = _name_reduction(opts)
        if torch._C._len_torch_dispatch_stack():  # it shows the search for a NaN's origin where the result comes from
            output.data.copy_(whole.detach().sum())
        sent = whole.detach() * _read_factor(opts) if operation == "PREMUL_SUM" else whole
        own = _collectives[self].reduce_scatter(f"reduce_scatter with {operation}", sent, _REDUCTIONS[operation])
        with untraced():
            return _fill([output], [self._finish(own, operation)])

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
        parts = _collectives[self].gather("all_gather", own)
        if not output.is_contiguous():
            return _fill([output], [torch.stack(parts)])
        _fill(list(output.data.view(len(parts), own.numel())), parts)
        return _to_work(complete([output]))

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

    def all_to_all_single(
        self, output: Tensor, own: Tensor, received: list[int], sent: list[int], _: Any = None
    ) -> Any:
        """Each shard gathers all that is sent, and keeps its share."""
        collectives = _collectives[self]
        if not received and not sent:
            parts = collectives.gather("all_to_all_single", own)
            shares = [part.reshape(self.size(), own.numel() // self.size())[self.rank()] for part in parts]
            return _fill([output], [torch.cat(shares)])

        rows = torch.tensor(sent or [len(own) // self.size()] * self.size(), device="cpu")
        sizes = collectives.gather("all_to_all_single with sizes", rows * math.prod(own.shape[1:]))
        parts = collectives.gather_uneven("all_to_all_single with sizes", own.flatten())
        return _fill([output], [torch.cat([part.split(one.tolist())[self.rank()] for part, one in zip(parts, sizes)])])

    def barrier(self, opts: Any = None) -> Any:
        _collectives[self].gather("barrier", torch.empty(0, dtype=torch.uint8, device="cpu"))
        return _fill([], [])

    def monitored_barrier(self, *_: object, **__: object) -> None:
        self.barrier()

    allreduce_coalesced = allreduce

    # Their names in older versions of PyTorch.
    alltoall_base = all_to_all_single
    _allgather_base = all_gather_single
    _reduce_scatter_base = reduce_scatter_single
    allgather_into_tensor_coalesced = all_gather_single_coalesced
    reduce_scatter_tensor_coalesced = reduce_scatter_single_coalesced

    send = _lack("send")
    recv = recv_anysource = _lack("recv")
    gather_single = _lack("gather_single")
    allgather_coalesced = _start_coalescing = _lack("coalesced collectives")

    def _reduce(self, name: str, tensor: Tensor, opts: Any) -> Tensor:
        operation = _name_reduction(opts)
        if operation == "PREMUL_SUM":
            tensor.data.mul_(_read_factor(opts))
        _collectives[self].reduce(f"{name} with {operation}", tensor, _REDUCTIONS[operation])
        return self._finish(tensor, operation)

    def _finish(self, tensor: Tensor, operation: str) -> Tensor:
        rounding = None if tensor.is_floating_point() or tensor.is_complex() else "trunc"  # as in NCCL
        return tensor.data.div_(self.size(), rounding_mode=rounding) if operation == "AVG" else tensor

    def _receive(self, name: str, tensor: Tensor, source: int) -> Tensor:
        if source not in range(_collectives[self].shards):
            raise ValueError(f"{name}: expected a rank below {self.size()} (shards.data), found {source}")
        [received] = _collectives[self].gather(f"{name} from rank {source}", tensor, source)
        return received


def launch(collectives: Collectives, device: str) -> None:
    """Makes this process a rank as torchrun starts it, until `uninstall`. Call it before the user's code is imported.

    It sets torchrun's variables, replaces the functions that create and end groups, and refuses some libraries.
    """
    uninstall()
    _changes.enter_context(torchrun.setting_variables(collectives.shard, collectives.shards))
    _changes.enter_context(refusals.refusing(locate_caller))
    replacements: dict[str, Callable[..., object]] = {
        "init_process_group": lambda *_, **__: _request(collectives, device),
        "destroy_process_group": lambda *_, **__: None,
        "monitored_barrier": lambda group=None, *_, **__: distributed.barrier(group),
        "new_group": _find_group,
        "split_group": _lack("split_group instead of new_group"),
    }
    _replacements.update(replacements)
    _changes.callback(_replacements.clear)
    for name in replacements:
        chosen = _choose(name, getattr(distributed_c10d, name))
        for owner in _OWNERS:
            _changes.enter_context(mock.patch.object(owner, name, chosen, create=True))


def install(collectives: Collectives, device: str) -> None:
    """Makes the shards the default group, unless they are already."""
    if is_installed():
        return
    world = distributed_c10d._world
    _changes.callback(setattr, world, "default_pg", world.default_pg)
    world.default_pg = _register(ShardGroup(collectives), range(collectives.shards))
    _changes.callback(_subgroups.clear)
    _changes.callback(_divisions.clear)
    _changes.enter_context(parallel_modules.adapting(device))
    _changes.enter_context(fsdp.adapting(device))


def uninstall() -> None:
    global _is_requested
    _is_requested = False
    _changes.close()


def is_requested() -> bool:
    """Returns True if the user's code has called `init_process_group`, and so is written for torchrun."""
    return _is_requested


@contextlib.contextmanager
def awaiting_request() -> Iterator[None]:
    """Surrounds the setup, which has a group from the start.

    As under torchrun, `if not is_initialized(): init_process_group()` still makes that call.
    """
    original = distributed.is_initialized

    def is_initialized() -> bool:
        askers = itertools.islice(traceback.walk_stack(sys._getframe(1)), _MOST_ASKERS)
        if _is_requested or distributed.is_initialized is not is_initialized:  # somebody may import it by name
            return original()
        return original() and not any(_can_request(frame.f_code, frame.f_globals) for frame, _ in askers)

    with contextlib.ExitStack() as stack:
        for owner in _OWNERS:
            stack.enter_context(mock.patch.object(owner, "is_initialized", is_initialized))
        yield


def is_installed() -> bool:
    return isinstance(distributed_c10d._world.default_pg, ShardGroup)


def _request(collectives: Collectives, device: str) -> None:
    global _is_requested
    _is_requested = True
    install(collectives, device)


def _can_request(code: types.CodeType, variables: Mapping[str, object]) -> bool:
    """Returns True if some code names `init_process_group`, or a global function that does."""
    called = [variables.get(name) for name in code.co_names]
    codes = [code, *(function.__code__ for function in called if isinstance(function, types.FunctionType))]
    return any("init_process_group" in one.co_names for one in codes)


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
    if not members or len(set(members) & set(everybody)) < len(members):
        raise ValueError(f"new_group: expected different ranks below {len(everybody)} (shards.data), found {members}")
    label = _label_group(tuple(members))
    if distributed.get_rank() not in members:
        return distributed.GroupMember.NON_GROUP_MEMBER

    name = f"{BACKEND}-{'-'.join(map(str, members))}"
    if name not in _subgroups:
        whole = _collectives[distributed.group.WORLD]  # type: ignore[index]
        collectives = Subgroup(whole, members, label) if len(members) > 1 else Collectives(shards=1)
        _subgroups[name] = _register(ShardGroup(collectives, name), members)
    return _subgroups[name]


def _label_group(members: tuple[int, ...]) -> str:
    """Puts a group into the first division of the shards that has room for it, and returns that division's name.

    The server compares the names in each collective. So a shard never gets what another has meant for another group.
    """

    def has_room(division: set[tuple[int, ...]]) -> bool:
        return all(len(group) == len(members) and set(group).isdisjoint(members) for group in division)

    own = next((one for one in _divisions if members in one), None) or next(filter(has_room, _divisions), None)
    if own is None:
        _divisions.append(own := set())
    own.add(members)
    return f"groups of {len(members)} (division {_divisions.index(own) + 1})"


def _name_reduction(opts: Any) -> str:
    operation = opts.reduceOp if opts else ReduceOp.SUM
    return next(name for name in _REDUCTIONS if operation == getattr(ReduceOp.RedOpType, name))


def _read_factor(opts: Any) -> Any:
    """Returns the number or the tensor by which PREMUL_SUM multiplies. FSDP uses it for another divisor."""
    _, factor = opts.reduceOp.__getstate__()
    return factor


def _fill(targets: list[Tensor], values: list[Tensor]) -> Any:
    """Like gloo and NCCL, it leaves the versions that autograd checks."""
    with untraced():
        for target, value in zip(targets, values, strict=True):
            target.data.copy_(value.reshape(target.shape))
    return _to_work(complete(targets))


def _to_work(future: Future[list[Tensor]]) -> Any:
    return _c10d._create_work_from_future(future)
