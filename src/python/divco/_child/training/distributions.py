"""Finds the installed distributions that the imported modules come from.

Each child does this when it starts. `importlib.metadata.packages_distributions` would parse the metadata of the whole
environment, so this module goes by the names of the .dist-info and .egg-info folders where it can.
"""

import collections
import inspect
import os
import pathlib
import re
import sys
import types


def find_versions() -> dict[str, str]:
    """Returns the version of each such distribution. One that is named after its package has that spelling."""
    found = collections.defaultdict(set)
    for root, files in _list_imported_files().items():
        packages = {_read_package(file) for file in files}
        spellings = {package.lower(): package for package in sorted(packages)}
        infos = _list_infos(root)
        named = {spellings[name] for name, _ in infos if name in spellings}
        # Several distributions may share a namespace package, even if one of them has its name.
        unexplained = packages - {package for package in named if _read_file(sys.modules.get(package))}
        for name, info in infos:
            if name in spellings or (unexplained and _has_installed(info, unexplained, files)):
                found[spellings.get(name, name)].add(_read_version(info))
    # A failed upgrade may leave two versions.
    return {name: " or ".join(sorted(versions)) for name, versions in sorted(found.items())}


def _list_imported_files() -> dict[str, set[str]]:
    """Returns the relative paths of the imported modules, by the folder that has their top-level package."""
    files = collections.defaultdict(set)
    for name, module in sys.modules.copy().items():
        package = name.partition(".")[0]
        # Private modules are parts of other libraries, or hooks of installers, such as _distutils_hack.
        if package in sys.stdlib_module_names or package == "divco" or package.startswith("_"):
            continue
        if file := _read_file(module):
            depth = name.count(".") + (2 if os.path.basename(file).startswith("__init__.") else 1)
            root, *parts = file.rsplit("/", depth)
            relative = "/".join(parts)
            if _read_package(relative) == package:  # otherwise the name is an alias
                files[root].add(relative)
    return files


def _read_file(module: object) -> str | None:
    """Unlike `getattr`, this neither warns nor imports a lazy module."""
    is_plain = type(module) is types.ModuleType  # getattr_static is slow, and there are thousands
    file = vars(module).get("__file__") if is_plain else inspect.getattr_static(module, "__file__", None)
    return file if isinstance(file, str) else None


def _read_package(relative_path: str) -> str:
    return relative_path.partition("/")[0].partition(".")[0]


def _list_infos(root: str) -> list[tuple[str, pathlib.Path]]:
    """Returns the normalized name and the metadata folder of each distribution in a folder."""
    try:
        entries = os.listdir(root)
    except OSError:  # such as an archive
        return []
    infos = [pathlib.Path(root, entry) for entry in entries if entry.endswith((".dist-info", ".egg-info"))]
    return [(re.sub(r"[_.]+", "_", info.stem.partition("-")[0]).lower(), info) for info in infos]


def _has_installed(info: pathlib.Path, packages: set[str], files: set[str]) -> bool:
    """Returns whether a distribution has installed an imported file of one of the packages."""
    top_level = _read_lines(info / "top_level.txt")
    if top_level and packages.isdisjoint(map(_read_package, top_level)):
        return False
    if record := _read_lines(info / "RECORD"):
        return any(line.partition(",")[0] in files for line in record)
    return bool(top_level)


def _read_lines(path: pathlib.Path) -> list[str]:
    try:
        return path.read_text(encoding="utf-8", errors="replace").strip().splitlines()
    except OSError:
        return []


def _read_version(info: pathlib.Path) -> str:
    if "-" in info.stem:
        return info.stem.split("-")[1]
    fields = (line.partition(":") for line in _read_lines(info / "PKG-INFO"))
    return next((value.strip() for key, _, value in fields if key == "Version"), "unknown")
