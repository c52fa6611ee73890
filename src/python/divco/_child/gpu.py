"""The device of a child. Everything that differs between a GPU and a CPU thread is here."""

import torch
from torch import Tensor

from .errors import DeviceError, ShortageError, StepError


class Device:
    """A CPU thread, or the only GPU that this process sees. Creating it doesn't start CUDA."""

    def __init__(self, name: str):
        self.name = name
        self.is_gpu = name == "cuda"

    def start(self, is_exact: bool) -> None:
        """Prepares the device, before the step moves to it."""
        if self.is_gpu and not torch.cuda.is_available():
            raise StepError(f"PyTorch {torch.__version__} can't use the GPU; install one for CUDA, or train on the CPU")

    def upload(self, tensor: Tensor) -> Tensor:
        """Returns a host tensor on the device, without waiting. For a GPU, the tensor should be pinned."""
        return tensor.to(self.name, non_blocking=True)

    def pin(self, shared: Tensor) -> None:
        """Lets a GPU copy from and to shared memory directly, for the rest of the process."""
        torch.cuda.check_error(torch.cuda.cudart().cudaHostRegister(shared.data_ptr(), shared.nbytes, 0))

    def wait(self) -> None:
        """Waits until the device has finished its work."""
        if self.is_gpu:
            torch.cuda.current_stream().synchronize()

    def check(self) -> None:
        """Raises ShortageError if the GPU has run short of memory, because cuDNN may then use other kernels."""

    def explain(self, error: BaseException) -> StepError | None:
        """Returns the error to report if an exception is the device's fault. None if it's the step's."""
        if isinstance(error, (torch.OutOfMemoryError, MemoryError)) or "can't allocate memory" in str(error):
            return ShortageError(f"out of memory: {error}")
        if self.is_gpu and "CUDA error" in str(error):
            return DeviceError(str(error))
        return None
