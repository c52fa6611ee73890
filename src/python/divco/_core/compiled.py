"""Sees through the wrappers of torch.compile and of FSDP, so that neither changes a name.

PyTorch puts a key such as `_orig_mod` into the path of all that they hold. Take names from here, not from PyTorch.
"""

import functools
import inspect
from collections.abc import Collection
from typing import Any

from torch import Tensor, nn

MARKS = ("_compiled_call_impl", "_is_torch_compile")
"""The attributes that compiling leaves on the original module."""

_ORIGINAL = "_orig_mod"
_WRAPPED = "_fsdp_wrapped_module"


def join(*parts: str) -> str:
    """Returns a dotted path as it would be if nothing were compiled."""
    return ".".join(key for part in parts for key in part.split(".") if key not in ("", _ORIGINAL, _WRAPPED))


def strip_key(key: Any) -> Any:
    """Like `join`, for any key of a dictionary. An EMA may keep its tensors by PyTorch's names of the weights."""
    return join(key) if type(key) is str and (_ORIGINAL in key or _WRAPPED in key) else key


def respell(keys: list[Any], like: Collection[Any]) -> list[Any]:
    """Returns a dictionary's keys as another one spells them, whose step may compile other modules."""
    spellings = {strip_key(key): key for key in like}
    return [key if key in like else spellings.get(strip_key(key), key) for key in keys]


def unwrap(value: Any) -> Any:
    """Returns the module inside such wrappers, and any other value as it is."""
    while issubclass(type(value), nn.Module):
        children = vars(value).get("_modules", {})
        if _ORIGINAL not in children and _WRAPPED not in children:
            break
        value = children[_ORIGINAL if _ORIGINAL in children else _WRAPPED]
    return value


def name_layers(module: nn.Module, *, remove_duplicate: bool = True) -> dict[str, nn.Module]:
    """Like `named_modules`, without the wrappers."""
    named = module.named_modules(remove_duplicate=remove_duplicate)
    return {join(path): layer for path, layer in named if layer is unwrap(layer)}


def name_parameters(module: nn.Module) -> dict[str, Tensor]:
    """Returns each parameter under each of its names."""
    return {join(name): weight for name, weight in module.named_parameters(remove_duplicate=False)}


def name_buffers(module: nn.Module) -> dict[str, Tensor]:
    """Returns each buffer under each of its names."""
    return {join(name): buffer for name, buffer in module.named_buffers(remove_duplicate=False)}


def find_compiler(module: nn.Module) -> Any:
    """Returns the decorator that `torch.compile(module)` or `module.compile()` has applied. None if neither has."""
    if call := vars(module).get("_compiled_call_impl"):
        return inspect.getclosurevars(call).nonlocals.get("self")
    return vars(module).get("dynamo_ctx")


def reduce_compiler(compiler: Any) -> tuple[Any, ...]:
    """Returns what a pickle or a copy keeps of such a decorator. PyTorch's own method loses `dynamic=True`."""
    create = functools.partial(
        compiler.__class__,
        dynamic=vars(compiler).get("dynamic", compiler._dynamic),  # PyTorch's copies have it there, without effect
        fullgraph=compiler.fullgraph,
        compiler_config=compiler.compiler_config,
    )
    return create, (compiler.callback, compiler._backend_ctx_ctor, compiler.first_ctx)


def list_options(compiler: Any) -> dict[str, object]:
    """Returns the backend of such a decorator with its options, such as `dynamic`."""
    backend = compiler.callback
    while hasattr(backend, "_torchdynamo_orig_backend"):
        backend = backend._torchdynamo_orig_backend
    return {name: getattr(backend, name, None) for name in ("compiler_name", "config", "dynamic", "kwargs")}
