"""Patches a module once somebody imports it. Importing all that we patch would slow the start of every step."""

import contextlib
import importlib.abc
import importlib.machinery
import sys
import types
from collections.abc import Callable, Iterator, Mapping
from typing import Any

Patch = Callable[[Any], contextlib.AbstractContextManager[Any]]
"""Gets a module, and returns the context in which it's changed."""


@contextlib.contextmanager
def patching(patches: Mapping[str, Patch]) -> Iterator[None]:
    """Applies the patches to the modules with these names, whether they are imported before the block or in it."""
    with contextlib.ExitStack() as undo:
        for name in patches.keys() & sys.modules.keys():
            undo.enter_context(patches[name](sys.modules[name]))
        finder = _Finder(patches, undo)
        sys.meta_path.insert(0, finder)
        try:
            yield
        finally:
            sys.meta_path[:] = [other for other in sys.meta_path if other is not finder]


class _Finder(importlib.abc.MetaPathFinder):
    def __init__(self, patches: Mapping[str, Patch], undo: contextlib.ExitStack):
        self._patches = patches
        self._undo = undo

    def find_spec(self, name: str, path: Any, target: Any = None) -> importlib.machinery.ModuleSpec | None:
        spec = importlib.machinery.PathFinder.find_spec(name, path) if name in self._patches else None
        if spec is None or spec.loader is None:
            return None
        loader = spec.loader

        def execute(module: types.ModuleType) -> None:
            del vars(loader)["exec_module"]
            loader.exec_module(module)
            self._undo.enter_context(self._patches[name](module))

        vars(loader)["exec_module"] = execute
        return spec
