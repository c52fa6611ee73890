"""Reverses `encoding.py`. The JSON may come from a stranger, so this creates only data, and calls none of the user's
code. `catalog.py` has the rule.
"""

import collections
import itertools
from collections.abc import Callable, Iterable
from typing import Any

import numpy
from torch import Tensor, nn

from divco._core import tensors
from divco._core.compiled import respell
from divco._state import objects
from divco._state.captured import is_same_form, read_once
from divco._state.catalog import Catalog, Names
from divco._state.encoding import MOST_PACKED, Node
from divco._state.values import CONVERTERS, NUMBERS

_PARSERS: dict[str, Any] = {kind.__name__: parse for kind, (_, parse) in CONVERTERS.items()} | NUMBERS
_DATA_CLASSES: dict[str, Any] = {objects.name_class(kind): kind for kind in objects.DATA_CLASSES}


class Decoder:
    """Restores the originals in place, and creates all other data anew. It copies each tensor that it reads."""

    def __init__(self, catalog: Catalog, originals: Names, read: Callable[[str], Tensor]):
        self._catalog = catalog
        self._originals = originals
        self._read = read_once(read)
        self._by_id: dict[int, Any] = {}
        self._packs: dict[int, list[Any]] = {}
        self._packed = 0

    def decode(self, node: Any, holder: object = None, label: object = None) -> Any:
        """Returns the value for a place: see `Catalog.may_hold`. Without a place, it's data."""
        if type(node) in objects.ATOMS:
            return node
        value = self._decode(node)
        if not self._catalog.may_hold(holder, label, value):
            raise ValueError(f"it has a {objects.name_class(type(value))} where __init__ hasn't put it")
        return value if "is_unwrapped" in node else self._catalog.wrappers.get(id(value), value)

    def _decode(self, node: Node) -> Any:
        if "value" in node:
            return _PARSERS[node["value"]](node["content"])
        if "same" in node:
            return self._packs[node["same"]][node["index"]] if "index" in node else self._by_id[node["same"]]
        if "link" in node:
            return None if self.is_kept(node) else self._catalog.links.objects[node["link"]]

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
            if not self._catalog.may_assign(value, name):
                raise ValueError(f"it would replace {name!r:.100} of {objects.name_class(type(value))}")
            if not self.is_kept(part):
                attributes[name] = self.decode(part, value, objects.Label(name))
            elif name in present:
                attributes[name] = present[name]
        objects.write_attributes(value, attributes, self._catalog.get_hidden(value))

    def decode_copy(self, node: Any) -> Any:
        return Decoder(self._catalog, Names(), self._read).decode(node)

    def is_kept(self, node: Any) -> bool:
        """Returns True if an attribute keeps its value, because the node links to what only a training has."""
        is_link = type(node) is dict and "link" in node
        return is_link and not self._catalog.is_complete and node["link"] not in self._catalog.links.objects

    def _remember(self, node: Node, value: Any) -> Any:
        if "id" in node:
            self._by_id[node["id"]] = value
        return value

    def _decode_object(self, node: Node, value: Any) -> Any:
        kind: Any = type(value)
        if value is None or objects.name_class(kind) != node["class"]:
            kind = _find_data_class(node["class"])
            if issubclass(kind, (tuple, frozenset)):
                # These get no id. Otherwise, a few tuples that hold each other twice could take years to hash.
                _, items = self._decode_content(node, kind())
                return kind(items)
            value = kind((), node["maxlen"]) if kind is collections.deque else kind()
        elif not objects.is_plain(kind):
            raise ValueError(f"it would change a {objects.name_class(kind)}")

        self._remember(node, value)
        if objects.find_container(kind):
            keys, items = self._decode_content(node, value)
            if not issubclass(kind, (tuple, frozenset)):
                objects.write_items(value, keys, items)
        self.decode_attributes(node, value)
        return value

    def _decode_content(self, node: Node, container: Any) -> tuple[list[Any] | None, list[Any]]:
        """Reverses `objects.read_items`."""
        kind = type(container)
        keys = self._decode_items(node["keys"], container, objects.label_keys()) if issubclass(kind, dict) else None
        items = self._decode_items(node["items"], container, objects.label_items(keys))
        if not objects.has_plain_keys(kind, keys, items):
            raise ValueError("it has keys with their own __hash__ or __eq__")
        for name in objects.list_attribute_keys(container, keys):
            if not self._catalog.may_assign(container, name):
                raise ValueError(f"it would replace {name!r:.100} of {objects.name_class(kind)}")
        return keys and respell(keys, dict.keys(container)), items

    def _decode_items(self, items: Any, holder: object, labels: Iterable[object]) -> list[Any]:
        if type(items) is list:
            if set(map(type, items)) <= objects.ATOMS:
                return items
            return [self.decode(item, holder, label) for label, item in zip(labels, items)]
        if "value" in items:
            return list(map(NUMBERS[items["value"]], items["content"]))
        unpacked = self._unstack(items) if "tensor" in items else self._decode_records(items)
        if "id" in items and items.get("records") != "tuple":
            self._packs[items["id"]] = unpacked
        return unpacked

    def _decode_records(self, node: Node) -> list[Any]:
        columns = [self._decode_items(column, None, itertools.count()) for column in node["items"]]
        self._count_packed(len(columns[0]))
        rows = zip(*columns)
        if node["records"] == "tuple":
            return list(rows)
        if node["records"] == "list":
            return list(map(list, rows))
        return [dict(zip(node["keys"], row)) for row in rows]

    def _unstack(self, node: Node) -> list[Tensor]:
        stacked = self._decode_tensor(node, None)
        self._count_packed(len(stacked))
        return [row.data for row in stacked.unbind()]  # unlike views, these have their own versions for autograd

    def _count_packed(self, count: int) -> None:
        self._packed += count
        if self._packed > MOST_PACKED:
            raise ValueError(f"it has {self._packed} packed items, but at most {MOST_PACKED} are allowed")

    def _decode_tensor(self, node: Node, original: Any) -> Tensor:
        device = self._catalog.device if node["is_on_device"] else "cpu"
        stored = tensors.arrange(self._read(node["tensor"]), device, node["strides"])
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


def _find_data_class(name: str) -> Any:
    if name not in _DATA_CLASSES:
        raise ValueError(
            f"it has a {name!r:.100} that the module lacks; files hold only data, so create it in __init__"
        )
    return _DATA_CLASSES[name]
