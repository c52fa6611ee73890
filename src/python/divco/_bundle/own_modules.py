"""Finds the user's own modules that a step may import, without importing them."""

from __future__ import annotations

import ast
import contextlib
import hashlib
import importlib.machinery
import importlib.metadata
import importlib.util
import os
import pathlib
import re
import sys
import warnings
from collections.abc import Iterable, Iterator
from typing import TypeGuard

from divco._bundle.sources import is_own
from divco._program import Json

DYNAMIC_IMPORTS = {"import_module", "__import__", "walk_packages", "iter_modules", "spec_from_file_location", "locate"}
_DOTTED_NAME = re.compile(r"[A-Za-z_]\w*(\.\w+)*")


class OwnModules:
    """The own modules that were added, and all that they import.

    Attributes:
        modules: The "file" of each module, and the "folders" of a package, by name.
        texts: The content of each source file, by its path.
        digests: A digest of each file, by its path. Comments and layout don't count.
        libraries: The names of the other packages that these modules import.
    """

    def __init__(self) -> None:
        self.modules: dict[str, Json] = {}
        self.texts: dict[str, bytes] = {}
        self.digests: dict[str, str] = {}
        self.libraries: set[str] = set()
        self._pending: list[str] = []
        self._places: dict[str, Json | None] = {}
        self._mentioned: set[str] = set()
        self._imports_by_name = False

    def add(self, names: Iterable[str], mentioned: Iterable[str] = (), imports_by_name: bool = False) -> None:
        """Adds modules with their packages and imports. Ignores names that are no modules.

        Args:
            mentioned: Texts that could name a module, or something in it, such as "models.unet.UNet".
            imports_by_name: True if some code calls a function such as import_module. Such texts then count too.
        """
        self._pending += names
        self._mentioned.update(mentioned)
        self._imports_by_name |= imports_by_name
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

        self.digests[path] = hashlib.sha256(ast.dump(tree).encode()).hexdigest()
        nodes = list(_walk_imported_code(tree))
        self._pending += [name for node in nodes for name in _list_imports(node, package)]
        self._mentioned.update(_list_texts(nodes))
        if any(getattr(node, "id", None) in DYNAMIC_IMPORTS or _is_dynamic_attribute(node) for node in nodes):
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


def is_script(statement: ast.stmt) -> TypeGuard[ast.If]:
    """Returns True for the statement whose body only runs if its file is a script."""
    return isinstance(statement, ast.If) and ast.unparse(statement.test) == "__name__ == '__main__'"


def read_version(library: str) -> str | None:
    """Returns a text that changes with a library's version, whether it's imported or not. None for Python's own."""
    if library in sys.stdlib_module_names:
        return None
    if library == "divco":
        package = pathlib.Path(__file__).parents[1]
        files = [
            package / "losses.py",
            package / "models.py",
            package / "_core/frozen.py",
            *sorted(package.glob("recipes/*.py")),
        ]
        return hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()
    with contextlib.suppress(importlib.metadata.PackageNotFoundError):
        return importlib.metadata.version(library)

    # The library has another name than its distribution, like PIL. Searching all distributions would take seconds.
    digest = hashlib.sha256()
    with contextlib.suppress(ImportError, ValueError, AttributeError, TypeError, OSError):
        spec = importlib.util.find_spec(library)
        if spec is not None and spec.origin is not None:
            file = pathlib.Path(spec.origin)
            for one in (file, file.with_name("_version.py"), file.with_name("version.py")):
                digest.update(one.read_bytes() if one.is_file() else b"")
    return digest.hexdigest()


def _describe_place(file: object, folders: Iterable[str] | None) -> Json | None:
    file = os.path.abspath(file) if isinstance(file, str) and os.path.isfile(file) else None
    try:
        folders = [os.path.abspath(folder) for folder in folders or () if os.path.isdir(folder)]
    except TypeError:  # a stub that stands in for a module
        folders = []
    return {"file": file, "folders": folders or None} if file or folders else None


def _is_own_place(place: Json) -> bool:
    return is_own(place["file"]) if place["file"] else all(map(is_own, place["folders"]))


def _walk_imported_code(tree: ast.Module) -> Iterator[ast.AST]:
    """Like ast.walk, without the code that only runs if the file is a script."""
    for statement in tree.body:
        for part in statement.orelse if is_script(statement) else [statement]:
            yield from ast.walk(part)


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
    return isinstance(node, ast.Attribute) and node.attr in DYNAMIC_IMPORTS
