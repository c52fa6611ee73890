"""Lets loaded code import its stored modules after `load()` has returned, and keeps them out of `sys.modules`."""

import builtins
import contextlib
import importlib.util
import sys
import types
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, SourceFileLoader
from typing import Any
from unittest import mock

from divco._bundle.bundle import Bundle
from divco._core.replacing import NOTHING, Replacing


class StoredImports(dict[str, Any]):
    """The builtins of a bundle's code. They have their own `__import__`."""

    def __init__(self, source: Bundle):
        super().__init__(vars(builtins), __import__=self._import)
        del self["open"]  # a worker replaces it for a while
        self._source = source
        self._names = set(source.list_modules())
        self._modules: dict[str, types.ModuleType] = {}
        self._is_creating = False

    def __missing__(self, name: str) -> Any:
        return vars(builtins)[name]

    @contextlib.contextmanager
    def creating(self) -> Iterator[None]:
        """Gives these builtins to the modules and pickled functions of a block. Hide the user's own modules first."""
        has_pickler = importlib.util.find_spec("cloudpickle") is not None
        with (
            Replacing(SourceFileLoader, create_module=self._create_module),
            Replacing(self, _is_creating=True),
            mock.patch("cloudpickle.cloudpickle.__builtins__", self) if has_pickler else NOTHING,
        ):
            yield
        self._modules = {name: sys.modules[name] for name in self._names & sys.modules.keys()}

    def _create_module(self, spec: ModuleSpec) -> types.ModuleType | None:
        if spec.name not in self._names:
            return None
        module = types.ModuleType(spec.name)
        vars(module)["__builtins__"] = self
        return module

    def _import(self, name: str, *arguments: Any, **options: Any) -> Any:
        is_relative = any(arguments[3:])
        is_stored = is_relative or name.partition(".")[0] in self._names
        with self._showing() if is_stored and not self._is_creating else NOTHING:
            return builtins.__import__(name, *arguments, **options)

    @contextlib.contextmanager
    def _showing(self) -> Iterator[None]:
        hidden = {name: sys.modules.pop(name) for name in self._names & sys.modules.keys()}
        sys.modules.update(self._modules)
        try:
            with (
                Replacing(sys, meta_path=list(sys.meta_path)),
                Replacing(SourceFileLoader, get_code=SourceFileLoader.get_code),
                self.creating(),
            ):
                self._source.sources.install()
                yield
        finally:
            for name in self._names:
                sys.modules.pop(name, None)
            sys.modules.update(hidden)
