"""Records the operators that one call of a step's method runs, as a `Graph`.

The method runs on real tensors, below autograd. There, a dispatch mode sees whole operators such as conv2d, before
PyTorch chooses a kernel for the device. So the trainer can run them on any device and in any precision, and
differentiate them. torch.export can't do this job: it refuses `backward()`, `.data` and most gradient penalties.
"""

from __future__ import annotations

import contextlib
import math
import os
import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NoReturn

import torch
from torch import Tensor, nn
from torch.distributions import Distribution
from torch.overrides import TorchFunctionMode
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves, tree_map, tree_map_only

from ._graph import GRADIENTS, SET_GRAD, WATCH, Graph, Input, Line, Node, Value
from .networks import ExportError

aten = torch.ops.aten

READS_VALUE = (
    "Python uses the value of a tensor that changes from step to step, but only tensor operations are saved. "
    "For a branch, compute both sides and choose with torch.where(condition, a, b), or multiply by the condition. "
    "For a number, compute with the tensor itself. For an index or a slice, use index_select or a mask. "
    "A size must be fixed. Remove checks that only print or assert."
)
VARYING_SHAPE = (
    "the shape of the result depends on values, but all shapes must be fixed. Keep all elements, and use a mask: "
    "(x * mask).sum() / mask.sum() instead of x[mask].mean(), or torch.where(mask, a, b). Give one_hot its num_classes."
)
UNREGISTERED = (
    "it changes a tensor that is no buffer of the step, so no checkpoint would hold it. "
    "Register it: self.register_buffer(name, tensor). "
    "If it only collects statistics for a log, return those as terms."
)
USES_GRADIENTS = (
    "it uses a weight's gradient after backward(), but gradients only exist once all shards are done. "
    "Leave zero_grad() and optimizer.step() to divco, and clip with optimizers.NAME.clip."
)
SHARED_MEMORY = (
    "it uses a tensor that shares its memory with a parameter or a buffer, but a saved copy wouldn't follow that one. "
    "Use the parameter itself, or call detach() inside the method."
)
OWN_GENERATOR = "it draws from its own torch.Generator. Leave out generator=: the trial's seed decides all numbers."

_READING = {aten.item, aten._local_scalar_dense, aten.is_nonzero, aten.equal, aten.allclose}
_SELECTING = {"nonzero", "nonzero_numpy", "argwhere", "masked_select", "bincount", "_unique2", "unique_dim"}
_FROM_LISTS = {torch.tensor, torch.as_tensor, Tensor.new_tensor}
_OWN_FILES = (os.path.dirname(torch.__file__) + os.sep, os.path.join(os.path.dirname(__file__), "_"))

# Among the sources of a tensor, this stands for everything that is known to change: data, weights and chance.
_VARYING = ""


def find_line() -> Line:
    """Returns the innermost line of the user's code that is running."""
    frame = sys._getframe(1)
    while frame.f_back and frame.f_code.co_filename.startswith(_OWN_FILES):
        frame = frame.f_back
    return Line(frame.f_code.co_filename, frame.f_lineno)


def refuse(reason: str, line: Line | None = None) -> NoReturn:
    raise ExportError(f"{line or find_line()}: {reason}")


class Constants:
    """The tensors and numbers that a step's methods use, and that are neither parameters nor buffers."""

    def __init__(self) -> None:
        self.tensors: dict[str, Tensor] = {}
        self.numbers: dict[str, float] = {}
        self._alike: dict[tuple[object, ...], list[str]] = {}

    def add(self, tensor: Tensor) -> Input:
        """Returns the input that stands for a tensor. Equal tensors are stored once."""
        if declared := getattr(tensor, "divco_number", None):
            name, value = declared
            if self.numbers.setdefault(name, value) != value:
                refuse(f"the number {name} has two defaults, {self.numbers[name]} and {value}. Rename one of them.")
            return Input("number", name)

        tensor = tensor.detach().cpu()
        alike = self._alike.setdefault((tensor.shape, tensor.dtype), [])
        name = next((name for name in alike if torch.equal(self.tensors[name], tensor)), None)
        if name is None:
            name = f"(constant).{len(self.tensors)}"
            self.tensors[name] = tensor.clone()
            alike.append(name)
        return Input("tensor", name)


class Recorder(TorchDispatchMode):
    """Builds the graph of one call. `inputs` are its tensors, with the step's number first."""

    def __init__(self, inputs: Mapping[Input, Tensor], constants: Constants):
        super().__init__()
        self.graph = Graph()
        self.backpropagated: list[Tensor] = []
        self.written: set[str] = set()
        self.differentiable: set[Tensor] = set()  # below autograd, requires_grad is False for all results
        self.is_paused = False
        self.last_read: Line | None = None
        self._refusal: ExportError | None = None
        self._constants = constants
        self._inputs = {tensor: source for source, tensor in inputs.items()}
        self._values: dict[Tensor, Value] = {}  # keeps all tensors alive, so that no address is used twice
        self._owners: dict[int, list[Input]] = {}
        self._sources: dict[int, set[str]] = {}
        self._watched: set[Value] = set()
        self._recorded_grad_mode = True
        self._grad_mode = True
        for source, tensor in inputs.items():
            self._owners.setdefault(_address(tensor), []).append(source)
            is_fixed = source.kind == "tensor" and not tensor.requires_grad
            self._sources[_address(tensor)] = {source.name if is_fixed else _VARYING}
        self.find(next(iter(inputs.values())))

    @contextlib.contextmanager
    def recording(self) -> Iterator[None]:
        validates = Distribution._validate_args
        Distribution.set_default_validate_args(False)  # these checks read values; they still run in the comparison
        try:
            with torch._C._AutoDispatchBelowAutograd(), _PythonCalls(self), OnCpu(), self:
                yield
        finally:
            Distribution.set_default_validate_args(validates)
            if self._refusal:  # the user's code may have caught it, and PyTorch's argument parser replaces it
                raise self._refusal

    def __torch_dispatch__(self, operator, types, args=(), kwargs=None):
        kwargs = kwargs or {}
        if self.is_paused or operator.namespace == "profiler":
            return operator(*args, **kwargs)

        with torch._C.DisableTorchFunction():
            if operator is aten.detach_.default:
                self._values[args[0]] = self._add_detach(self.find(args[0]))
                self.differentiable.discard(args[0])
                return args[0]
            if operator is aten.lift_fresh.default:  # torch.tensor(...): each call needs its own copy
                operator = aten.clone.default
            return self._run(operator, args, kwargs)

    def find(self, tensor: Tensor) -> Value:
        """Returns the value that a tensor stands for. Its first use makes it an input of the graph."""
        if tensor not in self._values or hasattr(tensor, "divco_number"):
            source = self._inputs.get(tensor) or self._add_constant(tensor)
            if source not in self.graph.inputs:
                self.graph.inputs[source] = self.graph.create_value(tensor)
                self._note_shared_memory(source, tensor)
            self._values[tensor] = self.graph.inputs[source]
        return self._values[tensor]

    def add(self, target: Any, args: tuple[Any, ...], kwargs: dict[str, Any], result: Any) -> None:
        """Adds a call that has returned `result`."""
        arguments = tree_map_only(Tensor, self._use, (args, kwargs))
        self.follow_grad_mode()
        if self._grad_mode != self._recorded_grad_mode:
            self._recorded_grad_mode = self._grad_mode
            self.graph.nodes.append(Node(SET_GRAD, (self._grad_mode,), {}, (), find_line()))

        values = tree_map_only(Tensor, self.graph.create_value, result)
        self.graph.nodes.append(Node(target, *arguments, values, find_line()))
        is_random = torch.Tag.nondeterministic_seeded in getattr(target, "tags", ())
        sources = {_VARYING} if is_random else self._find_sources((args, kwargs))
        if self._grad_mode and _passes_gradients(target) and any(map(self.requires_grad, _list_tensors(args))):
            self.differentiable.update(
                one for one in _list_tensors(result) if one.is_floating_point() or one.is_complex()
            )
        for tensor, value in zip(tree_leaves(result), tree_leaves(values)):
            if isinstance(tensor, Tensor):
                self._values.setdefault(tensor, value)
                self._sources.setdefault(_address(tensor), set()).update(sources)

    def requires_grad(self, tensor: Tensor) -> bool:
        return tensor.requires_grad or tensor in self.differentiable

    def follow_grad_mode(self) -> None:
        """Notes whether gradients are on.

        PyTorch switches them off in an autograd.Function, but we differentiate it.
        """
        if torch.is_inference_mode_enabled():
            self._grad_mode = False
        elif torch._C._is_fwd_grad_enabled():
            self._grad_mode = torch.is_grad_enabled()

    def watch(self, tensor: Tensor) -> None:
        """Records that the code wants gradients with respect to a tensor."""
        self.differentiable.add(tensor)
        value = self.find(tensor)
        if value not in self._watched:
            watched = self.graph.create_value(tensor)
            self.graph.nodes.append(Node(WATCH, (value,), {}, watched, find_line()))
            self._values[tensor] = watched
            self._watched.add(watched)

    def is_varying(self, tensors: Any) -> bool:
        return _VARYING in self._find_sources(tensors)

    def require_fixed(self, tensors: Any, reason: str) -> None:
        """Refuses tensors that change from step to step. Whether a buffer changes is only known at the end."""
        if self.is_varying(tensors):
            self._refusal = self._refusal or ExportError(f"{find_line()}: {reason}")
            raise self._refusal
        for name in self._find_sources(tensors):
            self.graph.assumptions.setdefault(name, f"{find_line()}: {reason}")

    def _run(self, operator: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        given = dict(zip((argument.name for argument in operator._schema.arguments), args)) | kwargs
        self._check(operator, given)
        written = _list_written(operator, given)
        for tensor in written:
            self._note_write(tensor)
        for tensor in _list_tensors(given):
            self.find(tensor)

        result = operator(*args, **kwargs)
        if not written and not _list_tensors(result):
            return result

        # Operators such as `to` may return their input. In another precision, the two can differ.
        if not operator._schema.is_mutable:
            result = tree_map_only(Tensor, lambda one: aten.alias(one) if one in self._values else one, result)
        self.add(operator, args, kwargs, result)
        return result

    def _check(self, operator: Any, given: dict[str, Any]) -> None:
        if operator.overloadpacket in _READING:
            self.require_fixed(given, READS_VALUE)
        self.require_fixed(_find_shaping(operator, given), VARYING_SHAPE)
        if given.get("generator") is not None:
            refuse(OWN_GENERATOR)
        if operator.namespace != "aten":
            refuse(f"{operator} belongs to an extension, which the workers don't have. Use plain PyTorch operators.")
        if self.last_read and any(isinstance(one, float) and math.isnan(one) for one in given.values()):
            refuse(READS_VALUE, self.last_read)

    def _note_shared_memory(self, source: Input, tensor: Tensor) -> None:
        for other in self._owners[_address(tensor)]:
            if other != source and other.kind == "tensor":
                self.graph.assumptions.setdefault(other.name, f"{find_line()}: {SHARED_MEMORY}")

    def _note_write(self, tensor: Tensor) -> None:
        self.find(tensor)
        for owner in self._owners.get(_address(tensor), []) if tensor.numel() else []:
            if owner.kind == "number" or owner.name in self._constants.tensors:
                refuse(UNREGISTERED)
            if owner.kind == "tensor":
                self.written.add(owner.name)

    def _use(self, tensor: Tensor) -> Value:
        if isinstance(tensor, nn.Parameter):
            # The code may freeze a network for a part of an update.
            is_frozen = not tensor.requires_grad and self.is_varying(tensor)
            return self._add_detach(self.find(tensor)) if is_frozen else self.find(tensor)
        if tensor.requires_grad and not tensor._is_view():  # Variable(x, requires_grad=True) calls nothing that we see
            self.watch(tensor)
        return self.find(tensor)

    def _add_detach(self, value: Value) -> Value:
        detached = self.graph.create_value(value)
        self.graph.nodes.append(Node(aten.detach.default, (value,), {}, detached, find_line()))
        return detached

    def _add_constant(self, tensor: Tensor) -> Input:
        with self.paused():
            source = self._constants.add(tensor)
        self._owners.setdefault(_address(tensor), []).append(source)
        return source

    def _find_sources(self, tensors: Any) -> set[str]:
        """Returns the names of the buffers that tensors depend on."""
        sources: set[str] = set()
        for tensor in _list_tensors(tensors):
            own = self._sources.get(_address(tensor), ())
            if _VARYING in own or hasattr(tensor, "divco_number"):
                return {_VARYING}
            sources.update(own)
        return sources

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        was_paused = self.is_paused
        self.is_paused = True
        try:
            yield
        finally:
            self.is_paused = was_paused


class _PythonCalls(TorchFunctionMode):
    """Handles the calls that never reach the dispatcher: those of autograd, and those that hand values to Python."""

    def __init__(self, recorder: Recorder):
        super().__init__()
        self._recorder = recorder
        self._handlers: dict[Any, Callable[..., Any]] = {
            Tensor.backward: self._backward,
            torch.autograd.backward: self._backward_all,
            torch.autograd.grad: self._grad,
            Tensor.requires_grad_: self._require_grad,
            Tensor.requires_grad.__set__: self._require_grad,
            Tensor.requires_grad.__get__: recorder.requires_grad,
            Tensor.data.__set__: self._set_data,
            Tensor.item: self._item,
            Tensor.grad.__get__: self._read_gradient,
            Tensor.retain_grad: lambda tensor: None,
            Tensor.register_hook: lambda tensor, hook: None,  # the comparison shows whether the hook matters
        }

    def __torch_function__(self, function, types, args=(), kwargs=None):
        kwargs = kwargs or {}
        if function in self._handlers:
            return self._handlers[function](*args, **kwargs)

        if function in (Tensor.tolist, Tensor.numpy, Tensor.__array__):
            self._recorder.require_fixed(args, READS_VALUE)
        elif function in _FROM_LISTS:
            lists = [one for one in args if isinstance(one, (list, tuple))]
            self._recorder.require_fixed(lists, "torch.tensor copies the values of tensors once. Use torch.stack.")

        if function in (Tensor.__repr__, Tensor.__format__, Tensor.tolist, Tensor.numpy, Tensor.__array__):
            with self._recorder.paused():
                return function(*args, **kwargs)

        result = function(*args, **kwargs)
        self._recorder.follow_grad_mode()
        return result

    def _backward(self, tensor, gradient=None, retain_graph=None, create_graph=False, inputs=None):
        if inputs is not None or create_graph:
            refuse("backward can't take inputs= or create_graph=. Use torch.autograd.grad, and return the loss.")
        weighted = tensor if gradient is None else tensor * gradient.detach()
        self._recorder.backpropagated.append(weighted.sum())

    def _backward_all(self, tensors, grad_tensors=None, **options):
        tensors = tree_leaves(tensors)
        gradients = [None] * len(tensors) if grad_tensors is None else tree_leaves(grad_tensors)
        for tensor, gradient in zip(tensors, gradients):
            self._backward(tensor, gradient, **options)

    def _grad(self, outputs, inputs, grad_outputs=None, create_graph=False, **_):
        given = [None] * len(outputs) if grad_outputs is None else tree_leaves(grad_outputs)
        weights = [torch.ones_like(output) if weight is None else weight for output, weight in zip(outputs, given)]
        with self._recorder.paused():
            gradients = [torch.ones_like(tensor) for tensor in inputs]  # only their shapes matter now
        self._recorder.add(GRADIENTS, (list(outputs), list(inputs), weights, bool(create_graph)), {}, gradients)
        return tuple(gradients)

    def _require_grad(self, tensor, requires_grad=True):
        if requires_grad and not isinstance(tensor, nn.Parameter):
            self._recorder.watch(tensor)
            return tensor
        self._recorder.differentiable.discard(tensor)
        return tensor.requires_grad_(requires_grad)

    def _read_gradient(self, tensor):
        if self._recorder.backpropagated and self._recorder.is_varying(tensor):
            refuse(USES_GRADIENTS)

    def _set_data(self, tensor, value):
        if tensor.shape != value.shape:
            refuse(f"it changes a shape from {list(tensor.shape)} to {list(value.shape)}, but shapes must be fixed.")
        tensor.data.copy_(value.detach())

    def _item(self, tensor):
        if not self._recorder.is_varying(tensor):
            return tensor.item()
        self._recorder.last_read = find_line()
        return _Logged("nan")


class _Logged(float):
    """The result of `item()` for a tensor that changes. The code may log it, but nothing may depend on it."""

    def _refuse(self, *_: object) -> NoReturn:
        refuse(READS_VALUE)

    def _combine(self, other: object = None) -> _Logged:
        return refuse(READS_VALUE) if isinstance(other, Tensor) else self

    __bool__ = __int__ = __index__ = __eq__ = __ne__ = __lt__ = __le__ = __gt__ = __ge__ = _refuse
    __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __truediv__ = __rtruediv__ = _combine
    __floordiv__ = __mod__ = __pow__ = __rpow__ = __neg__ = __abs__ = __round__ = _combine
    __hash__ = float.__hash__


class OnCpu(TorchFunctionMode):
    """Keeps code that names a GPU on the CPU. The trainer puts all tensors on the worker's device."""

    def __torch_function__(self, function, types, args=(), kwargs=None):
        kwargs = kwargs or {}
        if function is Tensor.cuda:
            return args[0]
        if function is Tensor.to and len(args) > 1 and type(args[1]) is int:
            args = (args[0], "cpu", *args[2:])
        if type(kwargs.get("device")) is int:
            kwargs = kwargs | {"device": "cpu"}
        if function in (Tensor.to, Tensor.type) or "device" in kwargs:
            args, kwargs = tree_map(_replace_gpu, (args, kwargs))
        return function(*args, **kwargs)


def _replace_gpu(argument: Any) -> Any:
    if isinstance(argument, type(torch.FloatTensor)):
        return argument.dtype
    if isinstance(argument, str) and argument.startswith("torch.cuda."):
        return argument.replace(".cuda", "")
    names_gpu = isinstance(argument, (str, torch.device)) and str(argument).startswith("cuda")
    return "cpu" if names_gpu else argument


def _address(tensor: Tensor) -> int:
    """Identifies the memory of a tensor and of all its views."""
    return tensor.untyped_storage()._cdata


def _list_tensors(nested: Any) -> list[Tensor]:
    return [leaf for leaf in tree_leaves(nested) if isinstance(leaf, Tensor)]


def _passes_gradients(target: Any) -> bool:
    return not any(part in str(target) for part in (".detach.", "_like.", ".new_"))


def _list_written(operator: Any, given: dict[str, Any]) -> list[Tensor]:
    names = [one.name for one in operator._schema.arguments if one.alias_info and one.alias_info.is_write]
    if given.get("training") or given.get("use_input_stats"):  # the schemas of the norms don't mention these
        names += ["running_mean", "running_var"]
    return _list_tensors([given.get(name) for name in names])


def _find_shaping(operator: Any, given: dict[str, Any]) -> Any:
    """Returns the arguments whose values decide the shape of the result."""
    name = operator.overloadpacket.__name__
    if name == "index":
        return [index for index in _list_tensors(given["indices"]) if index.dtype in (torch.bool, torch.uint8)]
    if name == "repeat_interleave":
        return given["repeats"]
    if name in _SELECTING or operator is aten.where.default or (name == "one_hot" and "num_classes" not in given):
        return given
    return []
