"""PyTorch's global switches that change numbers, as values for JSON. Reading or setting them never starts CUDA."""

import contextlib
import dataclasses
import functools
import sys
import warnings
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch
from torch import overrides
from torch.utils import _device

Values = Mapping[str, Any]

DEFAULT_DEVICE = "default_device"
TENSOR_TYPE = "default_tensor_type"
ON_HOST: Values = {DEFAULT_DEVICE: "cpu", TENSOR_TYPE: "cpu"}


@dataclasses.dataclass(frozen=True)
class _Switch:
    """One switch. It's indirect if it only acts through later ones in the table."""

    default: object
    read: Callable[[], object]
    write: Callable[[Any], object]
    is_indirect: bool = False


def read() -> dict[str, Any]:
    """Returns all that `write` needs to bring another process into the same state."""
    return {name: switch.read() for name, switch in _TABLE.items()}


def write(values: Values) -> None:
    """Sets some switches. Leaves those alone that have their value, because a precision may be inherited."""
    for name, switch in _TABLE.items():
        if name in values and switch.read() != values[name]:
            switch.write(values[name])


def list_chosen(values: Values | None = None) -> dict[str, Any]:
    """Returns the switches whose effect isn't PyTorch's default, from a result of `read` or from this process."""
    chosen = {}
    for name, switch in _TABLE.items():
        if not switch.is_indirect:
            value = switch.read() if values is None else values[name]
            if value != switch.default and {value, switch.default} != {"none", "ieee"}:
                chosen[name] = "ieee" if value == "none" else value
    return chosen


@contextlib.contextmanager
def preserve() -> Iterator[None]:
    """Restores all switches after a block, and PyTorch's modes, of which the default device is one."""
    values = read()
    try:
        with _preserve_modes():
            yield
    finally:
        write(values)


def has_other_default_device() -> bool:
    """Returns True if new tensors don't get their place on the CPU."""
    return any(_TABLE[name].read() != value for name, value in ON_HOST.items())


@contextlib.contextmanager
def default_to_host() -> Iterator[None]:
    """Makes the CPU the default device for a block."""
    with _preserve_modes(), contextlib.ExitStack() as stack:
        stack.callback(write, {TENSOR_TYPE: _TABLE[TENSOR_TYPE].read()})
        write(ON_HOST)
        yield


@contextlib.contextmanager
def _preserve_modes() -> Iterator[None]:
    modes = overrides._get_current_function_mode_stack()
    default = getattr(torch._GLOBAL_DEVICE_CONTEXT, "device_context", None)
    try:
        yield
    finally:
        _replace_modes(modes, default)


def _replace_modes(modes: list[Any], default: _device.DeviceContext | None) -> None:
    """`default` is the mode of torch.set_default_device. That function can't undo a `with torch.device(...)`."""
    for _ in overrides._get_current_function_mode_stack():
        overrides._pop_mode()
    for mode in modes:
        overrides._push_mode(mode)
    torch._GLOBAL_DEVICE_CONTEXT.device_context = default
    _device.CURRENT_DEVICE = default.device if default else None


def _read_default_device() -> str:
    """torch.get_default_device would create a tensor there."""
    for mode in reversed(overrides._get_current_function_mode_stack()):
        if isinstance(mode, _device.DeviceContext):
            return mode.device.type
    return "cpu"


def _write_default_device(name: str) -> None:
    modes = overrides._get_current_function_mode_stack()
    _replace_modes([mode for mode in modes if not isinstance(mode, _device.DeviceContext)], default=None)
    if name != "cpu":
        torch.set_default_device(name)


def _write_tensor_type(device: str) -> None:
    dtype = torch.get_default_dtype()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # the user has seen that it's deprecated
        torch.set_default_tensor_type("torch.cuda.FloatTensor" if device == "cuda" else "torch.FloatTensor")
    torch.set_default_dtype(dtype)


def _read_old_matmul() -> str:
    """PyTorch has two sets of switches for TF32, and refuses to read the older one if they disagree."""
    with contextlib.suppress(RuntimeError):
        return torch.get_float32_matmul_precision()
    with contextlib.suppress(RuntimeError):
        return "high" if torch.backends.cuda.matmul.allow_tf32 else "highest"
    return "highest"


def _read_old_cudnn() -> bool:
    with contextlib.suppress(RuntimeError):
        return torch._C._get_cudnn_allow_tf32()
    return True


def _create_flag(name: str, default: bool) -> _Switch:
    return _Switch(default, getattr(torch._C, f"_get_{name}"), getattr(torch._C, f"_set_{name}"))


def _create_precision(backend: str, operator: str, default: str = "none") -> _Switch:
    return _Switch(
        default,
        functools.partial(torch._C._get_fp32_precision_getter, backend, operator),
        functools.partial(torch._C._set_fp32_precision_setter, backend, operator),
        is_indirect=operator == "all",
    )


def _create_reduction(dtype: str) -> _Switch:
    """PyTorch keeps a pair: whether cuBLAS may add in the lower precision, and whether it may split a sum."""
    pairs = {True: (True, True), False: (False, True), "(False, False)": (False, False)}
    values = {pair: value for value, pair in pairs.items()}
    read_pair = getattr(torch._C, f"_get_cublas_allow_{dtype}_reduced_precision_reduction")
    write_pair = getattr(torch._C, f"_set_cublas_allow_{dtype}_reduced_precision_reduction")
    return _Switch(True, lambda: values[read_pair()], lambda value: write_pair(*pairs[value]))


def _read_determinism() -> bool | str:
    is_on = torch.are_deterministic_algorithms_enabled()
    return "warn_only" if is_on and torch.is_deterministic_algorithms_warn_only_enabled() else is_on


_CUDA = torch.backends.cuda
_TABLE = {
    "float32_matmul_precision": _Switch(
        "highest", _read_old_matmul, torch.set_float32_matmul_precision, is_indirect=True
    ),
    "cudnn.allow_tf32": _Switch(True, _read_old_cudnn, torch._C._set_cudnn_allow_tf32, is_indirect=True),
    "fp32_precision": _create_precision("generic", "all"),
    "cudnn.fp32_precision": _create_precision("cuda", "all"),
    "mkldnn.fp32_precision": _create_precision("mkldnn", "all"),
    "cuda.matmul.fp32_precision": _create_precision("cuda", "matmul"),
    "cudnn.conv.fp32_precision": _create_precision("cuda", "conv", "tf32"),
    "cudnn.rnn.fp32_precision": _create_precision("cuda", "rnn", "tf32"),
    "mkldnn.matmul.fp32_precision": _create_precision("mkldnn", "matmul"),
    "mkldnn.conv.fp32_precision": _create_precision("mkldnn", "conv"),
    "mkldnn.rnn.fp32_precision": _create_precision("mkldnn", "rnn"),
    "cuda.matmul.allow_fp16_reduced_precision_reduction": _create_reduction("fp16"),
    "cuda.matmul.allow_bf16_reduced_precision_reduction": _create_reduction("bf16"),
    "cuda.matmul.allow_fp16_accumulation": _create_flag("cublas_allow_fp16_accumulation", False),
    "cudnn.enabled": _create_flag("cudnn_enabled", True),
    "cudnn.benchmark": _create_flag("cudnn_benchmark", False),
    "cudnn.deterministic": _create_flag("cudnn_deterministic", False),
    "mkldnn.enabled": _create_flag("mkldnn_enabled", True),
    "cuda.enable_flash_sdp": _Switch(True, _CUDA.flash_sdp_enabled, _CUDA.enable_flash_sdp),
    "cuda.enable_mem_efficient_sdp": _Switch(True, _CUDA.mem_efficient_sdp_enabled, _CUDA.enable_mem_efficient_sdp),
    "cuda.enable_cudnn_sdp": _Switch(True, _CUDA.cudnn_sdp_enabled, _CUDA.enable_cudnn_sdp),
    "cuda.enable_math_sdp": _Switch(True, _CUDA.math_sdp_enabled, _CUDA.enable_math_sdp),
    "cuda.allow_fp16_bf16_reduction_math_sdp": _create_flag("math_sdp_allow_fp16_bf16_reduction", False),
    "mha.fastpath_enabled": _Switch(
        True, torch.backends.mha.get_fastpath_enabled, torch.backends.mha.set_fastpath_enabled
    ),
    "use_deterministic_algorithms": _Switch(
        False,
        _read_determinism,
        lambda value: torch.use_deterministic_algorithms(bool(value), warn_only=value == "warn_only"),
    ),
    "flush_denormal": _Switch(False, lambda: sys.float_info.min / 4 == 0, torch.set_flush_denormal),
    "default_dtype": _Switch(
        "float32",
        lambda: str(torch.get_default_dtype()).removeprefix("torch."),
        lambda name: torch.set_default_dtype(getattr(torch, name)),
    ),
    TENSOR_TYPE: _Switch("cpu", torch._C._get_default_device, _write_tensor_type),
    DEFAULT_DEVICE: _Switch("cpu", _read_default_device, _write_default_device),
}
"""By their names below torch.backends or torch. Setting one may change later ones, but never earlier ones."""

DEFAULTS: Values = {name: switch.default for name, switch in _TABLE.items()}
WITHOUT_TF32: Values = {
    "float32_matmul_precision": "highest",
    "cudnn.allow_tf32": False,
    **{name: "ieee" for name, one in _TABLE.items() if name.endswith("fp32_precision") and not one.is_indirect},
}
