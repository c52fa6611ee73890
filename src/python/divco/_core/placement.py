"""Keeps code that chooses a GPU on the device that it was given."""

import contextlib
import functools
import os
import sys
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
from torch import Tensor, nn
from torch.overrides import TorchFunctionMode
from torch.utils import _device

from divco._core.errors import StepError

VISIBLE_GPUS = "CUDA_VISIBLE_DEVICES"

_FACTORIES = _device._device_constructors()
_create_parallel = nn.DataParallel.__init__
_own_gpu = 0


class _NoGpus(int):
    """The count 0, for which `rank % torch.cuda.device_count()` is the number of a GPU all the same."""

    def __rmod__(self, rank: int) -> int:
        return 0


class Redirection(TorchFunctionMode):
    """A mode that sends a tensor to one device, whichever GPU the code names. It slows each call of PyTorch.

    Attributes:
        is_needed: True once the code has named a GPU that isn't the device.
        other_gpu: The number of the first such GPU. None if there is none, or if it had no number.
    """

    def __init__(self, device: str):
        super().__init__()
        prevent_compiling(Redirection.__torch_function__)
        self.device = device
        self.is_needed = False
        self.other_gpu: int | None = None

    @contextlib.contextmanager
    def applying(self) -> Iterator[None]:
        """Enters the mode, and also redirects what no mode sees, such as torch.load, set_device and DataParallel."""
        restore: Callable[[Any, str], Any] = torch.serialization.default_restore_location
        count_gpus = torch.cuda.device_count

        def restore_here(storage: Any, location: str) -> Any:
            return restore(storage, self.device if location.startswith("cuda") else location)

        def create_parallel(
            wrapper: Any, module: nn.Module, device_ids: Any = None, output_device: object = None, dim: int = 0
        ) -> None:
            if self.device == "cpu":
                with mock.patch.object(torch.cuda, "is_available", return_value=False):
                    return _create_parallel(wrapper, module)
            if device_ids and len(device_ids) > 1:
                raise StepError(
                    f"DataParallel has the GPUs {list(device_ids)}, but a worker has only one; "
                    f"give it one, and set shards.data: {len(device_ids)}"
                )
            return _create_parallel(wrapper, module, [torch.device(add_index(self.device)).index], dim=dim)

        def count_for_remainder() -> int:
            return count_gpus() or _NoGpus()

        with (
            self,
            mock.patch.object(torch.cuda, "device_count", count_for_remainder if self.device == "cpu" else count_gpus),
            mock.patch.object(torch._C, "_accelerator_setDeviceIndex", self._redirect),
            mock.patch.object(nn.DataParallel, "__init__", create_parallel),
            mock.patch.object(torch.serialization, "default_restore_location", restore_here),
            mock.patch.object(torch._C, "_cuda_setDevice", self._redirect, create=True),
        ):
            yield
        self._redirect(_device.CURRENT_DEVICE)  # a default device counts before its first tensor

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        options = dict(kwargs or {})
        if func is torch.device:  # the result stays as it is, because code compares with it
            device = func(*args, **options)
            if device.type == "cuda" and device.index not in (None, _own_gpu):
                self._note_other(str(device))
            return device
        if func is Tensor.cuda:
            options.update(zip(("device", "non_blocking"), args[1:]))
            options["device"] = self._redirect(options.get("device") or "cuda")
            return args[0].to(**options)

        if func is Tensor.to and len(args) > 1:
            args = (args[0], self._redirect(args[1]), *args[2:])
        elif func is torch._C._nn._parse_to and args:  # Module.to(rank) fails there if the machine has no GPU
            args = (self._redirect(args[0]), *args[1:])
        elif options.get("device") is not None:
            options["device"] = self._redirect(options["device"])
        elif _device.CURRENT_DEVICE is not None and func in _FACTORIES:  # that mode comes after this one
            options["device"] = self._redirect(_device.CURRENT_DEVICE)
        return func(*args, **options)

    def _redirect(self, given: object) -> object:
        if type(given) not in (int, str, torch.device):
            return given
        name = f"cuda:{given}" if isinstance(given, int) else str(given)
        if not name.startswith("cuda") or name in (self.device, add_index(self.device)):
            return given
        self._note_other(name)
        return self.device

    def _note_other(self, name: str) -> None:
        if not self.is_needed:  # compiled code must not have a side effect
            self.is_needed = True
            number = name.removeprefix("cuda:")
            self.other_gpu = int(number) if number.isdigit() else None


def take_gpu(number: int) -> None:
    """Makes one of the visible GPUs this process's own, without starting CUDA.

    Any number then stands for that GPU in the functions of torch.cuda, such as synchronize.
    """
    global _own_gpu
    _own_gpu = number
    find_index = torch.cuda._utils._get_device_index

    def find_own_index(device: Any, optional: bool = False, allow_cpu: bool = False) -> int:
        index = find_index(device, optional, allow_cpu)
        return index if index < 0 else number  # the CPU has -1

    for module in (torch.cuda, torch.cuda.memory):
        vars(module)["_get_device_index"] = find_own_index
    if "," in os.environ.get(VISIBLE_GPUS, ""):
        torch.cuda._lazy_call(functools.partial(torch._C._cuda_setDevice, number))
        _hide_count_of_gpus()


def _hide_count_of_gpus() -> None:
    """Lets only PyTorch itself count several GPUs. Otherwise, the weights could depend on where the shards run."""
    count_gpus = torch.cuda.device_count

    def count_for_caller() -> int:
        caller = sys._getframe(1).f_globals.get("__name__", "")
        return count_gpus() if caller.startswith("torch.") and caller != "torch.accelerator" else 1

    vars(torch.cuda)["device_count"] = count_for_caller


def get_own_gpu() -> int:
    """Returns the number of this process's GPU. It's 0, unless a shard sees the GPUs of all shards."""
    return _own_gpu


def add_index(device: str) -> str:
    """Returns "cuda" with the number of this process's GPU, and any other name as it is."""
    return f"cuda:{_own_gpu}" if device == "cuda" else device


@contextlib.contextmanager
def keep_visible_gpus(on_change: Callable[[str], object] = lambda _: None) -> Iterator[None]:
    """Ignores all changes of CUDA_VISIBLE_DEVICES. Undoing one would be too late: the next line may start CUDA.

    `on_change` gets each ignored value.
    """
    kept = os.environ.get(VISIBLE_GPUS)
    assign = type(os.environ).__setitem__

    def assign_kept(variables: Any, name: Any, value: Any) -> None:
        if name == VISIBLE_GPUS and kept is not None and value != kept:
            on_change(value)
            value = kept
        assign(variables, name, value)

    def spare(change: Callable[..., None]) -> Callable[..., None]:
        return lambda name, *value: None if os.fsdecode(name) == VISIBLE_GPUS else change(name, *value)

    with (
        mock.patch.object(type(os.environ), "__setitem__", assign_kept),
        mock.patch.multiple(os, putenv=spare(os.putenv), unsetenv=spare(os.unsetenv)),
        # If the variable was unset, code may read its own value back. But PyTorch must not count the GPUs by it.
        mock.patch.object(torch.cuda, "_parse_visible_devices", torch.cuda._parse_visible_devices().copy),
    ):
        try:
            yield
        finally:
            os.environ.pop(VISIBLE_GPUS, None)
            if kept is not None:
                os.environ[VISIBLE_GPUS] = kept


@contextlib.contextmanager
def preserve_seeds() -> Iterator[None]:
    """Restores PyTorch's generators after a block, without starting CUDA. Until then, its seeds wait in a queue."""
    states = torch.cuda.get_rng_state_all() if torch.cuda.is_initialized() else None
    queue = torch.cuda._lazy_seed_tracker
    try:
        with torch.random.fork_rng(devices=[]), mock.patch.dict(vars(queue)):
            yield
    finally:
        if states is not None:
            torch.cuda.set_rng_state_all(states)
        elif torch.cuda.is_initialized():
            for generator in torch.cuda.default_generators:
                generator.seed()
            for seed, _ in filter(None, queue.get_calls()):
                seed()


def prevent_compiling(function: Callable[..., Any]) -> None:
    """Lets torch.compile inline a function, but never compile it alone, as it would after a graph break.

    For a mode, it would then reuse the code of x.add(2) for x.mul(2).
    """
    frames = torch._C._dynamo.eval_frame
    skip = frames._FrameAction.SKIP
    frames.set_code_exec_strategy(function.__code__, frames._FrameExecStrategy(skip, skip))
