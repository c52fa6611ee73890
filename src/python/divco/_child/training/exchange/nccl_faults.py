"""Finds the reason for a fault of NCCL, and names its fix."""

import ctypes
import math
import re
import shutil

import torch

from divco._child.process import shared_memory

_MIB = 1 << 20
_GIB = 1 << 30
_LEAST_SHARED_BYTES = 32 * _MIB  # for each rank's proxy, on any hardware; NCCL 2.32 needs twice as much
_ADVISED_SHARED_BYTES = 256 * _MIB  # for each rank; the chart gives the same

_FIXES = {
    "out of memory|Failed to CUDA (c|m)alloc": "set NCCL_MAX_CTAS=2 to shrink NCCL's buffers on the GPU",
    "peer access|IpcOpenMemHandle": "set NCCL_P2P_DISABLE=1 if these GPUs can't reach each other's memory",
    "No transport found": "GPUs without peer access need one /dev/shm for all workers, and no NCCL_SHM_DISABLE",
    "no socket interface": "set NCCL_SOCKET_IFNAME to a network interface that this machine has",
    "Duplicate GPU|same GPU": "give each worker a GPU of its own, or set resources.route: grpc",
}


class SharedMemoryError(Exception):
    """A /dev/shm that is too small for any group of this size."""


def check_shared_memory(local_ranks: int) -> None:
    if reason := explain_shared_memory(local_ranks):
        raise SharedMemoryError(reason)


def explain_shared_memory(local_ranks: int) -> str | None:
    """Returns the size of /dev/shm and its fix, if no group of this size can connect. Otherwise None."""
    usage = shutil.disk_usage(shared_memory.FOLDER)
    has_limit = usage.total > 0
    if has_limit and usage.free <= local_ranks * _LEAST_SHARED_BYTES:
        return f"NCCL needs more shared memory: {_advise_shared_memory(local_ranks)}"
    return None


def complete(reason: str, local_ranks: int) -> str:
    """Adds NCCL's last warning to PyTorch's reason, which often lacks it. Also adds the fix, if that is known."""
    warning = _read_last_warning()
    if warning not in reason:
        reason += f"; NCCL's last warning: {warning}"

    if str(shared_memory.FOLDER) in reason:
        return f"{reason}; {_advise_shared_memory(local_ranks)}"
    fixes = [fix for pattern, fix in _FIXES.items() if re.search(pattern, reason)]
    return "; ".join([reason, *fixes])


def _advise_shared_memory(local_ranks: int) -> str:
    usage = shutil.disk_usage(shared_memory.FOLDER)
    gibibytes = math.ceil(local_ranks * _ADVISED_SHARED_BYTES / _GIB + usage.used // _GIB)
    if gibibytes * _GIB <= usage.total:
        gibibytes = usage.total // _GIB + 1
    return (
        f"{shared_memory.FOLDER} has {usage.total // _MIB} MiB, of which {usage.free // _MIB} MiB are free. "
        f"Raise it with docker run --shm-size {gibibytes}g, or in Kubernetes, "
        f"mount an emptyDir with medium: Memory and sizeLimit: {gibibytes}Gi there"
    )


def _read_last_warning() -> str:
    """Asks the library that PyTorch has loaded. Returns an empty text if it has no warning, or hides its functions."""
    read = getattr(ctypes.CDLL(torch._C.__file__), "ncclGetLastError", None)
    if read is None:
        return ""
    read.restype = ctypes.c_char_p
    return " ".join(read(None).decode(errors="replace").split())
