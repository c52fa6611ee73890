"""The `state_dict` of an optimizer or a scheduler as JSON and named tensors, without pickle."""

import collections
import dataclasses
from collections.abc import Callable, Mapping
from typing import Any

import numpy
import torch
from torch import Tensor

from divco._core import tensors
from divco._core.errors import ChangedError, StepError
from divco._state import objects
from divco._state.captured import Captured, refusing_damage
from divco._state.values import DTYPES

_MAPPINGS = {kind.__name__: kind for kind in (dict, collections.OrderedDict, collections.Counter)}
_SEQUENCES = {kind.__name__: kind for kind in (list, tuple, torch.Size)}
_SETS = {kind.__name__: kind for kind in (set, frozenset)}
_FACTORIES = {kind.__name__: kind for kind in (dict, float, int, list)}


@dataclasses.dataclass
class Wrappers:
    """The quantized tensors that the step's own optimizers have created in this process, without their values.

    A file gives such a tensor only its values. Its class, its place and all its arguments come from here.

    Attributes:
        is_complete: True once the rehearsals before the training have ended. A new child wouldn't know later ones.
    """

    is_complete: bool = False
    _known: dict[tuple[str, ...], tuple[Any, list[Any]]] = dataclasses.field(default_factory=dict)

    def add(self, wrapper: Tensor, path: str) -> str:
        """Returns a checksum of the wrapper's class and arguments."""
        parts, context = tensors.open_wrapper(wrapper)
        arguments = [context, wrapper.shape, wrapper.stride()]
        encoder = Encoder("cpu")
        tree = {type(wrapper).__qualname__: encoder.encode(arguments, f"{path}.context")}
        form = Captured(tree, encoder.tensors).checksum()
        key = (path, form, _describe_parts(parts))
        if self.is_complete and key not in self._known:
            raise StepError(
                f"{path} is a {type(wrapper).__name__} that no optimizer has in this form after its first step, so "
                "divco can't restore it; use plain tensors"
            )
        self._known[key] = (type(wrapper), arguments)
        return form

    def fill(self, path: str, form: str, parts: dict[str, Tensor]) -> Tensor:
        key = (path, form, _describe_parts(parts))
        if key not in self._known:
            raise ChangedError(
                f"the checkpoint's {path:.100} is quantized, but the loop's optimizer has another form or shape "
                "there; keep the optimizer and the classes of that trial"
            )
        kind, arguments = self._known[key]
        return kind.__tensor_unflatten__(parts, *arguments)


def _describe_parts(parts: Mapping[str, Tensor | None]) -> str:
    return repr({name: None if part is None else (part.dtype, part.shape) for name, part in parts.items()})


class Encoder:
    """Converts values to JSON, and collects their tensors in `tensors` without copying them."""

    def __init__(self, device: str, wrappers: Wrappers | None = None):
        self._wrappers = wrappers
        self._device = device
        self.tensors: dict[str, Tensor] = {}

    def encode(self, value: Any, path: str) -> Any:
        """Raises StepError for a value that a checkpoint can't hold. `path` names it, and its tensors."""
        kind = type(value)
        name = kind.__name__
        if value is None or kind in (bool, int, str):
            return value
        if kind is float:
            return {"float": value.hex()}
        if kind is bytes:
            return {"bytes": value.hex()}
        if kind is torch.dtype:
            return {"dtype": str(value).removeprefix("torch.")}
        if self._wrappers and tensors.is_wrapper(value) and not value.is_nested:
            parts, _ = tensors.open_wrapper(value)
            return {"wrapper": [self._wrappers.add(value, path), self.encode(parts, path)]}
        if isinstance(value, Tensor):
            return {"tensor": self._encode_tensor(value, path)}
        if isinstance(value, (numpy.ndarray, numpy.generic)):
            stored = tensors.add_named(self.tensors, path, torch.from_numpy(numpy.array(value)))
            return {"array": [stored, isinstance(value, numpy.generic)]}
        if _MAPPINGS.get(name) is kind:
            return {name: self._encode_items(value, path)}
        if kind is collections.defaultdict and value.default_factory in _FACTORIES.values():
            return {name: [value.default_factory.__name__, self._encode_items(value, path)]}
        if _SEQUENCES.get(name) is kind:
            return {name: self._encode_parts(value, path)}
        if _SETS.get(name) is kind:
            return {name: self._encode_parts(sorted(value, key=repr), path)}
        if kind is collections.deque:
            return {name: [value.maxlen, self._encode_parts(value, path)]}
        raise StepError(
            f"{path} is a {name}, which divco can't store; "
            "use tensors, arrays, numbers and strings, in lists, tuples, sets and dictionaries"
        )

    def _encode_items(self, mapping: Any, path: str) -> list[Any]:
        return [[self.encode(key, path), self.encode(part, f"{path}.{key}")] for key, part in mapping.items()]

    def _encode_parts(self, parts: Any, path: str) -> list[Any]:
        return [self.encode(part, f"{path}.{position}") for position, part in enumerate(parts)]

    def _encode_tensor(self, tensor: Tensor, path: str) -> list[Any]:
        tensors.describe(path, tensor)  # refuses what a file can't hold
        name = tensors.add_named(self.tensors, path, tensor)
        return [name, tensor.device.type == self._device, tensors.read_order(tensor)]


def decode(
    tree: Any, path: str = "", *, read: Callable[[str], Tensor], device: str, wrappers: Wrappers | None = None
) -> Any:
    """Reverses `Encoder.encode`. Raises ChangedError if the tree is damaged.

    Args:
        read: Returns a tensor by its name, which is copied only if it must move.
    """

    def visit(value: Any, path: tuple[object, ...]) -> Any:
        if type(value) in objects.ATOMS:
            return value
        [(kind, content)] = value.items()
        match kind:
            case "float":
                return float.fromhex(content)
            case "bytes":
                return bytes.fromhex(content)
            case "dtype":
                return DTYPES[f"torch.{content}"]
            case "tensor":
                name, is_on_device, strides = content
                return tensors.arrange(read(name).detach(), device if is_on_device else "cpu", strides)
            case "wrapper" if wrappers:
                form, parts = content
                return wrappers.fill(".".join(map(str, path)), form, visit(parts, path))
            case "array":
                name, is_scalar = content
                array = read(name).numpy()
                return array[()] if is_scalar else array
            case "defaultdict":
                return collections.defaultdict(_FACTORIES[content[0]], visit({"dict": content[1]}, path))
            case "deque":
                return collections.deque(visit({"list": content[1]}, path), content[0])
        if kind in _MAPPINGS:
            pairs = [(visit(key, ()), part) for key, part in content]
            return _MAPPINGS[kind]({key: visit(part, (*path, key)) for key, part in pairs})
        if kind in _SETS:
            return _SETS[kind](visit(part, ()) for part in content)
        return _SEQUENCES[kind]([visit(part, (*path, position)) for position, part in enumerate(content)])

    with refusing_damage():
        return visit(tree, (path,))
