"""Switches both versions of FSDP off, so that a constructor builds the whole model that `load()` needs.

The model keeps FSDP's mixed precision, because its code may depend on those types.
"""

import contextlib
import functools
import importlib
import importlib.util
import inspect
from collections.abc import Callable, Collection, Iterator
from typing import Any, Protocol, runtime_checkable
from unittest import mock

import torch
from torch import Tensor, nn
from torch.distributed.utils import _apply_to_tensors, _replace_by_prefix

from divco._child.patches.fsdp import cast_own_buffers

_SECOND_VERSION = "torch.distributed.fsdp._fully_shard"
_COPIES = "torch.distributed._composable.replicate_with_fsdp"
_INNER = "_fsdp_wrapped_module."


@contextlib.contextmanager
def keeping_whole(device: str) -> Iterator[None]:
    """Surrounds such a constructor. It also reaches code that has imported FSDP's names earlier."""
    managed: set[nn.Module] = set()
    first = importlib.import_module("torch.distributed.fsdp.fully_sharded_data_parallel")
    with contextlib.ExitStack() as undo:
        undo.enter_context(_replace_wrapper(device, managed, first))
        if importlib.util.find_spec(_SECOND_VERSION):  # load() also gets here for steps without FSDP, in any PyTorch
            second = importlib.import_module(f"{_SECOND_VERSION}._fully_shard")
            undo.enter_context(_replace_function(device, managed, second))
        yield


class Unsplit(nn.Module):
    """Stands for a FullyShardedDataParallel. It has the whole module, and its `state_dict` has that one's keys."""

    def __init__(self, module: nn.Module):
        super().__init__()
        self._fsdp_wrapped_module = module
        self._register_state_dict_hook(_drop_inner)  # type: ignore[no-untyped-call]
        self.register_load_state_dict_pre_hook(_add_inner)  # type: ignore[no-untyped-call]

    @property
    def module(self) -> Any:
        return self._fsdp_wrapped_module

    def forward(self, *arguments: Any, **keywords: Any) -> Any:
        return self._fsdp_wrapped_module(*arguments, **keywords)

    def register_comm_hook(self, *_: object, **__: object) -> None:
        pass

    def summon_full_params(self, *_: object, **__: object) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext()

    state_dict_type = summon_full_params

    def __getattr__(self, name: str) -> Any:
        try:
            return super().__getattr__(name)
        except AttributeError:
            return getattr(super().__getattr__("_fsdp_wrapped_module"), name)

    def __getitem__(self, key: Any) -> Any:
        return self.module[key]


def _drop_inner(_: nn.Module, state: dict[str, Any], prefix: str, *__: object) -> None:
    _replace_by_prefix(state, prefix + _INNER, prefix)


def _add_inner(_: nn.Module, state: dict[str, Any], prefix: str, *__: object) -> None:
    _replace_by_prefix(state, prefix, prefix + _INNER)


class _Precision:
    """Gives some layers copies of their weights in another type during a call. Its hooks have FSDP's names."""

    def __init__(self, layers: list[nn.Module], ignored: Collection[Tensor], dtype: torch.dtype | None):
        kept = set(map(id, ignored))
        places = [(layer, key, weight) for layer in layers for key, weight in layer._parameters.items()]
        self._places = [(layer, key) for layer, key, weight in places if weight is not None and id(weight) not in kept]
        self._dtype = dtype
        self._calls: list[list[Any]] = []
        self.casts_inputs = True
        self.output_dtype: torch.dtype | None = None

    def attach(self, module: nn.Module) -> None:
        if self._dtype or self.output_dtype:
            module.register_forward_pre_hook(self._pre_forward, prepend=True, with_kwargs=True)
            module.register_forward_hook(self._post_forward, always_call=True)

    def get(self) -> "_Precision":
        return self

    def _pre_forward(self, _: nn.Module, arguments: Any, keywords: Any) -> Any:
        self._calls.append([layer._parameters[key] for layer, key in self._places])
        self._assign(_cast(self._calls[-1], self._dtype))
        return _cast((arguments, keywords), self._dtype if self.casts_inputs else None)

    def _post_forward(self, _: nn.Module, arguments: Any, result: Any) -> Any:
        if self._calls:
            self._assign(self._calls.pop())
        return _cast(result, self.output_dtype)

    def _assign(self, weights: list[Any]) -> None:
        for (layer, key), weight in zip(self._places, weights):
            layer._parameters[key] = weight


def _cast(values: Any, dtype: torch.dtype | None) -> Any:
    if dtype is None:
        return values
    apply: Callable[..., Any] = _apply_to_tensors
    return apply(lambda tensor: tensor.to(dtype) if tensor.is_floating_point() else tensor, values)


def _claim(module: nn.Module, managed: set[nn.Module], device: str) -> list[nn.Module]:
    """Returns the layers that no inner unit of FSDP has, and moves them to the device, as FSDP would."""
    layers = [layer for layer in module.modules() if layer not in managed]
    managed.update(layers)
    for layer in layers:
        for tensor in [*layer.parameters(recurse=False), *layer.buffers(recurse=False)]:
            if not tensor.is_meta:
                tensor.data = tensor.data.to(device)
    return layers


@runtime_checkable
class _Unit(Protocol):
    """With this class in place of FSDPModule, `register_fsdp_forward_method` calls the hooks of `_Precision`."""

    def _get_fsdp_state(self) -> object: ...


def _do_nothing(*_: object, **__: object) -> None:
    pass


@contextlib.contextmanager
def _replace_function(device: str, managed: set[nn.Module], source: Any) -> Iterator[None]:
    """Replaces `fully_shard`, and `replicate`, which is FSDP with whole copies."""
    contract = importlib.import_module("torch.distributed._composable.contract")
    functions = [source.fully_shard]
    if importlib.util.find_spec(_COPIES):
        functions.append(importlib.import_module(_COPIES).replicate)
    methods = [name for name in vars(source.FSDPModule) if not name.startswith("_") or name.startswith("_set_")]

    def fully_shard(given: Any, *, mp_policy: Any = None, ignored_params: Any = None, **_: object) -> Any:
        policy = mp_policy or source.MixedPrecisionPolicy()
        for module in [given] if isinstance(given, nn.Module) else given:
            precision = _Precision(_claim(module, managed, device), ignored_params or (), policy.param_dtype)
            precision.casts_inputs = policy.cast_forward_inputs
            precision.output_dtype = policy.output_dtype
            precision.attach(module)
            vars(module).update(dict.fromkeys(methods, _do_nothing), _get_fsdp_state=precision.get)
            for key in (contract.STATE_KEY, contract.REGISTRY_KEY):
                vars(module).pop(key, None)
        return given

    with contextlib.ExitStack() as undo:
        for function in functions:
            undo.enter_context(_replace_decorated(function, fully_shard))
        undo.enter_context(mock.patch.object(source, "FSDPModule", _Unit))
        yield


@contextlib.contextmanager
def _replace_decorated(decorated: Any, replacement: Callable[..., Any]) -> Iterator[None]:
    """`decorated` is a decorator's closure around the real function. All names of it share that one's cell."""
    cell = decorated.__closure__[decorated.__code__.co_freevars.index("func")]
    original = cell.cell_contents
    cell.cell_contents = replacement
    try:
        yield
    finally:
        cell.cell_contents = original


def _replace_wrapper(device: str, managed: set[nn.Module], source: Any) -> contextlib.AbstractContextManager[Any]:
    wrapper_class = source.FullyShardedDataParallel
    signature = inspect.signature(wrapper_class.__init__)
    roots: dict[nn.Module, tuple[_Precision, bool]] = {}

    @functools.wraps(wrapper_class.__init__)
    def wrap(wrapper: Any, *arguments: Any, **keywords: Any) -> None:
        options = signature.bind(wrapper, *arguments, **keywords).arguments
        module = options["module"]
        policy = options.get("mixed_precision") or source.MixedPrecision()
        states = list(options.get("ignored_modules") or options.get("ignored_states") or ())
        ignored = {layer for state in states if isinstance(state, nn.Module) for layer in state.modules()}
        _materialize(module, options.get("param_init_fn"), ignored, device)

        exempt = tuple(policy._module_classes_to_ignore) if options.get("auto_wrap_policy") else ()
        claimed = _claim(module, managed, device)
        layers = [layer for layer in claimed if layer not in ignored and not isinstance(layer, exempt)]
        for layer in layers if policy.buffer_dtype else []:
            cast_own_buffers(layer, policy.buffer_dtype)
        for inner in roots.keys() & claimed:
            nested, casts_inputs = roots.pop(inner)
            nested.casts_inputs = casts_inputs

        wrapper.__class__ = Unsplit
        Unsplit.__init__(wrapper, module)
        precision = _Precision(layers, states, policy.param_dtype)
        precision.casts_inputs = policy.cast_root_forward_inputs or policy.cast_forward_inputs
        precision.attach(wrapper)
        roots[wrapper] = (precision, policy.cast_forward_inputs)

    keep_type = staticmethod(lambda *_, **__: contextlib.nullcontext())  # it fails on a module without wrappers
    return mock.patch.multiple(wrapper_class, __init__=wrap, state_dict_type=keep_type)


def _materialize(module: nn.Module, initialize: Any, ignored: set[nn.Module], device: str) -> None:
    """Gives values to a module on the device meta, as the wrapper does."""
    pytorch = importlib.import_module("torch.distributed.fsdp._init_utils")
    layers = [layer for layer in module.modules() if layer not in ignored]
    if not any(one.is_meta for layer in layers for one in [*layer.parameters(False), *layer.buffers(False)]):
        return
    skipped = ignored | {layer for layer in layers if isinstance(layer, Unsplit)}
    if initialize:
        pytorch._materialize_with_param_init_fn(module, initialize, skipped)
    else:
        pytorch._materialize_meta_module(module, torch.device(device), skipped, None)
