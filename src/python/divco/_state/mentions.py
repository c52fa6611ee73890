"""Finds the names and the classes that some code mentions. It imports nothing, and calls nothing."""

import contextlib
import types
from collections.abc import Iterable, Iterator
from typing import Any

from divco._state.objects import is_standard
from divco._state.places import PER_SHARD, REPLICATED

_DEPTH = 3


class Mentions:
    """The content of the methods of some classes, and of the functions and classes that these mention in turn.

    Attributes:
        names: The names of attributes and globals, and the strings of the functions that declare no state.
    """

    def __init__(self, classes: Iterable[type]):
        self.names: set[str] = set()
        found: dict[int, Any] = {id(kind): kind for kind in classes}
        latest = list(found.values())
        for _ in range(_DEPTH):
            new = {id(part): part for value in latest for part in self._follow(value) if id(part) not in found}
            found |= new
            latest = list(new.values())
        self.classes = [value for value in found.values() if issubclass(type(value), type)]

    def _follow(self, value: Any) -> Iterator[Any]:
        members = [value]
        if issubclass(type(value), type):
            owners = [owner for owner in value.__mro__ if not is_standard(owner.__module__)]
            members = [member for owner in owners for member in vars(owner).values()]
        for member in members:
            yield member
            if type(member) in (staticmethod, classmethod):
                member = member.__func__
            while type(member) is types.FunctionType:
                if not is_standard(member.__globals__.get("__name__")):
                    yield from self._read(member)
                member = vars(member).get("__wrapped__")

    def _read(self, function: types.FunctionType) -> Iterator[Any]:
        names = list(_list_names(function.__code__))
        self.names.update(names)
        for cell in function.__closure__ or ():
            with contextlib.suppress(ValueError):  # an empty cell
                yield cell.cell_contents

        scopes = [function.__globals__]
        for scope in scopes:
            for value in [scope[name] for name in names if name in scope]:
                if not issubclass(type(value), types.ModuleType):
                    yield value
                elif not any(vars(value) is known for known in scopes):
                    scopes.append(vars(value))


def _list_names(code: types.CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _list_names(constant)
        elif isinstance(constant, str) and {PER_SHARD, REPLICATED}.isdisjoint(code.co_names):
            yield constant
