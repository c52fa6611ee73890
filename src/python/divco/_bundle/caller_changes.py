"""Reads from the source of the script that calls divco.run what it may have changed in its imported modules.

A worker imports each module anew, and never runs the script's top. A variable may also differ there because its module
reads the clock or the rank, so only this shows whether a difference is the script's work.
"""

from __future__ import annotations

import ast
import contextlib
import inspect
import itertools
import linecache
import sys
import traceback
import types
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from divco._bundle import library_setters
from divco._bundle.own_modules import parse
from divco._bundle.sources import is_own

ANY = "*"

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


class CallerChanges:
    """The changes of the user's running code, and of the own functions that it calls.

    Args:
        texts: The sources of the bundle, by their paths.
        step: The name of the function that the workers call themselves.

    Attributes:
        assigned: The names of the variables, attributes and keys that get a value.
        used: The names of the objects that get a member, or whose methods are called.
        opened: The names of the objects that get attributes with computed names. `ANY` for a use of `globals`.
        libraries: The present value of each attribute of a library that gets one, by its module and its path there.
        setters: The same for the settings of each library's setter that is called, by the setter's name.
    """

    def __init__(self, texts: Mapping[str, bytes], step: str):
        self.assigned: set[str] = set()
        self.used: set[str] = set()
        self.opened: set[str] = set()
        self.libraries: dict[tuple[str, str], object] = {}
        self.setters: dict[str, dict[tuple[str, str], object]] = {}
        self._functions: dict[str, list[tuple[ast.AST, Mapping[str, Any]]]] = {}
        self._waiting: list[tuple[ast.AST, Mapping[str, Any]]] = []
        self._aliases: dict[str, str] = {}
        self._sources: dict[str, set[str]] = {}
        self._called = {step}
        for text in texts.values():
            self._add_definitions(parse(text), {})
        for frame, _ in traceback.walk_stack(sys._getframe()):
            if is_own(frame.f_code.co_filename):
                self._add_frame(frame, texts)
        for scope, variables in self._waiting:
            for node in _list_running(scope):
                self._add_node(node, variables)
        while new := {one for name in self.used for one in self._sources.get(name, ())} - self.used:
            self.used.update(new)
        self.opened.update([self._aliases[name] for name in self.opened & self._aliases.keys()])

    def _add_frame(self, frame: types.FrameType, bundled: Collection[str]) -> None:
        code = frame.f_code
        variables = {**frame.f_globals, **frame.f_locals}
        cells = frame.f_globals.get("In")  # a notebook's earlier cells
        sources = ["".join(linecache.getlines(code.co_filename)), *(cells if type(cells) is list else ())]
        trees = [tree for source in sources if isinstance(source, str) and (tree := parse(source.encode()))]
        for tree in trees:
            self._add_definitions(tree, frame.f_globals)
            self._waiting += [] if code.co_filename in bundled and code.co_name != "<module>" else [(tree, variables)]
        self._waiting += [(node, variables) for node, _ in self._functions.get(code.co_name, ())]
        for module in frame.f_globals.values() if code.co_name == "<module>" else ():
            file = vars(module).get("__file__") if type(module) is types.ModuleType else None
            if is_own(file) and file not in bundled and (top := parse("".join(linecache.getlines(str(file))).encode())):
                self._add_definitions(top, vars(module))
                self._waiting.append((top, vars(module)))

    def _add_definitions(self, tree: ast.AST | None, variables: Mapping[str, Any]) -> None:
        for node in ast.walk(tree) if tree else ():
            if isinstance(node, _FUNCTIONS):
                self._functions.setdefault(node.name, []).append((node, variables))
            elif isinstance(node, ast.ClassDef):
                starts = [one for one in node.body if isinstance(one, _FUNCTIONS) and one.name == "__init__"]
                self._functions.setdefault(node.name, []).extend((one, variables) for one in starts)
            elif isinstance(node, ast.alias) and node.asname:
                self._aliases[node.asname] = node.name
                self._sources.setdefault(node.asname, set()).add(node.name)

    def _add_node(self, node: ast.AST, variables: Mapping[str, Any]) -> None:
        if isinstance(node, ast.Global):
            self.assigned.update(node.names)
        elif isinstance(node, ast.AugAssign):
            self.used.update(_list_names(node.target))
        elif isinstance(node, (ast.Assign, ast.For)):
            targets, value = (node.targets, node.value) if isinstance(node, ast.Assign) else ([node.target], node.iter)
            for name in (one.id for target in targets for one in ast.walk(target) if isinstance(one, ast.Name)):
                self._sources.setdefault(name, set()).update(_list_sources(value))
        elif isinstance(node, (ast.Attribute, ast.Subscript)) and not isinstance(node.ctx, ast.Load):
            self._add_assignment(_list_names(node), variables if isinstance(node, ast.Attribute) else {})
        elif isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
            for decorator in node.decorator_list:
                self._add_call(_list_names(decorator), ())
                self._add_setter(_list_names(decorator), variables)
        elif isinstance(node, ast.Call):
            self._add_call(_list_names(node.func), node.args)
            self._add_setter(_list_names(node.func), variables)
            match node:
                case ast.Call(ast.Name("setattr"), [holder, ast.Constant(str(key)), _]):
                    self._add_assignment([*_list_names(holder), key], variables)
                case ast.Call(ast.Name("setattr" | "vars"), [holder, *_]):
                    self.used.update(_list_names(holder))
                    self.opened.update(_list_names(holder)[-1:])
                case ast.Call(ast.Attribute(ast.Call(ast.Name("globals")), "update")):
                    self.opened.add(ANY)

    def _add_call(self, names: list[str], arguments: Iterable[ast.AST]) -> None:
        self.used.update(names[:-1])
        self.opened.update(holder for holder, key in itertools.pairwise(names) if key == "__dict__")
        name = self._aliases.get(names[-1], names[-1]) if names else ""
        if name in self._functions:
            self.used.update(one for argument in arguments for one in _list_names(argument)[-1:])
        if name not in self._called:
            self._called.add(name)
            for function, variables in self._functions.get(name, ()):
                inner = [node for node in ast.walk(function) if isinstance(node, _FUNCTIONS)]  # as in a decorator
                self._waiting += [(node, variables) for node in inner]

    def _add_setter(self, names: list[str], variables: Mapping[str, Any]) -> None:
        holder = variables.get(names[0]) if names else None
        if len(names) == 1 and inspect.isroutine(holder):
            names = ["", self._aliases.get(names[0], names[0])]
            holder = sys.modules.get(getattr(holder, "__module__", ""))
        for name in names[1:-1]:
            holder = getattr(holder, name, None) if isinstance(holder, types.ModuleType) else None
        if isinstance(holder, types.ModuleType) and _locate_in_library(holder, names[-1]):
            for module, key, value in library_setters.list_settings(holder, names[-1]):
                self.setters.setdefault(names[-1], {})[module, key] = value

    def _add_assignment(self, names: list[str], variables: Mapping[str, Any]) -> None:
        self.assigned.update(names[-2:] if names[-1] in ("__defaults__", "__kwdefaults__") else names[-1:])
        self.opened.update(holder for holder, key in itertools.pairwise(names) if key == "__dict__")
        self.opened.update([ANY] if names[0] == "globals" else [])
        self.used.update(names[:-1])
        with contextlib.suppress(LookupError, AttributeError):  # that line may not have run
            holder = variables[names[0]]
            for name in names[1:-1]:
                holder = getattr(holder, name) if isinstance(holder, (type, types.ModuleType)) else None
            if place := _locate_in_library(holder, names[-1]):
                self.libraries[place] = getattr(holder, names[-1])


def _list_running(scope: ast.AST) -> Iterator[ast.AST]:
    """Yields the nodes of a file or a function, without the bodies of its inner functions."""
    waiting = list(ast.iter_child_nodes(scope))
    for node in waiting:
        yield node
        waiting += node.decorator_list if isinstance(node, _FUNCTIONS) else ast.iter_child_nodes(node)


def _list_names(node: ast.AST) -> list[str]:
    """Returns the names and keys of an expression such as settings.OPTIONS["rate"], from the left."""
    match node:
        case ast.Name(name):
            return [name]
        case ast.Attribute(holder, name) | ast.Subscript(holder, ast.Constant(str(name))):
            return [*_list_names(holder), name]
        case ast.Subscript(holder):
            return [*_list_names(holder), ""]
        case ast.Call(function):
            return _list_names(function)
    return []


def _list_sources(node: ast.AST) -> list[str]:
    """Returns the names of the objects that an expression's value may be a part of."""
    if isinstance(node, (ast.Tuple, ast.List)):
        return [name for part in node.elts for name in _list_sources(part)]
    return _list_names(node)


def _locate_in_library(holder: object, key: str) -> tuple[str, str] | None:
    """Leaves out Python's own modules, which describe this process, and PyTorch's switches, which travel anyway."""
    if isinstance(holder, types.ModuleType):
        module, path = holder.__name__, key
    elif isinstance(holder, type) and "<" not in holder.__qualname__:
        module, path = holder.__module__, f"{holder.__qualname__}.{key}"
    else:
        return None
    package = module.partition(".")[0]
    file = getattr(sys.modules.get(package), "__file__", None)
    is_other = package in (*sys.stdlib_module_names, "__main__", "divco") or module.startswith("torch.backends")
    return None if is_other or not file or is_own(file) else (module, path)
