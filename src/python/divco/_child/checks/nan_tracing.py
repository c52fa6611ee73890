"""Follows NaNs and infinities from operator to operator, so that each tensor knows where its own began.

It needs no server:

    with Tracer(module) as tracer:
        module(x).backward()
    print(tracer.find_origin(module.weight.grad))
"""

import contextlib
import dataclasses
import linecache
import math
import os
import sys
import time
from collections.abc import Container, Mapping
from types import FrameType
from typing import Any

import torch
from torch import Tensor, nn
from torch._ops import OpOverload
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves
from torch.utils.weak import WeakIdKeyDictionary

from divco._bundle.sources import is_own
from divco._child.training import finite
from divco._core import messages, split
from divco._core.compiled import name_layers
from divco._core.errors import PRIVATE_FILES
from divco._core.tensors import as_real

_ORDINARY, _MINUS_INFINITY, _INFINITY, _NAN = range(4)
"""The levels of a tensor. A result inherits from its worst input. Masks are negative, so they come last."""

_TORCH = os.path.dirname(torch.__file__) + os.sep
_MODERATE = 1e4
_UNINITIALIZED = {"empty", "empty_like", "empty_strided", "empty_permuted", "new_empty", "new_empty_strided"}
_OVERWRITING = {"copy", "fill", "zero", "normal", "uniform"}
_LOGARITHM = ("the logarithm of a negative number", "the logarithm of 0")
_DOMAINS = {
    "div": ("0 / 0", "a division by 0"),
    "addcdiv": ("0 / 0", "a division by 0"),
    "reciprocal": (None, "a division by 0"),
    "log": _LOGARITHM,
    "log2": _LOGARITHM,
    "log10": _LOGARITHM,
    "sqrt": ("the root of a negative number", None),
    "rsqrt": ("the root of a negative number", "a division by the root of 0"),
    "pow": ("a root of a negative number", "a negative power of 0"),
}
"""The inputs for which an operator gives a NaN, and those with a 0 for which it gives an infinity."""
_POLES = {"log1p", "atanh", "logit", "erfinv", "lgamma", "digamma", "xlogy"}


class TimeLimitError(Exception):
    """Raised by an operator once the tracer's time is up."""


@dataclasses.dataclass(frozen=True)
class Origin:
    """The first NaN or infinity of those that a tensor has.

    Attributes:
        event: A clause such as "aten.div made a NaN from 0 / 0".
        places: The user's line, that of a library, and the layer. For the backward pass, of the forward operator.
        is_mask: True for infinities that the code has asked for. They are only blamed if nothing else is.
    """

    kind: messages.FaultKind
    event: str
    is_backward: bool = False
    places: tuple[str, ...] = ()
    is_mask: bool = False

    def __str__(self) -> str:
        start = "in the backward pass, " * self.is_backward
        return "\n  ".join([start + self.event, *self.places])


@dataclasses.dataclass(frozen=True)
class _Line:
    file: str
    number: int
    function: str

    def __str__(self) -> str:
        source = linecache.getline(self.file, self.number).strip()
        return f"{os.path.basename(self.file)}:{self.number}, in {self.function}: {source}".rstrip(": ")


@dataclasses.dataclass
class _Place:
    """The innermost callers of an operator. `is_recomputed` is True below torch.utils.checkpoint."""

    own: _Line | None = None
    library: _Line | None = None
    layer: str | None = None
    is_recomputed: bool = False

    def describe(self) -> tuple[str, ...]:
        lines = [self.own and str(self.own), self.library and f"in a library: {self.library}", self.layer]
        return tuple(line for line in lines if line)


@dataclasses.dataclass
class _Input:
    tensor: Tensor
    level: int
    largest: float
    origin: Origin | None


class Tracer(TorchDispatchMode):
    """Checks the inputs and results of every operator, and so waits for a GPU each time. Compiled code runs eagerly.

    Args:
        module: Gives its layers their names.
        seconds: After this time, each operator raises TimeLimitError.
    """

    def __init__(self, module: nn.Module | None = None, seconds: float = math.inf):
        super().__init__()
        layers = name_layers(module).items() if module is not None else ()
        self._layers = {id(layer): f"in the layer {name} ({type(layer).__name__})" for name, layer in layers if name}
        self._end = time.monotonic() + seconds
        self._origins = WeakIdKeyDictionary()
        self._forward_places: dict[int, _Place] = {}
        self._outermost: FrameType | None = None
        self._eager = contextlib.ExitStack()

    def __enter__(self) -> "Tracer":
        self._outermost = sys._getframe(1)

        # Otherwise, torch.compile would give up on the code for good, and the training would get other kernels.
        self._eager.enter_context(torch.compiler.set_stance("force_eager"))
        return super().__enter__()  # type: ignore[no-untyped-call]

    def __exit__(self, *error: Any) -> None:
        super().__exit__(*error)  # type: ignore[no-untyped-call]
        self._eager.close()
        self._outermost = None

    def name_batch(self, batch: Mapping[str, Any]) -> None:
        """Makes the batch the origin of the values that it already has."""
        for name, value in batch.items():
            for tensor in _list_tensors(value):
                self._name(tensor, "data", f'batch["{name}"]', may_be_mask=False)

    def name_state(
        self, tensors: Mapping[str, Tensor], buffers: Container[str], gradients: Mapping[str, Tensor]
    ) -> None:
        """Makes weights, buffers and gradients the origins of the values that they already have.

        The training must not have spoiled any of the `tensors` yet. So a buffer's infinities may be a mask.
        """
        for name, tensor in tensors.items():
            if _is_traced(tensor):
                self._name(tensor, "initial", name, may_be_mask=name in buffers)
        for name, gradient in gradients.items():
            if _is_traced(gradient):
                self._name(gradient, "state", name, may_be_mask=False)

    def find_origin(self, tensor: Tensor) -> Origin | None:
        """Returns the origin of a tensor's NaNs or infinities. None if it has none, or it's unknown."""
        return self._read(tensor).origin if _is_traced(tensor) else None

    def __torch_dispatch__(
        self,
        operator: OpOverload,
        types: tuple[type, ...],
        arguments: tuple[Any, ...] = (),
        keywords: dict[str, Any] | None = None,
    ) -> object:
        keywords = keywords or {}
        if time.monotonic() > self._end:
            raise TimeLimitError
        name = operator.overloadpacket.__name__.removeprefix("_foreach_").rstrip("_")
        node = torch._C._current_autograd_node()
        place, is_backward = self._locate(node)
        if operator.is_view or name in _UNINITIALIZED:
            result = operator(*arguments, **keywords)
            return result.zero_() if name in _UNINITIALIZED and _is_traced(result) else result

        inputs = [self._read(tensor) for tensor in _list_sources(name, arguments, keywords)]
        has_zero = name in _DOMAINS and _has_zero([arguments, keywords])
        result = operator(*arguments, **keywords)
        for tensor in _list_results(operator, name, arguments, keywords, result):
            level, _ = _measure(tensor)
            if level == _ORDINARY:
                continue
            origin = _inherit(level, inputs)
            if origin is None:
                is_mask = level < _NAN and _asks_for_mask([arguments, keywords], inputs)
                kind, event = _describe(name, tensor, level, inputs, has_zero)
                if is_mask:
                    kind, event = "undefined", f"was given {_describe_level(level)}"
                subject = f"{operator.overloadpacket} of {node.name()}" if is_backward else operator.overloadpacket
                origin = Origin(kind, f"{subject} {event}", is_backward, place.describe(), is_mask)
            elif not origin.places and not origin.is_mask:
                origin = dataclasses.replace(origin, places=place.describe())
            self._origins[tensor.untyped_storage()] = origin
        return result

    def _name(self, tensor: Tensor, kind: messages.FaultKind, name: str, may_be_mask: bool) -> None:
        level, _ = _measure(tensor)
        if level != _ORDINARY:
            origin = Origin(kind, f"{name} already had {_describe_level(level)}", is_mask=may_be_mask and level < _NAN)
            self._origins[tensor.untyped_storage()] = origin

    def _read(self, tensor: Tensor) -> _Input:
        level, largest = _measure(tensor)
        origin = None if level == _ORDINARY else self._origins.get(tensor.untyped_storage())
        return _Input(tensor, level, largest, origin)

    def _locate(self, node: Any) -> tuple[_Place, bool]:
        """Returns the place to name for the running operator, and whether it belongs to a backward pass."""
        place = self._walk_stack()
        is_backward = node is not None and not place.is_recomputed
        if is_backward and place.own is None:
            place = self._forward_places.get(node._sequence_nr(), place)

        # Autograd has just created this operator's node, if it needs one.
        self._forward_places.setdefault(torch.autograd._get_sequence_nr() - 1, place)
        return place, is_backward

    def _walk_stack(self) -> _Place:
        place = _Place()
        frame: FrameType | None = sys._getframe(1)
        while frame is not None and frame.f_code.co_name != "_engine_run_backward":
            file = frame.f_code.co_filename
            if file.startswith(_TORCH):
                place.is_recomputed |= file.endswith("utils/checkpoint.py")
                if place.layer is None and place.own is None and frame.f_code.co_name == "_call_impl":
                    place.layer = self._layers.get(id(frame.f_locals.get("self")))
            elif not file.startswith(PRIVATE_FILES):
                line = _Line(file, frame.f_lineno, frame.f_code.co_name)
                if is_own(file):
                    place.own = place.own or line
                elif place.own is None and not file.startswith("<"):
                    place.library = place.library or line
            frame = None if frame is self._outermost else frame.f_back
        return place


def _is_traced(value: object) -> bool:
    """Wrapper subclasses have no values of their own."""
    if not isinstance(value, Tensor) or type(value).__torch_dispatch__ is not Tensor.__torch_dispatch__:
        return False
    return not value.is_nested and not value.is_meta and finite.is_graded(value)


def _list_tensors(value: object) -> list[Tensor]:
    return [leaf for leaf in _list_leaves(value) if _is_traced(leaf)]


def _list_leaves(value: object) -> list[Any]:
    """A shard's part stands for a DTensor. Reading a whole one would be a collective."""
    return [split.get_part(leaf) for leaf in tree_leaves(value)]


def _list_sources(name: str, arguments: tuple[Any, ...], keywords: dict[str, Any]) -> list[Tensor]:
    """Returns the values that can get into an operator's results."""
    if name == "where" and len(arguments) == 3:
        condition, chosen, other = arguments
        kept = [torch.where(condition, chosen, 0), torch.where(condition, 0, other)]
        pairs = zip((chosen, other), kept)
        return [value for value, part in pairs if _is_traced(value) and _measure(part)[0] != _ORDINARY]
    read = {key: value for key, value in keywords.items() if key != "out"}
    return _list_tensors([arguments[1:] if name in _OVERWRITING else arguments, read])


def _list_results(
    operator: OpOverload, name: str, arguments: tuple[Any, ...], keywords: dict[str, Any], result: Any
) -> list[Tensor]:
    """Returns the tensors that an operator has created or written."""
    written = []
    for position, parameter in enumerate(operator._schema.arguments):
        # Batch norm doesn't declare that it writes its running statistics.
        is_statistic = parameter.name.startswith("running_") and "backward" not in name
        if is_statistic or (parameter.alias_info is not None and parameter.alias_info.is_write):
            written.append(arguments[position] if position < len(arguments) else keywords.get(parameter.name))
    return list({id(tensor): tensor for tensor in _list_tensors([result, written])}.values())


def _measure(tensor: Tensor) -> tuple[int, float]:
    """Returns a tensor's level, and its largest magnitude."""
    low, high = torch.stack(torch.aminmax(as_real(tensor.detach()))).tolist()
    largest = max(-low, high)
    if math.isnan(low) or math.isnan(high):
        return _NAN, math.nan
    if math.isinf(largest):
        return (_INFINITY if high == math.inf else _MINUS_INFINITY), largest
    return _ORDINARY, largest


def _has_zero(arguments: object) -> bool:
    numbers = [leaf for leaf in _list_leaves(arguments) if isinstance(leaf, (Tensor, int, float))]
    return any(not (number.to_dense().all() if isinstance(number, Tensor) else number) for number in numbers)


def _inherit(level: int, inputs: list[_Input]) -> Origin | None:
    """Returns the origin that a result takes from an input. None if the operator itself is to blame."""
    known = [one for one in inputs if one.origin is not None]
    faulty = [one for one in known if one.origin and not one.origin.is_mask]
    if faulty:
        return max(faulty, key=lambda one: one.level).origin

    # A NaN is new even if a mask has led to it, and so is a positive infinity beside a negative mask.
    return next((one.origin for one in known if level <= one.level), None)


def _asks_for_mask(arguments: object, inputs: list[_Input]) -> bool:
    """Returns True if an operator only passes on an infinity, from an argument or from a constant."""
    has_number = any(isinstance(leaf, float) and math.isinf(leaf) for leaf in tree_leaves(arguments))
    return has_number or any(one.origin is None and one.level == _MINUS_INFINITY for one in inputs)


def _describe_level(level: int) -> str:
    return "a NaN" if level == _NAN else "an infinity"


def _describe(
    name: str, result: Tensor, level: int, inputs: list[_Input], has_zero: bool
) -> tuple[messages.FaultKind, str]:
    """Returns the kind of a new origin, and the predicate of its event."""
    value = _describe_level(level)
    if any(one.level > _ORDINARY and one.origin is None for one in inputs):
        return "undefined", f"got {value} from a constant, or from code outside of PyTorch"
    if any(one.level == _INFINITY for one in inputs):
        return "undefined", f"made {value} from an infinity that earlier code has filled in"
    if any(one.level > _ORDINARY for one in inputs):
        return "undefined", f"made {value} from the infinities of a mask, which may cover a whole row"

    size = max((one.largest for one in inputs), default=0.0)
    of_nan, of_infinity = _DOMAINS.get(name, (None, None))
    if level == _NAN and of_nan:
        return "undefined", f"made a NaN from {of_nan}"
    if level != _NAN and of_infinity and has_zero:
        return "undefined", f"made an infinity from {of_infinity}"
    if name in _POLES or not inputs or (level == _NAN and size < _MODERATE):
        return "undefined", f"made {value}"
    if result.dtype == torch.float16:
        return "half_overflow", f"overflowed in fp16, which ends at 65504, from values up to {size:.3g}"
    return "overflow", f"overflowed in {str(result.dtype).removeprefix('torch.')}, from values up to {size:.3g}"
