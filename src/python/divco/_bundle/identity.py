"""Digests of the code and the variables that travel with a step.

Two kernels pickle the same step differently. Here, addresses, line numbers and the order of sets don't count, nor do
secrets and the places of files.
"""

from __future__ import annotations

import contextlib
import copyreg
import ctypes
import functools
import hashlib
import io
import json
import os
import pathlib
import random
import re
import sys
import types
import weakref
from collections.abc import Iterable
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.utils import parametrize
from torch.utils.hooks import RemovableHandle

from divco._bundle import environment, pickling, stored_names
from divco._bundle.sources import is_own
from divco._core import compiled
from divco._core.tensors import is_wrapper
from divco.data import Data

CODE = "the code of "
VARIABLE = "the variable "
DATA_TENSORS = "the tensors of the data"
DATA_VALUES = "the values in the data"

_ATOMS = {type(None), bool, int, float, complex, str, bytes, range, slice, type(...), torch.dtype}
_PLAIN = {int, float, tuple, list, dict}
_MOST_WALKED_ITEMS = 1000
_FOLDER_IN_JSON = re.compile(r'"/[^"]*/')

# The name of an attribute, or None for what has no name of its own, and its value.
_Member = tuple[str | None, Any]


class Identity:
    """Describes objects in parts, so that a message can say which part has changed.

    Attributes:
        modules: The names of the modules that the objects use.
        texts: The short strings in the objects. They may name modules.
        functions: The code of the functions that come from a script or a notebook.
        secrets: The names of the secret environment variables whose values are in the objects.
        ignored: A digest of what travels although it's in no part: places, devices and secrets.
    """

    def __init__(self) -> None:
        self.modules: set[str] = set()
        self.texts: set[str] = set()
        self.functions: list[types.CodeType] = []
        self.secrets: set[str] = set()
        self.ignored = hashlib.sha256()
        self._known_secrets = environment.list_secrets()
        self._digests: dict[str, Any] = {}
        self._variables: set[tuple[str, int]] = set()
        self._counts: dict[str, int] = {}
        self._seen: dict[int, tuple[str, Any]] = {}  # keeps the objects alive, so that no other one gets their id

    @property
    def parts(self) -> dict[str, str]:
        """A digest for each part, by a name such as "the variable step.G"."""
        return {name: digest.hexdigest() for name, digest in self._digests.items()}

    def add(self, name: str, root: object) -> None:
        """Describes an object and all that it refers to. Each of its own attributes is a part."""
        self._walk([(VARIABLE + name, True, root)])

    def add_data(self, data: object) -> None:
        """Describes the code, the tensors and the other values in a Dataset, such as its indices or its texts."""
        self._walk(self._open_data(data))

    def _walk(self, pending: list[tuple[str, bool, Any]]) -> None:
        while pending:
            part, is_root, value = pending.pop()
            if (token := self._describe_leaf(value)) is not None:
                self._write(part, token)
            elif type(value) is not tuple and id(value) in self._seen:
                self._write(part, self._seen[id(value)][0])
            else:
                pending += reversed(self._open(part, is_root, value))

    def _open(self, part: str, is_root: bool, value: Any) -> list[tuple[str, bool, Any]]:
        """Describes an object without its members, and returns these."""
        if type(value) is not tuple:  # whether equal tuples are one object is up to the compiler
            self._counts[part] = self._counts.get(part, 0) + 1
            is_code = isinstance(value, (type, types.FunctionType)) and "<" not in value.__qualname__
            label = value.__qualname__ if is_code else f"{part} {self._counts[part]}"
            self._seen[id(value)] = (label, value)
        if _is_data(value):
            return self._open_data(value)
        if isinstance(value, (type, types.FunctionType)) and _is_users(value):
            self._write(part, value.__qualname__)
            part, is_root = CODE + value.__qualname__, False

        token, members = self._list_members(value)
        if is_root:
            self._write(part, token)
            return [(f"{part}.{name}" if name else part, False, member) for name, member in members]
        names = [name for name, _ in members]
        self._write(part, f"{token} {names if any(names) else len(names)}")
        found = [(part, False, member) for _, member in members]
        for name, variable in _list_globals(value):
            # A variable has one part, however many functions use it.
            if isinstance(variable, (type, types.FunctionType, types.ModuleType)):
                found.append((part, False, variable))
            elif (name, id(variable)) not in self._variables:
                self._variables.add((name, id(variable)))
                found.append((VARIABLE + name, False, variable))
        return found

    def _open_data(self, data: object) -> list[tuple[str, bool, Any]]:
        """Lets pickle find the code and the tensors, because it passes over plain containers much faster."""
        found = []
        values = self._digests.setdefault(DATA_VALUES, hashlib.sha256())
        describe_text = self._describe_text

        class Finder(pickling.create_pickler_class()):  # type: ignore[misc]  # cloudpickle has no types
            def persistent_id(self, value: Any) -> int | None:
                """Keeps out of the pickle what two processes would write differently."""
                if type(value) in _PLAIN:
                    return None
                if isinstance(value, (str, pathlib.PurePath)):
                    texts = [str(value)]
                elif type(value) in (set, frozenset) and all(type(item) in _ATOMS for item in value):
                    texts = sorted(map(str, value))
                else:
                    return None
                values.update(repr([describe_text(text) for text in texts]).encode())
                return 0

            def reducer_override(self, value: Any) -> Any:
                if value is int:
                    return NotImplemented
                if isinstance(value, (type, types.FunctionType)):
                    found.append((CODE + "the data", False, value))
                elif isinstance(value, Tensor) or _is_numeric_copy(value):
                    found.append((DATA_TENSORS, False, value))
                elif not _is_generator(value):
                    return super().reducer_override(value)
                return int, ()

        def write(content: bytes) -> None:
            self._ignore(content)
            values.update(content)

        with contextlib.suppress(*pickling.ERRORS):  # writing the bundle explains these
            Finder(types.SimpleNamespace(write=write), protocol=4).dump(data)
        return found

    def _ignore(self, content: bytes) -> None:
        self.ignored.update(content)
        self.secrets.update(name for value, name in self._known_secrets.items() if os.fsencode(value) in content)

    def _describe_string(self, text: str) -> str:
        if len(text) < 256:
            self.texts.add(text)
        return repr(self._describe_text(text))

    def _describe_text(self, text: str) -> str:
        """Returns a text without its secrets and its place."""
        self.ignored.update(text.encode(errors="backslashreplace"))
        for value, name in self._known_secrets.items():
            if value in text:
                self.secrets.add(name)
                text = text.replace(value, name)
        return environment.remove_place(text)

    def _write(self, part: str, token: str) -> None:
        self._digests.setdefault(part, hashlib.sha256()).update(token.encode(errors="backslashreplace") + b"\0")

    def _describe_leaf(self, value: Any) -> str | None:
        kind = type(value)
        if kind is str or isinstance(value, pathlib.PurePath):
            return self._describe_string(str(value))
        if kind is torch.device:  # a worker has only one GPU
            return f"device {value.type}"
        if kind in _ATOMS:
            return repr(value)
        if kind in (list, tuple, dict) and len(value) > _MOST_WALKED_ITEMS:
            with contextlib.suppress(TypeError, ValueError):  # it has more than plain values
                return _FOLDER_IN_JSON.sub('"', self._describe_string(json.dumps(value)))
        if isinstance(value, types.ModuleType):
            self.modules.add(value.__name__)
            return f"module {value.__name__}"
        if isinstance(value, (type, types.FunctionType)) and _is_importable(value):
            self.modules.add(value.__module__)
            return stored_names.format_name(value)
        if kind is RemovableHandle:  # its id counts all hooks of the process
            return "handle"
        return None

    def _list_members(self, value: Any) -> tuple[str, list[_Member]]:
        kind = type(value)
        if isinstance(value, (Tensor, torch.Generator)):
            self.ignored.update(value.device.type.encode())
        if kind in (list, tuple):
            return kind.__name__, _without_names(value)
        if kind in (set, frozenset):
            return "set", _without_names(sorted(value, key=self._order))
        if kind in (dict, types.MappingProxyType):
            return "dict", _list_items(value)
        if isinstance(value, Tensor):
            return _describe_tensor(value), _without_names([kind, vars(value), *pickling.list_hooks(value)])
        if isinstance(value, nn.Module):
            return "module", _list_module(value)
        if kind is types.FunctionType:
            return "function", self._list_function(value)
        if kind is types.CodeType:
            return _describe_code(value), _without_names(value.co_consts)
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
            return kind.__name__, []  # the trainer seeds it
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
        if is_own(code.co_filename):
            self.functions.append(code)
            self.modules.update(module.__name__ for module in _read_slots(function).get("_cloudpickle_submodules", ()))
        return members

    def _list_class(self, kind: type) -> tuple[str, list[_Member]]:
        """Leaves out the attributes that Python adds."""
        self.modules.add(kind.__module__)
        members = [
            (name, member)
            for name, member in vars(kind).items()
            if not name.startswith("__") or not name.endswith("__") or isinstance(member, types.FunctionType)
        ]
        return f"class {kind.__qualname__}", [(None, kind.__bases__), *members]

    def _order(self, item: Any) -> str:
        if id(item) in self._seen:
            return self._seen[id(item)][0]
        if isinstance(item, type):  # the classes that one decorator creates have the same qualified name
            return " ".join(f"{base.__module__}.{base.__qualname__} {base.__name__}" for base in item.__mro__)
        return getattr(item, "__qualname__", None) or repr(item)


def _read_slots(function: types.FunctionType) -> dict[str, Any]:
    """Returns what cloudpickle sends with a function. Empty if a worker imports the function."""
    with contextlib.suppress(*pickling.ERRORS):
        match pickling.create_pickler_class()(io.BytesIO()).reducer_override(function):
            case (_, _, (_, dict() as slots), *_):
                return slots
    return {}


def _list_globals(value: object) -> list[tuple[str, Any]]:
    """Returns the global variables that travel with a function of the user."""
    if not isinstance(value, types.FunctionType) or not is_own(value.__code__.co_filename):
        return []
    variables = _read_slots(value).get("__globals__", {})
    return [(name, variables[name]) for name in sorted(variables.keys() - {"__name__", "__file__"})]


def _is_data(value: object) -> bool:
    kind = type(value)
    is_dataset = issubclass(kind, (Data, torch.utils.data.Dataset)) or hasattr(kind, "__getitems__")
    return is_dataset and not issubclass(kind, nn.Module)


def _is_numeric_copy(value: Any) -> bool:
    """Returns True for an array of numbers whose values travel."""
    numpy = sys.modules.get("numpy")
    is_numeric = numpy is not None and isinstance(value, numpy.ndarray) and value.dtype.kind in "biufc"
    return is_numeric and pickling.locate_mapped(value) is None


def _is_users(value: type | types.FunctionType) -> bool:
    if isinstance(value, types.FunctionType) and is_own(value.__code__.co_filename):
        return not value.__code__.co_filename.startswith("<") or _is_users_module(value.__module__)
    return _is_users_module(value.__module__)


def _is_users_module(name: str | None) -> bool:
    return name == "__main__" or name not in sys.modules or is_own(getattr(sys.modules[name], "__file__", None))


def _is_importable(value: type | types.FunctionType) -> bool:
    if value.__module__ == "__main__":
        return False
    found: object = sys.modules.get(value.__module__)
    for name in value.__qualname__.split("."):
        found = getattr(found, name, None)
    return found is value or (isinstance(value, type) and not _is_users(value) and "<locals>" not in value.__qualname__)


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
    if compiler := compiled.find_compiler(module):
        members.append((None, compiled.list_options(compiler)))
    if compiled.unwrap(module) is not module:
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
    if is_wrapper(tensor):  # its values are in its attributes
        return form
    if tensor.layout != torch.strided:
        tensor = tensor.cpu().to_dense()
    if tensor.is_quantized:
        tensor = tensor.dequantize()

    values = tensor.detach().cpu().resolve_conj().resolve_neg().contiguous()
    content = (ctypes.c_char * (values.numel() * values.element_size())).from_address(values.data_ptr())
    return f"{form} {tensor.stride()} {hashlib.sha256(content).hexdigest()}"


def _list_array(array: Any) -> tuple[str, list[_Member]]:
    form = f"{array.dtype} {array.shape}"
    if mapped := pickling.locate_mapped(array):  # the child notes its file
        return form, _without_names(mapped)
    if array.dtype.kind in "OU":
        return form, _without_names(array.ravel().tolist())
    return f"{form} {hashlib.sha256(array.tobytes()).hexdigest()}", []


def _describe_code(code: types.CodeType) -> str:
    signature = (code.co_argcount, code.co_kwonlyargcount, code.co_varnames, code.co_freevars)
    return repr((code.co_code, getattr(code, "co_exceptiontable", b""), signature, code.co_names))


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
