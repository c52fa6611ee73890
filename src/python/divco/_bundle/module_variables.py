"""Finds variables of imported modules whose values a worker doesn't get, because it imports each file anew."""

from __future__ import annotations

import argparse
import contextvars
import dataclasses
import enum
import functools
import hashlib
import importlib
import pathlib
import pkgutil
import re
import sys
import types
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

import numpy
import torch

from divco._bundle import stored_names
from divco._bundle.caller_changes import CallerChanges
from divco._bundle.library_variables import CALL, is_library
from divco._bundle.sources import is_own

_ATOMS = (type(None), bool, int, float, complex, enum.Enum, pathlib.PurePath, torch.dtype, torch.device)
_MOST_VALUES = 2000
_HASHED = "sha256:"
_ABSENT = "missing"
_SENT = (type(None), bool, int, float)


def pack_variables(modules: Collection[str], names: Collection[str], changes: CallerChanges) -> dict[str, Any]:
    """Returns what `Comparison` needs of the caller's process, as JSON.

    Args:
        modules: The own modules of the bundle. Only those that are imported count.
        names: Those of the variables that count.
    """
    values: dict[str, str] = {}
    touched: dict[str, list[str]] = {}
    for module in sorted(modules):
        for path, holder, value in _list_variables(module, names):
            described = _describe(path, value)
            is_whole = id(holder) in changes.objects or id(value) in changes.objects
            own = [one for one in described if is_whole or changes.names & _split(one.removeprefix(module))]
            touched.setdefault(module, []).extend(own)
            values |= {one: text for one, text in described.items() if one in own or not _is_computed(text)}
    libraries = [
        [*place, value if type(value) in _SENT else _describe_whole(value)]
        for place, value in sorted(changes.assigned.items())
    ]
    reached = [[*place, _describe_whole(value, is_deep=True)] for place, value in sorted(changes.reached.items())]
    return {"names": sorted(names), "values": values, "touched": touched, "libraries": libraries, "reached": reached}


class Comparison:
    """Compares a worker's modules with the result of `pack_variables`.

    Attributes:
        refusals: The differences that the caller has made.
        warnings: Those that the modules may have made themselves, for example with a time.
    """

    def __init__(self, packed: Mapping[str, Any], modules: Iterable[str]):
        self._packed = packed
        self._waiting = set(modules)
        self._touched: Mapping[str, list[str]] = packed.get("touched", {})
        self._refused: list[str] = []
        self._others: list[str] = []
        self._unequal: list[list[str]] = []

    @property
    def refusals(self) -> list[str]:
        return _explain(self._refused, "Change it inside main, or write it into its file")

    @property
    def warnings(self) -> list[str]:
        return _explain(self._others, "To train with your value, make it an argument of main")

    def align_libraries(self) -> None:
        """Gives libraries the numbers and flags that the caller has assigned, and compares its other values."""
        for module, path, value in self._packed.get("libraries", ()):
            *owners, key = path.split(".")
            holder = functools.reduce(getattr, owners, importlib.import_module(module))
            if type(value) in _SENT:
                setattr(holder, key, value)
            elif (here := _describe_whole(getattr(holder, key)) if hasattr(holder, key) else _ABSENT) != value:
                self._refused.append(_describe_change(f"{module}.{path}", value, here))
        self._unequal = [one for one in self._packed.get("reached", ()) if _describe_library(*one[:2]) != one[2]]

    def compare_libraries(self) -> list[str]:
        """Returns refusals. Call it after the setup, which may have made the same changes as the caller."""
        changes = [
            _describe_change(f"{module}.{path}", value, str(here))
            for module, path, value in self._unequal
            if (here := _describe_library(module, path)) not in (value, None)
        ]
        return _explain(changes, "Change it inside main")

    def compare_imported(self, is_late: bool = False) -> None:
        """Compares the own modules that were imported since the last call.

        Args:
            is_late: True after the setup, which may have changed variables itself.
        """
        values = self._packed["values"]
        for module in sorted(self._waiting & sys.modules.keys()):
            self._waiting.remove(module)
            here: dict[str, str] = {}
            for path, _, value in _list_variables(module, set(self._packed["names"])):
                here |= _describe(path, value)
            touched = self._touched.get(module, [])
            for path in dict.fromkeys([*touched, *(() if is_late else here)]):
                if path in values and values[path] != here.get(path, _ABSENT):
                    change = _describe_change(path, values[path], here.get(path, _ABSENT))
                    (self._refused if path in touched else self._others).append(change)


def _explain(changes: list[str], advice: str) -> list[str]:
    if not changes:
        return []
    others = f", and {len(changes) - 3} more variables differ" if len(changes) > 3 else ""
    return [
        f"{'; '.join(changes[:3])}{others}. Workers import each module anew, and don't run the top of your script. "
        f'{advice}, or name main by its file, as in divco.run("train.py:main")'
    ]


def _describe_library(module: str, path: str) -> str | None:
    """Returns None if this machine lacks the library, which then can't matter."""
    try:
        value = pkgutil.resolve_name(f"{module}:{path.removesuffix(CALL)}")
    except ImportError:
        return None
    except AttributeError:
        return _ABSENT
    return _describe_whole(value() if path.endswith(CALL) else value, is_deep=True)


def _split(path: str) -> set[str]:
    return set(re.findall(r"[^.\[\]']+", path))


def _is_computed(text: str) -> bool:
    """A module may draw its tensors at random, or round them differently in a worker."""
    return text.startswith(f"{_HASHED}array")


def _describe_whole(value: object, is_deep: bool = False) -> str:
    found = _describe("", value, is_deep)
    return found[""] if len(found) == 1 else _hash([type(value).__name__, found])


def _hash(value: object) -> str:
    return _HASHED + hashlib.sha256(ascii(value).encode()).hexdigest()


def _describe_change(path: str, packed: str, here: str) -> str:
    if packed.startswith(_HASHED) or here.startswith(_HASHED):
        return f"{path} has another value in your process than in the workers"
    return f"{path} is {packed} in your process, but {here} in the workers"


def _list_variables(module: str, names: Collection[str]) -> Iterator[tuple[str, object, object]]:
    """Yields the path, the holder and the value of the variables of a module and of its classes."""
    for name, value in list(getattr(sys.modules.get(module), "__dict__", {}).items()):
        if name in names and not name.startswith("__"):
            yield f"{module}.{name}", sys.modules[module], value
        if isinstance(value, type) and value.__module__ == module:
            members = [(key, one) for key, one in vars(value).items() if key in names and not key.startswith("__")]
            yield from ((f"{module}.{name}.{key}", value, one) for key, one in members)


def _describe(path: str, root: object, is_deep: bool = False) -> dict[str, str]:
    """Describes a value, and the values in it. Of a library's object, only its class counts, unless `is_deep`."""
    found = {}
    pending = [(path, root)]
    for path, value in pending:
        if isinstance(value, _ATOMS):
            found[path] = repr(value)
        elif isinstance(value, (str, bytes)):  # it could be a secret
            found[path] = _hash(value)
        elif isinstance(value, (type, types.FunctionType)):
            found[path] = stored_names.format_name(value)
            if type(value) is types.FunctionType and is_own(value.__code__.co_filename):
                defaults = [*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()]
                found |= {f"{path}.defaults": _describe_other(defaults)} if defaults else {}
        elif (members := _list_members(value, is_deep)) is not None and len(pending) + len(members) <= _MOST_VALUES:
            found[path] = f"a {type(value).__name__} with {len(members)} entries"
            pending += [(path + key, member) for key, member in members]
        else:
            found[path] = _describe_other(value)
    return found


def _describe_other(value: Any) -> str:
    if type(value) is numpy.ndarray or (type(value) is torch.Tensor and value.is_cpu and not value.is_sparse):
        return f"{_HASHED}array {tuple(value.shape)} {_hash(value.reshape(-1)[:_MOST_VALUES].tolist())}"
    if isinstance(value, (set, frozenset)):
        return _hash(sorted(repr(one) for one in value if isinstance(one, (*_ATOMS, str))))
    if isinstance(value, (list, tuple, dict)):
        parts = [*value.keys(), *value.values()] if isinstance(value, dict) else value
        return _hash([one if isinstance(one, (*_ATOMS, str)) else type(one).__name__ for one in parts])
    if isinstance(value, functools.partial):
        return _describe_whole((value.func, value.args, value.keywords))
    if isinstance(value, contextvars.ContextVar):
        return _describe_whole(value.get(None))
    if isinstance(value, (types.BuiltinFunctionType, types.ModuleType)):
        return str(value.__name__)
    return f"a {type(value).__name__}"


def _list_members(value: object, is_deep: bool) -> list[tuple[str, object]] | None:
    if isinstance(value, (list, tuple, dict)) and len(value) > _MOST_VALUES:
        return None
    if isinstance(value, (list, tuple)):
        return [(f"[{index}]", item) for index, item in enumerate(value)]
    if isinstance(value, dict) and all(isinstance(key, (str, int)) for key in value):
        return [(f"[{key!r}]", item) for key, item in value.items()]
    if _is_settings(value) or (
        is_deep and is_library(str(type(value).__module__)) and getattr(value, "__dict__", None)
    ):
        return [(f".{name}", member) for name, member in getattr(value, "__dict__", {}).items()]
    return None


def _is_settings(value: object) -> bool:
    if isinstance(value, (argparse.Namespace, types.SimpleNamespace)) or dataclasses.is_dataclass(value):
        return True
    file = getattr(sys.modules.get(type(value).__module__), "__file__", None)
    return is_own(file) and not isinstance(value, torch.nn.Module)
