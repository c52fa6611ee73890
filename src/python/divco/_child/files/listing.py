"""The results of `os.scandir` for a folder that a view alters."""

import os
from collections.abc import Iterator
from typing import Any


class Entry:
    """Stands for an `os.DirEntry`."""

    def __init__(self, path: Any, place: str):
        self.path = path
        self.name = os.path.basename(path)
        self._place = place

    def __fspath__(self) -> Any:
        return self.path

    def stat(self, *, follow_symlinks: bool = True) -> os.stat_result:
        return os.stat(self._place, follow_symlinks=follow_symlinks)

    def is_symlink(self) -> bool:
        return os.path.islink(self._place)

    def is_junction(self) -> bool:
        return False

    def is_dir(self, *, follow_symlinks: bool = True) -> bool:
        return os.path.isdir(self._place) and (follow_symlinks or not self.is_symlink())

    def is_file(self, *, follow_symlinks: bool = True) -> bool:
        return os.path.isfile(self._place) and (follow_symlinks or not self.is_symlink())


class Entries(Iterator[Entry]):
    def __init__(self, entries: list[Entry]):
        self._entries = iter(entries)

    def __next__(self) -> Entry:
        return next(self._entries)

    def __enter__(self) -> "Entries":
        return self

    def __exit__(self, *_: object) -> None: ...

    def close(self) -> None: ...
