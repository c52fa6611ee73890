"""Fits meshes and both versions of FSDP to a shard, which may run on any device, and repeat a step.

The first version is the wrapper FullyShardedDataParallel. The second is `fully_shard`, which changes a module's class.
"""

import contextlib
import functools
import inspect
import itertools
import sys
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any
from unittest import mock

import torch
from torch import Tensor, distributed, nn
from torch.distributed.device_mesh import DeviceMesh

from divco._child.patches import imports
from divco._core import split
from divco._core.compiled import unwrap
from divco._core.errors import StepError, format_names
from divco._core.placement import add_index

_FIRST_VERSION = "torch.distributed.fsdp.fully_sharded_data_parallel"
_STATE_DICTS = "torch.distributed.checkpoint.state_dict"
_GROUP_FLAGS = ("reduce_grads", "all_reduce_grads", "reshard_after_backward", "gradient_divide_factor")

_wrappers: "weakref.WeakSet[nn.Module]" = weakref.WeakSet()
"""A walk over a step only shows the modules inside them."""

_adaptations = itertools.count()


@contextlib.contextmanager
def adapting(device: str) -> Iterator[None]:
    """Puts meshes and wrappers on the shard's device, whichever one the code names. They can't move later."""
    create_mesh = DeviceMesh.__init__
    number = next(_adaptations)

    @functools.wraps(create_mesh)
    def create_own_mesh(mesh: Any, device_type: str, *arguments: Any, **options: Any) -> None:
        create_mesh(mesh, device.partition(":")[0], *arguments, **options)

        # DTensor caches results by mesh. This keeps a replay from getting those of another shard.
        mesh._thread_id = number

    with (
        mock.patch.object(DeviceMesh, "__init__", create_own_mesh),
        imports.patching({_FIRST_VERSION: functools.partial(_adapt_wrapper, device)}),
        imports.patching({_STATE_DICTS: functools.partial(_adapt_loading, device)}),
    ):
        yield


def _adapt_loading(device: str, module: Any) -> contextlib.AbstractContextManager[Any]:
    """Names the group's device for `broadcast_from_rank0`. Other code would then look for NCCL or gloo in the group."""

    def load_here(load: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
        with mock.patch.object(type(distributed.group.WORLD), "_device_types", [torch.device(device)]):
            return load(*arguments, **keywords)

    names = ("_load_model_state_dict", "_load_optim_state_dict")
    loads: dict[str, Any] = {name: functools.partial(load_here, getattr(module, name)) for name in names}
    return mock.patch.multiple(module, **loads)


@contextlib.contextmanager
def _adapt_wrapper(device: str, module: Any) -> Iterator[None]:
    wrap = module.FullyShardedDataParallel.__init__

    @functools.wraps(wrap)
    def wrap_here(*arguments: Any, **keywords: Any) -> None:
        options = inspect.signature(wrap).bind(*arguments, **keywords).arguments
        options["device_id"] = torch.device(add_index(device))

        # Only the first pass would lack that prefetch, so a step that's repeated would have other collectives.
        options["forward_prefetch"] = False

        # PyTorch would split over the GPUs that it sees, and a shard sees only one.
        is_hybrid = options.get("sharding_strategy") in module.HYBRID_SHARDING_STRATEGIES
        if is_hybrid and device != "cpu" and not (options.get("process_group") or options.get("device_mesh")):
            options["process_group"] = (distributed.group.WORLD, distributed.new_subgroups(1)[0])
        wrapper = options.pop("self")
        wrap(wrapper, **options)
        if isinstance(wrapper, module.FullyShardedDataParallel):  # unless FSDP is switched off
            _wrappers.add(wrapper)

    with (
        mock.patch.object(module.FullyShardedDataParallel, "__init__", wrap_here),
        _allowing_cpu() if device == "cpu" else _awaiting_gradients(),
    ):
        yield


def _awaiting_gradients() -> contextlib.AbstractContextManager[Any]:
    """Makes each gather wait for the stream that prepares it, which copies the weights' gradients into the flat one.

    PyTorch only waits if that stream has copied weights. But after `Units.settle`, any pass may copy gradients.
    """
    handles = sys.modules["torch.distributed.fsdp._flat_param"].FlatParamHandle
    prepare = handles.pre_unshard

    def prepare_and_ask_for_wait(handle: Any) -> bool:
        prepare(handle)
        return True

    return mock.patch.object(handles, "pre_unshard", prepare_and_ask_for_wait)


@contextlib.contextmanager
def _allowing_cpu() -> Iterator[None]:
    """Lets code for GPUs run on a CPU. There, `offload_to_cpu` would free its result, and crash the process."""
    handles = sys.modules["torch.distributed.fsdp._flat_param"].FlatParamHandle
    checks = sys.modules["torch.distributed.fsdp._init_utils"]
    with (
        mock.patch.multiple(handles, to_cpu=lambda _: contextlib.nullcontext()),
        mock.patch.multiple(checks, _check_module_states_for_sync_module_states=lambda _: None),  # it refuses CPUs
    ):
        yield


class Units:
    """The modules that FSDP manages in a loop. Between two steps, each is as if it had never been called.

    Args:
        reached: The objects of a new step with their paths.

    Attributes:
        wrappers: Those of the first version, by their paths.
        flags: The owner and the name of each switch that a step may leave changed.
    """

    def __init__(self, reached: Iterable[tuple[str, Any]]):
        layers = {path: value for path, value in reached if issubclass(type(value), nn.Module)}
        paths = {layer: path for path, layer in layers.items()}
        found = [(paths[unwrap(wrapper)], wrapper) for wrapper in _wrappers if unwrap(wrapper) in paths]
        found.sort(key=lambda pair: (pair[0], pair[1]._handle is not None))
        self.wrappers: dict[str, Any] = dict(found)
        sharded: dict[str, Any] = {
            path: layer for path, layer in layers.items() if split.find_own_class(type(layer)) is not type(layer)
        }
        self._states = {path: layer._get_fsdp_state() for path, layer in sharded.items()}
        self._refuse_offloading()

        self.flags = {f"{path} training": (wrapper, "training") for path, wrapper in self.wrappers.items()}
        for path, state in self._states.items():
            for position, group in enumerate(_list_groups(state)):
                group._register_state_dict_hooks()  # the first call would, and undoing that would remove them
                self.flags |= {f"{path} {position} {flag}": (group, flag) for flag in _GROUP_FLAGS}
        for wrapper in self.wrappers.values():
            _cast_buffers(wrapper)
        self._attributes = {path: _read_public(wrapper) for path, wrapper in self.wrappers.items()}
        self._placeholders = [one for wrapper in self.wrappers.values() for one in _create_placeholders(wrapper)]
        self.settle()

    def __bool__(self) -> bool:
        return bool(self.wrappers or self._states)

    def check(self, method: str) -> None:
        """Raises StepError if a method has left something inside FSDP that no checkpoint holds."""
        pending = [path for path, wrapper in self.wrappers.items() if _has_pending_flat_gradient(wrapper)]
        pending += [path for path, state in self._states.items() if any(map(_is_pending, _list_groups(state)))]
        if pending:
            raise StepError(
                f"{method} ends while FSDP keeps gradients of {format_names(pending)} that it hasn't reduced to the "
                "weights' parts and types, and no checkpoint holds those. Let the last backward() of each step "
                "run outside no_sync, with set_requires_gradient_sync(True), and without keep_low_precision_grads. "
                "The reduced gradients may still add up over several steps"
            )
        for path, wrapper in self.wrappers.items():
            first = self._attributes[path]
            if changed := [key for key, value in _read_public(wrapper).items() if value is not first.get(key)]:
                raise StepError(
                    f"{method} assigns {format_names(changed)} to the FullyShardedDataParallel of {path}, where no "
                    "checkpoint finds it; assign it to the wrapper's attribute module"
                )

    def settle(self) -> None:
        """Frees the whole weights, and forgets the order of the calls, also after an error in the middle of one.

        FSDP would skip or prefetch gathers by that history, which a new worker lacks.
        """
        for wrapper in self.wrappers.values():
            _settle_wrapper(wrapper)
        for layer, key, placeholder in self._placeholders:
            vars(layer)[key] = placeholder
        for state in self._states.values():
            _settle_state(state)

    @contextlib.contextmanager
    def showing_weights(self) -> Iterator[Mapping[tuple[nn.Module, str], Tensor]]:
        """Lets `state_dict` work without a collective. Yields the stand-ins for the weights in flat parameters."""
        with contextlib.ExitStack() as stack:
            for wrapper in self.wrappers.values():
                stack.enter_context(mock.patch.multiple(wrapper, _state_dict_hooks={}, _state_dict_pre_hooks={}))
            for layer, key, placeholder in self._placeholders:
                stack.enter_context(mock.patch.dict(layer._parameters, {key: placeholder}))
            yield {(layer, key): placeholder for layer, key, placeholder in self._placeholders}

    def _refuse_offloading(self) -> None:
        paths = [path for path, wrapper in self.wrappers.items() if wrapper.cpu_offload.offload_params]
        for path, state in self._states.items():
            paths += [path for group in _list_groups(state) if any(one.offload_to_cpu for one in group.fsdp_params)]
        if paths:
            raise StepError(
                f"FSDP offloads {format_names(paths)} to the CPU, but divco keeps all weights on the shard's device; "
                "remove cpu_offload or offload_policy, and raise shards.data if the parts don't fit"
            )


def _list_groups(state: Any) -> list[Any]:
    """A state of PyTorch 2.10 has at most one group of weights."""
    return getattr(state, "_fsdp_param_groups", None) or list(filter(None, [state._fsdp_param_group]))


def _is_pending(group: Any) -> bool:
    gradients = [group._partial_reduce_output]
    for weight in group.fsdp_params:
        whole = getattr(weight, "_unsharded_param", None)
        gradients += [weight.unsharded_accumulated_grad, None if whole is None else whole.grad]
    return any(gradient is not None for gradient in gradients)


def _settle_state(state: Any) -> None:
    state._training_state = idle = type(state._training_state).IDLE
    state._modules_to_run_forward.clear()
    state._state_ctx.iter_forward_root = None
    state._state_ctx.post_backward_final_callback_queued = False
    getattr(state._comm_ctx, "post_forward_order", []).clear()
    for group in _list_groups(state):
        if (gathered := group._all_gather_result) and gathered.all_gather_event is not None:
            group.device_handle.current_stream().wait_event(gathered.all_gather_event)
        group._all_gather_result = None
        group._partial_reduce_output = None
        group._post_forward_indices.clear()
        group._training_state = idle
        group.reshard()
        for weight in group.fsdp_params:
            weight.unsharded_accumulated_grad = None
            if hasattr(weight, "_unsharded_param"):
                weight._unsharded_param.grad = None


def _has_pending_flat_gradient(wrapper: Any) -> bool:
    flat = wrapper._handle.flat_param if wrapper._handle else None
    if flat is None or flat.grad is None:
        return False
    return bool(flat.grad.shape != flat._sharded_size or flat.grad.dtype != flat.dtype)


def _settle_wrapper(wrapper: Any) -> None:
    wrapper.training_state = type(wrapper.training_state).IDLE
    wrapper._post_backward_callback_queued = False
    wrapper._exec_order_data.handles_post_forward_order.clear()
    handle = wrapper._handle
    if handle is None or not hasattr(handle.flat_param, "_local_shard"):  # it has never been called
        return

    flat = handle.flat_param
    handle._training_state = type(handle._training_state).IDLE
    handle._ran_pre_backward_hook = handle._needs_pre_backward_unshard = handle._prefetched = False
    handle._post_forward_index = None
    if handle._skipped_use_sharded_views or flat.data_ptr() != flat._local_shard.data_ptr():
        handle._use_sharded_flat_param()
    if handle.uses_sharded_strategy and not handle.needs_unshard():
        handle._free_unsharded_flat_param()
    if hook := vars(flat).pop("_post_backward_hook_state", None):
        hook[-1].remove()
    vars(flat).pop("_saved_grad_shard", None)
    flat._post_backward_called = False

    # The next pass copies the weights' own gradients back, as it does after a checkpoint is loaded.
    if handle._use_orig_params:
        flat.grad = None
        flat._is_grad_none_mask[:] = [False] * len(flat._params)


def _create_placeholders(wrapper: Any) -> list[tuple[nn.Module, str, Tensor]]:
    """Returns NaNs for the attributes that a flat parameter replaces. FSDP leaves views of freed memory there."""
    if wrapper._handle is None or wrapper._use_orig_params:
        return []
    flat = wrapper._handle.flat_param
    nan = flat.detach().new_full((), torch.nan)
    own = {(info.module, info.param_name): nan.expand(shape) for info, shape in zip(flat._param_infos, flat._shapes)}
    own |= {(one.module, one.param_name): own[one.prim_module, one.prim_param_name] for one in flat._shared_param_infos}
    return [(layer, key, placeholder) for (layer, key), placeholder in own.items()]


def _cast_buffers(wrapper: Any) -> None:
    """The wrapper's first call would do that, but only once, and undoing that call would restore their old type."""
    dtype = wrapper.mixed_precision.buffer_dtype
    layers = [wrapper.module] if dtype else []
    for layer in layers:
        if not isinstance(layer, sys.modules[_FIRST_VERSION].FullyShardedDataParallel):
            if layer not in wrapper._ignored_modules:
                cast_own_buffers(layer, dtype)
            layers += layer.children()


def cast_own_buffers(layer: nn.Module, dtype: torch.dtype) -> None:
    for buffer in layer.buffers(recurse=False):
        if buffer.is_floating_point():
            buffer.data = buffer.to(dtype)


def _read_public(wrapper: nn.Module) -> dict[str, object]:
    return {key: value for key, value in vars(wrapper).items() if not key.startswith(("_", "training"))}
