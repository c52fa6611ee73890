"""Refuses a stream that reads what the training changes. Its batches come from a copy, which would stay behind.

A stream often reaches the whole training, for example through a method as its `collate_fn`. So only those attributes
and variables count whose names its code has.
"""

import collections
import contextlib
import functools
import inspect
import itertools
import sys
import types
from collections.abc import Iterable, Iterator
from typing import Any

import numpy
from torch import Tensor, nn

from divco._core.errors import StepError
from divco._core.fixed_data import SET_EPOCH_ADVICE
from divco._state import object_graph, objects

_PLAIN = (bool, int, float, str, bytes, type(None))
_CALLED = frozenset({"__call__", "__getitem__", "__iter__", "__len__", "__next__"})
_PROGRESS = ("trainer", "current_epoch", "global_step")
"""Lightning computes these properties, so no attribute has their values."""

_SAMPLED_ITEMS = 100
_SAMPLED_VALUES = 1024
_MOST_VALUES = 20_000


class StreamInputs:
    """The values that a DataLoader reads. Create it before the first example is read."""

    def __init__(self, loader: Any):
        self._loader = loader
        self._unread = _Reach(loader).stamps
        self._own: set[str] = set()
        self._first: dict[str, object] | None = None

    def learn_own_changes(self) -> None:
        """Leaves out what the stream has changed by itself so far, such as a global cache."""
        self._own = set(_list_changed(self._unread, _Reach(self._loader).stamps))

    def check(self) -> None:
        """Raises StepError if a value has changed since the first call."""
        stamps = _Reach(self._loader).stamps
        if self._first is None:
            self._first = stamps
        for path in _list_changed(self._first, stamps):
            if not any(f"{path}.".startswith(f"{own}.") for own in self._own):
                raise StepError(
                    f"train: {type(self._loader.dataset).__name__} reads {path}, which the training changes. divco "
                    "reads a stream ahead, and again after a failure, so it can't follow the training. Create such "
                    f"examples in your step, or give the stream a copy; {SET_EPOCH_ADVICE}"
                )


class _Reach:
    """One search through all that a loader reads.

    Attributes:
        stamps: For the path of each value, something that changes with its content. Large ones are sampled.
    """

    def __init__(self, loader: Any):
        self.stamps: dict[str, object] = {}
        self._names = set(_CALLED)
        self._seen: dict[int, object] = {}
        self._unnamed: list[tuple[str, dict[str, object]]] = []
        roots = {type(loader.dataset).__name__: loader.dataset}
        roots |= {"collate_fn": loader.collate_fn, "worker_init_fn": loader.worker_init_fn}
        waiting = collections.deque(roots.items())
        while waiting and len(self.stamps) < _MOST_VALUES:
            waiting.extend(self._visit(*waiting.popleft()))
            if not waiting:
                waiting.extend(self._take_named())

    def _take_named(self) -> Iterator[tuple[str, object]]:
        for path, members in self._unnamed:
            for name in sorted(members.keys() & self._names):
                yield f"{path}.{name}", members.pop(name)

    def _visit(self, path: str, value: Any) -> Iterable[tuple[str, object]]:
        """Notes a value's stamp, and returns those of its parts that need no name."""
        kind = type(value)
        if issubclass(kind, _PLAIN) or issubclass(kind, numpy.generic):
            self.stamps.setdefault(path, repr(value))
            return []
        if id(value) in self._seen:
            return []
        self._seen[id(value)] = value

        if issubclass(kind, object_graph.ARRAYS):
            with contextlib.suppress(RuntimeError, TypeError):  # it may be sparse, or split between the shards
                self.stamps[path] = _sample(value)
            return []
        if issubclass(kind, dict) and not self._names.isdisjoint(itertools.islice(dict.keys(value), _SAMPLED_ITEMS)):
            self._unnamed.append((path, dict(itertools.islice(dict.items(value), _SAMPLED_ITEMS))))
            return []
        if issubclass(kind, (dict, list, tuple, set, collections.deque)):
            self.stamps[path] = len(value)
            return [(f"{path}.{key}", item) for key, item in _sample_items(value)]
        if kind is types.FunctionType:
            return self._visit_function(value)
        if kind is types.MethodType:
            return [("self", value.__self__), (path, value.__func__)]
        if kind is functools.partial:
            return [(path, value.func), (f"{path}.args", value.args), (f"{path}.keywords", value.keywords)]
        if kind in (property, staticmethod, classmethod):
            return [(path, value.fget if kind is property else value.__func__)]
        if kind is types.ModuleType or issubclass(kind, type):
            if _is_own(value):
                self._unnamed.append((value.__name__, dict(vars(value))))
            return [] if kind is types.ModuleType else [(path, base) for base in value.__bases__]
        return [(path, kind), *self._visit_instance(path, value)]

    def _visit_function(self, function: types.FunctionType) -> Iterator[tuple[str, object]]:
        code = function.__code__
        for name, cell in zip(code.co_freevars, function.__closure__ or ()):
            with contextlib.suppress(ValueError):  # the variable has no value yet
                yield name, cell.cell_contents
        if object_graph.is_own_file(code.co_filename):
            names = _list_names(code)
            self._names |= names
            yield from ((name, function.__globals__[name]) for name in sorted(names & function.__globals__.keys()))
            yield f"{function.__name__}.defaults", function.__defaults__

    def _visit_instance(self, path: str, value: Any) -> Iterator[tuple[str, object]]:
        kind = type(value)
        members = objects.read_attributes(value)
        if inspect.isfunction(set_epoch := getattr(kind, "set_epoch", None)):  # the step may call that too
            members = {name: member for name, member in members.items() if name not in set_epoch.__code__.co_names}
        for name in _PROGRESS:
            if isinstance(getattr(kind, name, None), property):
                with contextlib.suppress(RuntimeError):  # it has no Trainer
                    members[name] = getattr(value, name)

        if issubclass(kind, nn.Module):
            # The code calls a network as a whole, unless it names one of its parts or methods.
            methods = [name for base in kind.__mro__ if _is_own(base) for name in vars(base)]
            if path != "self" and self._names.isdisjoint({*members, *methods} - _CALLED):
                yield from ((f"{path}.{name}", weight) for name, weight in value.named_parameters())
        elif any(map(_runs_in_library, kind.__mro__)):
            # A library's stream or transform passes its parts on, but notes its own position and choices.
            for name, member in members.items():
                is_part = callable(member) or isinstance(member, (list, tuple))
                is_source = hasattr(kind, "__iter__") and not isinstance(member, _PLAIN) and "state" not in name
                if is_source or (callable(value) and is_part):
                    yield f"{path}.{name}", member
        self._unnamed.append((kind.__name__ if path == "self" else path, members))


def _is_own(owner: type | types.ModuleType) -> bool:
    """A class of a script or a notebook has no module with a file, but its methods have one."""
    module = sys.modules.get(owner.__module__) if isinstance(owner, type) else owner
    files = [member.__code__.co_filename for member in vars(owner).values() if type(member) is types.FunctionType]
    methods = files if isinstance(owner, type) else []
    return any(map(object_graph.is_own_file, [getattr(module, "__file__", None), *methods]))


def _runs_in_library(kind: type) -> bool:
    has_code = bool({"__iter__", "__call__"} & vars(kind).keys()) and not inspect.isabstract(kind)
    return has_code and not _is_own(kind)


def _list_names(code: types.CodeType) -> set[str]:
    """Returns the attributes, the globals and the keys in a function."""
    names = {*code.co_names, *(constant for constant in code.co_consts if isinstance(constant, str))}
    return names.union(*(_list_names(inner) for inner in code.co_consts if isinstance(inner, types.CodeType)))


def _sample_items(container: Any) -> Iterable[tuple[object, object]]:
    if isinstance(container, dict):
        items = itertools.islice(dict.items(container), _SAMPLED_ITEMS)
        return [(object_graph.name_key(key), item) for key, item in items]
    if isinstance(container, set):
        return []
    places = range(0, len(container), 1 + len(container) // _SAMPLED_ITEMS)
    return [(place, container[place]) for place in places]


def _sample(array: Any) -> int:
    if isinstance(array, Tensor):
        values = array.detach().reshape(-1)[:: 1 + array.numel() // _SAMPLED_VALUES]
    else:
        values = array.flat[:: 1 + array.size // _SAMPLED_VALUES]
    return hash((tuple(array.shape), repr(values.tolist())))


def _list_changed(old: dict[str, object], new: dict[str, object]) -> list[str]:
    return [path for path, stamp in old.items() if new.get(path, stamp) != stamp]
