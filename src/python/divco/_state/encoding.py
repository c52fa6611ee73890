"""Python objects as JSON and named tensors, without pickle. Equal objects give equal bytes.

None, numbers and strings stand for themselves. Any other value is a node with some of these keys:

    link              the name of an object in the catalog, whose content isn't stored
    view              with the link of a weight or a buffer: the shape, strides and offset of a tensor in its memory
    same, index       the `id` of an earlier node, and the position in it if that node has packed items
    origin            the name of an object that a new step has too, and that is restored in place
    tensor            the name of the tensor with the values of a tensor or an array
    split             for a DTensor, the link of a weight that's split like it
    class             the name of an object's class. The node has its `keys`, its `items`, and each `.attribute`
    new               for an object that the training has created, the link of its class
    like              for a layer that the training has created, such as a copy, the link of one of its class
    lost              the place and the kind of an object that no checkpoint holds, for its placeholder
    is_unwrapped      marks the original of a module that the state otherwise holds in torch.compile's wrapper
    member            the names of an Enum and of one of its members, if that has no link
    table             the labels and the columns of a DataFrame or a Series
    value             the name of an immutable type, with its `content`

Items of one form are packed, so that a long log or a pool costs no Python code for each item.
"""

import collections
import enum
import functools
import itertools
import operator
from collections.abc import Callable, Iterable
from typing import Any

import numpy
import torch
from torch import Tensor, nn

from divco._core import lost, split, tensors
from divco._core.compiled import unwrap
from divco._core.errors import StepError
from divco._state import objects, tables
from divco._state.catalog import Catalog, Names
from divco._state.object_graph import is_opaque
from divco._state.values import CONVERTERS, NUMBERS
from divco._state.views import Views

Node = dict[str, Any]

PREFIX = "declared."
"""The start of the names of all tensors."""

_FEWEST_RECORDS = 16
_read_form = operator.attrgetter("shape", "dtype", "device", "layout")


class UnstorableError(StepError):
    """`value` is the object that isn't data."""

    def __init__(self, path: str, found: str, value: object = None):
        self.value = value
        super().__init__(
            f"{path} is {found}, which divco can't store. A checkpoint holds data: numbers, strings, tensors, arrays, "
            "lists, tuples, sets and dictionaries. Create other objects before the training, and change only their "
            "data. Or list only the attributes that change, or convert them in get_extra_state"
        )


class Encoder:
    """Converts values to JSON, and collects their tensors.

    Args:
        originals: The objects to restore in place.
        stacks: True to pack tensors of any size, which copies them. Otherwise, only single numbers are packed.
        views: Finds the tensors that stay views. None to store the values of all.

    Attributes:
        name_lost: Returns the name for the placeholder of a path. None to raise UnstorableError instead.
        replaced: The objects that have got a placeholder, by their paths.
    """

    def __init__(
        self,
        catalog: Catalog,
        originals: Names,
        found: dict[str, Tensor],
        stacks: bool = True,
        views: Views | None = None,
    ):
        self.name_lost: Callable[[str], str] | None = None
        self.replaced: dict[str, object] = {}
        self._views = views or Views(Names())
        self._catalog = catalog
        self._originals = originals
        self._tensors = found
        self._stacks = stacks
        self._seen: dict[int, tuple[Any, Node]] = {}
        self._packed: dict[int, tuple[Any, Node, int]] = {}  # by id: the item, its node and its position
        self._ids = 0

    def list_objects(self) -> list[Any]:
        """Returns the mutable objects whose content has been encoded."""
        packed = [item for item, _, _ in self._packed.values()]
        seen = [value for value, _ in self._seen.values()]
        return seen + [split.get_part(value) for value in seen if split.is_split(value)] + packed

    def encode(self, value: Any, path: str) -> Any:
        """Raises UnstorableError for a value that a checkpoint can't hold. `path` names it, and its tensors."""
        wrappers = self._catalog.wrappers
        if wrappers and value is not None and wrappers.get(id(unwrap(value))) is value:
            return self._encode(unwrap(value), path)
        node = self._encode(value, path)
        if id(value) in wrappers:
            node["is_unwrapped"] = True
        return node

    def _encode(self, value: Any, path: str) -> Any:
        kind = type(value)
        if kind in objects.ATOMS:
            return value
        if kind in CONVERTERS:
            return {"value": kind.__name__, "content": CONVERTERS[kind][0](value)}
        if kind in NUMBERS.values():
            return {"value": value.dtype.name, "content": value.item()}
        if kind in (lost.Lost, lost.LostLayer):
            return {"lost": list(lost.describe(value))}
        if reference := self._find_reference(value):
            return reference
        if issubclass(kind, enum.Enum) and value.name in kind.__members__:
            return {"member": [f"{kind.__module__}.{kind.__qualname__}", value.name]}
        try:
            return self._encode_content(value, path)
        except UnstorableError as error:
            if self.name_lost is None or error.value is not value or id(value) in self._originals.by_id:
                raise
        self._seen.pop(id(value), None)
        self.replaced[path] = value
        return {"lost": [self.name_lost(path), f"a {objects.name_class(kind)}"]}

    def _encode_content(self, value: Any, path: str) -> Node:
        kind = type(value)
        node: Node = {"origin": None}
        if not isinstance(value, (tuple, frozenset)) or kind not in objects.DATA_CLASSES:
            node["origin"] = self._originals.by_id.get(id(value))
            self._seen[id(value)] = (value, node)
        if isinstance(value, Tensor):
            node |= self._encode_tensor(value, path)
        elif kind is numpy.ndarray:
            node |= self._encode_array(value, path)
        elif tables.is_storable(value):
            node["table"] = self.encode(tables.to_data(value), path)
        else:
            node |= self._encode_object(value, path)
        return node

    def encode_attributes(self, value: object, path: str) -> Node:
        attributes = objects.read_attributes(value, self._catalog.get_hidden(value))
        if issubclass(type(value), nn.RNNBase) and id(value) not in self._catalog.links.by_id:
            attributes["_flat_weight_refs"] = [None] * len(attributes["_flat_weights"])  # they only notice swaps
        return {f".{name}": self.encode(part, f"{path}.{name}") for name, part in attributes.items()}

    def encode_copy(self, value: Any, path: str) -> Any:
        """Encodes the result of `get_extra_state`. Even its live objects are decoded to new ones."""
        return Encoder(self._catalog, Names(), self._tensors, stacks=False).encode(value, path)

    def _find_reference(self, value: object) -> Node | None:
        key = id(value)
        if key in self._seen:
            return {"same": self._identify(self._seen[key][1])}
        if key in self._catalog.links.by_id and key not in self._originals.by_id:
            return {"link": self._catalog.links.by_id[key]}
        if key in self._packed:
            _, node, index = self._packed[key]
            return {"same": self._identify(node), "index": index}
        if type(value) is Tensor and key not in self._originals.by_id:
            return self._views.describe(value)
        return None

    def _identify(self, node: Node) -> int:
        if "id" not in node:
            self._ids += 1
            node["id"] = self._ids
        return node["id"]

    @functools.cached_property
    def _layers(self) -> dict[type, str]:
        """The link of one layer for each class whose copies a checkpoint may create."""
        links = reversed(self._catalog.links.objects.items())
        return {type(one): link for link, one in links if issubclass(type(one), nn.Module) and can_copy(type(one))}

    def _encode_object(self, value: Any, path: str) -> Node:
        kind: type = type(value)
        name = objects.name_class(kind)
        node: Node = {"class": name}
        if kind not in objects.DATA_CLASSES and id(value) not in self._originals.by_id:
            if self.name_lost and kind in self._layers:
                node["like"] = self._layers[kind]
            elif id(kind) in self._catalog.links.by_id and can_create(kind):
                node["new"] = self._catalog.links.by_id[id(kind)]
            else:
                raise UnstorableError(path, f"a {name} that wasn't there before the training", value)
        if not objects.is_plain(kind) or (is_opaque(kind) and kind not in objects.DATA_CLASSES):
            raise UnstorableError(path, f"a {name}", value)
        if isinstance(value, collections.deque):
            node["maxlen"] = value.maxlen
        if isinstance(value, objects.CONTAINERS):
            keys, items = objects.read_items(value)
            if keys is not None:
                node["keys"] = self._encode_items(keys, path, objects.label_keys())
            node["items"] = self._encode_items(items, path, objects.label_items(keys))
        return node | self.encode_attributes(value, path)

    def _encode_items(self, items: list[Any], path: str, labels: Iterable[object]) -> Any:
        kinds = set(map(type, items))
        if kinds <= objects.ATOMS:
            return items
        if len(kinds) == 1 and (packed := self._pack(items, path)):
            return packed
        return [self.encode(item, f"{path}.{label}") for label, item in zip(labels, items)]

    def _pack(self, items: list[Any], path: str) -> Node | None:
        """Returns one node for items of one type. None if their forms differ, or if one of them has a name already."""
        kind = type(items[0])
        if kind in NUMBERS.values():
            return {"value": items[0].dtype.name, "content": numpy.array(items).tolist()}
        if not (self._can_stack(items) if kind is Tensor else _are_records(items)):
            return None

        node: Node = {}
        if kind is not tuple:
            by_id = {id(item): (item, node, index) for index, item in enumerate(items)}
            named: list[dict[int, Any]] = [self._packed, self._seen, self._originals.by_id, self._catalog.links.by_id]
            if len(by_id) < len(items) or not all(by_id.keys().isdisjoint(one.keys()) for one in named):
                return None
            self._packed |= by_id
        if kind is Tensor:
            with torch.no_grad():
                node |= self._encode_tensor(torch.stack(items), path)
        else:
            fields = list(items[0] if kind is dict else range(len(items[0])))
            columns = {field: list(map(operator.itemgetter(field), items)) for field in fields}
            encoded = [
                self._encode_items(column, f"{path}.{field}", itertools.count()) for field, column in columns.items()
            ]
            node |= {"records": kind.__name__, "keys": fields, "items": encoded}
        return node

    def _can_stack(self, items: list[Tensor]) -> bool:
        first = items[0]
        if first.layout != torch.strided or first.numel() == 0 or not (self._stacks or first.numel() == 1):
            return False
        if any(item.requires_grad and item.is_leaf for item in items) or self._views.describe(first):
            return False
        return len(set(map(_read_form, items))) == 1 and not any(map(tensors.read_order, items))

    def _encode_tensor(self, tensor: Tensor, path: str) -> Node:
        like = self._catalog.splits.get(split.describe_split(tensor)) if split.is_split(tensor) else None
        node: Node = {
            "tensor": self._keep(split.take_part(tensor, self._catalog.links.objects[like]) if like else tensor, path),
            "is_on_device": tensor.device.type == self._catalog.device,
            "strides": None if like else tensors.read_order(tensor),
        }
        if like:
            node["split"] = like
        if isinstance(tensor, nn.Parameter):
            node["is_parameter"] = True
        if tensor.requires_grad and tensor.is_leaf:
            node["grad"] = self.encode(tensor.grad, f"{path}.grad")
        return node

    def _encode_array(self, array: Any, path: str) -> Node:
        if array.dtype.kind not in "biufc":
            raise UnstorableError(path, f"an array of {array.dtype}", array)
        return {"tensor": self._keep(torch.from_numpy(array.copy()), path), "is_array": True}

    def _keep(self, tensor: Tensor, path: str) -> str:
        try:
            tensors.describe(path, tensor)
        except StepError as error:
            if self.name_lost is None:
                raise
            raise UnstorableError(path, "a tensor without a form in files", tensor) from error
        return tensors.add_named(self._tensors, PREFIX + path, tensor)


def can_create(kind: type) -> bool:
    """Returns True if a checkpoint may create an object of a class, such as a meter, from its items and attributes."""
    is_pytorchs = any(str(base.__module__).startswith("torch.") for base in kind.__mro__)
    return (
        objects.is_plain(kind) and not is_pytorchs and not objects.is_standard(kind.__module__) and not is_opaque(kind)
    )


def can_copy(kind: type) -> bool:
    """Returns True for a class of layers that consist of their attributes, unlike the wrappers of a process."""
    is_wrapper = str(kind.__module__).startswith(("torch.nn.parallel.", "torch.distributed.", "divco."))
    return not is_wrapper and objects.is_plain(kind) and not is_opaque(kind) and issubclass(kind, nn.Module)


def _are_records(items: list[Any]) -> bool:
    """Returns True for many tuples, lists or dictionaries that have the same few fields, like the rows of a table."""
    first = items[0]
    if type(first) not in (tuple, list, dict) or len(items) < _FEWEST_RECORDS or not 0 < len(first) < len(items):
        return False
    if type(first) is not dict:
        return len(set(map(len, items))) == 1
    return all(type(key) is str for key in first) and len(set(map(tuple, items))) == 1
