"""Tells the places that libraries keep for themselves from those on which the user's code may depend."""

import dataclasses
import sys
import types
from collections.abc import Iterable
from typing import Any

from divco._core.compiled import strip_key
from divco._state import object_graph, objects
from divco._state.object_graph import Change
from divco._state.places import ABSENT

_LOGS = ("tqdm.", "torch.utils.tensorboard.", "tensorboardX.")
_REGISTRIES = ("_buffers", "_modules", "_parameters")


class LibraryPlaces:
    """The paths of the libraries' objects in a setup."""

    def __init__(self, reached: Iterable[tuple[str, Any]]):
        kinds = [(path, type(value)) for path, value in reached]
        self._foreign = set(filter(is_of_library, {kind for _, kind in kinds}))
        self._paths = {str(strip_key(path)) for path, kind in kinds if kind in self._foreign}

    def list_record_classes(self) -> list[type]:
        """Returns the named tuples and dataclasses in the objects' classes and modules. Their instances are data."""
        bases = {base for kind in self._foreign for base in kind.__mro__ if not objects.is_standard(base.__module__)}
        holders = {*bases, *(sys.modules.get(base.__module__, object) for base in bases)}
        kinds = [one for holder in holders for one in vars(holder).values() if issubclass(type(one), type)]
        return [kind for kind in kinds if issubclass(kind, tuple) or dataclasses.is_dataclass(kind)]

    def is_dispensable(self, name: str, change: Change) -> bool:
        """Returns True if a place keeps its value from the setup when its new one isn't data.

        A library fills its caches and binds its functions again. No weight depends on a progress bar.
        """
        if str(type(change.new).__module__).startswith(_LOGS):
            return True
        keys = name.split(".")
        attributes = [key for at, key in enumerate(keys) if ".".join(keys[:at]) in self._paths]
        private = [key for key in attributes if key.startswith("_") and key not in _REGISTRIES]
        if ".".join(keys[:-1]) in self._paths and issubclass(type(change.new), objects.CODE):
            return True
        is_replaced = change.old is not ABSENT and change.old is not None and private == keys[-1:]
        return bool(private) and (not is_replaced or "cache" in keys[-1])


def is_of_library(kind: type) -> bool:
    """Returns True for a class whose private attributes aren't the user's."""
    is_neutral = kind in objects.DATA_CLASSES or kind in (types.CellType, types.ModuleType)
    if is_neutral or issubclass(kind, objects.CODE) or str(kind.__module__).startswith("divco."):
        return False
    return not object_graph.is_own_class(kind)
