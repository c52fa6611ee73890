"""Opens the bundle of a step, which `divco._bundle.packing` has written. Opening it runs the user's code.

A bundle is a ZIP archive with these entries:

    bundle.json     the description, and the only entry that the program reads
    contents.json   the step's module and attribute, the folders, and the names of the following entries
    sources/N       the user's own source files
    cells/N         the text of cells and scripts whose functions are in the pickle, for tracebacks
    objects.pt      what came from the caller of divco.run: the step, its data, or both
"""

from __future__ import annotations

import functools
import hashlib
import importlib
import inspect
import io
import json
import os
import pathlib
import struct
import sys
import tempfile
import zipfile
from collections.abc import Callable, Mapping
from typing import Any

import torch
from torch import nn
from torch.nn.utils import parametrize

from divco._bundle import script_names
from divco._bundle.module_variables import compare_variables, describe_variables
from divco._bundle.sources import BundledSources, is_own, remember_lines
from divco._core.arguments import decode_all
from divco._core.errors import MissingError, StepError

__all__ = ["Bundle", "is_own", "load"]

VERSION = 1
DESCRIPTION = "bundle.json"
CONTENTS = "contents.json"
OBJECTS = "objects.pt"
PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}"

IS_LOADING_VARIABLE = "DIVCO_LOADS_STEP"
"""Set in processes that import a step's file, so that a call of divco.run in that file can't start another sweep."""


class Bundle:
    """A step's code. A process can use only one bundle, because the bundle decides what it imports.

    Attributes:
        name: The name that the user knows, such as train.py:Step.
        data: The Dataset or divco.Data that came with divco.run, or None. Valid after `create`.
    """

    def __init__(self, file: io.BufferedIOBase):
        self._file = file
        self._archive = zipfile.ZipFile(file)
        description = json.loads(self._archive.read(DESCRIPTION))
        if description["version"] != VERSION:
            raise StepError(f"another release of divco has packed the step (format {description['version']})")
        self.name: str = description["name"]
        self.data: Any = None
        self._contents = json.loads(self._archive.read(CONTENTS))
        self._is_installed = False
        self._replacement: Any = None

    def create(self, arguments: Mapping[str, Any]) -> nn.Module:
        """Imports or unpickles the step, and returns it. A class or a function is called with `arguments`.

        The first call also changes the working folder and sys.path to those with which the step was packed.

        Raises StepError if the arguments don't fit, and any exception of the user's code.
        """
        if not self._is_installed and self._replacement is None:
            self._install()
        target, self.data = self._unpickle()
        script_names.publish(self._file)
        if self._replacement is not None:
            target = self._replacement
        if target is None:
            target = import_target(self._contents["module"], self._contents["attribute"], self.name)
        return construct(target, arguments, self.name)

    def load_definitions(self) -> dict[str, object]:
        """Returns the script's functions and classes in a spawned process, which already has its working folder."""
        folder = os.getcwd()
        self._install()
        self._objects = self._unpickle()  # the definitions only live as long as these
        os.chdir(folder)
        return script_names.find_definitions()

    def replace_step(self, target: Any) -> None:
        """Makes `create` use a class, a function or an instance of this process, and none of the bundle's sources."""
        self._replacement = target

    def list_modules(self) -> list[str]:
        """Returns the names of the user's modules whose sources the bundle has."""
        return list(self._contents["modules"])

    def list_warnings(self) -> list[str]:
        """Returns warnings about what the caller has assigned in the own modules that are imported by now."""
        if "variables" not in self._contents:
            return []
        packed = self._contents["variables"]
        return compare_variables(packed["values"], describe_variables(self._contents["modules"], set(packed["names"])))

    def _install(self) -> None:
        contents = self._contents
        texts = {path: self._archive.read(f"sources/{index}") for index, path in enumerate(contents["sources"])}
        places = _Places(texts)
        modules = {
            name: {
                "file": module["file"] and places.find_file(module["file"]),
                "folders": module["folders"] and [places.find_folder(folder) for folder in module["folders"]],
            }
            for name, module in contents["modules"].items()
        }
        BundledSources({places.find_file(path): text for path, text in texts.items()}, modules).install()
        for index, file in enumerate(contents["cells"]):
            remember_lines(file, self._archive.read(f"cells/{index}").decode())

        sys.path[:0] = [places.find_folder(folder) for folder in contents["path"]]
        folder = places.find_folder(contents["folder"])
        os.makedirs(folder, exist_ok=True)
        os.chdir(folder)
        os.environ[IS_LOADING_VARIABLE] = "1"
        self._is_installed = True

    def _unpickle(self) -> tuple[Any, Any]:
        if OBJECTS not in self._archive.namelist():
            return None, None
        if self._contents["python"] != PYTHON:
            raise MissingError(
                f"{self.name} comes from Python {self._contents['python']}, but {sys.executable} is Python {PYTHON}; "
                "set DIVCO_PYTHON to a Python of that version, or put the step into a file: step='train.py:Step'"
            )
        try:
            entry = _StoredEntry(self._file, self._archive.getinfo(OBJECTS))
            return torch.load(io.BufferedReader(entry), map_location="cpu", weights_only=False)
        except ModuleNotFoundError as error:
            raise MissingError(
                f"{self.name} needs the module {error.name}, which {sys.executable} doesn't have; "
                "install it there, or set DIVCO_PYTHON to the Python that has packed the step"
            ) from error


def load(file: io.BufferedIOBase) -> Bundle:
    """Opens a bundle without running its code. The file must be seekable, and stay open until `create` has returned.

    Raises StepError if it's no bundle.
    """
    try:
        return Bundle(file)
    except (zipfile.BadZipFile, KeyError, ValueError) as error:
        raise StepError(f"the step's bundle is damaged ({error}); name the step as train.py:Step again") from error


def import_target(module: str, attribute: str, name: str) -> Any:
    """Returns the class, function or instance that a name such as train.py:Step stands for."""
    target = importlib.import_module(module)
    for part in attribute.split("."):
        if not hasattr(target, part):
            own = [key for key, value in vars(target).items() if getattr(value, "__module__", None) == module]
            raise StepError(f"{name}: there is no {part}; the file defines {', '.join(own) or 'no class or function'}")
        target = getattr(target, part)
    return target


def construct(target: Any, arguments: Mapping[str, Any], name: str) -> nn.Module:
    """Calls a class or function with a trial's arguments, which are still encoded. Returns an instance unchanged."""
    if isinstance(target, nn.Module):
        if arguments:
            raise StepError(
                f"trial.arguments.{min(arguments)}: {name} is an instance, which takes no arguments; "
                "give its class instead, or remove the argument"
            )
        return target
    if not callable(target):
        raise StepError(f"{name} is a {type(target).__name__}; expected a torch.nn.Module, its class, or a function")

    keywords = decode_all(arguments)
    _check_arguments(target, keywords, name)
    step = target(**keywords)
    if not isinstance(step, nn.Module):
        raise StepError(f"{name} returns a {type(step).__name__}; expected a torch.nn.Module")
    return step


def restore_parametrized(module: nn.Module, state: dict[str, Any]) -> None:
    """Unpickles a layer with a parametrization, such as spectral_norm, which PyTorch itself refuses to pickle."""
    vars(module).update(state)
    parametrize._inject_new_class(module)
    for name, _ in module.get_submodule("parametrizations").named_children():
        parametrize._inject_property(module, name)


def restore_cached(function: Callable[..., object], parameters: Mapping[str, Any]) -> Callable[..., object]:
    """Unpickles a function with functools.cache or lru_cache. Its cache starts empty."""
    return functools.lru_cache(**parameters)(function)


def _check_arguments(target: Any, arguments: Mapping[str, Any], name: str) -> None:
    parameters = inspect.signature(target).parameters.values()
    named = {one.name: one for one in parameters if one.kind in (one.POSITIONAL_OR_KEYWORD, one.KEYWORD_ONLY)}
    takes_any = any(one.kind == one.VAR_KEYWORD for one in parameters)
    if not takes_any and (unknown := arguments.keys() - named.keys()):
        advice = f"use one of {', '.join(named)}" if named else "it takes none"
        if (owner := min(unknown).partition(".")[0]) in named:
            advice = f"to set a key of {owner}, also give the whole dictionary as arguments.{owner}"
        raise StepError(f"trial.arguments.{min(unknown)}: {name} has no such argument; {advice}")
    for key, parameter in named.items():
        if parameter.default is parameter.empty and key not in arguments:
            raise StepError(f"trial.arguments.{key}: is missing, and {name} has no default for it; give it a value")


class _Places:
    """Decides where the bundled files seem to be.

    They keep their folders if this machine has these, so that the code finds its other files. Otherwise they are
    written to the cache, because some packages list their own folder to find their modules.
    """

    def __init__(self, texts: Mapping[str, bytes]):
        self._texts = texts
        self._copy: str | None = None

    def find_file(self, path: str) -> str:
        folder, name = os.path.split(path)
        return os.path.join(self.find_folder(folder), name)

    def find_folder(self, path: str) -> str:
        if os.access(path, os.R_OK | os.X_OK):
            return path
        self._copy = self._copy or self._write_copy()
        return self._copy + path

    def _write_copy(self) -> str:
        digest = hashlib.sha256(repr(sorted(self._texts.items())).encode()).hexdigest()
        caches = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
        cache = os.environ.get("DIVCO_CACHE") or os.path.join(caches, "divco")
        try:
            return self._write_into(os.path.join(os.path.abspath(cache), "sources", digest))
        except OSError:
            return self._write_into(tempfile.mkdtemp(prefix="divco-sources-"))

    def _write_into(self, folder: str) -> str:
        for path, text in self._texts.items():
            file = pathlib.Path(folder + path)
            file.parent.mkdir(parents=True, exist_ok=True)
            if not file.exists():
                file.write_bytes(text)
        return folder


class _StoredEntry(io.RawIOBase):
    """An uncompressed entry of an archive. Before Python 3.12, zipfile would read it from its start for each seek."""

    _HEADER = struct.Struct("<26xHH")

    def __init__(self, file: io.BufferedIOBase, entry: zipfile.ZipInfo):
        file.seek(entry.header_offset)
        name_bytes, extra_bytes = self._HEADER.unpack(file.read(self._HEADER.size))
        self._file = file
        self._start = entry.header_offset + self._HEADER.size + name_bytes + extra_bytes
        self._size = entry.file_size
        self._position = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = offset + {os.SEEK_SET: 0, os.SEEK_CUR: self._position, os.SEEK_END: self._size}[whence]
        return self._position

    def readinto(self, buffer: Any) -> int:
        self._file.seek(self._start + self._position)
        count = self._file.readinto(memoryview(buffer)[: max(0, self._size - self._position)])
        self._position += count
        return count
