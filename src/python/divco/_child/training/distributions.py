"""Finds the installed distributions that the imported modules come from.

Each child does this when it starts. `importlib.metadata.packages_distributions` would parse the metadata of the whole
environment, so this module goes by the names of the .dist-info and .egg-info folders where it can.
"""

import collections
import functools
import inspect
import os
import pathlib
import re
import sys
import types
from collections.abc import Iterator


class _Distribution:
    """The metadata folder of a distribution. Its `name` is normalized."""

    def __init__(self, info: pathlib.Path):
        self._info = info
        self.name = re.sub(r"[_.]+", "_", info.stem.partition("-")[0]).lower()

    def read_version(self) -> str:
        if "-" in self._info.stem:
            return self._info.stem.split("-")[1]
        fields = (line.partition(":") for line in _read_lines(self._info / "PKG-INFO"))
        return next((value.strip() for key, _, value in fields if key == "Version"), "unknown")

    def has_installed(self, packages: set[str], files: set[str]) -> bool:
        """Returns whether it has installed an imported file of one of the packages."""
        if self._packages and packages.isdisjoint(self._packages):
            return False
        if self._files:
            return not self._files.isdisjoint(files)
        return bool(self._packages)

    @functools.cached_property
    def _packages(self) -> set[str]:
        return set(map(_read_package, _read_lines(self._info / "top_level.txt")))

    @functools.cached_property
    def _files(self) -> set[str]:
        return {line.partition(",")[0] for line in _read_lines(self._info / "RECORD")}


class _Root:
    """A folder with top-level packages, such as site-packages.

    Attributes:
        packages: The names of its imported packages.
        files: The relative paths of its imported modules.
    """

    def __init__(self) -> None:
        self.packages: set[str] = set()
        self.files: set[str] = set()
        self._distributions: dict[str, _Distribution] = {}

    def find_versions(self, path: str) -> Iterator[tuple[str, str]]:
        """Yields the name and the version of each distribution that has installed some of its imported modules."""
        spellings = {package.lower(): package for package in sorted(self.packages)}
        distributions = self._list_distributions(path)
        named = {spellings[one.name] for one in distributions if one.name in spellings}
        # Several distributions may share a namespace package, even if one of them has its name.
        unexplained = self.packages - {package for package in named if _read_file(sys.modules.get(package))}
        for one in distributions:
            if one.name in spellings or (unexplained and one.has_installed(unexplained, self.files)):
                yield spellings.get(one.name, one.name), one.read_version()

    def _list_distributions(self, path: str) -> list[_Distribution]:
        try:
            infos = [entry for entry in os.listdir(path) if entry.endswith((".dist-info", ".egg-info"))]
        except OSError:  # such as an archive
            return []
        for info in infos:
            if info not in self._distributions:
                self._distributions[info] = _Distribution(pathlib.Path(path, info))
        return [self._distributions[info] for info in infos]


class _Imports:
    """The modules of a process, by their roots. It looks at each module only once."""

    def __init__(self) -> None:
        self._names: set[str] = set()
        self._roots: dict[str, _Root] = collections.defaultdict(_Root)

    def find_versions(self) -> dict[str, str]:
        for name in sys.modules.keys() - self._names:
            self._add(name)
        found = collections.defaultdict(set)
        for path, root in self._roots.items():
            for name, version in root.find_versions(path):
                found[name].add(version)
        # A failed upgrade may leave two versions.
        return {name: " or ".join(sorted(versions)) for name, versions in sorted(found.items())}

    def _add(self, name: str) -> None:
        self._names.add(name)
        package = name.partition(".")[0]
        # Private modules are parts of other libraries, or hooks of installers, such as _distutils_hack.
        if package in sys.stdlib_module_names or package == "divco" or package.startswith("_"):
            return
        if file := _read_file(sys.modules.get(name)):
            depth = name.count(".") + (2 if os.path.basename(file).startswith("__init__.") else 1)
            root, *parts = file.rsplit("/", depth)
            relative = "/".join(parts)
            if _read_package(relative) == package:  # otherwise the name is an alias
                self._roots[root].packages.add(package)
                self._roots[root].files.add(relative)


_inherited: _Imports | None = None


def prepare_forks() -> None:
    """Does the work for all modules so far, so that each fork of this process only looks at its own imports."""
    global _inherited
    _inherited = _Imports()
    _inherited.find_versions()


def find_versions() -> dict[str, str]:
    """Returns the version of each such distribution. One that is named after its package has that spelling."""
    return (_inherited or _Imports()).find_versions()


def _read_file(module: object) -> str | None:
    """Unlike `getattr`, this neither warns nor imports a lazy module."""
    is_plain = type(module) is types.ModuleType  # getattr_static is slow, and there are thousands
    file = vars(module).get("__file__") if is_plain else inspect.getattr_static(module, "__file__", None)
    return file if isinstance(file, str) else None


def _read_package(relative_path: str) -> str:
    return relative_path.partition("/")[0].partition(".")[0]


def _read_lines(path: pathlib.Path) -> list[str]:
    try:
        return path.read_text(encoding="utf-8", errors="replace").strip().splitlines()
    except OSError:
        return []
