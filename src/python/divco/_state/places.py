"""The dotted paths that modules list in `per_shard`, and the places that they name."""

import dataclasses
import difflib
import inspect
import types
from collections.abc import Iterator
from typing import Any

from torch import nn

from divco._core.compiled import join, unwrap
from divco._core.errors import StepError
from divco._state import objects

PER_SHARD = "per_shard"
ABSENT = object()


def read_listed(layer: nn.Module) -> list[str]:
    """Returns the paths in a layer's attribute `per_shard`. The layer may use that name for something else."""
    listed = getattr(layer, PER_SHARD, ())
    paths = [listed] if isinstance(listed, str) else listed
    if not isinstance(paths, (list, tuple, set, frozenset)):
        return []
    for path in paths:
        if not isinstance(path, str) or not join(path):
            raise StepError(f'{PER_SHARD} has {path!r:.60}; expected names, as in {PER_SHARD}=("model", "model.pool")')
    return sorted(paths)


def read_declarations(module: nn.Module) -> list[str]:
    """Returns the paths that the module's layers list, in sorted order."""
    return sorted({join(prefix, path) for prefix, layer in module.named_modules() for path in read_listed(layer)})


@dataclasses.dataclass
class Place:
    """An attribute or an item. Each access follows the path again, because the step may replace an object on it."""

    root: Any
    keys: list[str]

    @property
    def holder(self) -> Any:
        *_, last = self.list_holders()
        return last

    def list_holders(self) -> Iterator[Any]:
        """Yields the root and each object after it, up to the one that has the place."""
        holder = unwrap(self.root)
        yield holder
        for key in self.keys[:-1]:
            found = _read(holder, key)
            if found is ABSENT or found is None:
                raise StepError(self.explain_absence(holder, key))
            holder = unwrap(found)
            yield holder

    def find_default(self) -> "Place | None":
        """Returns the place of the class's value for the attribute. None if there is none."""
        key = self.keys[-1]
        owner = next((kind for kind in type(self.holder).__mro__ if key in vars(kind)), None)
        if owner is None or hasattr(type(vars(owner)[key]), "__get__"):
            return None
        return Place(owner, [key])

    def read(self) -> Any:
        """Returns ABSENT if the holder has no value of its own."""
        holder = self.holder
        key = self.keys[-1]
        if self.find_default() and key not in getattr(holder, "__dict__", ()):
            return ABSENT
        return _read(holder, key)

    def write(self, value: Any) -> None:
        """Calls none of the user's code, such as `__setattr__`, because the value may come from a file."""
        if value is self.read():
            return
        holder = self.holder
        key = self.keys[-1]
        item = _find_item(holder, key)
        registry = objects.find_registry(holder, key)
        if item is not ABSENT:
            _write_item(holder, item, value)
        elif registry is not None:
            _write_item(registry, key, value)
        else:
            self.check_writable()
            _write_attribute(holder, key, value)

    def check_writable(self) -> None:
        holder = self.holder
        key = self.keys[-1]
        is_item = _find_item(holder, key) is not ABSENT or objects.find_registry(holder, key) is not None
        member = objects.find_member(type(holder), key)
        is_native = inspect.ismemberdescriptor(member) or inspect.isgetsetdescriptor(member)
        is_own = key in getattr(holder, "__dict__", ())
        if is_item or is_native:
            return
        if inspect.isfunction(member) and not is_own:
            raise StepError(f"{PER_SHARD} has {join(*self.keys)!r}, a method; list the attributes that it changes")
        is_forwarded = member is None and not is_own and self.read() is not ABSENT
        if inspect.isdatadescriptor(member) or is_forwarded:
            raise StepError(
                f"{PER_SHARD} has {join(*self.keys)!r}, which a property or __getattr__ computes; "
                "list the attributes that it reads"
            )

    def explain_absence(self, holder: Any, key: str) -> str:
        known = list(map(str, holder)) if isinstance(holder, dict) else dir(holder)
        similar = difflib.get_close_matches(key, set(known) - {key}, n=1)
        advice = f"did you mean {similar[0]!r}?" if similar else "correct the path, or give it a first value"
        return f"{PER_SHARD} has {join(*self.keys)!r}, but {type(holder).__name__} has no {key!r}; {advice}"


def _find_item(holder: Any, key: str) -> Any:
    """Returns the index or the dictionary's key that a part of a path stands for. ABSENT if it's an attribute."""
    if isinstance(holder, dict) and key not in getattr(holder, "__dict__", ()):
        return next((known for known in holder if str(known) == key), key)
    is_index = isinstance(holder, (list, tuple)) and key.isdecimal() and int(key) < len(holder)
    return int(key) if is_index else ABSENT


def _read(holder: Any, key: str) -> Any:
    if type(holder) is types.CellType:
        return objects.read_cell(holder, ABSENT)
    item = _find_item(holder, key)
    if item is ABSENT:
        return getattr(holder, key, ABSENT)
    return holder.get(item, ABSENT) if isinstance(holder, dict) else holder[item]


def _write_item(holder: Any, item: Any, value: Any) -> None:
    kind: type = type(holder)
    base = objects.find_container(kind)
    if value is ABSENT:
        base.__delitem__(holder, item)
    else:
        base.__setitem__(holder, item, value)


def _write_attribute(holder: Any, key: str, value: Any) -> None:
    base: Any = type if isinstance(holder, type) else object
    if value is ABSENT:
        base.__delattr__(holder, key)
    else:
        base.__setattr__(holder, key, value)
    if isinstance(holder, dict) and dict.__contains__(holder, key):  # some configs have each value in both places
        _write_item(holder, key, value)
