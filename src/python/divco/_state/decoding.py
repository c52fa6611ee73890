"""Reverses `encoding.py`. It creates only data, but may move the user's objects, so its JSON must be trusted."""

import collections
import enum
from collections.abc import Callable
from typing import Any

import numpy
from torch import Tensor, nn

from divco._core import split, tensors
from divco._core.compiled import respell
from divco._core.lost import Lost
from divco._state import objects, tables
from divco._state.captured import is_same_form
from divco._state.catalog import Catalog, Names
from divco._state.encoding import Node, can_copy, can_create
from divco._state.values import CONVERTERS, NUMBERS
from divco._state.views import create_view

_PARSERS: dict[str, Any] = {kind.__name__: parse for kind, (_, parse) in CONVERTERS.items()} | NUMBERS
_DATA_CLASSES: dict[str, Any] = {objects.name_class(kind): kind for kind in objects.DATA_CLASSES}


class Decoder:
    """Restores the originals in place, and creates all other data anew. It copies each tensor that it reads."""

    def __init__(self, catalog: Catalog, originals: Names, read: Callable[[str], Tensor]):
        self._catalog = catalog
        self._originals = originals
        self._read = read
        self._by_id: dict[int, Any] = {}
        self._packs: dict[int, list[Any]] = {}

    def decode(self, node: Any) -> Any:
        if type(node) in objects.ATOMS:
            return node
        value = self._decode(node)
        return value if "is_unwrapped" in node else self._catalog.wrappers.get(id(value), value)

    def _decode(self, node: Node) -> Any:
        if "value" in node:
            return _PARSERS[node["value"]](node["content"])
        if "lost" in node:
            return Lost(*map(str, node["lost"]))
        if "same" in node:
            return self._packs[node["same"]][node["index"]] if "index" in node else self._by_id[node["same"]]
        if "link" in node:
            return None if self.is_kept(node) else self._decode_link(node)
        if "member" in node:
            return _find_member(*node["member"])
        if "table" in node:
            return self._remember(node, tables.from_data(self.decode(node["table"])))

        original = self._originals.objects.get(node["origin"])
        if "is_array" in node:
            return self._remember(node, self._decode_array(node, original))
        if "tensor" in node:
            return self._remember(node, self._decode_tensor(node, original))
        return self._decode_object(node, original)

    def decode_attributes(self, node: Node, value: object) -> None:
        present = objects.read_attributes(value)
        stored = {key[1:]: part for key, part in node.items() if key.startswith(".")}
        attributes = {}
        for name, part in stored.items():
            if not self.is_kept(part):
                attributes[name] = self.decode(part)
            elif name in present:
                attributes[name] = present[name]
        objects.write_attributes(value, attributes, self._catalog.get_hidden(value))

    def decode_copy(self, node: Any) -> Any:
        return Decoder(self._catalog, Names(), self._read).decode(node)

    def is_kept(self, node: Any) -> bool:
        """Returns True if an attribute keeps its value, because the node links to what only a training has."""
        is_link = type(node) is dict and "link" in node
        return is_link and not self._catalog.is_complete and node["link"] not in self._catalog.links.objects

    def _decode_link(self, node: Node) -> Any:
        linked = self._catalog.links.objects[node["link"]]
        return create_view(linked, *node["view"]) if "view" in node else linked

    def _remember(self, node: Node, value: Any) -> Any:
        if "id" in node:
            self._by_id[node["id"]] = value
        return value

    def _decode_object(self, node: Node, value: Any) -> Any:
        kind: Any = type(value)
        if "new" in node:
            value = self._create(node)
            kind = type(value)
        elif "like" in node:
            kind = type(self._catalog.links.objects[node["like"]])
            if not can_copy(kind):
                raise ValueError(f"it creates a layer like {node['like']!r:.100}")
            value = object.__new__(kind)
        elif value is None or objects.name_class(kind) != node["class"]:
            kind = _find_data_class(node["class"])
            if issubclass(kind, (tuple, frozenset)):
                return kind(self._decode_items(node["items"]))
            value = kind((), node["maxlen"]) if kind is collections.deque else kind()

        self._remember(node, value)
        if objects.find_container(kind):
            keys = respell(self._decode_items(node["keys"]), dict.keys(value)) if issubclass(kind, dict) else None
            if not issubclass(kind, (tuple, frozenset)):
                objects.write_items(value, keys, self._decode_items(node["items"]))
            elif "new" not in node:
                self._decode_items(node["items"])  # restores what it holds
        self.decode_attributes(node, value)
        return value

    def _create(self, node: Node) -> Any:
        """Calls none of the class's code."""
        kind = self._catalog.links.objects[node["new"]]
        if not issubclass(type(kind), type) or not can_create(kind):
            raise ValueError(f"it creates an object of {node['new']!r:.100}")
        base = objects.find_container(kind) or object
        if base in (tuple, frozenset):
            return base.__new__(kind, self._decode_items(node["items"]))
        value = base.__new__(kind)
        if base is collections.deque:
            base.__init__(value, (), node["maxlen"])
        return value

    def _decode_items(self, items: Any) -> list[Any]:
        if type(items) is list:
            if set(map(type, items)) <= objects.ATOMS:
                return items
            return list(map(self.decode, items))
        if "value" in items:
            return list(map(NUMBERS[items["value"]], items["content"]))
        unpacked = self._unstack(items) if "tensor" in items else self._decode_records(items)
        if "id" in items and items.get("records") != "tuple":
            self._packs[items["id"]] = unpacked
        return unpacked

    def _decode_records(self, node: Node) -> list[Any]:
        rows = zip(*map(self._decode_items, node["items"]))
        if node["records"] == "tuple":
            return list(rows)
        if node["records"] == "list":
            return list(map(list, rows))
        return [dict(zip(node["keys"], row)) for row in rows]

    def _unstack(self, node: Node) -> list[Tensor]:
        stacked = self._decode_tensor(node, None)
        return [row.data for row in stacked.unbind()]  # unlike views, these have their own versions for autograd

    def _decode_tensor(self, node: Node, original: Any) -> Tensor:
        device = self._catalog.device if node["is_on_device"] else "cpu"
        stored = tensors.arrange(self._read(node["tensor"]).detach(), device, node["strides"])
        like = self._catalog.links.objects.get(node["split"]) if "split" in node else None
        stored = split.split_like(stored, original if split.is_split(original) else like)
        if not issubclass(type(original), Tensor):
            tensor = nn.Parameter(stored.clone(), False) if "is_parameter" in node else stored.clone()
        else:
            tensor = original if original.is_leaf else original.detach_()
            if is_same_form(tensor, stored):
                tensor.detach().copy_(stored)
            else:
                tensor.data = stored.clone()
        tensor.requires_grad_("grad" in node)
        tensor.grad = self.decode(node.get("grad"))
        return tensor

    def _decode_array(self, node: Node, original: Any) -> Any:
        stored = self._read(node["tensor"]).numpy()
        if type(original) is numpy.ndarray and original.shape == stored.shape and original.dtype == stored.dtype:
            original[...] = stored
            return original
        return stored.copy()


def _find_member(kind: str, name: str) -> object:
    """Imports and creates nothing: the newest Enum of that name must exist already."""
    kinds: list[Any] = [enum.Enum]
    for base in kinds:
        kinds += type.__subclasses__(base)
    named = [one for one in kinds if f"{one.__module__}.{one.__qualname__}" == kind]
    return named[-1].__members__[name] if named else Lost(f"{kind}.{name}", "a member of an Enum that isn't imported")


def _find_data_class(name: str) -> Any:
    if name not in _DATA_CLASSES:
        raise ValueError(
            f"it has a {name!r:.100} that the loop lacks; files hold only data, so create it before the training"
        )
    return _DATA_CLASSES[name]
