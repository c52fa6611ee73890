"""Keeps a trial's files in one place, although each setup puts another time or number into their names."""

import functools
import itertools
import os
import pathlib
import re
import types
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import torch

from divco._child.files import paths
from divco._state import object_graph, objects

_DIGITS = re.compile(r"\d+")
_MOST_OBJECTS = 1000


class Variable(NamedTuple):
    """A string or a Path with a digit that the loop holds."""

    name: str
    text: str
    assign: Callable[[str], None]


def mask(path: str) -> str:
    return _DIGITS.sub("0", path)


def list_variables(module: torch.nn.Module) -> Iterator[Variable]:
    """Yields the loop's own variables, and the entries and attributes of the objects near it."""
    for name, cell in objects.find_cells(module).items():
        if cell != types.CellType():
            yield from _select(name, cell.cell_contents, functools.partial(setattr, cell, "cell_contents"))
    for path, table in itertools.islice(object_graph.walk({"": module}), _MOST_OBJECTS):
        for key, value in itertools.islice(table.items(), _MOST_OBJECTS) if type(table) is dict else ():
            yield from _select(f"{path}.{key}", value, functools.partial(table.__setitem__, key))


def is_part(text: str, path: str) -> bool:
    return os.path.normpath(text).lstrip("./") in path


def pair(first: Mapping[str, bool], now: Mapping[str, bool]) -> dict[str, str]:
    """Returns the first name of each outermost path that a repeated setup has created under another.

    Args:
        first, now: The paths that the two setups have created, in their order, and True for each folder.
    """
    pairs: dict[str, str] = {}
    left = [path for path in first if path not in now]
    for path, is_folder in now.items():
        renamed = translate(path, pairs)
        alike = [old for old in left if first[old] == is_folder and _is_alike(old, renamed)]
        if renamed in left:
            left.remove(renamed)
        elif renamed not in first and alike:
            pairs[path] = alike[0]
            left.remove(alike[0])
    return pairs


def translate(path: str, pairs: Mapping[str, str]) -> str:
    head = next((one for one in paths.list_upwards(path) if one in pairs), None)
    return path if head is None else pairs[head] + path.removeprefix(head)


def translate_text(text: str, pairs: Mapping[str, str]) -> str:
    """Like `translate`, but a relative path stays one. Leaves any other text alone."""
    path = paths.resolve(text, follows=False)
    if (old := translate(path, pairs)) == path:
        return text
    return old if os.path.isabs(text) else os.path.relpath(old) + "/" * text.endswith("/")


def _is_alike(old: str, new: str) -> bool:
    return os.path.dirname(old) == os.path.dirname(new) or mask(old) == mask(new)


def _select(name: str, value: Any, assign: Callable[[Any], None]) -> Iterator[Variable]:
    kind = type(value)
    if kind in (str, pathlib.PosixPath) and _DIGITS.search(text := str(value)):
        yield Variable(name, text, lambda other: assign(kind(other)))
