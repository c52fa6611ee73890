"""The two shapes of a batch: divco works on its named values, and a step's methods get the form that its loader gives.

Only `name_values` and `create_batch` convert between them.
"""

import collections
import copy
import dataclasses
import pickle
import types
from collections.abc import Mapping
from typing import Any, Literal

from torch import Tensor

FORM = "divco.form"
"""The key of the `Form` among named values, so that it stays with their copies and parts. Dictionaries need none."""

Kind = Literal["value", "list", "tuple", "named_tuple", "mapping", "object"]

_DICTIONARIES = (dict, collections.OrderedDict, collections.defaultdict)
_CONTAINERS = (list, tuple, dict)


@dataclasses.dataclass(frozen=True)
class Form:
    """The way in which a batch holds its values.

    Attributes:
        shell: The class of a named tuple, or a copy of a mapping or an object without these values. None if that
            can't leave a loader process. A plain class of the same kind then takes its place.
    """

    kind: Kind
    names: tuple[Any, ...]
    shell: Any = None

    def fill(self, named: Mapping[str, Any]) -> Any:
        """Returns the batch. It has None for each value that `named` lacks."""
        values = {name: named.get(name) for name in self.names}
        match self.kind:
            case "value":
                return values[self.names[0]]
            case "list":
                return list(values.values())
            case "tuple":
                return tuple(values.values())
            case "named_tuple":
                create: Any = self.shell or collections.namedtuple("Batch", self.names)
                return create(*values.values())
            case "mapping":
                return _replace_items({} if self.shell is None else self.shell, values)
            case "object":
                return _replace_attributes(types.SimpleNamespace() if self.shell is None else self.shell, values)


def create_batch(named: Mapping[str, Any]) -> Any:
    """Returns the argument of a step's method: the named values, in the form in which the loader has given them."""
    return named[FORM].fill(named) if FORM in named else dict(named)


def name_values(batch: Any) -> dict[str, Any]:
    """Returns the values of a collated batch by the names that messages and `Trial.batch` use, and its `FORM`."""
    if type(batch) in _DICTIONARIES:
        return dict(batch)
    kind: Kind
    shell = None
    if isinstance(batch, Mapping):
        kind = "mapping"
        named = dict(batch)
        shell = _empty_mapping(batch)
    elif isinstance(batch, tuple) and hasattr(batch, "_asdict"):
        kind = "named_tuple"
        named = batch._asdict()
        shell = type(batch)
    elif type(batch) in (list, tuple):
        kind = "list" if type(batch) is list else "tuple"
        named = dict(zip(_choose_names(batch), batch))
    elif (named := _list_attributes(batch)) and _is_findable(type(batch)):
        kind = "object"
        shell = _replace_attributes(batch, dict.fromkeys(named))
    else:
        kind = "value"
        named = {"image": batch}
    if shell is not None and not _is_findable(type(batch)):
        shell = None
    return {**named, FORM: Form(kind, tuple(named), shell)}


def drop_form(named: Mapping[str, Any]) -> dict[str, Any]:
    """Returns only the values."""
    return {name: value for name, value in named.items() if name != FORM}


def _choose_names(values: list[Any] | tuple[Any, ...]) -> list[str]:
    if len(values) == 1:
        return ["image"]
    if len(values) == 2:
        first, second = (getattr(value, "ndim", 1) for value in values)
        return ["image", "label"] if second <= 2 and second < first else ["input", "target"]
    return [str(position) for position in range(len(values))]


def _list_attributes(batch: Any) -> dict[str, Any]:
    """Returns the public attributes in which an object, such as a dataclass, may keep its rows."""
    if isinstance(batch, (Tensor, list, tuple)):
        return {}
    if dataclasses.is_dataclass(batch):
        attributes = {field.name: getattr(batch, field.name, None) for field in dataclasses.fields(batch)}
    else:
        attributes = getattr(batch, "__dict__", {})
    return {
        name: value
        for name, value in attributes.items()
        if not name.startswith("_") and (isinstance(value, Tensor) or type(value) in _CONTAINERS)
    }


def _is_findable(kind: type) -> bool:
    """Returns False for a class that can't leave a loader process, such as one that a function defines."""
    try:
        pickle.dumps(kind)
    except (pickle.PicklingError, AttributeError):
        return False
    return True


def _empty_mapping(batch: Mapping[Any, Any]) -> Any:
    """Returns None for a mapping that can't be copied or changed."""
    try:
        return _replace_items(batch, dict.fromkeys(batch))
    except TypeError:
        return None


def _replace_items(mapping: Any, values: Mapping[Any, Any]) -> Any:
    result = copy.copy(mapping)
    for name, value in values.items():
        result[name] = value
    return result


def _replace_attributes(holder: Any, values: Mapping[str, Any]) -> Any:
    result = copy.copy(holder)
    for name, value in values.items():
        object.__setattr__(result, name, value)  # a dataclass may be frozen
    return result
