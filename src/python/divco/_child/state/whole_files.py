"""Converts between the parts that the shards of a step with FSDP have, and the whole tensors of a checkpoint.

Split weights are whole there, and so are the DTensors that are split like one: gradients, moments and averages.
The first FSDP doesn't show which of those are parts, so they stay each shard's own, as `shard_parts.py` stores them.
"""

import dataclasses
import math
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor

from divco._child.state import shard_parts
from divco._child.state.state import SPLIT, State, StoredFile, choose_small, read_split
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.optimizers import AVERAGE
from divco._child.training.split_weights import Piece
from divco._child.training.step import Step
from divco._core import split, tensors
from divco._core.errors import ChangedError, StepError
from divco._state.captured import format_tree

Files = Sequence[Mapping[str, Tensor]]
Part = tuple[Tensor, list[Piece]]


@dataclasses.dataclass
class Wholes:
    """The whole tensors for the two files, and the checksums of the whole weights that the training hasn't changed."""

    files: list[dict[str, Tensor]]
    frozen: dict[str, str]

    def replace_parts(self, step: Step, files: Files) -> list[dict[str, Tensor]]:
        """Returns shard 0's files with these tensors in place of its parts."""
        return [
            {name: tensor for name, tensor in file.items() if name not in parts} | wholes
            for file, parts, wholes in zip(files, _list_pieces(step, files), self.files)
        ]


def gather(
    state: State,
    files: Files,
    collectives: Collectives,
    gather_parts: Callable[[Collection[str]], dict[str, Tensor]],
) -> tuple[Wholes, dict[str, Tensor]]:
    """Returns the whole tensors, and all else in which other shards differ. All must call it, but only 0 gets those.

    Args:
        gather_parts: `Comparison.gather_parts` for the files, given the weights to leave out.
    """
    step = state.step
    pieces = _list_pieces(step, files)
    unchanged = _list_unchanged(state)
    own = {
        "pieces": [{name: list(map(dataclasses.astuple, one)) for name, one in file.items()} for file in pieces],
        "unchanged": list(unchanged),
    }
    with collectives.connected():
        shards = collectives.gather_json("the list of FSDP's parts", own)
        common = set.intersection(*(set(shard["unchanged"]) for shard in shards))
        frozen = {name: step.split.checksums[name] for name in unchanged if name in common}
        left_out = frozen.keys() - choose_small({name: unchanged[name] for name in frozen})
        unsent = [name for name in pieces[0] if left_out.issuperset(step.split.list_wholes([name]))]
        others = gather_parts(unsent)
    if collectives.shard > 0:
        return create_blanks(state, files), {}

    joined = [
        _join(position, file, [shard["pieces"][position] for shard in shards], others, left_out)
        for position, file in enumerate(files)
    ]
    weights = {name: split.find_weight(files[1][name]) for name in pieces[1]}
    facts = {
        "frozen": frozen,
        "like": {name: step.split.get_name(one) for name, one in weights.items() if one is not None},
    }
    joined[1][SPLIT] = torch.frombuffer(bytearray(format_tree(facts)), dtype=torch.uint8)
    return Wholes(joined, frozen), others


def create_blanks(state: State, files: Files) -> Wholes:
    """Returns zeros in the forms that `gather` would give, which take no memory. They serve to estimate sizes."""
    unchanged = _list_unchanged(state)
    left_out = unchanged.keys() - choose_small(unchanged)
    blanks = [
        {
            piece.name: torch.zeros((), dtype=file[name].dtype, device="cpu").expand(piece.shape)
            for name in parts
            for piece in parts[name]
            if piece.name not in left_out
        }
        for file, parts in zip(files, _list_pieces(state.step, files))
    ]
    return Wholes(blanks, frozen={})


def list_forms(state: State) -> list[dict[str, Tensor]]:
    """Returns tensors with the forms of those in the two files of a checkpoint."""
    files = state.list_files()[:2]
    return create_blanks(state, files).replace_parts(state.step, files) if state.step.split.pieces else list(files)


class PartsFile(StoredFile):
    """A file as one shard would have written it, with its parts in place of whole tensors.

    Args:
        parts: The live parts by their names. Each keeps those of its values that the file lacks.
    """

    def __init__(self, whole: StoredFile, parts: Mapping[str, Part]):
        self._whole = whole
        self._parts = {
            name: (part, [one for one in pieces if one.name in whole]) for name, (part, pieces) in parts.items()
        }
        self._parts = {name: (part, pieces) for name, (part, pieces) in self._parts.items() if pieces}
        replaced = {piece.name for _, pieces in self._parts.values() for piece in pieces}
        self.entries = {name: entry for name, entry in whole.entries.items() if name not in replaced}
        for name, (part, pieces) in self._parts.items():
            self.entries[name] = {**whole.entries[pieces[0].name], "name": name, "shape": list(part.shape)}

    def __contains__(self, name: str) -> bool:
        return name in self.entries or name in self._whole

    def read(self, name: str) -> Tensor:
        if name not in self._parts:
            return self._whole.read(name)
        live, pieces = self._parts[name]
        dtype = tensors.TYPES[self.entries[name]["dtype"]]
        is_covered = sum(piece.count for piece in pieces) == live.numel()
        part = torch.empty(live.shape, dtype=dtype, device="cpu")
        if not is_covered:
            part.copy_(live.detach())
        for piece in pieces:
            file, offset = self._whole.locate(piece.name)
            stored = tensors.TYPES[self._whole.entries[piece.name]["dtype"]]
            values = torch.empty(piece.count, dtype=stored, device="cpu")
            tensors.read_into(file, offset + piece.first * stored.itemsize, values)
            piece.select_in_part(part).copy_(values)
        return part


def select_weights(step: Step, weights: StoredFile) -> StoredFile:
    """Returns the weights' file with this shard's parts. Raises ChangedError if a whole weight doesn't fit."""
    if not step.split.pieces:
        return weights
    parts: dict[str, Part] = {}
    for name, pieces in step.split.pieces.items():
        for piece in pieces:
            is_needed = name in step.trained or piece.name in weights
            if is_needed and not _has_shape(weights, piece):
                raise ChangedError(f"the tensor {piece.name} is new, or has another shape or type")
        averages = [dataclasses.replace(piece, name=piece.name + AVERAGE) for piece in pieces]
        parts[name] = (step.split.get_part(name), pieces)
        parts[name + AVERAGE] = (step.split.get_part(name), [one for one in averages if _has_shape(weights, one)])
    return PartsFile(weights, parts)


def select_optimizer(step: Step, optimizer: StoredFile) -> StoredFile:
    """Returns the optimizer's file with this shard's part of each tensor whose weight is a DTensor here too."""
    parts: dict[str, Part] = {}
    for name, like in read_split(optimizer)["like"].items():
        if split.is_split(step.parameters.get(like)):
            piece = dataclasses.replace(step.split.pieces[like][0], name=name)
            parts[name] = (step.split.get_part(like), [piece] if _has_shape(optimizer, piece) else [])
    return PartsFile(optimizer, parts) if parts else optimizer


def cut(step: Step, stored: Files, own: Files) -> list[dict[str, Tensor]]:
    """Returns a checkpoint's tensors with this shard's parts in place of whole ones. `own` has the live tensors."""
    files = []
    for wholes, live, parts in zip(stored, own, _list_pieces(step, own)):
        file = {name: tensor for name, tensor in wholes.items() if name != SPLIT}
        for name, pieces in parts.items():
            part = live[name].detach().to("cpu", copy=True).contiguous()
            for piece in pieces:
                if piece.name in file:
                    piece.select_in_part(part).copy_(piece.select_in_whole(file.pop(piece.name)))
            file[name] = part
        files.append(file)
    return files


def _has_shape(file: StoredFile, piece: Piece) -> bool:
    return piece.name in file.entries and file.entries[piece.name]["shape"] == piece.shape


def _list_pieces(step: Step, files: Files) -> list[dict[str, list[Piece]]]:
    """Returns the pieces of the parts in each file."""
    others = {}
    for name, tensor in files[1].items():
        if (weight := split.find_weight(tensor)) is not None:
            [piece] = step.split.pieces[step.split.get_name(weight)]
            others[name] = [dataclasses.replace(piece, name=name)]
    return [step.split.pieces, others]


def _list_unchanged(state: State) -> dict[str, Tensor]:
    """Returns the forms of the untrained whole weights whose part in this shard has its first values."""
    step = state.step
    names = state.list_unchanged([name for name in step.split.pieces if name in state.initial])
    return {
        piece.name: torch.empty(piece.shape, dtype=step.parameters[name].dtype, device="meta")
        for name in names
        for piece in step.split.pieces[name]
    }


def _join(
    position: int,
    own: Mapping[str, Tensor],
    shards: list[dict[str, list[Any]]],
    others: dict[str, Tensor],
    left_out: Collection[str],
) -> dict[str, Tensor]:
    """Returns the whole tensors of one file. Takes their parts out of `others`, which lacks any equal to shard 0's."""
    wholes: dict[str, Tensor] = {}
    ranges: dict[str, set[tuple[int, int]]] = {}
    for shard, parts in enumerate(shards):
        for name, pieces in parts.items():
            part = others.pop(shard_parts.name_part(shard, position, name), own.get(name))
            for piece in (Piece(*fields) for fields in pieces):
                if part is None or (position == 0 and piece.name in left_out):
                    continue
                if piece.name not in wholes:
                    wholes[piece.name] = torch.empty(piece.shape, dtype=part.dtype, device="cpu")
                piece.select_in_whole(wholes[piece.name]).copy_(piece.select_in_part(part))
                ranges.setdefault(piece.name, set()).add((piece.first, piece.count))
    for name, whole in wholes.items():
        if sum(count for _, count in ranges[name]) != math.prod(whole.shape):
            raise StepError(
                f"only some shards have or change their part of {name}, so a checkpoint can't hold it whole. Create "
                "and change it in all shards"
            )
    return wholes
