"""The attributes in which a step keeps Python values: their paths, their contents, and who writes to them."""

import collections
import contextlib
import dataclasses
import enum
import functools
import itertools
import numbers
import operator
import pathlib
import types
from collections.abc import Callable, Collection, Iterator
from typing import Any

import torch
from torch import Tensor, nn

from divco._child.training.state import object_graph
from divco._child.training.state.object_graph import ABSENT, ARRAYS, GENERATORS
from divco._child.training.step import Step, is_inside
from divco._core.compiled import unwrap
from divco._state.found import ROOT

_SEQUENCES = (list, tuple, collections.deque)
_CONTAINERS = (dict, set, *_SEQUENCES)
_CODE = (type, types.FunctionType, types.ModuleType)
_PRINTABLE = (numbers.Number, str, bytes, bytearray, range, enum.Enum, pathlib.PurePath, torch.dtype, torch.device)
_MOST_WATCHED = 64
_LONGEST_WATCHED = 256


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


class WriteWatch:
    """Notes writes to the objects nearest to the step. It's cheap enough for each update, so it also sees rare ones."""

    def __init__(self, step: Step):
        skipped = set(map(id, step.tensors.values()))
        skipped.update(id(vars(weight)) for weight in step.parameters.values())
        tables = vars(nn.Module()).keys() - {"_buffers"}
        for layer in step.module.modules():
            own = vars(layer)
            is_pytorchs = type(layer).__module__.startswith("torch.")
            skipped.update(map(id, [own, *own.values()] if is_pytorchs else map(own.get, tables)))
        kinds = (dict, list, set, collections.deque, *ARRAYS)
        holders = (
            (path, value)
            for path, value in object_graph.walk({ROOT: step.module})
            if is_inside(path, ROOT) and issubclass(type(value), kinds) and id(value) not in skipped
        )
        self._holders = list(itertools.islice(holders, _MOST_WATCHED))

    @contextlib.contextmanager
    def noting(self, written: set[str]) -> Iterator[None]:
        """Adds the paths of what a block changes."""
        before = [_glance(holder) for _, holder in self._holders]
        yield
        for (path, holder), old in zip(self._holders, before):
            new = _glance(holder)
            if type(old) is not dict or type(new) is not dict:
                if old != new:
                    written.add(path)
            elif len(old) != len(new) or not all(map(operator.is_, old.values(), new.values())):
                keys = [key for key in old | new if old.get(key, ABSENT) is not new.get(key, ABSENT)]
                written.update(f"{path}.{object_graph.name_key(key)}" for key in keys)


def _glance(holder: Any) -> object:
    """Returns the items of a short container by their keys, and otherwise a value that most writes change."""
    if isinstance(holder, Tensor):
        return 0 if holder.is_inference() else holder._version
    array: Any = holder
    if issubclass(type(holder), ARRAYS):
        return array.flat[:_LONGEST_WATCHED].tobytes()
    if len(holder) > _LONGEST_WATCHED:
        return len(holder)
    return dict(dict.items(holder) if isinstance(holder, dict) else enumerate(holder))
