"""Lets a Dataset that was written for a GPU give its rows on the host. Loaders are forks, which can't use CUDA."""

import contextlib
from collections.abc import Iterator

import torch
from torch import Tensor

from divco._core import switches
from divco._core.placement import Redirection
from divco._state import object_graph


class HostCopies:
    """A copy of each tensor on the GPU that some data reach. The step may share these tensors, so they can't move."""

    def __init__(self, data: object):
        # Only data that have such a tensor pay for a walk through all their rows.
        has_any = torch.cuda.is_initialized() and _list_on_gpu(data, is_complete=False)
        found = _list_on_gpu(data, is_complete=True) if has_any else []
        self.pairs = [(tensor, _download(tensor)) for tensor in found]

    @contextlib.contextmanager
    def reading(self) -> Iterator[None]:
        """Puts the copies in place for a block, in which every GPU stands for the CPU."""
        originals = [(tensor, tensor.data) for tensor, _ in self.pairs]
        _assign(self.pairs)
        try:
            with switches.default_to_host(), Redirection("cpu").applying():
                yield
        finally:
            _assign(originals)


def _list_on_gpu(data: object, is_complete: bool) -> list[Tensor]:
    reached = object_graph.walk({"data": data}, is_complete)
    return [value for _, value in reached if issubclass(type(value), Tensor) and value.is_cuda]


def _download(tensor: Tensor) -> Tensor:
    with torch.inference_mode(tensor.is_inference()):
        return tensor.detach().cpu()


def _assign(pairs: list[tuple[Tensor, Tensor]]) -> None:
    for tensor, values in pairs:
        tensor.data = values
