"""A state as JSON and named tensors."""

import contextlib
import dataclasses
import json
from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor

from divco._core import oom, tensors
from divco._core.errors import ChangedError, StepError, summarize

MOST_JSON_BYTES = 256 << 20

_MOST_LEVELS = 150


@dataclasses.dataclass
class Captured:
    """A state outside the module's tensors. Unless it's a copy, it may refer to live tensors."""

    tree: dict[str, Any]
    tensors: dict[str, Tensor]

    def checksum(self) -> str:
        return tensors.combine([json.dumps(self.tree), *tensors.checksum_each(self.tensors).values()])

    def copy(self) -> "Captured":
        return Captured(self.tree, {name: _copy(tensor) for name, tensor in self.tensors.items()})


def format_tree(tree: dict[str, Any]) -> bytes:
    """Returns the text for a file. Raises StepError if `parse_tree` would refuse it."""
    text = json.dumps(tree, separators=(",", ":")).encode()
    if len(text) > MOST_JSON_BYTES or _is_too_deep(tree):
        raise StepError(
            f"the state has over {MOST_JSON_BYTES >> 20} MiB of JSON, or over {_MOST_LEVELS} levels, which divco "
            "can't store; keep long logs in tensors, and deep structures in flat lists"
        )
    return text


def parse_tree(text: bytes) -> dict[str, Any]:
    """Reverses `format_tree`. Raises ChangedError for any other text."""
    with refusing_damage():
        if len(text) > MOST_JSON_BYTES:
            raise ValueError(f"it has over {MOST_JSON_BYTES >> 20} MiB of JSON")
        tree = json.loads(text)
        if type(tree) is not dict or _is_too_deep(tree):
            raise ValueError(f"expected a mapping with at most {_MOST_LEVELS} levels")
        return tree


def _is_too_deep(tree: Any) -> bool:
    level = [tree]
    for _ in range(_MOST_LEVELS):
        contents = (node.values() if type(node) is dict else node for node in level)
        level = [part for content in contents for part in content if type(part) in (dict, list)]
    return bool(level)


@contextlib.contextmanager
def refusing_damage() -> Iterator[None]:
    """Turns the errors that a malformed tree causes into a ChangedError."""
    try:
        yield
    except (ArithmeticError, AttributeError, LookupError, RuntimeError, TypeError, ValueError) as error:
        if oom.is_out_of_memory(error) or isinstance(error, torch.AcceleratorError):
            raise
        raise ChangedError(f"the stored state doesn't fit the loop: {summarize(error):.300}") from error


def is_same_form(one: Tensor, other: Tensor) -> bool:
    return one.shape == other.shape and one.dtype == other.dtype and one.device == other.device


def _copy(tensor: Tensor) -> Tensor:
    return tensor.detach().clone(memory_format=torch.contiguous_format)
