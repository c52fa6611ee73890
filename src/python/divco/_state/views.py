"""Tensors that show the memory of a weight or a buffer, as those of `state_dict()` do, and so change with it."""

import functools

from torch import Tensor

from divco._core import split
from divco._state.catalog import Names
from divco._state.object_graph import find_view


class Views:
    """Finds the views of some tensors. Create it anew after a step, which may have replaced their memory."""

    def __init__(self, owners: Names):
        self._owners = owners

    def describe(self, tensor: Tensor) -> dict[str, object] | None:
        """Returns the node for a view. None for any other tensor."""
        for link, owner in self._by_memory.get(_find_memory(tensor), ()):
            offset = tensor.storage_offset() - owner.storage_offset()
            if tensor.dtype == owner.dtype and 0 <= offset <= _measure_span(owner) - _measure_span(tensor):
                return {"link": link, "view": [list(tensor.shape), list(tensor.stride()), offset]}
        return None

    @functools.cached_property
    def _by_memory(self) -> dict[int | None, list[tuple[str, Tensor]]]:
        found: dict[int | None, list[tuple[str, Tensor]]] = {}
        for link, owner in self._owners.objects.items():
            if memory := _find_memory(owner):
                found.setdefault(memory, []).append((link, owner))
        return found


def create_view(owner: Tensor, shape: list[int], strides: list[int], offset: int) -> Tensor:
    """Reverses `Views.describe`."""
    return owner.detach().as_strided(shape, strides, owner.storage_offset() + offset)


def _find_memory(tensor: Tensor) -> int | None:
    if split.is_split(tensor) or not find_view(tensor) or tensor.numel() == 0:
        return None
    return tensor.untyped_storage().data_ptr()


def _measure_span(tensor: Tensor) -> int:
    """Returns the distance in memory from a tensor's first value to its last."""
    return sum((size - 1) * stride for size, stride in zip(tensor.shape, tensor.stride()))
