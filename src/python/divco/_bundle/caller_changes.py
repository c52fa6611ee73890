"""Finds the variables of imported modules that the code around divco.run can have changed.

A worker imports each module anew, and never runs the script's top. Its variables may also differ because of a clock, a
rank or a cache, so it only compares those that this code reaches. Each name in the code stands for its present value.
"""

import ast
import builtins
import contextlib
import inspect
import linecache
import re
import sys
import traceback
import types
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from divco._bundle.library_variables import CALL, Place, is_harmless, is_library, locate_attribute, locate_objects
from divco._bundle.own_modules import parse
from divco._bundle.sources import is_own

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_SETTER = re.compile(r"(set|enable|disable|use|register)(?!up)")
_SPACES = (types.ModuleType, type)
_METHODS = (types.FunctionType, types.MethodDescriptorType, classmethod, staticmethod)

_Variables = Mapping[str, Any]


class CallerChanges:
    """Reads the user's running code, the own functions that it calls, and those of libraries whose results it drops.

    Args:
        bundled: The files that the workers import too.
        step: The name of the function that the workers call themselves.

    Attributes:
        names: The names of the global variables and attributes that get a value.
        objects: The objects that can have changed in any way, by their ids. Each table that the code names is one.
        assigned: The present value of each variable of a library to which the user's own code assigns.
        reached: The same for all other variables of libraries that can have changed.
    """

    def __init__(self, bundled: Collection[str], step: str):
        self.names: set[str] = set()
        self.objects: dict[int, object] = {}
        self.assigned: dict[Place, object] = {}
        self.reached: dict[Place, object] = {}
        self._step = step
        self._followed: set[tuple[object, int]] = set()
        for nodes, variables in _list_running(bundled):
            self._read(nodes, variables)
        reached = self.reached | dict(locate_objects(self.objects))
        self.reached = {place: one for place, one in reached.items() if not is_harmless(".".join(place))}

    def _read(self, nodes: list[ast.AST], variables: _Variables) -> None:
        module = sys.modules.get(str(variables.get("__name__")))
        is_in_library = is_library(str(variables.get("__name__")))
        for node in nodes:
            for decorator in getattr(node, "decorator_list", ()):
                self._add_call(getattr(decorator, "func", decorator), [], variables, is_for_effect=True)
            match node:
                case ast.Expr(ast.Call(function, arguments)) | ast.withitem(ast.Call(function, arguments)):
                    self._add_call(function, arguments, variables, is_for_effect=True)
                case ast.Call(ast.Name("globals")):
                    self.objects[id(module)] = module
                case ast.Call(ast.Name("setattr"), [holder, ast.Constant(str(key)), _]):
                    self._add_assignment(_resolve(holder, variables), key, is_in_library)
                case ast.Call(function, arguments):
                    self._add_call(function, arguments, variables, is_for_effect=_is_setter(function, variables))
                case ast.Global(keys):
                    for key in keys:
                        self._add_assignment(module, key, is_in_library)
                case ast.Attribute(holder, key, ast.Store() | ast.Del()):
                    self._add_assignment(_resolve(holder, variables), key, is_in_library)
                    self._add_object(holder if _is_object(_resolve(holder, variables)) else node, variables)
                case ast.Attribute(changed, "__dict__") | ast.Subscript(changed, _, ast.Store() | ast.Del()):
                    self._add_object(changed, variables)
                case ast.AugAssign(changed):
                    self._add_object(changed, variables)
                case ast.Attribute() | ast.Name() if isinstance(_resolve(node, variables), (dict, list, set)):
                    self._add_object(node, variables)

    def _add_assignment(self, holder: object, key: str, is_in_library: bool) -> None:
        if not is_in_library:
            self.names.add(key)
        if (place := locate_attribute(holder, key)) and hasattr(holder, key):  # that line may not have run
            values = self.reached if is_in_library else self.assigned
            values[place] = getattr(holder, key)

    def _add_object(self, node: ast.AST, variables: _Variables) -> None:
        """Also adds the objects that hold it, up to the variable of a module or a class."""
        value = _resolve(node, variables)
        if not isinstance(value, (type(None), int, float, str)) and not locate_attribute(value, ""):
            self.objects[id(value)] = value
        if not isinstance(node, ast.Attribute):
            return

        holder = _resolve(node.value, variables)
        place = locate_attribute(holder, node.attr)
        if _is_object(holder):
            self._add_object(node.value, variables)
        elif place and _is_object(value) and not node.attr.startswith("__"):
            self.reached[place] = value

    def _add_call(self, node: ast.AST, arguments: list[ast.expr], variables: _Variables, is_for_effect: bool) -> None:
        """A library's function whose result is used may fill a cache, so it doesn't count."""
        called = _resolve(node, variables)
        owner = called.__self__ if inspect.ismethod(called) or inspect.isbuiltin(called) else None
        if is_for_effect and _is_object(owner):
            self.objects[id(owner)] = owner
        if is_for_effect and inspect.isbuiltin(called) and isinstance(node, ast.Attribute):
            self._add_getter(_resolve(node.value, variables), node.attr)

        function = _find_function(called)
        if function and not self._should_follow(function, is_for_effect):
            return
        if function or called is setattr or called is vars:
            for argument in arguments:
                self._add_object(argument, variables)
        if function and (function, id(owner)) not in self._followed:
            self._followed.add((function, id(owner)))
            nodes = _list_nodes(_parse_function(function.__code__), enters_functions=True)
            self._read(nodes, _list_variables(function, owner))

    def _should_follow(self, function: types.FunctionType, is_for_effect: bool) -> bool:
        if is_own(function.__code__.co_filename):
            return function.__name__ != self._step
        module = str(function.__module__)
        return is_for_effect and is_library(module) and not is_harmless(f"{module}.{function.__name__}")

    def _add_getter(self, holder: object, setter: str) -> None:
        """An extension has no variables to compare."""
        getter = setter.replace("set", "get", 1)
        if getter != setter and (place := locate_attribute(holder, getter + CALL)):
            with contextlib.suppress(Exception):  # it's missing, or needs arguments
                self.reached[place] = getattr(holder, getter)()


def _list_running(bundled: Collection[str]) -> Iterator[tuple[list[ast.AST], _Variables]]:
    """Yields the own functions and scripts that are running, and the top of each module that no worker imports."""
    tops: dict[str, _Variables] = {}
    for frame, _ in traceback.walk_stack(sys._getframe()):
        code = frame.f_code
        if not is_own(code.co_filename):
            continue
        if code.co_name == "<module>":
            modules = [vars(one) for one in frame.f_globals.values() if type(one) is types.ModuleType]
            tops |= {str(one["__file__"]): one for one in modules if is_own(one.get("__file__"))}
        else:
            yield _list_nodes(_parse_function(code), enters_functions=False), {**frame.f_globals, **frame.f_locals}
        tops[code.co_filename] = frame.f_globals

    for file, variables in tops.items():
        cells = variables["In"] if type(variables.get("In")) is list else []  # those of a notebook
        if file not in bundled or variables.get("__name__") == "__main__":
            for source in ["".join(linecache.getlines(file)), *cells]:
                body = getattr(parse(str(source).encode()), "body", [])
                yield _list_nodes(body, enters_functions=False), variables


def _find_function(called: Any) -> types.FunctionType | None:
    """Returns None unless a call runs code in Python."""
    routine = called.__init__ if isinstance(called, type) else called  # type: ignore[misc]
    function = inspect.unwrap(getattr(routine, "__func__", routine)) if inspect.isroutine(routine) else None
    return function if inspect.isfunction(function) else None


def _parse_function(code: types.CodeType) -> list[ast.stmt]:
    with contextlib.suppress(OSError):  # it has no source
        source = inspect.getsource(code)
        tree = parse(f"if True:\n{source}".encode() if source[0].isspace() else source.encode())
        return next((node.body for node in ast.walk(tree) if isinstance(node, _FUNCTIONS)), []) if tree else []
    return []


def _list_nodes(body: list[ast.stmt], enters_functions: bool) -> list[ast.AST]:
    """The inner function of a decorator has run, unlike that of running code, such as main."""
    nodes: list[ast.AST] = list(body)
    for node in nodes:
        is_closed = isinstance(node, _FUNCTIONS) and not enters_functions
        nodes += node.decorator_list if is_closed else ast.iter_child_nodes(node)  # type: ignore[attr-defined]
    return nodes


def _list_variables(function: types.FunctionType, owner: object) -> _Variables:
    """Returns the values that a function's names have before it runs."""
    code = function.__code__
    variables = function.__globals__ | dict.fromkeys((*code.co_varnames, *code.co_cellvars))
    variables |= {name: sys.modules.get(name) for name in code.co_varnames if name in code.co_names}  # its imports
    for name, cell in zip(code.co_freevars, function.__closure__ or ()):
        with contextlib.suppress(ValueError):  # it has no value
            variables[name] = cell.cell_contents
    return variables | dict.fromkeys(code.co_varnames[:1], owner)


def _resolve(node: ast.AST, variables: _Variables) -> Any:
    """Returns the value of an expression such as zoo.config.rate. None if only running some code would show it."""
    match node:
        case ast.Name(name):
            return variables.get(name, vars(builtins).get(name))
        case ast.Attribute(part, name) if (holder := _resolve(part, variables)) is not None:
            found = inspect.getattr_static(holder, name, None)
            with contextlib.suppress(Exception):  # that line may not have run
                return getattr(holder, name) if isinstance(holder, _SPACES) or isinstance(found, _METHODS) else found
        case ast.Call(function) if isinstance(kind := _resolve(function, variables), type):
            return kind  # a new object has the methods of its class
    return None


def _is_setter(node: ast.AST, variables: _Variables) -> bool:
    """A setter may return the earlier value, as `numpy.seterr` does, so its caller may keep the result."""
    called = _resolve(node, variables)
    return inspect.isroutine(called) and bool(_SETTER.match(getattr(called, "__name__", "")))


def _is_object(value: object) -> bool:
    return not isinstance(value, (*_SPACES, type(None), int, float, str))
