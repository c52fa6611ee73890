"""The difference between two states, for a worker that has the older one. It omits the items that only move."""

import contextlib
import itertools
import json
import math
import operator
import os
from typing import Any

import torch
from torch import Tensor

from divco._core import tensors
from divco._state.captured import Captured, is_same_tree, list_changed

_LENGTH_BYTES = 8
_BLOCK_BYTES = 64
_LARGEST_WHOLE_BYTES = 256


def create_patch(old: Captured, new: Captured) -> Captured:
    """Returns the difference between two copies."""
    forms = {}
    content: dict[str, Tensor] = {}
    for name in list_changed(old.tensors, new.tensors):
        tensor = new.tensors[name]
        forms[name] = {**tensors.describe(name, tensor), "device": tensor.device.type}
        content |= {f"{name} {key}": part for key, part in _subtract_tensor(old.tensors.get(name), tensor).items()}
    gone = [name for name in old.tensors if name not in new.tensors]
    return Captured({"tree": _subtract(old.tree, new.tree), "forms": forms, "gone": gone}, content)


def is_empty(patch: Captured) -> bool:
    return patch.tree["tree"] is None and not patch.tree["forms"]


def apply_patch(old: Captured, patch: Captured) -> Captured:
    """Returns the newer state. It shares the unchanged tensors with `old`."""
    gone = set(patch.tree["gone"])
    found = {name: tensor for name, tensor in old.tensors.items() if name not in gone}
    for name, form in patch.tree["forms"].items():
        keys = [key for key in ("whole", "moves", "positions", "blocks") if f"{name} {key}" in patch.tensors]
        parts = {key: _upload(patch.tensors[f"{name} {key}"], form["device"]) for key in keys}
        found[name] = parts["whole"] if "whole" in parts else _add_tensor(found[name], form["shape"], **parts)
    return Captured(_add(old.tree, patch.tree["tree"]), found)


def write_patches(file: int, patches: dict[int, Captured]) -> int:
    """Writes the patches of some shards to the start of a file, and returns their length in bytes."""
    if not patches:
        return 0
    header = [
        [shard, patch.tree, [tensors.describe(name, tensor) for name, tensor in patch.tensors.items()]]
        for shard, patch in patches.items()
    ]
    encoded = json.dumps(header, separators=(",", ":")).encode()
    start = torch.frombuffer(bytearray(len(encoded).to_bytes(_LENGTH_BYTES, "little") + encoded), dtype=torch.uint8)
    offset = 0
    for tensor in [start, *(tensor for patch in patches.values() for tensor in patch.tensors.values())]:
        tensors.write(file, offset, tensor)
        offset += tensor.nbytes
    return offset


def read_patches(file: int, offset: int) -> dict[int, Captured]:
    """Reverses `write_patches`."""
    end = os.fstat(file).st_size

    def read(dtype: str, shape: list[int]) -> Tensor:
        nonlocal offset
        start = offset
        offset += math.prod(shape) * tensors.TYPES[dtype].itemsize
        if not start <= offset <= end:
            raise EOFError(f"the changes of another worker end at byte {end}, inside a tensor")
        return tensors.read(file, {"name": "", "dtype": dtype, "shape": shape, "offset": start})

    length = int.from_bytes(tensors.to_bytes(read("U8", [_LENGTH_BYTES])), "little")
    return {
        shard: Captured(tree, {form["name"]: read(form["dtype"], form["shape"]) for form in forms})
        for shard, tree, forms in json.loads(tensors.to_bytes(read("U8", [length])))
    }


def _upload(tensor: Tensor, device: str) -> Tensor:
    if device != "cpu":
        with contextlib.suppress(RuntimeError):  # without pinned memory, the copy only waits
            tensor = tensor.pin_memory()
    return tensor.to(device, non_blocking=True)


def _subtract(old: Any, new: Any) -> Any:
    """Returns None for equal trees."""
    if is_same_tree(old, new):
        return None
    if type(old) is dict and type(new) is dict:
        return {"keys": {key: _subtract(old.get(key), part) for key, part in new.items()}}
    if type(old) is list and type(new) is list:
        return {"pieces": _subtract_list(old, new)}
    return {"new": new}


def _subtract_list(old: list[Any], new: list[Any]) -> list[Any]:
    """Returns the pieces of the new list: ranges of the old one, and patches for the item at the same position."""
    differing = itertools.compress(itertools.count(), map(operator.is_not, old, new))
    start = next(differing, min(len(old), len(new)))
    positions = {repr(item): at for at, item in enumerate(old[start:], start) if type(item) not in (dict, list)}
    pieces: list[Any] = [[0, start]]
    for at, item in enumerate(new[start:], start):
        end = pieces[-1][1] if type(pieces[-1]) is list else len(old)
        if end < len(old) and is_same_tree(old[end], item):
            pieces[-1][1] += 1
        elif at < len(old) and is_same_tree(old[at], item):
            pieces.append([at, at + 1])
        elif type(item) not in (dict, list) and (source := positions.get(repr(item))) is not None:
            pieces.append([source, source + 1])
        else:
            pieces.append(_subtract(old[at], item) if at < len(old) else {"new": item})
    return pieces


def _add(old: Any, patch: Any) -> Any:
    if patch is None:
        return old
    if "new" in patch:
        return patch["new"]
    if "keys" in patch:
        return {key: _add(old.get(key), part) for key, part in patch["keys"].items()}
    new: list[Any] = []
    for piece in patch["pieces"]:
        if type(piece) is list:
            new += old[piece[0] : piece[1]]
        else:
            new.append(_add(old[len(new)] if len(new) < len(old) else None, piece))
    return new


def _subtract_tensor(old: Tensor | None, new: Tensor) -> dict[str, Tensor]:
    """Returns the rows that have moved, and the blocks of bytes that still differ then."""
    if old is None or old.dtype != new.dtype or old.device != new.device or new.nbytes <= _LARGEST_WHOLE_BYTES:
        return {"whole": new}

    moves = _find_moves(old, new)
    blocks = _split_blocks(new, new.nbytes)
    positions = (_predict(old, list(new.shape), moves) != blocks).any(1).nonzero().flatten()
    parts = {"moves": moves, "positions": positions.int(), "blocks": blocks[positions]}
    return parts if sum(part.nbytes for part in parts.values()) < new.nbytes else {"whole": new}


def _add_tensor(old: Tensor, shape: list[int], moves: Tensor, positions: Tensor, blocks: Tensor) -> Tensor:
    predicted = _predict(old, shape, moves)
    predicted[positions] = blocks
    return predicted.view(-1).view(old.dtype)[: math.prod(shape)].view(shape)


def _find_moves(old: Tensor, new: Tensor) -> Tensor:
    """Returns the new and the old position of each row that seems to have moved, [n, 2]. A mistake only costs bytes."""
    if old.dim() < 2 or old.shape[1:] != new.shape[1:] or len(old) == 0 or new[0].nbytes < _BLOCK_BYTES:
        return new.new_empty((0, 2), dtype=torch.int32)
    keys = torch.cat([_sum_rows(old), _sum_rows(new)]).tolist()
    old_keys, new_keys = keys[: len(old)], keys[len(old) :]
    sources = {key: at for at, key in enumerate(old_keys)}
    moves = [(at, sources[key]) for at, key in enumerate(new_keys) if key in sources and old_keys[at : at + 1] != [key]]
    return _upload(torch.tensor(moves, dtype=torch.int32, device="cpu").view(-1, 2), new.device.type)


def _sum_rows(tensor: Tensor) -> Tensor:
    rows = tensors.flatten(tensor).view(len(tensor), -1)
    return (rows if rows.shape[1] % 4 else rows.view(torch.int32)).sum(1, dtype=torch.int32)


def _predict(old: Tensor, shape: list[int], moves: Tensor) -> Tensor:
    """Returns the blocks of a tensor with the new shape, and the old values in their new rows."""
    length = math.prod(shape) * old.itemsize
    blocks = _split_blocks(old, length)
    if len(moves):
        rows = blocks.view(-1).view(torch.uint8)[:length].view(shape[0], -1)
        rows[moves[:, 0]] = tensors.flatten(old).view(len(old), -1)[moves[:, 1]]
    return blocks


def _split_blocks(tensor: Tensor, length: int) -> Tensor:
    """Returns a copy of a tensor's first bytes, with zeros after them, as int64 [blocks, words]."""
    content = tensors.flatten(tensor)[:length]
    padded = content.new_zeros(-(-length // _BLOCK_BYTES), _BLOCK_BYTES)
    padded.view(-1)[: len(content)] = content
    return padded.view(torch.int64)
