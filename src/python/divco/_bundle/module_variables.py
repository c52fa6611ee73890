"""Finds variables of the user's modules whose values a worker doesn't get, because it imports each file anew."""

from __future__ import annotations

import argparse
import dataclasses
import enum
import hashlib
import pathlib
import sys
import types
from collections.abc import Collection, Iterable, Iterator, Mapping

import torch

from divco._bundle import stored_names
from divco._bundle.sources import is_own

_ATOMS = (type(None), bool, int, float, complex, enum.Enum, pathlib.PurePath, torch.dtype, torch.device)
_MOST_VALUES = 2000
_HASHED = "sha256:"


def describe_variables(modules: Iterable[str], names: Collection[str]) -> dict[str, str]:
    """Returns a text for each setting in the modules and their classes, by a path such as cfg.OPTIONS['rate'].

    Only imported modules count, and only the variables that have one of the names.
    """
    found: dict[str, str] = {}
    for module in sorted(modules):
        for path, value in _list_variables(module, names):
            found |= _describe(path, value)
    return found


def compare_variables(packed: Mapping[str, str], here: Mapping[str, str]) -> list[str]:
    """Returns a warning if variables had other values when the step was packed."""
    changes = [
        _describe_change(path, text, here[path]) for path, text in packed.items() if here.get(path, text) != text
    ]
    if not changes:
        return []
    others = f", and {len(changes) - 3} more variables differ" if len(changes) > 3 else ""
    return [
        f"{'; '.join(changes[:3])}{others}. Workers import each of your files anew; "
        "to train with your value, make it an argument of the module, or write it into its file"
    ]


def _describe_change(path: str, packed: str, here: str) -> str:
    if packed.startswith(_HASHED) or here.startswith(_HASHED):
        return f"{path} has another value in your process than in the workers"
    return f"{path} is {packed} in your process, but {here} in the workers"


def _list_variables(module: str, names: Collection[str]) -> Iterator[tuple[str, object]]:
    for name, value in list(getattr(sys.modules.get(module), "__dict__", {}).items()):
        if name in names and not name.startswith("__"):
            yield f"{module}.{name}", value
        if isinstance(value, type) and value.__module__ == module:
            members = [(key, one) for key, one in vars(value).items() if key in names and not key.startswith("__")]
            yield from ((f"{module}.{name}.{key}", one) for key, one in members)


def _describe(path: str, root: object) -> dict[str, str]:
    """Describes a value, and the values in it. Those that are no settings, such as tensors, are left out."""
    found = {}
    pending = [(path, root)]
    for path, value in pending:
        if isinstance(value, _ATOMS):
            found[path] = repr(value)
        elif isinstance(value, (str, bytes)):  # it could be a secret
            found[path] = _HASHED + hashlib.sha256(ascii(value).encode()).hexdigest()
        elif isinstance(value, (type, types.FunctionType)):
            found[path] = stored_names.format_name(value)
        elif (members := _list_members(value)) is not None and len(pending) + len(members) <= _MOST_VALUES:
            found[path] = f"a {type(value).__name__} with {len(members)} entries"
            pending += [(path + key, member) for key, member in members]
    return found


def _list_members(value: object) -> list[tuple[str, object]] | None:
    if isinstance(value, (list, tuple, dict)) and len(value) > _MOST_VALUES:
        return None
    if isinstance(value, (list, tuple)):
        return [(f"[{index}]", item) for index, item in enumerate(value)]
    if isinstance(value, dict) and all(isinstance(key, (str, int)) for key in value):
        return [(f"[{key!r}]", item) for key, item in value.items()]
    if _is_settings(value):
        return [(f".{name}", member) for name, member in getattr(value, "__dict__", {}).items()]
    return None


def _is_settings(value: object) -> bool:
    if isinstance(value, (argparse.Namespace, types.SimpleNamespace)) or dataclasses.is_dataclass(value):
        return True
    file = getattr(sys.modules.get(type(value).__module__), "__file__", None)
    return is_own(file) and not isinstance(value, torch.nn.Module)
