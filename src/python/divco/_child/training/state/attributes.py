"""The attributes in which a step keeps Python values: their paths and their contents."""

import collections
import dataclasses
import enum
import functools
import numbers
import pathlib
import types
from collections.abc import Callable, Collection
from typing import Any

import torch
from torch import nn

from divco._child.training.state import object_graph
from divco._child.training.state.object_graph import ABSENT, ARRAYS, GENERATORS
from divco._child.training.step import is_inside
from divco._core.compiled import unwrap
from divco._state.found import ROOT

_SEQUENCES = (list, tuple, collections.deque)
_CONTAINERS = (dict, set, *_SEQUENCES)
_CODE = (type, types.FunctionType, types.ModuleType)
_PRINTABLE = (numbers.Number, str, bytes, bytearray, range, enum.Enum, pathlib.PurePath, torch.dtype, torch.device)


@dataclasses.dataclass(frozen=True)
class Attribute:
    """A place that holds a value. A container counts as one value.

    Attributes:
        name: Such as step.model.pool, or train.CALLS for a module's variable.
        path: The path that declares it, such as model.pool. None if the step doesn't reach it through attributes.
    """

    name: str
    path: str | None
    read: Callable[[], object] = dataclasses.field(compare=False)

    def covers(self, name: str) -> bool:
        return is_inside(name, self.name)


def find_attribute(module: nn.Module, name: str, holder: object, read: Callable[[], object]) -> Attribute:
    """Returns the attribute that has the value with a path of `walk`. `holder` and `read` are those of a `Change`."""
    root, *keys = name.split(".")
    owner: object = module
    for count, key in enumerate(keys if root == ROOT else [], 1):
        value = read_path(owner, key)
        if value is ABSENT and holder is not owner and holder is not getattr(owner, "__dict__", None):
            break
        if count == len(keys) or issubclass(type(value), _CONTAINERS):
            return create_attribute(module, ".".join(keys[:count]))
        owner = value
    return Attribute(name, None, read)


def create_attribute(module: nn.Module, path: str) -> Attribute:
    return Attribute(f"{ROOT}.{path}", path, functools.partial(read_path, module, path))


def read_path(owner: object, path: str) -> object:
    """Returns the value at a dotted path, or ABSENT. It calls no property."""
    for key in path.split("."):
        own = object_graph.read_attributes(owner)
        owner = unwrap(own[key]) if key in own else getattr(type(owner), key, ABSENT)
    return owner


@dataclasses.dataclass(frozen=True)
class Part:
    """An object inside a value. Two parts are equal if they had the same content, apart from their own parts."""

    content: str
    value: Any = dataclasses.field(compare=False)


Content = dict[tuple[object, ...], Part]
"""The parts of a value, by the keys that lead to them."""


def read_content(value: object, linked: Collection[int]) -> Content:
    """Returns all that a value holds now. Of the objects with the ids in `linked`, only the identity counts."""
    content: Content = {}
    arrays = {}
    entered = set()
    waiting: list[tuple[tuple[object, ...], object]] = [((), value)]
    while waiting:
        keys, part = waiting.pop()
        if id(part) in linked:
            content[keys] = Part(f"object {id(part)}", part)
        elif issubclass(type(part), ARRAYS):
            arrays[keys] = part
        else:
            content[keys] = Part(_describe(part), part)
            if id(part) not in entered:
                entered.add(id(part))
                waiting += [((*keys, key), inner) for key, inner in _list_parts(part).items()]
    return content | {keys: Part(stamp, arrays[keys]) for keys, stamp in object_graph.stamp_each(arrays).items()}


def _describe(value: Any) -> str:
    kind = type(value)
    if issubclass(kind, _PRINTABLE) or object_graph.is_numpy_scalar(value):
        return repr(value)
    if issubclass(kind, (set, frozenset)):
        return repr(sorted(map(repr, value)))
    if issubclass(kind, _SEQUENCES):
        return f"{len(value)} items"
    if issubclass(kind, GENERATORS):
        return repr(object_graph.read_generator(value))
    return value.__name__ if issubclass(kind, (*_CODE, types.BuiltinFunctionType, types.MethodType)) else kind.__name__


def _list_parts(value: Any) -> dict[Any, object]:
    kind = type(value)
    if issubclass(kind, dict):
        return dict(dict.items(value))
    if issubclass(kind, _SEQUENCES):
        return dict(enumerate(value))
    if kind is types.MethodType:
        return {"__self__": value.__self__}
    if kind is functools.partial:
        return {"func": value.func, "args": value.args, "keywords": value.keywords}
    return {} if issubclass(kind, (*_CODE, *_PRINTABLE)) else object_graph.read_attributes(value)
