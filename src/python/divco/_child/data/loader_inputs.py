"""Refuses data that read what the training changes. A resumed epoch would find the later values from its start.

A stream often reaches the whole training, for example through a method as its `collate_fn`. So the walk only enters
those attributes and variables whose names the stream's code has.
"""

import collections
import dis
import functools
import inspect
import itertools
import math
import types
from collections.abc import Container, Iterator, Sequence
from typing import Any

import numpy
from torch import Tensor, nn
from torch.utils.data import BatchSampler, DataLoader

from divco._child.data.source import Source
from divco._core.errors import StepError
from divco._core.fixed_data import SET_EPOCH_ADVICE
from divco._state import object_graph, objects
from divco._state.object_graph import Parts, Snapshot

_CALLED = frozenset({"__call__", "__getitem__", "__iter__", "__len__", "__next__"})
_READ_WHOLE = (list, tuple, set, collections.deque, bytearray, types.CellType, functools.partial)
_ENTERED_ITEMS = 100
_MOST_COMPARED_VALUES = 1 << 20


class LoaderInputs:
    """The values that the data read, and that the step reaches too. Create it before anything reads the data.

    Args:
        unshared: The ids of the objects that only the data reach, and that may change.
    """

    def __init__(self, source: Source, unshared: Container[int]):
        self._reader, roots, besides = _choose_roots(source)
        self._read = functools.partial(_ReadValues, roots, besides, unshared)
        self._own: list[str] = []
        self._first: _ReadValues | None = None

    def begin(self) -> None:
        """Notes the values with which `check` compares."""
        self._first = self._read()

    def learn_own_changes(self) -> None:
        """Leaves out what the data have changed by themselves since `begin`, such as a counter."""
        self._own += self._first.list_changed() if self._first else []

    def check(self) -> None:
        """Raises StepError if a value has changed since `begin`."""
        for path in self._first.list_changed() if self._first else ():
            if not any(f"{path}.".startswith(f"{own}.") for own in self._own):
                raise StepError(
                    f"train: {self._reader} reads {path}, which the training changes. After a failure, divco runs "
                    "it again from the start of the epoch, and it would then read other values. Create or choose such "
                    f"examples in your step, or give {self._reader} a copy; {SET_EPOCH_ADVICE}"
                )


def _choose_roots(source: Source) -> tuple[str, dict[str, object], list[object]]:
    """Returns the name of the reader, what it runs, and the objects in that to leave out.

    A Dataset without DataLoader workers may follow the training, because nothing reads its examples again.
    """
    loader = source.loader
    if type(loader) is not DataLoader and not source.is_indexed:
        return source.name, {source.name: loader}, []
    roots = {source.name: loader.dataset, "collate_fn": loader.collate_fn, "worker_init_fn": loader.worker_init_fn}
    if not source.is_indexed:
        return source.name, roots, []
    sampler = source.sampler.sampler if type(source.sampler) is BatchSampler else source.sampler
    name = type(sampler).__name__
    if loader.num_workers:
        return f"{source.name} or {name}", roots | {name: sampler}, []
    return name, {name: sampler}, objects.list_iterables(loader.dataset)


class _ReadValues:
    """A snapshot of all that some roots reach through the names in their code.

    `_tables` has the id of each table of attributes, with those that `set_epoch` names. The step may call that too.
    `_globals` has the id of each table of global variables, with those that the code reads.
    """

    def __init__(self, roots: dict[str, object], besides: Sequence[object], unshared: Container[int]):
        self._unshared = unshared
        self._besides = set(map(id, besides))
        self._names = set(_CALLED)
        self._method_owners: set[int] = set()
        self._tables: dict[int, tuple[str, ...]] = {}
        self._globals: dict[int, set[str]] = collections.defaultdict(set)

        # Each new name may lead to more code.
        count = 0
        while count < len(self._names):
            count = len(self._names)
            list(object_graph.walk(roots, enter=self._enter))
        self._snapshot = Snapshot(roots, enter=self._enter, copies_arrays=False)
        self._paths = {id(value): path for path, value in self._snapshot.reached}

    def list_changed(self) -> list[str]:
        paths = []
        for change in self._snapshot.list_changes():
            if id(change.holder) in self._unshared:
                continue
            if self._is_read_whole(change.holder):
                paths.append(self._paths[id(change.holder)])
            elif self._is_named(change.holder, change.key):
                paths.append(change.name)
        return paths + [path for path, _ in self._snapshot.list_irreversible()]

    def _is_read_whole(self, holder: Any) -> bool:
        """A dictionary is like an object if the code names one of its keys."""
        if not issubclass(type(holder), dict):
            return issubclass(type(holder), _READ_WHOLE)
        keys = itertools.islice(dict.keys(holder), _ENTERED_ITEMS)
        return id(holder) not in self._tables and self._names.isdisjoint(keys)

    def _is_named(self, holder: object, key: object) -> bool:
        names = self._globals.get(id(holder), self._names)
        return key in names and key not in self._tables.get(id(holder), ())

    def _enter(self, path: str, value: Any) -> Parts:
        kind = type(value)
        self._learn(value)
        if kind is types.MethodType:
            self._method_owners.add(id(value.__self__))
            return [(type(value.__self__).__name__, value.__self__), (path, value.__func__)]
        if issubclass(kind, nn.Module) and self._is_called_whole(value):
            return [(f"{path}.{name}", weight) for name, weight in value.named_parameters()]

        parts = object_graph.list_parts(path, value)
        if kind is types.FunctionType:
            unread = set(object_graph.list_names(value.__code__)) - self._globals[id(value.__globals__)]
            paths = {f"{value.__module__}.{name}" for name in unread}
            parts = [(name, part) for name, part in parts if name not in paths]
        elif self._is_read_whole(value):
            parts = parts[:_ENTERED_ITEMS]
        else:
            parts = [
                (name, part)
                for name, part in parts
                if name == path or id(part) in self._tables or self._is_named(value, name.rpartition(".")[2])
            ]
            parts += _list_passed_on(path, value)
        return [(name, _thin_out(part)) for name, part in parts if self._is_watched(part)]

    def _is_watched(self, part: object) -> bool:
        is_own_array = issubclass(type(part), object_graph.ARRAYS) and id(part) in self._unshared
        return id(part) not in self._besides and not is_own_array

    def _learn(self, value: Any) -> None:
        """Notes an object's tables, and the names in its code."""
        kind: type = type(value)
        set_epoch = objects.find_member(kind, "set_epoch")
        for table in object_graph.list_tables(value):
            self._tables[id(table)] = set_epoch.__code__.co_names if inspect.isfunction(set_epoch) else ()
        if issubclass(kind, nn.Module):
            self._tables[id(value._parameters)] = ()
        if kind is types.FunctionType and object_graph.is_own_file(value.__code__.co_filename):
            for operation, name in _list_operations(value.__code__):
                names = self._globals[id(value.__globals__)] if operation == "LOAD_GLOBAL" else self._names
                names.add(name)
        if kind is types.ModuleType:
            self._globals[id(vars(value))] |= self._names

        # A library's property, such as Lightning's current_epoch, stands for the attributes that it reads.
        for name in self._names.intersection(dir(kind)) if object_graph.has_attributes(value) else ():
            member = objects.find_member(kind, name)
            if type(member) is property and inspect.isfunction(member.fget):
                self._names.update(object_graph.list_names(member.fget.__code__))

    def _is_called_whole(self, network: nn.Module) -> bool:
        """The code calls a network as a whole, unless it names one of its attributes, or has one of its methods."""
        members = {*vars(network), *network._modules, *network._parameters, *network._buffers}
        members.update(set(dir(type(network))) - set(dir(nn.Module)))
        return id(network) not in self._method_owners and self._names.isdisjoint(members - _CALLED)


def _list_passed_on(path: str, value: Any) -> Iterator[tuple[str, object]]:
    """Yields the sources and the functions of a library's stream or transform, without its position and choices."""
    kind = type(value)
    if issubclass(kind, (type, dict, nn.Module)) or not object_graph.has_attributes(value):
        return
    if any(map(_runs_in_library, kind.__mro__)):
        for name, member in objects.read_attributes(value).items():
            is_source = hasattr(kind, "__iter__") and "state" not in name
            if is_source or callable(member) or isinstance(member, (list, tuple)):
                yield f"{path}.{name}", member


def _runs_in_library(kind: type) -> bool:
    has_code = bool({"__iter__", "__call__"} & vars(kind).keys()) and not inspect.isabstract(kind)
    return has_code and not object_graph.is_own_class(kind)


def _list_operations(code: types.CodeType) -> Iterator[tuple[str, str]]:
    """Yields each instruction of a function that has a name or a string, which may be the key of a dictionary."""
    for instruction in dis.get_instructions(code):
        argument = instruction.argval
        if isinstance(argument, types.CodeType):
            yield from _list_operations(argument)
        elif instruction.opcode in (*dis.hasname, *dis.hasconst) and isinstance(argument, str) and argument:
            yield instruction.opname, argument


def _thin_out(part: Any) -> Any:
    """Returns a view of evenly spaced values in place of a large tensor or array."""
    is_dense = type(part) is numpy.ndarray or (type(part) is Tensor and object_graph.find_view(part))
    if not is_dense:
        return part
    stride = math.prod(part.shape) // _MOST_COMPARED_VALUES
    return part.reshape(-1)[::stride] if stride > 1 else part
