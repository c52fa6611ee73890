"""Finds the variables that some inner functions use, and the networks in those."""

import dataclasses
import functools
import inspect
import itertools
import re
import types
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from torch import Tensor, nn
from torch.nn.parallel import DistributedDataParallel
from torch.utils.data import DataLoader, Dataset
from torch.utils.data.dataloader import _BaseDataLoaderIter

from divco._bundle.sources import is_own
from divco._core import split
from divco._core.compiled import unwrap
from divco._state import object_graph, objects

_CLOSED_CLASSES = (type, types.ModuleType, Tensor, DataLoader, Dataset)
"""A network in the data, such as a transform, belongs to the loaders."""

_IMPLICIT_NAMES = ("forward", "backward", "optimizer_step", "__call__", "__getitem__", "__iter__", "__next__")
"""Python, PyTorch or Lightning call these methods, although the user's code doesn't name them."""

OWNER = "self"
"""The name of the object whose method is one of the loop's functions."""


@dataclasses.dataclass
class Variables:
    """All that some functions reach. A name may occur twice, if it has a meaning in several functions.

    Attributes:
        cells: The variables of the enclosing functions.
        networks: Each network in a variable, and the outermost ones inside other objects. An optimizer's weights get
            their names from the first one that has them.
        weights: The weights that are in no network.
    """

    cells: list[tuple[str, types.CellType]]
    networks: list[tuple[str, nn.Module]]
    weights: list[tuple[str, Tensor]]


def find_variables(functions: Iterable[Callable[..., Any]]) -> Variables:
    """Follows containers, objects and the user's other functions. What they hold gets a name such as nets_G."""
    search = _Search(functions)
    reached = search.run()

    layers = [(name, value) for name, value in reached if issubclass(type(value), nn.Module)]
    inner = {id(unwrap(part)) for _, layer in layers for part in layer.children()}
    named = [(name, objects.read_cell(cell)) for name, cell in search.cells.values()]
    networks = [(name, value) for name, value in named if issubclass(type(value), nn.Module)]
    inner.update(id(unwrap(network)) for _, network in networks)
    networks += [(name, layer) for name, layer in layers if id(layer) not in inner]
    networks.sort(key=lambda pair: _rank(*pair))
    networks = _list_children(networks) + networks

    held = {id(tensor) for _, network in networks for tensor in (*network.parameters(), *network.buffers())}
    weights = [(name, value) for name, value in reached if _is_weight(value) and id(value) not in held]
    return Variables(list(search.cells.values()), networks, weights)


def find_validation_loaders(validate: Callable[..., Any], train_step: Callable[..., Any], data: object) -> list[object]:
    """Returns the DataLoaders and Datasets that `validate` uses, with their parts, but without those of the training.

    Args:
        data: The training's DataLoader or Dataset.
    """
    # A method reaches all attributes of its object, so that doesn't show which of them the training reads.
    trained = _find_data(train_step.__func__ if inspect.ismethod(train_step) else train_step)
    return select_own_data(_find_data(validate), [data, *trained])


def select_own_data(validated: Iterable[object], trained: Iterable[object]) -> list[object]:
    """Returns the DataLoaders and Datasets among `validated` with their parts, but without those of `trained`."""
    shared = set(map(id, _list_with_parts(trained)))
    data = [one for one in validated if issubclass(type(one), (DataLoader, Dataset))]
    own = {id(part): part for part in _list_with_parts(data) if id(part) not in shared}
    return list(own.values())


def find_iterators(root: object, start: str = OWNER) -> list[str]:
    """Returns the paths of the iterators that a function uses, and whose position can't be saved.

    Args:
        root: The function, or an object that reaches it.
        start: The name of the function in that object.
    """
    reached = list(object_graph.walk({OWNER: root}))
    iterators = [path for path, value in reached if _hides_position(type(value))]
    if not iterators:
        return []
    data = tuple(f"{path}." for path, value in reached if issubclass(type(value), (DataLoader, Dataset)))
    tables = {id(table) for _, value in reached for table in object_graph.list_tables(value)}
    containers = {path for path, value in reached if issubclass(type(value), objects.CONTAINERS)}
    containers -= {path for path, value in reached if id(value) in tables}
    used = _list_used_names(reached, start)
    return [path for path in iterators if not path.startswith(data) and _name_variable(path, containers) in used]


def _list_used_names(reached: list[tuple[str, Any]], start: str) -> set[str]:
    """Returns the variables and attributes that a function names, and those of the user's functions that it names."""
    functions = [(path.rpartition(".")[2], one) for path, one in reached if type(one) is types.FunctionType]
    waiting = [(key, one) for key, one in functions if object_graph.is_own_file(one.__code__.co_filename)]
    hooks = [key for key, _ in waiting if key.startswith("on_") and "valid" not in key and "test" not in key]
    used = {start, "defaults", "keywords", *_IMPLICIT_NAMES, *hooks}
    while called := [(key, one) for key, one in waiting if key in used or one.__name__ in used]:
        waiting = [pair for pair in waiting if pair not in called]
        for _, function in called:
            code = function.__code__
            used.update(object_graph.list_names(code), code.co_freevars, code.co_varnames[1 : code.co_argcount])
    return used


def _name_variable(path: str, containers: set[str]) -> str:
    """Returns the name of the variable or the attribute that holds an object, perhaps inside containers."""
    holder, _, key = path.rpartition(".")
    return _name_variable(holder, containers) if holder in containers and holder != OWNER else key


def _hides_position(kind: type) -> bool:
    """Any other class with `__next__` may be a file, or start again by itself, or have attributes that are saved."""
    is_pythons = kind.__module__ in ("builtins", "itertools") and hasattr(kind, "__next__")
    return (is_pythons and kind is not itertools.repeat) or issubclass(kind, _BaseDataLoaderIter)


def _find_data(function: Callable[..., Any]) -> list[object]:
    return [value for _, value in _Search([function]).run() if issubclass(type(value), (DataLoader, Dataset))]


def _list_with_parts(values: Iterable[Any]) -> Iterator[object]:
    for value in values:
        yield from objects.list_loader_parts(value) if issubclass(type(value), DataLoader) else [value]


class _Search:
    """A walk that enters no class, no module and no data, and that notes the variables in `cells` by their ids."""

    def __init__(self, functions: Iterable[Callable[..., Any]]):
        self.cells: dict[int, tuple[str, types.CellType]] = {}
        self._functions = list(functions)
        codes = [getattr(inspect.unwrap(function), "__code__", None) for function in self._functions]
        files = {code.co_filename for code in codes if code}  # the script may be installed like a library
        self._is_own = functools.cache(lambda file: file in files or is_own(file))

    def run(self) -> list[tuple[str, Any]]:
        """Returns each object with a name that can be an attribute of the loop."""
        reached = object_graph.walk({OWNER: self._functions}, is_complete=True, enter=self._list_parts)
        return [(_name_attribute(path), value) for path, value in reached]

    def _list_parts(self, name: str, value: Any) -> list[tuple[str, Any]]:
        kind = type(value)
        if value is self._functions:
            return [(name, function) for function in value]
        if kind is types.FunctionType:
            return [(name, vars(value).get("__wrapped__")), *self._list_used(value)]
        if kind is types.MethodType:
            if name == OWNER:
                self.cells.setdefault(id(value.__self__), (name, types.CellType(value.__self__)))
            return [(name, value.__self__), (name, value.__func__)]
        if kind is functools.partial:
            return [(name, value.func), *_name_arguments(name, value), *value.keywords.items()]
        return [] if issubclass(kind, _CLOSED_CLASSES) else object_graph.list_parts(name, value)

    def _list_used(self, function: types.FunctionType) -> list[tuple[str, Any]]:
        """Notes the cells of one of the user's functions. Returns their values, its defaults, and its globals."""
        code = function.__code__
        if not self._is_own(code.co_filename):
            return []
        used = []
        for name, cell in zip(code.co_freevars, function.__closure__ or ()):
            if not name.startswith("__"):
                self.cells.setdefault(id(cell), (name, cell))
                used.append((name, objects.read_cell(cell)))
        used += zip(reversed(code.co_varnames[: code.co_argcount]), reversed(function.__defaults__ or ()))
        used += (function.__kwdefaults__ or {}).items()
        return used + [(name, function.__globals__.get(name)) for name in object_graph.list_names(code)]


def _name_arguments(name: str, partial: functools.partial[Any]) -> list[tuple[str, Any]]:
    """Returns the positional arguments under the names of the function's parameters."""
    try:
        return list(inspect.signature(partial.func).bind_partial(*partial.args).arguments.items())
    except (TypeError, ValueError):  # a function in C may have no signature
        return [(name, partial.args)]


def _name_attribute(path: str) -> str:
    """The attributes of a trainer whose method is the loop keep their own names."""
    word = re.sub(r"\W", "_", path.removeprefix(f"{OWNER}."))
    return word if word.isidentifier() else f"{OWNER}_{word}"


def _list_children(networks: list[tuple[str, nn.Module]]) -> list[tuple[str, nn.Module]]:
    """Returns the networks in a module whose method is the loop. They keep their names, as in any other trainer."""
    children = [pair for name, network in networks if name == OWNER for pair in network.named_children()]
    return sorted(children, key=lambda pair: _rank(*pair))


def _rank(name: str, network: nn.Module) -> tuple[bool, int, str]:
    """Puts a network before its parts, and before its wrapper."""
    return isinstance(unwrap(network), DistributedDataParallel), -len(list(unwrap(network).modules())), name


def _is_weight(value: Any) -> bool:
    kind = type(value)
    if not issubclass(kind, Tensor) or split.is_flat(value):
        return False
    return issubclass(kind, nn.Parameter) or (value.is_leaf and value.requires_grad)
