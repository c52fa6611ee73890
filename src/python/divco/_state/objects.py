"""Reads and writes the content of Python objects, without calling their code."""

import argparse
import collections
import contextlib
import enum
import functools
import itertools
import logging
import pathlib
import random
import re
import sys
import types
import weakref
from collections.abc import Collection, Iterable
from typing import Any

import numpy
import torch
from torch.utils.data import DataLoader, Dataset, IterableDataset, Sampler

from divco._core import split
from divco._core.compiled import strip_key

ATOMS = frozenset({type(None), bool, int, float, str})
GENERATORS = (random.Random, torch.Generator, numpy.random.Generator, numpy.random.RandomState)
CONTAINERS = (collections.OrderedDict, dict, list, collections.deque, set, frozenset, tuple, bytearray)
CODE = (type, types.FunctionType, types.BuiltinFunctionType, types.MethodType, functools.partial, numpy.ufunc)
CONSTANTS = (
    *CODE,
    DataLoader,
    Dataset,
    enum.Enum,
    logging.Logger,
    numpy.dtype,
    pathlib.PurePath,
    re.Pattern,
    slice,
    torch.layout,
    torch.memory_format,
    types.MappingProxyType,
    types.ModuleType,
    weakref.ref,
)
"""A state may refer to such an object, but doesn't hold its content."""

DATA_CLASSES = frozenset(
    {*CONTAINERS, argparse.Namespace, collections.Counter, collections.defaultdict, torch.Size, types.SimpleNamespace}
)
"""The only containers that a file can create. Their subclasses don't count."""

FACTORIES = (dict, float, int, list, set)
"""The functions that a file can give to a defaultdict."""

CELLS = "_divco_cells"
"""The attribute in which a `divco.Loop` has the variables of its functions. They count as its own attributes."""

LOADERS = "_divco_loaders"
"""The attribute with the `list_data_parts` of a step's training data. The feed has their state."""

VALIDATION_LOADERS = "_divco_validation_loaders"
"""The attribute with the loaders, samplers and Datasets that only its validation uses. They are no state either."""

_PLAIN_BASES = (object, types.SimpleNamespace, collections.defaultdict, torch.Size, *CONTAINERS)
_HEAP_TYPE = 1 << 9
_DESCRIBED_ITEMS = 64


def is_standard(module: object) -> bool:
    """Returns True if this is the name of a module of Python, NumPy or PyTorch."""
    package = str(module).partition(".")[0]
    return package in sys.stdlib_module_names or package in ("numpy", "torch")


def name_class(kind: type) -> str:
    """The user's module has no part in the name, because a script has another name when it's imported."""
    kind = split.find_own_class(kind)
    has_module = is_standard(kind.__module__) and kind.__module__ != "builtins"
    return f"{kind.__module__}.{kind.__qualname__}" if has_module else kind.__qualname__


@functools.cache
def is_plain(kind: type) -> bool:
    """Returns True if instances consist of items and attributes, and no destructor would act on these."""
    for base in kind.__mro__:
        if not base.__flags__ & _HEAP_TYPE or isinstance(vars(base).get("__new__"), types.BuiltinFunctionType):
            return base in _PLAIN_BASES and find_member(kind, "__del__") is None
    return False


def find_member(kind: type, name: str) -> Any:
    """Returns what a class or its bases define under a name. None if they don't."""
    return next((vars(owner)[name] for owner in kind.__mro__ if name in vars(owner)), None)


def find_registry(value: object, name: str) -> dict[str, Any] | None:
    """Returns the dictionary in which a module has registered a name. None if it hasn't."""
    if not issubclass(type(value), torch.nn.Module):
        return None
    registries = map(_get_dictionary(value).get, ("_parameters", "_buffers", "_modules"))
    return next((one for one in registries if isinstance(one, dict) and name in one), None)


def find_cells(value: object) -> dict[str, types.CellType]:
    """Returns the variables of a `divco.Loop` by their names. Empty for any other object."""
    return _get_dictionary(value).get(CELLS, {}) if issubclass(type(value), torch.nn.Module) else {}


def list_data(module: torch.nn.Module) -> list[object]:
    """Returns the objects in `LOADERS` and in `VALIDATION_LOADERS`. Empty for a module that's no loop."""
    own = _get_dictionary(module)
    return [*own.get(LOADERS, ()), *own.get(VALIDATION_LOADERS, ())]


def list_data_parts(data: object) -> list[object]:
    """Returns what changes as the training iterates over some data: all their iterables but for plain Datasets."""
    parts = list_iterables(data)
    samplers = [part.batch_sampler for part in parts if type(part) is DataLoader]  # of any class
    parts = [part for part in parts + samplers if has_set_epoch(part) or not has_indexes(part)]
    parts = [part for part in parts if part is not None and not isinstance(part, torch.nn.Module)]

    # A loader of Accelerate registers there while it runs. All such objects share their attributes.
    shared = [_get_dictionary(part).get("gradient_state") for part in parts]
    return parts + [one for state in shared if state is not None for one in (state, _get_dictionary(state))]


def list_iterables(data: object) -> list[Any]:
    """Returns a loader, a sampler or a Dataset, and all others within it."""
    parts = {id(data): data}
    waiting = [data]
    for wrapper in waiting:
        new = {id(part): part for part in list_wrapped(wrapper) if id(part) not in parts}
        parts.update(new)
        waiting.extend(new.values())
    return waiting


def list_wrapped(wrapper: object) -> list[Any]:
    """Returns the loaders, samplers and Datasets in an object's attributes."""
    wrapped = []
    for name, value in _get_dictionary(wrapper).items():
        if _is_data_part(value):
            wrapped.append(value)
        elif isinstance(value, (dict, list, tuple)):
            members = value.values() if isinstance(value, dict) else value

            # Other lists may have millions of entries.
            if name == "datasets" or _is_data_part(next(iter(members), None)):
                wrapped += filter(_is_data_part, members)
    return wrapped


def has_indexes(data: object) -> bool:
    """Returns True for what a DataLoader would take as a Dataset with indexes, such as a list or a tensor."""
    kind = type(data)
    gives_items = hasattr(kind, "__getitem__") or hasattr(kind, "__getitems__")
    return gives_items and hasattr(kind, "__len__") and not isinstance(data, (DataLoader, IterableDataset, Sampler))


def has_set_epoch(value: object) -> bool:
    return callable(getattr(type(value), "set_epoch", None))


def _is_data_part(value: object) -> bool:
    kind = type(value)
    if issubclass(kind, (DataLoader, Dataset, Sampler)):
        return True
    if not hasattr(kind, "__getitem__") and not hasattr(kind, "__iter__"):
        return False
    return has_set_epoch(value) or any(issubclass(type(one), DataLoader) for one in _get_dictionary(value).values())


def list_loader_parts(loader: DataLoader[Any]) -> list[object]:
    """Returns a loader with its samplers, its Dataset and its generator."""
    parts = [loader, loader.sampler, loader.batch_sampler, loader.dataset, loader.generator]
    return [part for part in parts if part is not None]


def read_cell(cell: types.CellType, default: object = None) -> Any:
    """Returns `default` for a variable without a value, such as a log that only rank 0 opens."""
    try:
        return cell.cell_contents
    except ValueError:
        return default


def read_variables(value: object) -> dict[str, Any]:
    """Returns the values of `find_cells`, without those variables that have none."""
    values = {name: read_cell(cell, cell) for name, cell in find_cells(value).items()}
    return {name: one for name, one in values.items() if type(one) is not types.CellType}


def read_generator(generator: Any) -> object:
    """Returns a copy of the state of one of the `GENERATORS`."""
    if isinstance(generator, torch.Generator):
        return generator.get_state().tolist()
    if isinstance(generator, random.Random):
        return generator.getstate()
    if isinstance(generator, numpy.random.RandomState):
        return generator.get_state(legacy=False)
    return generator.bit_generator.state


def write_generator(generator: Any, state: Any) -> None:
    if isinstance(generator, torch.Generator):
        generator.set_state(torch.frombuffer(bytearray(state), dtype=torch.uint8))
    elif isinstance(generator, random.Random):
        generator.setstate(state)
    elif isinstance(generator, numpy.random.RandomState):
        generator.set_state(state)
    else:
        generator.bit_generator.state = state


@functools.cache
def find_container(kind: type) -> Any:
    """Returns the base whose methods read and write the items, even those of a frozen dictionary. None without one."""
    return next((base for base in CONTAINERS if issubclass(kind, base)), None)


def read_items(value: Any) -> tuple[list[Any] | None, list[Any]]:
    """Returns the keys and the items of a container. The keys are None unless it's a dictionary."""
    kind: type = type(value)
    base = find_container(kind)
    if isinstance(value, dict):
        return list(base.keys(value)), list(base.values(value))
    if isinstance(value, (set, frozenset)):
        return None, sorted(value, key=describe_content)
    return None, list(base.__iter__(value))


def describe_content(value: Any, depth: int = 4) -> str:
    """Returns a text without addresses, by which the members of a set get the same order in all processes."""
    kind: type = type(value)
    base = find_container(kind)
    if kind in ATOMS or kind is bytes or issubclass(kind, (enum.Enum, pathlib.PurePath)):
        return repr(value)
    if issubclass(kind, CODE):
        return str(getattr(value, "__qualname__", kind.__name__))
    if issubclass(kind, (torch.Tensor, numpy.ndarray)):
        with contextlib.suppress(RuntimeError, TypeError, ValueError):  # it may have no values
            return repr(value.reshape(-1)[:_DESCRIBED_ITEMS].tolist())
    if depth == 0:
        return kind.__qualname__
    describe = functools.partial(describe_content, depth=depth - 1)
    items = (dict.items(value) if issubclass(kind, dict) else base.__iter__(value)) if base else ()
    if base in (set, frozenset):
        texts = sorted(map(describe, items))
    else:
        texts = list(map(describe, itertools.islice(items, _DESCRIBED_ITEMS)))
    if kind is tuple:
        return f"({', '.join(texts)}{',' * (len(texts) == 1)})"
    texts += [f"{name}={describe(part)}" for name, part in read_attributes(value).items()]
    return f"{kind.__qualname__}({', '.join(texts)})"


def write_items(value: Any, keys: list[Any] | None, items: list[Any]) -> None:
    kind: type = type(value)
    base = find_container(kind)
    base.clear(value)
    if keys is not None:
        for key, item in zip(keys, items, strict=True):
            base.__setitem__(value, key, item)
    elif base is set:
        set.update(value, items)
    else:
        base.extend(value, items)


def label_items(keys: list[Any] | None) -> Iterable[object]:
    """Returns a name for each item that's the same in all processes."""
    if keys is None:
        return itertools.count()
    return (strip_key(key) if type(key) in ATOMS else at for at, key in enumerate(keys))


def label_keys() -> Iterable[str]:
    """Like `label_items`, for the keys of a dictionary."""
    return (f"keys.{at}" for at in itertools.count())


def read_attributes(value: object, hidden: Collection[str] = ()) -> dict[str, Any]:
    kind: type = type(value)
    found = dict(_get_dictionary(value))
    for name, slot in list_slots(kind).items():
        with contextlib.suppress(AttributeError):
            found[name] = slot.__get__(value)
    return {name: part for name, part in found.items() if name not in hidden}


def write_attributes(value: object, attributes: dict[str, Any], hidden: Collection[str]) -> None:
    """Replaces all attributes but the hidden ones."""
    kind: type = type(value)
    slots = list_slots(kind)
    dictionary = _get_dictionary(value)
    for name in read_attributes(value, hidden):
        if name in slots:
            slots[name].__delete__(value)
        else:
            del dictionary[name]
    for name, part in attributes.items():
        if name in slots:
            slots[name].__set__(value, part)
        elif name not in hidden:
            dictionary[name] = part


def _get_dictionary(value: object) -> dict[str, Any]:
    dictionary = object.__getattribute__(value, "__dict__") if type(value).__dictoffset__ else {}
    return {} if dictionary is value else dictionary  # some configs are their own __dict__


@functools.cache
def list_slots(kind: type) -> dict[str, types.MemberDescriptorType]:
    owners = [owner for owner in kind.__mro__ if "__slots__" in vars(owner) or owner is collections.defaultdict]
    members = [member for owner in owners for member in vars(owner).items()]
    return {name: member for name, member in members if type(member) is types.MemberDescriptorType}
