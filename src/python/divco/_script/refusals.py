"""Refuses a port that can't mean what the script's loop meant, because a function isn't the body of a loop.

A function has variables of its own, and divco only calls it after `main` has left all its blocks.
"""

import ast
import dataclasses
import dis
import functools
import gc
import inspect
import linecache
import numbers
import sys
import traceback
import types
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from torch import Tensor

from divco._bundle.sources import is_own
from divco._core.errors import PRIVATE_FILES
from divco._state import objects
from divco._state.object_graph import is_own_class

POSITIONS = ("step", "epoch", "batch_idx", "is_last_batch")
"""The parameters for which divco passes a loop's body a value."""

_DECORATING_MODULES = ("contextlib", "torch.amp.autocast_mode", "torch.utils._contextlib")
"""They turn a with block into a decorator."""

_MOST_ITEMS = 10_000
"""A larger container holds data."""

_Definition = ast.FunctionDef | ast.Lambda
_COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)


@dataclasses.dataclass(frozen=True)
class _Variable:
    """A variable that functions can share. Its `owner` is the function that has it, or None for a global."""

    file: str
    owner: _Definition | None
    name: str


class _Function:
    """One of the user's functions, with its source.

    Attributes:
        around: The nodes that enclose its definition, the innermost first.
        own: Its parameters and the names that it assigns, with the first line of each.
        reads: The variables outside it that it reads, with their values.
        writes: Those that it assigns with `nonlocal` or `global`.
    """

    def __init__(self, function: types.FunctionType, node: _Definition, around: list[ast.AST]):
        self.name = function.__code__.co_name
        self.file = function.__code__.co_filename
        self.node = node
        self.around = around
        self.own = _list_own(node)
        self.writes = set(map(self.find_outside, _list_declared(node)))

        cells = map(objects.read_cell, function.__closure__ or ())
        values = {name: function.__globals__.get(name) for name in _list_globals(function)}
        values |= zip(function.__code__.co_freevars, cells)
        self.reads = {self.find_outside(name): value for name, value in values.items()}

    def find_outside(self, name: str) -> _Variable:
        """Returns the variable that a name means where the function is defined."""
        owners = (node for node in self.around if isinstance(node, _Definition) and name in _list_own(node))
        return _Variable(self.file, next(owners, None), name)

    def only_assigns(self, name: str) -> bool:
        """Returns True if the function has the statement `name = ...`, and never reads that variable."""
        nodes = list(ast.walk(self.node))
        targets = [target for node in nodes if isinstance(node, ast.Assign) for target in node.targets]
        uses = [node for node in nodes if isinstance(node, ast.Name) and node.id == name]
        return bool(uses) and all(use in targets for use in uses)


def list_hidden_variables(
    train_step: Callable[..., Any], validate: Callable[..., Any] | None, data: object
) -> list[str]:
    """Returns an error for each variable that a function has for itself, where the loop has shared it with another."""
    body = _unwrap(train_step)
    files = {function.__code__.co_filename for function in (body, _unwrap(validate)) if function}
    functions = _read_sources(_find_functions([train_step, validate, data], files))
    in_step = set(_find_functions([train_step], files))
    written = {variable for function in functions.values() for variable in function.writes}

    def is_mistake(hider: types.FunctionType, reader: types.FunctionType, variable: _Variable) -> bool:
        """Only the loop's body has certainly shared its variables. Others may just use a name again, such as x."""
        if isinstance(functions[hider].around[0], ast.ClassDef):
            return False
        if functions[hider].only_assigns(variable.name):
            return True
        if hider not in (body, _unwrap(validate)):
            return False
        if variable.name in _list_bound(train_step if hider is body else validate, functions[hider].node):
            return False
        if hider is body and reader in in_step:
            return True
        return variable not in written and _is_single_value(functions[reader].reads[variable])

    readers: dict[tuple[str, str], list[types.FunctionType]] = {}
    for reader, source in functions.items():
        for variable in source.reads:
            readers.setdefault((variable.file, variable.name), []).append(reader)
    errors: dict[tuple[types.FunctionType, str], str] = {}
    for hider, source in functions.items():
        for name in source.own:
            for reader in readers.get((source.file, name), []):
                variable = source.find_outside(name)
                if variable in functions[reader].reads and is_mistake(hider, reader, variable):
                    errors.setdefault((hider, name), _describe_hidden(source, functions[reader], variable))
    return list(errors.values())


def list_ending_blocks(train_step: Callable[..., Any]) -> list[str]:
    """Returns an error for each block that `main` leaves, and in which it defines `train_step` or creates the loop."""
    frames = _list_setup_frames()
    if not frames:
        return []
    errors = [
        f"{called.f_code.co_name} has a decorator such as torch.autocast, whose effect ends when it returns, "
        "before the training. Put that decorator on train_step instead"
        for frame, called in zip(frames[1:], frames)
        if frame.f_globals.get("__name__") in _DECORATING_MODULES
    ]

    body = _unwrap(train_step)
    defined = {body.__code__.co_filename: body.__code__.co_firstlineno} if body else {}
    running = [(frame.f_code.co_filename, frame.f_lineno) for frame in frames]
    for file, line in [*running, *defined.items()]:
        if (file in defined or is_own(file)) and (block := _find_block(file, line)):
            errors.append(_describe_block(file, block))
    return list(dict.fromkeys(errors))


def _describe_hidden(hider: _Function, reader: _Function, variable: _Variable) -> str:
    name = variable.name
    declaration = f"{'nonlocal' if variable.owner else 'global'} {name}"
    place = f"{hider.file}:{hider.own[name]}"
    outer = f"the {name} of {getattr(variable.owner, 'name', 'a lambda')}" if variable.owner else f"the global {name}"
    if name in _list_parameters(hider.node):
        return (
            f"{hider.name} has the parameter {name} at {place}, but {reader.name} reads {outer}, and never sees that "
            f"parameter. Pass it to {reader.name}, or give the other variable a new name, and assign it in {hider.name}"
        )
    return (
        f"{hider.name} assigns its own {name} at {place}, but {reader.name} reads {outer}, and never sees that value. "
        f"If it should, start {hider.name} with `{declaration}`. Otherwise, rename one of the two"
    )


def _describe_block(file: str, block: ast.With | ast.Try) -> str:
    if isinstance(block, ast.Try):
        return (
            f"the loop is inside the try at {file}:{block.lineno}, whose finally runs when main returns, before the "
            "training. Remove that finally; the training's processes end by themselves"
        )
    opened = ", ".join(ast.unparse(item.context_expr) for item in block.items)
    return (
        f"the loop is inside `with {opened}` at {file}:{block.lineno}, which ends when main returns, before the "
        "training. If each step needs that block, move it into train_step. If it opens something, open that without "
        "a block. If only the setup needs it, end it before the loop"
    )


def _list_setup_frames() -> list[types.FrameType]:
    """Returns the running calls from `main` down to the loop's creator, that one first.

    Empty if divco hasn't called `main`. The caller may then train inside its blocks.
    """
    frames: list[types.FrameType] = []
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if not frame.f_code.co_filename.startswith(PRIVATE_FILES):
            frames.append(frame)
        elif frames:
            return frames
    return []


def _find_block(file: str, line: int) -> ast.With | ast.Try | None:
    """Returns a with block, or a try with a finally, that is around a line, and in the same function."""
    statements = [(node, around) for node, around in _list_nodes(_read_text(file)) if isinstance(node, ast.stmt)]
    enclosing = [around for node, around in statements if _find_first_line(node) <= line <= (node.end_lineno or 0)]
    block = None
    for node in max(enclosing, key=len, default=[]):
        if isinstance(node, ast.FunctionDef):
            return block
        if isinstance(node, ast.With) or (isinstance(node, ast.Try) and node.finalbody):
            block = node
    return None


def _find_functions(roots: list[object], files: set[str]) -> list[types.FunctionType]:
    """Returns the user's functions that some objects refer to, also as hooks, as methods, or in a scheduler."""
    is_users = functools.cache(lambda file: file in files or is_own(file))
    functions = []
    seen = set(map(id, roots))
    waiting: list[Any] = list(roots)
    for value in waiting:
        kind = type(value)
        parts: list[Any] = []
        if kind is types.FunctionType:
            parts = [value.__closure__, value.__defaults__, value.__kwdefaults__, vars(value)]
            if is_users(value.__code__.co_filename):
                functions.append(value)
                parts += map(value.__globals__.get, _list_globals(value))
        elif issubclass(kind, type):  # a library's class leads to all of PyTorch, and to nothing of the user's
            parts = gc.get_referents(value) if is_own_class(value) else []
        elif not issubclass(kind, (types.ModuleType, types.FrameType)):
            parts = gc.get_referents(value)
        if len(parts) <= _MOST_ITEMS:
            new = {id(part): part for part in parts if id(part) not in seen}
            seen.update(new)
            waiting += new.values()
    return functions


def _read_sources(functions: Iterable[types.FunctionType]) -> dict[types.FunctionType, _Function]:
    """Leaves out the functions whose source Python doesn't have."""
    sources = {}
    for function in functions:
        code = function.__code__
        definitions = _list_definitions(_read_text(code.co_filename))
        if found := definitions.get((code.co_name, code.co_firstlineno)):
            sources[function] = _Function(function, *found)
    return sources


def _read_text(file: str) -> str:
    return "".join(linecache.getlines(file))


@functools.lru_cache
def _list_nodes(text: str) -> list[tuple[ast.AST, list[ast.AST]]]:
    """Returns the statements and lambdas of a file, each with those around it, the innermost first."""
    try:
        nodes: list[tuple[ast.AST, list[ast.AST]]] = [(ast.parse(text), [])]
    except SyntaxError:  # a notebook's cell may have magics
        return []
    for node, around in nodes:
        inside = [node, *around] if isinstance(node, (ast.mod, ast.stmt, ast.Lambda)) else around
        nodes += [(child, inside) for child in ast.iter_child_nodes(node)]
    return [(node, around) for node, around in nodes if isinstance(node, (ast.stmt, ast.Lambda))]


@functools.lru_cache
def _list_definitions(text: str) -> dict[tuple[str, int], tuple[_Definition, list[ast.AST]]]:
    """Returns the functions of a file by their names and first lines."""
    return {
        (getattr(node, "name", "<lambda>"), _find_first_line(node)): (node, around)
        for node, around in _list_nodes(text)
        if isinstance(node, _Definition)
    }


def _find_first_line(node: ast.stmt | ast.Lambda) -> int:
    return min(part.lineno for part in [node, *getattr(node, "decorator_list", [])])


def _walk_scope(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the parts of a function, without those of its inner functions, classes and comprehensions."""
    for child in ast.iter_child_nodes(node):
        yield child
        if not isinstance(child, (ast.FunctionDef, ast.Lambda, ast.ClassDef, *_COMPREHENSIONS)):
            yield from _walk_scope(child)


@functools.lru_cache
def _list_own(node: _Definition) -> dict[str, int]:
    lines = dict.fromkeys(_list_parameters(node), node.lineno)
    for part in _walk_scope(node):
        if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store):
            lines.setdefault(part.id, part.lineno)
    declared = _list_declared(node)
    return {name: line for name, line in lines.items() if name not in declared}


def _list_parameters(node: _Definition) -> list[str]:
    return [part.arg for part in ast.iter_child_nodes(node.args) if isinstance(part, ast.arg)]


def _list_bound(function: Any, node: _Definition) -> set[str]:
    """Returns the parameters whose values come from a default or a partial, as in `model=model`, and not from divco."""
    parameters = inspect.signature(function).parameters.values()
    passed = {one.name for one in parameters if one.default is one.empty or one.name in POSITIONS}
    return set(_list_parameters(node)) - passed


def _list_declared(node: _Definition) -> set[str]:
    declarations = (part for part in _walk_scope(node) if isinstance(part, (ast.Nonlocal, ast.Global)))
    return {name for declaration in declarations for name in declaration.names}


def _list_globals(function: types.FunctionType) -> set[str]:
    """Returns the global variables that a function or its inner functions read. Built-in names aren't among them."""
    codes = [function.__code__]
    names = set()
    for code in codes:
        codes += [constant for constant in code.co_consts if isinstance(constant, types.CodeType)]
        names |= {one.argval for one in dis.get_instructions(code) if one.opname == "LOAD_GLOBAL"}
    return names & function.__globals__.keys()


def _unwrap(function: Any) -> types.FunctionType | None:
    """Returns the function in Python behind decorators, partials and methods. None for any other object."""
    function = inspect.unwrap(function)
    if isinstance(function, functools.partial):
        return _unwrap(function.func)
    function = getattr(function, "__func__", function)
    return function if isinstance(function, types.FunctionType) else None


def _is_single_value(value: object) -> bool:
    """Returns True for a value such as a counter or a loss, and False for data and objects."""
    if isinstance(value, Tensor):
        return value.numel() == 1
    return value is None or isinstance(value, (numbers.Number, str))
