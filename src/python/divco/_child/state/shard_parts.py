"""The state of a loop's shards as one checkpoint, which stores once what they share.

Both files are those of shard 0. The optimizer's file also has each tensor in which another shard differs, under a name
such as +shard3.weights.G.norm.running_mean. An empty +shard3.no-weights.NAME marks a tensor that only shard 0 has.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from typing import TypeVar

import torch
from torch import Tensor

from divco._child.training.exchange.collectives import Collectives
from divco._core import messages, tensors

_T = TypeVar("_T")

_PREFIX = "+shard"
_FILES = ("weights", "optimizer")


class Comparison:
    """The tensors that each shard would save. All shards must create it together.

    Args:
        files: This shard's tensors for the two files.

    Attributes:
        checksum: Covers all shards.
    """

    def __init__(self, files: Sequence[Mapping[str, Tensor]], collectives: Collectives):
        self._collectives = collectives
        own = _join(files)
        hashes = tensors.hash_each(own)
        listing = {key: [tensors.describe("", tensor), hashes[key]] for key, tensor in sorted(own.items())}
        self._listings = collectives.gather_json("the comparison of states", listing)
        self.checksum = tensors.combine(map(repr, self._listings))

    def select_shared(self, files: Sequence[Mapping[str, _T]]) -> list[dict[str, _T]]:
        """Returns the tensors of each file that are equal in all shards."""
        first, *others = self._listings
        shared = {key for key, entry in first.items() if all(other.get(key) == entry for other in others)}
        return [
            {name: one for name, one in file.items() if f"{kind}.{name}" in shared} for kind, file in zip(_FILES, files)
        ]

    def gather_parts(self, files: Sequence[Mapping[str, Tensor]], unsent: Collection[str] = ()) -> dict[str, Tensor]:
        """Returns what shard 0 adds to the optimizer's file. All shards must call it, but the others get nothing.

        Args:
            unsent: The names of weights that the checkpoint leaves out.
        """
        skipped = {f"{_FILES[0]}.{name}" for name in unsent}
        first, *others = self._listings
        own = _join(files)
        parts: dict[str, Tensor] = {}
        for shard, listing in enumerate(others, 1):
            forms = {key: entry[0] for key, entry in listing.items() if entry != first.get(key) and key not in skipped}
            received = self._receive(shard, forms, own)
            received |= {f"no-{key}": _create_bytes(0) for key in first if key not in listing}
            if self._collectives.shard == 0:
                parts |= {f"{_PREFIX}{shard}.{key}": tensor for key, tensor in received.items()}
        return parts

    def _receive(
        self, shard: int, forms: Mapping[str, messages.TensorForm], own: Mapping[str, Tensor]
    ) -> dict[str, Tensor]:
        """All tensors travel together, because batch norms have hundreds of small ones."""
        lengths = [math.prod(form["shape"]) * tensors.TYPES[form["dtype"]].itemsize for form in forms.values()]
        data = _create_bytes(sum(lengths))
        if self._collectives.shard == shard:
            for key, piece in zip(forms, data.split(lengths)):
                piece.copy_(tensors.flatten(own[key]))

        [data] = self._collectives.gather(f"the state of shard {shard}", data, source=shard)
        received = {}
        for (key, form), piece in zip(forms.items(), data.split(lengths)):
            received[key] = torch.empty(form["shape"], dtype=tensors.TYPES[form["dtype"]], device="cpu")
            tensors.flatten(received[key]).copy_(piece)
        return received


def name_part(shard: int, position: int, name: str) -> str:
    """Returns the name under which `gather_parts` returns a tensor of a shard's first or second file."""
    return f"{_PREFIX}{shard}.{_FILES[position]}.{name}"


def select(weights: Mapping[str, _T], optimizer: Mapping[str, _T], shard: int) -> list[dict[str, _T]]:
    """Returns the two files as one shard would have saved them. One that the checkpoint lacks gets those of shard 0."""
    prefix = f"{_PREFIX}{shard}."
    own = {name.removeprefix(prefix): one for name, one in optimizer.items() if name.startswith(prefix)}
    files = []
    for kind, first in zip(_FILES, (weights, optimizer)):
        kept = [name for name in first if not name.startswith(_PREFIX) and f"no-{kind}.{name}" not in own]
        replaced = {key.removeprefix(f"{kind}."): one for key, one in own.items() if key.startswith(f"{kind}.")}
        files.append({name: first[name] for name in kept} | replaced)
    return files


def _join(files: Sequence[Mapping[str, Tensor]]) -> dict[str, Tensor]:
    return {f"{kind}.{name}": tensor for kind, file in zip(_FILES, files) for name, tensor in file.items()}


def _create_bytes(length: int) -> Tensor:
    return torch.empty(length, dtype=torch.uint8, device="cpu")
