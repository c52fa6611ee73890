"""The objects that every new copy of a step has, and the rule for what a state may hold.

A state holds data: numbers, strings, tensors, arrays and plain containers. It can refer to the objects and functions
that the constructor has created, and change their data. It only creates plain objects of the classes in its links,
and layers like those in its links. Any other object comes back as a placeholder.
"""

import collections
import enum
from typing import Any

import numpy
import torch
from torch import Tensor, nn

from divco._core import split, tensors
from divco._core.compiled import MARKS, unwrap
from divco._state import objects, values
from divco._state.places import PER_SHARD

LAYER_INTERNALS = frozenset({*vars(nn.Module()), *MARKS})

HOOKS = LAYER_INTERNALS - {"training", "_parameters", "_buffers", "_modules"}


class Names:
    """Objects with unique names. An object keeps its first name."""

    def __init__(self) -> None:
        self.objects: dict[str, Any] = {}
        self.by_id: dict[int, str] = {}

    def add(self, name: str, value: object) -> None:
        if id(value) not in self.by_id:
            while name in self.objects:
                name += "'"
            self.objects[name] = value
            self.by_id[id(value)] = name


class Catalog:
    """The objects of a new step.

    Attributes:
        links: The objects that a state refers to, but doesn't hold: layers, weights, optimizers, functions and so on.
        hidden: The attributes that a state leaves alone, by the id of their object.
        wrappers: The compiled modules in the state, by the ids of their originals. A state only names the originals.
        splits: The link of a weight for each way in which FSDP has split some, by `split.describe_split`.
        is_complete: False for a module outside a training, which may lack links such as the optimizers.
    """

    def __init__(self, layers: dict[str, nn.Module], device: str, is_complete: bool):
        self.device = device
        self.is_complete = is_complete
        self.links = Names()
        self.hidden: dict[int, frozenset[str]] = {}
        self.wrappers: dict[int, nn.Module] = {}
        self.splits: dict[object, str] = {}
        self._memories: set[int] = set()
        for factory in objects.FACTORIES:
            self.links.add(f"class {factory.__name__}", factory)
        for path, layer in layers.items():
            self.links.add(path, layer)
            for key, tensor in [*layer.named_parameters(recurse=False), *layer.named_buffers(recurse=False)]:
                self.links.add(f"{path}.{key}", tensor)
                self._memories.add(_identify_memory(tensor))
                if split.is_split(tensor):
                    self.splits.setdefault(split.describe_split(tensor), self.links.by_id[id(tensor)])

    def hide(self, holder: object, keys: frozenset[str]) -> None:
        self.hidden[id(holder)] = self.get_hidden(holder) | keys

    def get_hidden(self, holder: object) -> frozenset[str]:
        return self.hidden.get(id(holder), frozenset())

    def add_members(self, value: object) -> None:
        """Lets a state have all members of an Enum, if the constructor has used one of them."""
        if isinstance(value, enum.Enum):
            for name, member in type(value).__members__.items():
                self.links.add(f"member {objects.name_class(type(value))}.{name}", member)

    def enter(self, path: str, value: Any) -> list[tuple[str, Any]]:
        """Notes the attributes and items of an object, and returns them with their paths."""
        if isinstance(value, nn.Module):
            self.hide(value, HOOKS | {PER_SHARD, *filter(split.is_key, vars(value))})
        attributes = objects.read_attributes(value, self.get_hidden(value))
        parts: list[tuple[object, Any]] = list(attributes.items())
        if isinstance(value, objects.CONTAINERS):
            keys, items = objects.read_items(value)
            parts += zip(objects.label_items(keys), items)
            parts += zip(objects.label_keys(), keys or ())
        for _, part in parts:
            self.add_members(part)
        return [(f"{path}.{label}", part) for label, part in parts]

    def survey(self, roots: dict[str, Any]) -> Names:
        """Returns the objects that some roots reach. Adds the constants to the links."""
        originals = Names()
        waiting = collections.deque(roots.items())
        while waiting:
            path, value = waiting.popleft()
            if (original := unwrap(value)) is not value and self.wrappers.setdefault(id(original), value) is value:
                value = original
            if type(value) in objects.ATOMS or type(value) in values.TYPES or id(value) in originals.by_id:
                continue
            if self._is_constant(value):
                self.links.add(path, value)
            elif isinstance(value, (Tensor, numpy.ndarray)):
                if id(value) not in self.links.by_id and _is_writable(value):
                    originals.add(path, value)
            elif id(value) not in self.links.by_id or path in roots:  # a root may also be a holder
                originals.add(path, value)
                waiting += self.enter(path, value)
        return originals

    def _is_constant(self, value: object) -> bool:
        if not isinstance(value, Tensor):
            return isinstance(value, (*objects.CONSTANTS, *objects.GENERATORS))  # divco seeds these before each use
        return _identify_memory(value) in self._memories


def _identify_memory(tensor: Tensor) -> int:
    part: Tensor = split.get_part(tensor)
    return part.untyped_storage()._cdata if part.layout == torch.strided else id(part)


def _is_writable(array: Any) -> bool:
    if not isinstance(array, Tensor):
        return array.flags.writeable
    is_dense = array.layout == torch.strided and not tensors.is_expanded(array)
    return is_dense and array.is_leaf and not array.is_inference()
