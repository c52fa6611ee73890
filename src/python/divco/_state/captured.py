"""A state as JSON and named tensors."""

import contextlib
import dataclasses
import json
import marshal
from typing import Any

import torch
from torch import Tensor

from divco._core import tensors

_PLAIN_FORMAT = 2  # later formats of marshal also show which objects are shared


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
        return is_same_tree(self.tree, other.tree) and not list_changed(self.tensors, other.tensors)


def is_same_tree(one: Any, other: Any) -> bool:
    """Returns True if two trees are equal. Unlike ==, it tells 1 from 1.0, and accepts NaN."""
    if type(one) is list and type(other) is list and len(one) != len(other):
        return False
    return one is other or marshal.dumps(one, _PLAIN_FORMAT) == marshal.dumps(other, _PLAIN_FORMAT)


def is_same_form(one: Tensor, other: Tensor) -> bool:
    return one.shape == other.shape and one.dtype == other.dtype and one.device == other.device


def list_changed(old: dict[str, Tensor], new: dict[str, Tensor]) -> list[str]:
    """Returns the tensors that are new, or have other bits. A GPU waits once, unless all pairs share their memory."""
    differs = tensors.read_numbers({name: _differs(old.get(name), tensor) for name, tensor in new.items()})
    return [name for name in new if differs[name]]


def _differs(old: Tensor | None, new: Tensor) -> Tensor | bool:
    if old is None or not is_same_form(old, new):
        return True
    if _locate(old) == _locate(new):
        return False
    one = tensors.flatten(old)
    other = tensors.flatten(new)
    return (one != other).any() if new.is_cuda else not torch.equal(one, other)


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
