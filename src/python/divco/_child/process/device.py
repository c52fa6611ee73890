"""The device of a child. Everything that differs between a GPU and a CPU thread is here."""

import contextlib
import ctypes
import functools
import os
import re
import sys
import traceback
import uuid
from collections.abc import Iterator, Sequence

import torch
from torch import Tensor

from divco._child.patches import deterministic_operators
from divco._child.process import host_memory, user_warnings
from divco._core import messages, oom
from divco._core.errors import PRIVATE_FILES, DeviceError, MissingError, OutOfMemoryError, StepError
from divco._core.placement import VISIBLE_GPUS, get_own_gpu

_ON_CPU = "to train without GPUs, use --devices cpu"
_TEST_SIZE = 16

# Code that allocates without PyTorch's allocators has its own messages.
_OUT_OF_MEMORY = re.compile(
    r"CUDA( \w+)? error: out of memory|_ALLOC(ATION)?_FAILED|std::bad_alloc|can't allocate memory"
)
_BUSY = "busy or unavailable"
_CALLING_FILES = (PRIVATE_FILES, os.path.dirname(torch.__file__) + os.sep, contextlib.__file__)
_ONE_GPU = re.compile(r"(?:GPU|MIG)-([0-9a-f-]{36})")
_SIZES = re.compile(r"Tried to allocate ([0-9.]+ \w+)\..*?capacity of ([0-9.]+ \w+) of which ([0-9.]+ \w+) is free")


class Device:
    """A CPU thread, or the GPU of this process. Creating it doesn't start CUDA.

    Raises MissingError for a GPU if this PyTorch only supports CPUs.
    """

    def __init__(self, name: messages.ChildDevice):
        self.name = name
        self.is_gpu = name == "cuda"
        self._lease = _ONE_GPU.fullmatch(os.environ.get(VISIBLE_GPUS, "").split(",")[get_own_gpu()])
        self._has_started = False
        self._counts_ooms = False
        self._may_pin = self.is_gpu
        self._pinned: set[int] = set()
        self._replacements = contextlib.ExitStack()
        if self.is_gpu and torch.version.cuda is None:
            raise MissingError(
                f"{_describe_pytorch()} only supports CPUs; install one for CUDA there, "
                f"or set DIVCO_PYTHON to a python that has one; {_ON_CPU}"
            )

    def start(self, is_exact: bool) -> None:
        """Tests and prepares the device, before the step moves to it."""
        if is_exact:
            self._replacements.enter_context(deterministic_operators.register_for_cpu())
        if not self.is_gpu:
            return
        _start_cuda()
        if self._lease:
            _require_gpu(uuid.UUID(self._lease[1]))
        self._has_started = True

        # Autograd orders its work by a counter of each thread. With a second thread for the GPU, the order of sums
        # in a second derivative would depend on how much the process has computed before.
        torch.autograd.set_multithreading_enabled(False)
        self._test_product()
        if is_exact:
            _require_count_of_ooms()
            self._counts_ooms = True
            self._replacements.enter_context(deterministic_operators.register())

    def stop(self) -> None:
        """Gives PyTorch its own operators back. Only a process that outlives its worker needs this."""
        self._replacements.close()

    def test_training(self) -> None:
        """Makes one update of a tiny network. cuDNN only loads for the first convolution, and often doesn't fit."""
        network = torch.nn.Sequential(torch.nn.Conv2d(3, 8, 3), torch.nn.Flatten(), torch.nn.Linear(32, 2))
        network.to(self.name)(torch.ones(2, 3, 4, 4, device=self.name)).sum().backward()
        torch.optim.Adam(network.parameters(), fused=True).step()
        self.wait()

    def allocate_on_host(
        self, shape: Sequence[int], dtype: torch.dtype, strides: Sequence[int] | None = None
    ) -> Tensor:
        """Returns an empty tensor for `upload`. It's pinned unless the driver has refused that, as WSL 2 may."""
        create = torch.empty if strides is None else functools.partial(torch.empty_strided, stride=strides)
        if self._may_pin:
            try:
                return create(shape, dtype=dtype, device="cpu", pin_memory=True)
            except RuntimeError as error:
                self._may_pin = False
                self._do_without_pinning(str(error).partition("\n")[0])
        return create(shape, dtype=dtype, device="cpu")

    def upload(self, tensor: Tensor) -> Tensor:
        """Returns a host tensor on the device. For a pinned one, it doesn't wait."""
        return tensor.to(self.name, non_blocking=True)

    def pin(self, shared: Tensor) -> None:
        """Lets a GPU copy from and to shared memory directly. Otherwise, copies are only slower."""
        runtime = torch.cuda.cudart()
        code = runtime.cudaHostRegister(shared.data_ptr(), shared.nbytes, 0)
        if code == runtime.cudaError.success:
            self._pinned.add(shared.data_ptr())
            return

        # CUDA keeps the error until somebody asks for it, and PyTorch does so after its next kernel.
        with contextlib.suppress(RuntimeError):
            torch.ones(1, device=self.name)
        self._do_without_pinning(f"CUDA error: {runtime.cudaGetErrorString(code)}")

    def release_host_memory(self) -> None:
        """Gives up the host's memory that copies of tensors have used. A CPU keeps it, because each step needs it."""
        if self.is_gpu:
            host_memory.release()

    def make_room(self) -> None:
        """Gives up the GPU's cached memory, such as that of activations, if another shard couldn't get as much."""
        if self.is_gpu and self._has_started:
            free, _ = torch.cuda.mem_get_info()
            if free < torch.cuda.memory_reserved() - torch.cuda.memory_allocated():
                torch.cuda.empty_cache()

    def wait(self) -> None:
        """Waits until the device has finished its work."""
        if self.is_gpu:
            torch.cuda.current_stream().synchronize()

    def check(self) -> None:
        """Raises OutOfMemoryError if the GPU has run short of memory, because cuDNN may then use other kernels.

        It does that even if no error was visible, and for the rest of the process. The check doesn't wait for the GPU.
        """
        if self._counts_ooms and torch.cuda.memory_stats_as_nested_dict()["num_ooms"] > 0:
            raise OutOfMemoryError(
                "out of GPU memory: an allocation failed, so cuDNN may have switched to kernels that give other bits; "
                "if a convolution wanted that memory, limit it with trial.cudnn_workspace_mib, such as 1024; "
                "if your code catches that error, as a search for the largest batch does, set exact: false"
            )

    @contextlib.contextmanager
    def checking(self) -> Iterator[None]:
        """Calls `check` after a block, even one that fails: an OOM explains other bits better than a step does."""
        try:
            yield
        except BaseException as error:
            if self.is_gpu and oom.is_out_of_memory(error):
                raise _explain_oom(error) from error
            if not isinstance(error, OutOfMemoryError):
                self.check()
            raise
        self.check()

    def explain(self, error: BaseException) -> StepError | None:
        """Returns the error to report if an exception comes from the device. None if it's an ordinary one."""
        reason = str(error).strip().partition("\n")[0]
        if oom.is_out_of_memory(error) or _OUT_OF_MEMORY.search(reason):
            return _explain_oom(error)
        if not self.is_gpu:
            return None

        # cuDNN and cuBLAS report a lost GPU like any other failure, so ask the GPU itself.
        loss = self._find_loss()
        reason = loss or reason
        if "no kernel image" in reason:
            return _refuse_architecture()
        if "device-side assert" in reason:
            return DeviceError(
                f"{reason}: a kernel has found a wrong value, such as an index or a label out of range. "
                "To see the line, run again with CUDA_LAUNCH_BLOCKING=1, or with --devices cpu"
            )
        if _BUSY in reason:
            return DeviceError(
                f"{reason}; if the GPU is in exclusive mode, it admits only one process: give each shard of a "
                "loop its own GPU, start servers with --python-only, or run nvidia-smi --compute-mode=DEFAULT"
            )
        if loss:
            return DeviceError(reason)
        try:
            self.check()  # without memory for any kernel, cuDNN only says that it has none
        except OutOfMemoryError as out_of_memory:
            return out_of_memory
        return None

    def _test_product(self) -> None:
        """Uploads, computes and downloads numbers whose result is exact in every precision."""
        numbers = self.allocate_on_host((_TEST_SIZE, _TEST_SIZE), torch.float32)
        numbers.copy_(torch.arange(_TEST_SIZE**2, device="cpu").view_as(numbers) % 3)
        uploaded = self.upload(numbers)
        if not torch.equal((uploaded.flip(0) @ uploaded).cpu(), numbers.flip(0) @ numbers):
            raise DeviceError("the GPU computed a wrong product of two small matrices")

    def _do_without_pinning(self, reason: str) -> None:
        self.wait()  # raises if the GPU is lost or full
        user_warnings.add(f"copies without pinned memory, which is slower, because the driver refused it ({reason})")

    def _find_loss(self) -> str | None:
        """Returns the error with which every call to the GPU fails. None if it still computes."""
        if not self._has_started:
            return None

        # CUDA may report an earlier error once more, so only the second attempt counts.
        for _ in range(2):
            try:
                torch.cuda.synchronize()
                return None
            except RuntimeError as error:
                loss = str(error).partition("\n")[0]
        return loss


def limit_workspace(mebibytes: int | None) -> None:
    """Makes cuDNN offer only convolutions that need at most this much scratch memory. Call it before the first one."""
    if mebibytes is not None:
        os.environ["CUDNN_CONV_WSCAP_DBG"] = str(mebibytes)


def _describe_pytorch() -> str:
    return f"PyTorch {torch.__version__} of {sys.executable}"


def _explain_oom(error: BaseException) -> OutOfMemoryError:
    """Names the user's method too: the advice differs for the training and for `validate`."""
    text = _describe_oom(str(error).strip().partition("\n")[0])
    for frame in traceback.extract_tb(error.__traceback__):
        if not frame.filename.startswith(_CALLING_FILES):
            return OutOfMemoryError(f"{text}, in {frame.name} ({os.path.basename(frame.filename)}:{frame.lineno})")
    return OutOfMemoryError(text)


def _describe_oom(reason: str) -> str:
    if sizes := _SIZES.search(reason):
        needed, total, free = sizes.groups()
        return f"out of GPU memory: needed {needed}, but only {free} of {total} is free"
    if oom.FAILED_REPORT.search(reason):
        return "out of GPU memory; PyTorch can't say how much is missing, because NVML doesn't answer here"
    return f"out of memory ({reason})" if reason else "out of memory"


def _start_cuda() -> None:
    try:
        torch.cuda.init()
    except RuntimeError as error:
        reason = str(error).partition("\n")[0]
        if _OUT_OF_MEMORY.search(reason):
            raise
        if "too old" in reason or "insufficient" in reason:
            raise StepError(
                f"the NVIDIA driver is too old for {_describe_pytorch()}, which needs CUDA {torch.version.cuda}; "
                f"update the driver, or install a PyTorch for an older CUDA; {_ON_CPU}"
            ) from None
        raise DeviceError(f"CUDA doesn't start: {reason}") from None


def _require_gpu(leased: uuid.UUID) -> None:
    """Asks the driver as GpuDriver.cs does. For a MIG instance, other functions may name the whole GPU."""
    driver = ctypes.CDLL("libcuda.so.1")
    device = ctypes.c_int()
    answer = ctypes.create_string_buffer(len(leased.bytes))
    if code := driver.cuDeviceGet(ctypes.byref(device), get_own_gpu()) or driver.cuDeviceGetUuid_v2(answer, device):
        user_warnings.add(f"can't check that it runs on its own GPU, because the driver doesn't name it (error {code})")
    elif answer.raw != leased.bytes:
        raise StepError(
            f"CUDA has started on the GPU {uuid.UUID(bytes=answer.raw)}, but this worker has {leased}; "
            f"remove the native code that sets {VISIBLE_GPUS}, and choose GPUs with --devices"
        )


def _refuse_architecture() -> StepError:
    major, minor = torch.cuda.get_device_capability()
    return StepError(
        f"{_describe_pytorch()}, or an extension, has no kernels for {torch.cuda.get_device_name()} "
        f"(sm_{major}{minor}); PyTorch has them for {', '.join(torch.cuda.get_arch_list())}. "
        "Install a build for this GPU, or choose other GPUs with --devices"
    )


def _require_count_of_ooms() -> None:
    backend = torch.cuda.get_allocator_backend()
    if backend != "native":
        raise StepError(
            f"PyTorch's allocator {backend} doesn't count failed allocations, so running out of memory could silently "
            "change the weights; use PyTorch's own allocator, or set exact: false"
        )
