"""The weights that FSDP has split over the shards, and the place of this shard's parts in the whole ones."""

import contextlib
import dataclasses
import math
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor, distributed, nn

from divco._child.patches.fsdp import Units
from divco._child.training.exchange.collectives import Collectives
from divco._core import split, tensors
from divco._core.compiled import join, name_layers
from divco._core.errors import StepError


@dataclasses.dataclass(frozen=True)
class Piece:
    """The elements of one whole tensor in a part. There may be none.

    Attributes:
        name, shape: Those of the whole tensor.
        first: The position of the first element in the whole tensor.
        offset: Its position in the part.
    """

    name: str
    shape: list[int]
    first: int
    count: int
    offset: int = 0

    def select_in_whole(self, whole: Tensor) -> Tensor:
        return whole.view(-1).narrow(0, self.first, self.count)

    def select_in_part(self, part: Tensor) -> Tensor:
        return part.detach().reshape(-1).narrow(0, self.offset, self.count)


class SplitWeights:
    """It's false for a step without FSDP.

    Args:
        parameters: Those of the step, by their names.

    Attributes:
        pieces: For each split parameter. A flat one has a piece for each of its weights, and any other has one.
        copies: For each split parameter, the number of shards that have this shard's part.
        checksums: Those of the whole weights as they were constructed. Empty while the other shards don't run.
    """

    def __init__(self, module: nn.Module, parameters: Mapping[str, Tensor], units: Units):
        self.units = units
        self.pieces: dict[str, list[Piece]] = {}
        self.copies: dict[str, int] = {}
        self.checksums: dict[str, str] = {}
        self._parameters = parameters
        self._paths = {layer: path for path, layer in name_layers(module).items()} if units.wrappers else {}
        self._names = {weight: name for name, weight in parameters.items()}
        for name, weight in parameters.items():
            if split.is_split(weight):
                self._add_tensor(name, weight)
        self._addresses = self._read_addresses()
        for wrapper in units.wrappers.values():
            if wrapper._handle:
                self._add_wrapped(wrapper._handle)

    def __bool__(self) -> bool:
        return bool(self.units or self.pieces)

    def get_name(self, weight: Tensor) -> str:
        return self._names[weight]

    def get_part(self, name: str) -> Tensor:
        part: Tensor = split.get_part(self._parameters[name])
        return part

    def list_wholes(self, names: Iterable[str]) -> list[str]:
        """Returns the names that some tensors of the step have in a checkpoint."""
        wholes = []
        for name in names:
            wholes += [piece.name for piece in self.pieces[name]] if name in self.pieces else [name]
        return wholes

    def describe_layout(self) -> dict[str, str]:
        """Describes each piece of the first FSDP. An optimizer's state for it only fits an equal one."""
        return {
            piece.name: f"{name} {piece.first} {piece.count} {piece.offset}"
            for name, pieces in self.pieces.items()
            if not split.is_split(self._parameters[name])
            for piece in pieces
        }

    def gather_checksums(self, collectives: Collectives) -> None:
        """Fills `checksums`, with one whole parameter at a time. All shards must call it."""
        if not self.pieces or (collectives.link is None and collectives.shards > 1):
            return
        own = {name: list(map(dataclasses.astuple, pieces)) for name, pieces in self.pieces.items()}
        shards = collectives.gather_json("the comparison of FSDP's parts", own)
        if any(other.keys() != own.keys() for other in shards):
            raise StepError("the shards give different weights to FSDP; wrap the same modules in all of them")
        for name in own:
            part = self.get_part(name).detach().reshape(-1)
            layouts = [[Piece(*fields) for fields in shard[name]] for shard in shards]
            padded = part.new_zeros(max(piece.offset + piece.count for pieces in layouts for piece in pieces))
            padded[: len(part)] = part[: len(padded)]
            parts = collectives.gather(f"the parts of {name}", padded)
            for pieces in zip(*layouts):
                whole = part.new_zeros(pieces[0].shape)
                for piece, values in zip(pieces, parts):
                    piece.select_in_whole(whole).copy_(piece.select_in_part(values))
                self.checksums[pieces[0].name] = tensors.checksum(whole)

    @contextlib.contextmanager
    def settling(self, method: str) -> Iterator[None]:
        """Surrounds the user's method. Raises StepError if that leaves something in FSDP which no checkpoint holds."""
        try:
            yield
            self.units.check(method)
        finally:
            self.units.settle()
        if moved := [name for name, address in self._read_addresses().items() if address != self._addresses[name]]:
            raise StepError(
                f"{method} gives the split weight {moved[0]} new memory, as to() and to_empty() do, which nothing "
                "would save; do that in main, and change its values in place"
            )

    @contextlib.contextmanager
    def showing_weights(self) -> Iterator[dict[int, str]]:
        """Lets `state_dict` work without a collective. Yields the names of a flat parameter's weights, by their ids."""
        with self.units.showing_weights() as placeholders:
            names: dict[int, str] = {}
            for (layer, key), placeholder in placeholders.items():
                if layer in self._paths:
                    names.setdefault(id(placeholder), join(self._paths[layer], key))
            yield names

    def _read_addresses(self) -> dict[str, int]:
        return {name: self.get_part(name).data_ptr() for name in self.pieces if split.is_split(self._parameters[name])}

    def _add_tensor(self, name: str, weight: Any) -> None:
        part = split.get_part(weight)
        first = split.find_first(weight)
        if first is None:
            raise StepError(
                f"{name} is placed as {list(weight.placements)}, but divco only saves weights that are split along "
                "their first axis, as fully_shard does; remove shard_placement_fn and tensor parallelism"
            )
        if tensors.has_own_operators(part) or tensors.is_wrapper(part):
            raise StepError(
                f"{name} is a split {type(part).__name__}, but divco only saves plain parts; "
                "don't quantize it, or list it in ignored_params"
            )
        self.pieces[name] = [Piece(name, list(weight.shape), first, part.numel())]
        sizes = [weight.device_mesh.size(axis) for axis, one in enumerate(weight.placements) if one.is_shard()]
        self.copies[name] = distributed.get_world_size() // math.prod(sizes)

    def _add_wrapped(self, handle: Any) -> None:
        flat = handle.flat_param
        for position, (info, place) in enumerate(zip(flat._param_infos, flat._shard_param_infos)):
            name = self._names.get(flat._params[position] if handle._use_orig_params else flat)
            if name is None:
                continue
            whole = name if handle._use_orig_params else join(self._paths[info.module], info.param_name)
            shape = list(flat._shapes[position])
            if not torch.empty_strided(shape, flat._strides[position], device="meta").is_contiguous():
                raise StepError(
                    f"FullyShardedDataParallel has split {whole} in another order than that of its rows, such as "
                    "channels_last, which divco can't join; wrap the module with contiguous weights"
                )
            offset = 0 if handle._use_orig_params else place.offset_in_shard or 0
            piece = Piece(whole, shape, place.intra_param_start_idx or 0, place.numel_in_shard or 0, offset)
            self.pieces.setdefault(name, []).append(piece)
            self.copies[name] = distributed.get_world_size() // (
                handle.world_size if handle.uses_sharded_strategy else 1
            )
