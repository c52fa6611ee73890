"""Digests of values, files and libraries. Neither the places of files nor their times count."""

from __future__ import annotations

import contextlib
import hashlib
import importlib.metadata
import importlib.util
import io
import itertools
import json
import os
import pathlib
import sys
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import IO

from divco._core.errors import MissingError

_PIECE_BYTES = 1 << 20
_MOST_PIECES = 128
_MOST_LIBRARY_FILES = 200
_COARSEST_FILE_SECONDS = 2
_READERS = 8


def hash_value(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()


def hash_stream(file: IO[bytes]) -> str:
    file.seek(0)
    digest = hashlib.sha256()
    while piece := file.read(_PIECE_BYTES):
        digest.update(piece)
    return digest.hexdigest()


def sample_file(path: str) -> str:
    """Returns a digest of a file. Above 128 MiB, it covers the size and evenly spread pieces."""
    size = os.path.getsize(path)
    if not is_sampled(path):
        return _hash_file(path)
    digest = hashlib.sha256(str(size).encode())
    with open(path, "rb") as file:
        for index in range(_MOST_PIECES):
            file.seek(index * (size - _PIECE_BYTES) // (_MOST_PIECES - 1))
            digest.update(file.read(_PIECE_BYTES))
    return digest.hexdigest()


def is_sampled(path: str) -> bool:
    """Returns True for a file of which `sample_file` leaves bytes out."""
    return os.path.isfile(path) and os.path.getsize(path) > _MOST_PIECES * _PIECE_BYTES


def hash_declared_files(roots: Iterable[str | os.PathLike[str]]) -> str:
    """Returns a digest of every byte in some files and folders. Reads them again only after a change or a copy."""
    named = [one for root in roots for one in _list_files(os.path.abspath(os.path.expanduser(root)))]
    paths = [path for _, path in named]
    stamps = [(stamp.st_ctime, stamp.st_size, stamp.st_ino) for stamp in map(os.stat, paths)]
    cached = pathlib.Path(find_cache(), "digests", hash_value([named, stamps]))
    with contextlib.suppress(OSError, ValueError):
        return str(json.loads(cached.read_bytes()))

    # A second edit within the resolution of file times would keep the stamps.
    is_settled = all(changed < time.time() - _COARSEST_FILE_SECONDS for changed, _, _ in stamps)
    with ThreadPoolExecutor(_READERS) as readers:
        digest = hash_value([[name for name, _ in named], list(readers.map(_hash_file, paths))])
    if is_settled:
        with contextlib.suppress(OSError):
            cached.parent.mkdir(parents=True, exist_ok=True)
            cached.write_text(json.dumps(digest))
    return digest


def find_cache() -> str:
    caches = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.abspath(os.environ.get("DIVCO_CACHE") or os.path.join(caches, "divco"))


def find_store() -> pathlib.Path:
    """Returns the folder with all that the user trusts: see Trust.cs."""
    data = os.environ.get("XDG_DATA_HOME", "")
    data = data if os.path.isabs(data) else os.path.expanduser("~/.local/share")
    return pathlib.Path(os.path.abspath(os.environ.get("DIVCO_TRUSTED_CODE") or f"{data}/divco/trusted-code"))


def hash_libraries(names: Iterable[str]) -> dict[str, str]:
    """Returns a digest of each library outside Python's own, without importing it."""
    return {name: _hash_library(name) for name in sorted(set(names) - sys.stdlib_module_names)}


def _hash_library(name: str) -> str:
    """The version isn't enough, because `pip install .` keeps it."""
    if name == "divco":
        return hash_value([_hash_file(pathlib.Path(__file__).parents[1] / "losses.py")])

    parts = []
    with contextlib.suppress(importlib.metadata.PackageNotFoundError):  # like PIL, it may have another name there
        distribution = importlib.metadata.distribution(name)
        installed = (distribution.read_text("RECORD") or "").splitlines()
        parts.append(distribution.version)
        parts += sorted(line for line in installed if line.startswith(f"{name}/") and "__pycache__" not in line)
    with contextlib.suppress(ImportError, ValueError, OSError):
        if spec := importlib.util.find_spec(name):
            roots = spec.submodule_search_locations or filter(None, [spec.origin if spec.has_location else None])
            present = filter(os.path.exists, map(os.fspath, roots))  # a package may put anything into its __path__
            files = (path for root in present for _, path in _list_files(root) if path.endswith(".py"))
            parts += map(_hash_file, itertools.islice(files, _MOST_LIBRARY_FILES))
    return hash_value(parts)


def _hash_file(path: str | os.PathLike[str]) -> str:
    with io.FileIO(path) as file:  # `open` may give a step its stored copy
        return hash_stream(file)


def _list_files(root: str) -> Iterator[tuple[str, str]]:
    """Yields the name below the root and the path of each file that isn't hidden, in a fixed order."""
    if not os.path.exists(root):
        raise MissingError(f"files: there is no {root}; name the files and folders from which the Dataset reads")
    if os.path.isfile(root):
        yield "", root
    visited = set()
    for folder, inner, files in os.walk(root, followlinks=True):
        if os.path.realpath(folder) in visited:
            inner.clear()
            continue
        visited.add(os.path.realpath(folder))
        inner[:] = sorted(name for name in inner if not name.startswith(".") and name != "__pycache__")
        paths = (os.path.join(folder, name) for name in sorted(files) if not name.startswith("."))
        yield from ((path.removeprefix(root), path) for path in paths if os.path.isfile(path))
