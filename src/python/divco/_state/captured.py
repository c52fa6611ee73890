"""A state as JSON and named tensors."""

import contextlib
import dataclasses
import json
import operator
from typing import Any

import torch
from torch import Tensor

from divco._core import tensors


@dataclasses.dataclass
class Captured:
    """A state outside the module's tensors. Unless it's a copy, it may refer to live tensors."""

    tree: dict[str, Any]
    tensors: dict[str, Tensor]

    def checksum(self) -> str:
        return tensors.combine([json.dumps(self.tree), *tensors.checksum_each(self.tensors).values()])

    def copy(self) -> "Captured":
        return Captured(self.tree, {name: _copy(tensor) for name, tensor in self.tensors.items()})

    def copy_on_write(self) -> "Captured":
        """Returns a copy that takes time and memory only for the tensors that something writes to while it lives."""
        return Captured(self.tree, {name: _copy_on_write(tensor) for name, tensor in self.tensors.items()})

    def is_same(self, other: "Captured") -> bool:
        if not is_same_tree(self.tree, other.tree):
            return False
        return all(is_same_tensor(tensor, other.tensors[name]) for name, tensor in self.tensors.items())


def is_same_tree(one: Any, other: Any) -> bool:
    """Returns True if two trees have the same JSON. Unlike ==, it tells 1 from 1.0, and accepts NaN."""
    if type(one) is not type(other):
        return False
    if type(one) is dict:
        return list(one) == list(other) and is_same_tree(list(one.values()), list(other.values()))
    if type(one) is list:
        return len(one) == len(other) and (all(map(operator.is_, one, other)) or all(map(is_same_tree, one, other)))
    return one is other or repr(one) == repr(other)


def is_same_form(one: Tensor, other: Tensor) -> bool:
    return one.shape == other.shape and one.dtype == other.dtype and one.device == other.device


def is_same_tensor(one: Tensor, other: Tensor) -> bool:
    """Compares all bits. A GPU waits, unless both tensors share their memory."""
    if not is_same_form(one, other):
        return False
    return _locate(one) == _locate(other) or torch.equal(tensors.flatten(one), tensors.flatten(other))


def _locate(tensor: Tensor) -> tuple[object, ...]:
    """data_ptr() would count as a write."""
    address = torch._C._data_address(tensor)  # type: ignore[attr-defined]  # not in the stubs
    return address, tensor.storage_offset(), tensor.stride()


def _copy(tensor: Tensor) -> Tensor:
    return tensor.detach().clone(memory_format=torch.contiguous_format)


def _copy_on_write(tensor: Tensor) -> Tensor:
    """Unlike a tensor's version, its storage also notices writes through `.data`, and those of fused kernels."""
    if tensor.untyped_storage().resizable():  # otherwise, NumPy may have its address
        with contextlib.suppress(RuntimeError):  # pinned and shared memory
            return torch._lazy_clone(tensor.detach())
    return _copy(tensor)
