"""The DTensors of `fully_shard`. A shard's part of one is a range of the whole tensor's elements.

Inside a child, the part stands for the tensor. In a checkpoint, the tensor is whole, as if nothing had been split.
"""

from typing import Any

import torch
from torch import Tensor
from torch.utils.weak import WeakIdKeyDictionary

_INTERNALS = (
    "torch.distributed._composable.replicate_with_fsdp",
    "torch.distributed.device_mesh",
    "torch.distributed.fsdp._",
    "torch.distributed.tensor.",
)

_weights = WeakIdKeyDictionary()
"""For each result of `take_part`, the weight that's split in the same way."""


def is_split(value: object) -> bool:
    return type(value).__name__ == "DTensor"


def get_part(tensor: Any) -> Any:
    """Returns the live plain tensor with this shard's values of a DTensor, and any other value as it is."""
    return tensor._local_tensor if is_split(tensor) else tensor


def describe_split(tensor: Any) -> object:
    """Returns a key that two DTensors share if each shard has the same range of both."""
    return tensor.shape, tensor.device_mesh, tensor.placements


def take_part(value: Any, weight: Tensor) -> Any:
    """Like `get_part`, for a tensor that a checkpoint will hold. It leaves one that isn't split like the weight."""
    if not (is_split(value) and is_split(weight) and describe_split(value) == describe_split(weight)):
        return value
    _weights[value._local_tensor] = weight
    return value._local_tensor


def find_weight(part: Tensor) -> Tensor | None:
    """Returns the weight with which `take_part` has returned a tensor. None for any other tensor."""
    weight: Tensor | None = _weights.get(part)
    return weight


def find_first(tensor: Any) -> int | None:
    """Returns the position of the part's first element in the whole tensor. None if the part isn't one range."""
    first = 0
    rows = len(tensor) if tensor.ndim else 1
    width = tensor.numel() // max(1, rows)
    for axis, placement in enumerate(tensor.placements):
        if type(placement).__name__ == "Shard" and placement.dim == 0:
            size = -(-rows // tensor.device_mesh.size(axis))
            start = min(rows, size * tensor.device_mesh.get_coordinate()[axis])
            first += start
            rows = min(size, rows - start)
        elif not placement.is_replicate():
            return None
    return int(first * width)


def fits(value: object, weight: Any) -> bool:
    """Returns True for a plain tensor with the shape of a DTensor, or of its part."""
    is_plain = isinstance(value, Tensor) and not is_split(value)
    return is_split(weight) and is_plain and getattr(value, "shape", None) in (weight.shape, get_part(weight).shape)


def split_like(value: Any, weight: Any) -> Any:
    """Returns a whole tensor or a part as a DTensor like the weight. Any value stays as it is unless it `fits`."""
    if not fits(value, weight):
        return value
    own = get_part(weight)
    if value.shape != own.shape:
        value = value.flatten().narrow(0, find_first(weight), own.numel()).view(own.shape).clone()
    with torch.no_grad():
        return type(weight).from_local(
            value, weight.device_mesh, weight.placements, run_check=False, shape=weight.shape, stride=weight.stride()
        )


def find_own_class(kind: type) -> type:
    """Returns the class that a module had before `fully_shard` or `replicate`, and any other class as it is."""
    bases = kind.__bases__
    return bases[1] if len(bases) == 2 and bases[0].__name__ in ("FSDPModule", "ReplicateModule") else kind


def is_internal(kind: type) -> bool:
    """Returns True for the classes of meshes and of FSDP's bookkeeping, which hold no state of the user's."""
    return str(kind.__module__).startswith(_INTERNALS) and find_own_class(kind) is kind


def is_key(name: str) -> bool:
    """Returns True for the attributes in which `fully_shard` keeps its bookkeeping. Their names are random."""
    return name.startswith("__composable_api")


def is_flat(tensor: Tensor) -> bool:
    """Returns True for the parameter in which a FullyShardedDataParallel keeps its weights, and for its views."""
    with torch._C.DisableTorchFunction():  # a lazy parameter refuses most uses
        base = tensor._base
    return "_is_flat_param" in vars(tensor if base is None else base)
