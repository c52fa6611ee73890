"""Digests of what objects are, not of how they were pickled.

Two kernels pickle the same step differently. Here, addresses, line numbers and the order of sets don't count.
"""

from __future__ import annotations

import copyreg
import ctypes
import dis
import functools
import hashlib
import os
import pathlib
import random
import sys
import types
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.utils import parametrize
from torch.utils.hooks import RemovableHandle

from divco._bundle.own_modules import DYNAMIC_IMPORTS
from divco._bundle.sources import is_own

CODE = "the code of "
"""The start of the parts that describe the user's classes and functions."""

_ATOMS = {type(None), bool, int, float, complex, str, bytes, range, slice, type(...), torch.dtype, torch.device}
_MOST_HASHED_BYTES = 256 << 20
_MOST_HASHED_FILES = 20_000

# The name of an attribute, or None for what has no name of its own, and its value.
_Member = tuple[str | None, Any]


class Identity:
    """Describes objects in parts, so that a message can say which part has changed.

    Attributes:
        modules: The names of the modules that the objects use.
        imports: Those of them that a function imports, or that are objects themselves.
        tensors: The description of each tensor, by its id.
        texts: The short texts in the objects, and the paths in their code. They may name files or modules.
        words: The other texts in their code. They may name modules.
        names: The names of the variables and attributes that the user's functions use.
        environment: The texts in the user's functions that read environment variables.
        code_files: The files and cells of the user's functions.
        generators: The random generators in the objects. Their states don't count, because the trainer seeds them.
        imports_by_name: True if a function of the user calls one such as import_module.
    """

    def __init__(self, is_volatile: Callable[[object], bool] = lambda _: False):
        """`is_volatile` returns True for numbers that don't count, such as the time at which the object was created."""
        self.modules: set[str] = set()
        self.imports: set[str] = set()
        self.tensors: dict[int, tuple[str, Tensor]] = {}
        self.texts: set[str] = set()
        self.words: set[str] = set()
        self.names: set[str] = set()
        self.environment: set[str] = set()
        self.code_files: set[str] = set()
        self.generators: list[Any] = []
        self.imports_by_name = False
        self.is_volatile = is_volatile
        self._digests: dict[str, Any] = {}
        self._counts: dict[str, int] = {}
        self._seen: dict[int, tuple[str, Any]] = {}  # keeps the objects alive, so that no other one gets their id

    @property
    def parts(self) -> dict[str, str]:
        """A digest for each part, by a name such as step.G."""
        return {name: digest.hexdigest() for name, digest in self._digests.items()}

    def add(self, name: str, root: object) -> None:
        """Describes an object and all that it refers to. Each of its own attributes is a part."""
        pending = [(name, True, root)]
        while pending:
            part, is_root, value = pending.pop()
            if (token := self._describe_leaf(value)) is not None:
                self._write(part, token)
            elif type(value) is not tuple and id(value) in self._seen:
                self._write(part, self._seen[id(value)][0])
            else:
                pending += reversed(self._open(part, is_root, value))

    @staticmethod
    def list_class_members(kind: type) -> dict[str, Any]:
        """Returns what a class itself defines, without the attributes that Python adds."""
        return {
            name: member
            for name, member in vars(kind).items()
            if not name.startswith("__") or not name.endswith("__") or isinstance(member, types.FunctionType)
        }

    def _open(self, part: str, is_root: bool, value: Any) -> list[tuple[str, bool, Any]]:
        """Describes an object without its members, and returns these."""
        if type(value) is not tuple:  # whether equal tuples are one object is up to the compiler
            self._counts[part] = self._counts.get(part, 0) + 1
            self._seen[id(value)] = (f"{part} {self._counts[part]}", value)
        if isinstance(value, (type, types.FunctionType)) and _is_users(value):
            self._write(part, value.__qualname__)
            part, is_root = CODE + value.__qualname__, False

        token, members = self._list_members(value)
        if is_root:
            self._write(part, token)
            return [(f"{part}.{name}" if name else part, False, member) for name, member in members]
        names = [name for name, _ in members]
        self._write(part, f"{token} {names if any(names) else len(names)}")
        self.texts.update(name for name in names if name and _is_path(name))
        return [(part, False, member) for _, member in members]

    def _write(self, part: str, token: str) -> None:
        self._digests.setdefault(part, hashlib.sha256()).update(token.encode(errors="backslashreplace") + b"\0")

    def _describe_leaf(self, value: Any) -> str | None:
        kind = type(value)
        if kind is str and len(value) < 1024:
            self.texts.add(value)
        if kind in _ATOMS:
            return "volatile" if self.is_volatile(value) else repr(value)
        if isinstance(value, pathlib.PurePath):
            self.texts.add(str(value))
            return repr(value)
        if isinstance(value, types.ModuleType):
            self.modules.add(value.__name__)
            self.imports.add(value.__name__)
            return f"module {value.__name__}"
        if isinstance(value, (type, types.FunctionType)) and not _is_users(value) and _is_importable(value):
            self.modules.add(value.__module__)
            return f"{value.__module__}.{value.__qualname__}"
        if kind is RemovableHandle:  # its id counts all hooks of the process
            return "handle"
        return None

    def _list_members(self, value: Any) -> tuple[str, list[_Member]]:
        kind = type(value)
        if kind in (list, tuple):
            return kind.__name__, _without_names(value)
        if kind in (set, frozenset):
            return "set", _without_names(sorted(value, key=self._order))
        if kind in (dict, types.MappingProxyType):
            return "dict", _list_items(value)
        if isinstance(value, Tensor):
            if id(value) not in self.tensors:
                self.tensors[id(value)] = (_describe_tensor(value), value)
            return self.tensors[id(value)][0], _without_names([kind, vars(value), *list_hooks(value)])
        if isinstance(value, nn.Module):
            return "module", _list_module(value)
        if kind is types.FunctionType:
            return "function", self._list_function(value)
        if kind is types.CodeType:
            return _describe_code(value), _without_names(map(self._note_constant, value.co_consts))
        if isinstance(value, type):
            return self._list_class(value)
        if isinstance(value, (staticmethod, classmethod)):
            return kind.__name__, _without_names([value.__func__])
        if isinstance(value, property):
            return "property", _without_names([value.fget, value.fset, value.fdel])
        if isinstance(value, functools.cached_property):
            return "cached", _without_names([value.func])
        if isinstance(value, weakref.ref):
            return "reference", _without_names([value()])
        if _is_generator(value):
            self.generators.append(value)
            return kind.__name__, []
        if (numpy := sys.modules.get("numpy")) and isinstance(value, numpy.ndarray):
            return _list_array(value)
        return _list_reduced(value)

    def _list_function(self, function: types.FunctionType) -> list[_Member]:
        if original := vars(function).get("_torchdynamo_orig_callable"):
            return [("compiled", original)]
        code = function.__code__
        cells = [_read_cell(cell) for cell in function.__closure__ or ()]
        members = _without_names([code, function.__defaults__, function.__kwdefaults__, cells, vars(function)])
        self.modules.add(function.__module__ or "__main__")
        if not is_own(code.co_filename):
            return members

        self.code_files.add(code.co_filename)
        instructions = list(_list_instructions(code))
        self.modules.update(_list_imports(instructions))
        self.imports.update(_list_imports(instructions))
        names = sorted({one.argval for one in instructions if one.opcode in dis.hasname})
        self.imports_by_name |= not DYNAMIC_IMPORTS.isdisjoint(names)
        self.names.update(names)
        if "environ" in names or "getenv" in names:
            constants = [one.argval for one in instructions if one.opcode in dis.hasconst]
            self.environment.update(constant for constant in constants if type(constant) is str)
        used = {one.argval for one in instructions if one.opname in ("LOAD_GLOBAL", "LOAD_NAME")}
        for name in sorted(used & function.__globals__.keys() - {"__name__", "__file__"}):
            value = function.__globals__[name]
            members.append((name, value))
            if isinstance(value, types.ModuleType) and is_own(vars(value).get("__file__")):
                members += [(inner, vars(value)[inner]) for inner in names if inner in vars(value)]
                self.modules.update(f"{value.__name__}.{inner}" for inner in names)
                self.imports.update(f"{value.__name__}.{inner}" for inner in names)
        return members

    def _list_class(self, kind: type) -> tuple[str, list[_Member]]:
        self.modules.add(kind.__module__)
        return f"class {kind.__qualname__}", [(None, kind.__bases__), *self.list_class_members(kind).items()]

    def _note_constant(self, constant: Any) -> Any:
        """Keeps words in code out of `texts`. A key such as "samples" could be the name of an unrelated folder."""
        if type(constant) is tuple:
            return tuple(map(self._note_constant, constant))
        if type(constant) is str and not _is_path(constant):
            self.words.add(constant)
            return repr(constant).encode()
        return constant

    def _order(self, item: Any) -> str:
        if id(item) in self._seen:
            return self._seen[id(item)][0]
        if isinstance(item, type):  # the classes that one decorator creates have the same qualified name
            return " ".join(f"{base.__module__}.{base.__qualname__} {base.__name__}" for base in item.__mro__)
        return getattr(item, "__qualname__", None) or repr(item)


def list_hooks(tensor: Tensor) -> list[Any]:
    """Returns the functions that a tensor calls in a backward pass."""
    tables = (tensor._backward_hooks, tensor._post_accumulate_grad_hooks)
    return [hook for table in tables for hook in (table or {}).values()]


def find_files(texts: Iterable[str]) -> dict[str, os.stat_result]:
    """Returns the files that some of the texts name, and all files in the folders that they name, sorted."""
    return {file: os.stat(file) for file in sorted({file for text in texts for file in _list_files(text)})}


def stamp_files(files: Mapping[str, os.stat_result]) -> str:
    """Returns a digest of files. Their content counts, or else, if that would take long, their sizes and times."""
    stamps = files.values()
    is_small = len(files) <= _MOST_HASHED_FILES and sum(stamp.st_size for stamp in stamps) <= _MOST_HASHED_BYTES
    digest = hashlib.sha256()
    for file, stamp in zip(files, stamps):
        digest.update(os.fsencode(f"{file} {stamp.st_size}\0"))
        if is_small and os.access(file, os.R_OK):
            digest.update(pathlib.Path(file).read_bytes())
        else:
            digest.update(str(stamp.st_mtime_ns).encode())
    return digest.hexdigest()


def _list_files(text: str) -> Iterator[str]:
    if not text or "\0" in text or "\n" in text or text.startswith(("/proc", "/sys", "/dev")):
        return
    path = os.path.abspath(os.path.expanduser(text))
    if os.path.isfile(path) and not path.endswith(".py"):
        yield path

    # The working folder has logs and other files that change all the time, and so have folders of results.
    if not os.path.isdir(path) or pathlib.Path.cwd().is_relative_to(os.path.realpath(path)):
        return
    visited = set()
    for folder, inner, files in os.walk(path, followlinks=True):
        if ".divco" in inner or os.path.realpath(folder) in visited:
            inner.clear()
            continue
        visited.add(os.path.realpath(folder))
        inner[:] = sorted(name for name in inner if not name.startswith(".") and name != "__pycache__")
        paths = (os.path.join(folder, name) for name in files if not name.startswith(".") and not name.endswith(".py"))
        yield from filter(os.path.isfile, paths)


def _is_users(value: type | types.FunctionType) -> bool:
    if isinstance(value, types.FunctionType) and is_own(value.__code__.co_filename):
        return not value.__code__.co_filename.startswith("<") or _is_users_module(value.__module__)
    return _is_users_module(value.__module__)


def _is_users_module(name: str | None) -> bool:
    return name == "__main__" or name not in sys.modules or is_own(getattr(sys.modules[name], "__file__", None))


def _is_importable(value: type | types.FunctionType) -> bool:
    found: object = sys.modules.get(value.__module__)
    for name in value.__qualname__.split("."):
        found = getattr(found, name, None)
    return found is value or (isinstance(value, type) and "<locals>" not in value.__qualname__)


def _is_generator(value: object) -> bool:
    numpy = sys.modules.get("numpy")
    of_numpy = (numpy.random.Generator, numpy.random.RandomState) if numpy else ()
    return isinstance(value, (torch.Generator, random.Random, *of_numpy))


def _without_names(values: Iterable[Any]) -> list[_Member]:
    return [(None, value) for value in values]


def _list_items(mapping: Any) -> list[_Member]:
    members: list[_Member] = []
    for key, value in mapping.items():
        if type(key) is not str or not key:
            members += _without_names([key, value])
        elif key == "_use_default_values":  # diffusers makes this list from a set
            members.append((key, sorted(value)))
        else:
            members.append((key, value))
    return members


def _list_module(module: nn.Module) -> list[_Member]:
    members: list[_Member] = [(None, parametrize.type_before_parametrizations(module))]
    attributes = vars(module)
    if isinstance(module, getattr(sys.modules.get("torch._dynamo"), "OptimizedModule", ())):
        attributes = {"_modules": module._modules}
    for name, value in attributes.items():
        if name in ("_modules", "_parameters", "_buffers"):
            members += list(value.items())
        elif name.startswith("_") and "_hooks" in name and isinstance(value, dict):
            members.append((None, list(value.values())))  # the keys count all hooks of the process
        elif name == "training" or name.startswith("_"):
            members += _without_names([name.encode(), value])
        else:
            members.append((name, value))
    return members


def _describe_tensor(tensor: Tensor) -> str:
    if nn.parameter.is_lazy(tensor):
        return "lazy"
    form = f"{tensor.dtype} {list(tensor.shape)} {tensor.requires_grad}"
    if tensor.is_meta:
        return form
    if hasattr(tensor, "__tensor_flatten__"):  # a wrapper whose values are in its attributes
        return form
    if tensor.layout != torch.strided:
        tensor = tensor.to_dense()
    if tensor.is_quantized:
        tensor = tensor.dequantize()

    values = tensor.detach().cpu().resolve_conj().resolve_neg().contiguous()
    content = (ctypes.c_char * (values.numel() * values.element_size())).from_address(values.data_ptr())
    return f"{form} {tensor.stride()} {hashlib.sha256(content).hexdigest()}"


def _list_array(array: Any) -> tuple[str, list[_Member]]:
    form = f"{array.dtype} {array.shape}"
    if getattr(array, "filename", None):  # it may be larger than the memory
        return form, _without_names([os.fspath(array.filename), array.offset, array.strides])
    if array.dtype.kind in "OU":
        return form, _without_names(array.ravel().tolist())
    return f"{form} {hashlib.sha256(array.tobytes()).hexdigest()}", []


def _describe_code(code: types.CodeType) -> str:
    signature = (code.co_argcount, code.co_kwonlyargcount, code.co_varnames, code.co_freevars)
    return repr((code.co_code, getattr(code, "co_exceptiontable", b""), signature, code.co_names))


def _is_path(text: str) -> bool:
    return "/" in text or "." in text


def _list_instructions(code: types.CodeType) -> Iterator[dis.Instruction]:
    yield from dis.get_instructions(code)
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _list_instructions(constant)


def _list_imports(instructions: list[dis.Instruction]) -> Iterator[str]:
    module = ""
    for instruction in instructions:
        if instruction.opname == "IMPORT_NAME":
            module = instruction.argval
        if module and instruction.opname in ("IMPORT_NAME", "IMPORT_FROM"):
            yield module if instruction.opname == "IMPORT_NAME" else f"{module}.{instruction.argval}"


def _read_cell(cell: types.CellType) -> Any:
    try:
        return cell.cell_contents
    except ValueError:
        return None


def _list_reduced(value: Any) -> tuple[str, list[_Member]]:
    """Lists what pickle would store. Of an object that it can't store, such as an open file, only the type counts."""
    kind = type(value)
    try:
        reduce = copyreg.dispatch_table.get(kind)
        reduced = reduce(value) if reduce else value.__reduce_ex__(4)
    except Exception:
        attributes = _list_items(getattr(value, "__dict__", {})) if _is_users(kind) else []
        return "unknown", [(None, kind), *attributes]
    if isinstance(reduced, str):  # a global, such as a function with lru_cache
        return reduced, _without_names([kind, getattr(value, "__wrapped__", None)])

    create, arguments, state, items, pairs = (*reduced, None, None, None)[:5]
    members = _without_names([create, arguments, list(items or ())])
    members += _list_items(dict(pairs or ()))
    return "object", members + (_list_items(state) if type(state) is dict else [(None, state)])
