"""Finds the user's own modules that a step may import, without importing them."""

from __future__ import annotations

import ast
import contextlib
import hashlib
import importlib.machinery
import importlib.util
import linecache
import os
import pathlib
import re
import sys
import types
import warnings
from collections.abc import Iterable, Iterator
from typing import TypeGuard

from divco._bundle.sources import is_own
from divco._program import Json

_DYNAMIC_IMPORTS = {"import_module", "__import__", "walk_packages", "iter_modules", "spec_from_file_location", "locate"}
_DOTTED_NAME = re.compile(r"[A-Za-z_]\w*(\.\w+)*")


class OwnModules:
    """The own modules that were added, and all that they import.

    Attributes:
        modules: The "file" of each module, and the "folders" of a package, by name.
        texts: The content of each source file, by its path.
        digests: A digest of each file, by its path. Comments, layout, and what only a script runs don't count.
        libraries: The names of the other packages that these modules import.
        names: The names of the variables and attributes that their functions use.
    """

    def __init__(self) -> None:
        self.modules: dict[str, Json] = {}
        self.texts: dict[str, bytes] = {}
        self.digests: dict[str, str] = {}
        self.libraries: set[str] = set()
        self.names: set[str] = set()
        self._scripts: dict[str, ast.Module | None] = {}
        self._pending: list[str] = []
        self._places: dict[str, Json | None] = {}
        self._mentioned: set[str] = set()
        self._imports_by_name = False

    def add(self, names: Iterable[str], mentioned: Iterable[str] = ()) -> None:
        """Adds modules with their packages and imports. Ignores names that are no modules.

        Args:
            mentioned: Texts that could name a module, or something in it, such as "models.unet.UNet".
                They count if some code calls a function such as import_module.
        """
        self._pending += names
        self._mentioned.update(mentioned)
        while self._pending or (self._imports_by_name and self._mentioned):
            if self._pending:
                self._add_module(self._pending.pop())
            else:
                self._add_mentioned(self._mentioned.pop())

    def add_file(self, path: str, package: str = "") -> None:
        """Adds a source file. Call `add` afterwards, to follow its imports."""
        if path in self.texts:
            return
        text = self.texts[path] = pathlib.Path(path).read_bytes()
        if (tree := parse(text)) is None:  # that only matters if the step imports the file
            self.digests[path] = hashlib.sha256(text).hexdigest()
            return

        tree.body = [part for one in tree.body for part in (one.orelse if _is_script(one) else [one])]
        self.digests[path] = hashlib.sha256(ast.dump(tree).encode()).hexdigest()
        self._add_nodes(list(ast.walk(tree)), package)

    def add_function(self, code: types.CodeType) -> None:
        """Adds the imports inside a function of a script or a notebook. Call `add` afterwards."""
        file = code.co_filename
        if file not in self._scripts:
            self._scripts[file] = parse("".join(linecache.getlines(file)).encode())
        self.names.update(code.co_names)
        if tree := self._scripts[file]:
            for function in _list_functions(ast.walk(tree)):
                if function.name == code.co_name and _find_first_line(function) == code.co_firstlineno:
                    self._add_nodes(list(ast.walk(function)), package="")

    def describe(self) -> dict[str, str]:
        """Returns the digests by names such as models/unet.py, which are the same wherever the project is."""
        depths = {one["file"]: name.count(".") + bool(one["folders"]) for name, one in sorted(self.modules.items())}
        described: dict[str, str] = {}
        for file, digest in sorted(self.digests.items()):
            name = "/".join(file.split("/")[-depths.get(file, 0) - 1 :])
            described[name] = described.get(name, "") + digest
        return described

    def _add_nodes(self, nodes: list[ast.AST], package: str) -> None:
        inner = [node for function in _list_functions(nodes) for node in ast.walk(function)]
        self.names.update(node.id for node in inner if isinstance(node, ast.Name))
        self.names.update(node.attr for node in inner if isinstance(node, ast.Attribute))
        self.names.update(filter(str.isidentifier, _list_texts(inner)))  # for getattr
        self._pending += [name for node in nodes for name in _list_imports(node, package)]
        self._mentioned.update(_list_texts(nodes))
        if any(getattr(node, "id", None) in _DYNAMIC_IMPORTS or _is_dynamic_attribute(node) for node in nodes):
            self._imports_by_name = True
            self._pending += self._list_package(package.partition(".")[0])

    def _add_module(self, name: str) -> None:
        if name in self.modules or name == "__main__" or (place := self._find(name)) is None:
            return
        parent = name.rpartition(".")[0]
        if not _is_own_place(place):
            self.libraries.add(name.partition(".")[0])
            return

        self._pending += [parent] if parent else []
        file = place["file"]
        if file and not file.endswith(".py"):  # an extension stays where it is
            self.digests[file] = hashlib.sha256(pathlib.Path(file).read_bytes()).hexdigest()
            return
        self.modules[name] = place
        if file:
            self.add_file(file, package=name if place["folders"] else parent)

    def _add_mentioned(self, text: str) -> None:
        if text.endswith(".py") and os.path.isfile(text) and is_own(text):
            self.add_file(os.path.abspath(text))
        elif _DOTTED_NAME.fullmatch(text):
            prefixes = _list_prefixes(text)
            top = self._find(prefixes[0])
            if top and _is_own_place(top):
                self._pending += [name for name in prefixes if (self._find(name) or {}).get("file")]

    def _find(self, name: str) -> Json | None:
        if name not in self._places:
            self._places[name] = self._search(name)
        return self._places[name]

    def _search(self, name: str) -> Json | None:
        if name in sys.modules:
            attributes = getattr(sys.modules[name], "__dict__", {})  # lazy modules import on any other access
            return _describe_place(attributes.get("__file__"), attributes.get("__path__"))

        parent, _, last = name.rpartition(".")
        if not parent:
            with contextlib.suppress(ImportError, ValueError):
                if spec := importlib.util.find_spec(name):
                    return _describe_place(spec.has_location and spec.origin, spec.submodule_search_locations)
            return None

        package = self._find(parent)
        if package is None or not _is_own_place(package):
            return package
        folders = [os.path.join(folder, last) for folder in package["folders"] or ()]
        for folder in folders:
            if os.path.isfile(f"{folder}/__init__.py"):
                return _describe_place(f"{folder}/__init__.py", [folder])
            for ending in (*importlib.machinery.EXTENSION_SUFFIXES, ".py"):
                if os.path.isfile(folder + ending):
                    return _describe_place(folder + ending, None)
        return _describe_place(None, [folder for folder in folders if os.path.isdir(folder)])

    def _list_package(self, package: str) -> Iterator[str]:
        """Yields all modules of a package, any of which its registry could import."""
        place = self._find(package) if package else None
        for top in (place and place["folders"]) or ():
            for folder, inner, files in os.walk(top):
                inner[:] = [name for name in inner if name.isidentifier()]
                parts = [package, *pathlib.Path(folder).relative_to(top).parts]
                stems = [file.removesuffix(".py") for file in files if file.endswith(".py")]
                yield from (".".join([*parts, stem]).removesuffix(".__init__") for stem in stems)


def parse(text: bytes) -> ast.Module | None:
    """Returns None if a source file has errors."""
    with warnings.catch_warnings(), contextlib.suppress(SyntaxError, ValueError):
        warnings.simplefilter("ignore")
        return ast.parse(text)
    return None


def _is_script(statement: ast.stmt) -> TypeGuard[ast.If]:
    """Returns True for the statement whose body only runs if its file is a script."""
    return isinstance(statement, ast.If) and ast.unparse(statement.test) == "__name__ == '__main__'"


def _describe_place(file: object, folders: Iterable[str] | None) -> Json | None:
    file = os.path.abspath(file) if isinstance(file, str) and os.path.isfile(file) else None
    try:
        folders = [os.path.abspath(folder) for folder in folders or () if os.path.isdir(folder)]
    except TypeError:  # a stub that stands in for a module
        folders = []
    return {"file": file, "folders": folders or None} if file or folders else None


def _is_own_place(place: Json) -> bool:
    return is_own(place["file"]) if place["file"] else all(map(is_own, place["folders"]))


def _list_functions(nodes: Iterable[ast.AST]) -> list[ast.FunctionDef]:
    return [node for node in nodes if isinstance(node, ast.FunctionDef)]


def _find_first_line(function: ast.FunctionDef) -> int:
    return min([function.lineno, *(decorator.lineno for decorator in function.decorator_list)])


def _list_imports(node: ast.AST, package: str) -> list[str]:
    if isinstance(node, ast.Import):
        return [alias.name for alias in node.names]
    if not isinstance(node, ast.ImportFrom):
        return []
    try:
        base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
    except ImportError:
        return []
    return [base, *(f"{base}.{alias.name}" for alias in node.names)]


def _list_prefixes(name: str) -> list[str]:
    parts = name.split(".")
    return [".".join(parts[: count + 1]) for count in range(len(parts))]


def _list_texts(nodes: Iterable[ast.AST]) -> list[str]:
    constants = [node.value for node in nodes if isinstance(node, ast.Constant)]
    return [constant for constant in constants if isinstance(constant, str) and len(constant) < 256]


def _is_dynamic_attribute(node: ast.AST) -> bool:
    return isinstance(node, ast.Attribute) and node.attr in _DYNAMIC_IMPORTS
