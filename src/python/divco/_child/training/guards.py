"""Stops an iteration at the line that would notice that its optimizers' steps are deferred.

The guards only look at addresses and types, so they start no kernel, and never wait for a GPU.
"""

import contextlib
import enum
import functools
import os
import sys
import traceback
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from typing import Any, NoReturn

import torch
from torch import Tensor
from torch.overrides import TorchFunctionMode

from divco._child.training.optimizer_settings import is_followed
from divco._child.training.optimizers import Entry
from divco._child.training.state.object_graph import is_own_file
from divco._child.training.step import Step
from divco._core.errors import PRIVATE_FILES, StepError
from divco._core.placement import prevent_compiling

_SKIPPED_FILES = (
    PRIVATE_FILES,
    os.path.dirname(torch.__file__) + os.sep,
    contextlib.__file__,
    "<frozen",
    "<eval_with_key>",
)
_ENTRIES = ("call", "call_after", "_run_micro_batch")
"""Our functions that call the user's methods."""
_MOST_LINES = 6

_VIEWS = {"data", "T", "mT", "H", "mH", "real", "imag", "__cuda_array_interface__"}
_METADATA = {
    *("__len__", "size", "stride", "storage_offset", "dim", "ndimension", "numel", "nelement", "element_size"),
    *("get_device", "requires_grad_", "backward", "grad", "_is_view", "_has_compatible_shallow_copy_type"),
    *("is_floating_point", "is_complex", "is_contiguous", "is_inference", "is_conj", "is_neg", "untyped_storage"),
}
_EXPORTS = {"numpy", "__array__", "__dlpack__"}
_ASSIGNMENTS = {"__setitem__", "__ipow__", "__ifloordiv__", "__imod__", "__iand__", "__ior__", "__ixor__"}

Function = Callable[..., Any]


class Access(enum.Enum):
    """The use that a function of PyTorch makes of its tensors' values."""

    NONE = enum.auto()
    READS = enum.auto()
    READS_FIRST = enum.auto()
    READS_OTHERS = enum.auto()
    WRITES_FIRST = enum.auto()
    EXPORTS = enum.auto()
    SETS_DATA = enum.auto()
    SETS_GRADIENT = enum.auto()


class Fix(enum.Enum):
    """The ways to train a refused iteration with several shards or micro-batches."""

    USE = (
        'Move averages and logs of the new weights into a method with @divco.after("{0}"). '
        "If a loss needs the new weights, cut the iteration there into methods with @divco.update"
    )
    AFTER = 'Move that into a method with @divco.after("{0}")'
    GRADIENT = (
        "To clip the sum, write @divco.iteration(max_grad_norm=1.0); the curves already have its norm. "
        "For anything else, write methods with @divco.update, whose optimizers' register_step_pre_hook sees the sum"
    )
    COPY = "Call clone() first"
    SCALER = "Disable it and use autocast with bfloat16, or write methods with @divco.update and set precision: fp16"
    UPDATES = "Cut the iteration into methods with @divco.update, one for each step of an optimizer"
    ZERO = "Call zero_grad() in each iteration. To accumulate gradients, raise batch_size and gradient_accumulation"
    OPTIMIZER = "Call backward() and then step() without arguments, on an optimizer such as Adam"
    THAW = "Let it require gradients at the end of __init__, and freeze it in the iteration until it's due"
    AGREE = 'Decide that by batch["step"], or in a method with @divco.after("{0}")'


def list_lines() -> list[str]:
    """Returns the user's running line and its callers, as in train.py:12. Without any, returns those of libraries."""
    places = []
    for frame, number in traceback.walk_stack(sys._getframe()):
        file = frame.f_code.co_filename
        if not file.startswith(_SKIPPED_FILES):
            places.append((file, number))
        elif frame.f_code.co_name in _ENTRIES and file.startswith(PRIVATE_FILES):
            break
    own = [(file, number) for file, number in places if is_own_file(file)]
    lines = [f"{file}:{number}" for file, number in own or places]
    return lines if len(lines) <= _MOST_LINES else lines[:1] + lines[1 - _MOST_LINES :]


def locate(function: Any) -> list[str]:
    """Like `list_lines`, for the start of a function. Empty if it has no code."""
    code = getattr(getattr(function, "__wrapped__", function), "__code__", None)
    return [f"{code.co_filename}:{code.co_firstlineno}"] if code else []


def read_name(function: Any) -> str:
    """Returns the name of a function, an operator or a property."""
    name: str = getattr(function, "__name__", "")
    if name in ("__get__", "__set__", "__delete__"):
        return str(getattr(function.__self__, "fget", function.__self__).__name__)
    return name.partition(".")[0]


@functools.lru_cache(maxsize=4096)
def classify(function: Function) -> Access:
    """Follows PyTorch's convention that a function writes to its first argument if its name ends with _."""
    name = read_name(function)
    match getattr(function, "__name__", ""):
        case "__get__" | "__delete__":
            return Access.READS if name in _VIEWS else Access.NONE
        case "__set__" if name == "data":
            return Access.SETS_DATA
        case "__set__":
            return Access.SETS_GRADIENT if name in ("grad", "_grad") else Access.NONE
    if name in _METADATA or name.endswith("_like"):
        return Access.NONE
    if name in _EXPORTS:
        return Access.EXPORTS
    if name == "to" or name.endswith("_as"):
        return Access.READS_FIRST
    if name.startswith("new"):
        return Access.READS_OTHERS
    is_in_place = name.endswith("_") and not name.endswith("__")
    return Access.WRITES_FIRST if is_in_place or name in _ASSIGNMENTS else Access.READS


class Guard(TorchFunctionMode):
    """Refuses writes to weights, reads of those that should have stepped, and any use of the optimizers' state.

    It knows weights by their memory, and so also their views. A mode doesn't see compiled code or backward passes, so a
    weight also gets another class after its step, and a scripted module gets a hook.
    """

    def __init__(self, step: Step, entries: list[Entry]):
        super().__init__()
        prevent_compiling(Guard.__torch_function__)
        [self._iteration] = step.updates
        self._step = step
        self._entries = entries
        self._scripted = [layer for layer in step.module.modules() if isinstance(layer, torch.jit.ScriptModule)]
        self._classes: dict[type, type] = {}
        self._protected: dict[int | None, str] = {}
        self._stepped: dict[int | None, str] = {}
        self._disguised: list[tuple[Tensor, type]] = []
        self._refusal: StepError | None = None

    def refuse(self, problem: str, fix: Fix, lines: list[str] | None = None) -> NoReturn:
        """Raises StepError for the running line. `watching` raises it again if the user's code catches it."""
        self._refusal = self._refusal or StepError(self.describe(problem, fix, lines))
        raise self._refusal

    def describe(self, problem: str, fix: Fix, lines: list[str] | None = None) -> str:
        """Returns the message for a refusal. Without any line, it names the start of the iteration."""
        name = self._iteration
        lines = list_lines() if lines is None else lines
        first, *callers = lines or locate(getattr(self._step.module, name)) or [self._step.name]
        cause, way_out = "several shards", "set shards.data: 1"
        if self._step.accumulation > 1:
            cause = "gradient_accumulation"
            way_out = "accumulate in your own code, and set gradient_accumulation: 1 and shards.data: 1"
        message = (
            f"{first}: {name} {problem}. With {cause}, the optimizers only step after the iteration, when the "
            f"gradients are summed. {fix.value.format(name)}. Or {way_out} to run it as written"
        )
        return "\n  called from ".join([message, *callers])

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Guards one call of the iteration."""
        self._refusal = None
        weights = self._step.parameters | self._step.frozen
        self._protected = {_find_memory(weight): name for name, weight in weights.items()}
        for entry in self._entries:
            for group in entry.optimizer.param_groups:
                settings = {key: one for key, one in group.items() if isinstance(one, Tensor) and not is_followed(one)}
                self._protected |= {_find_memory(one): f"the {key} of {entry.name}" for key, one in settings.items()}
        self._protected.pop(None, None)
        versions = [weight._version for weight in self._step.parameters.values()]
        for layer in self._scripted:
            layer._forward_pre_hooks[id(self)] = lambda layer, _: self._check_reads(layer.parameters())
        try:
            with contextlib.ExitStack() as stack:
                for entry in self._entries:
                    stack.enter_context(self._hiding_state(entry))
                with self:
                    yield
        except Exception:
            if self._refusal is None:
                raise
        finally:
            self._release()
        for (name, weight), version in zip(self._step.parameters.items(), versions):
            if weight._version != version:
                raise StepError(self.describe(f"writes to {name} in compiled code or an operator", Fix.AFTER))
        if self._refusal:
            raise self._refusal

    def mark_stepped(self, names: Iterable[str]) -> None:
        """Refuses all later reads and steps of some weights."""
        for name in names:
            weight = self._step.parameters[name]
            if type(weight) in self._classes.values():
                self.refuse(f"steps {name} a second time", Fix.UPDATES)
            self._stepped[_find_memory(weight)] = name
            self._disguised.append((weight, type(weight)))
            weight.__class__ = self._find_class(type(weight))
        self._stepped.pop(None, None)

    def __torch_function__(self, function: Function, types: Any, arguments: Any = (), keywords: Any = None) -> Any:
        keywords = keywords or {}
        if not torch.compiler.is_compiling() and self._protected:
            self._check(function, arguments, keywords)
        return function(*arguments, **keywords)

    def _check(self, function: Function, arguments: Any, keywords: Mapping[str, Any]) -> None:
        access = classify(function)
        if access is Access.NONE:
            return
        if access is Access.READS and "out" not in keywords and not keywords.get("inplace"):
            if self._stepped:
                self._check_reads((*arguments, *keywords.values()))
            return
        values = [*arguments, *keywords.values()]
        if access is Access.READS_FIRST:
            values = values[:1]
        elif access is Access.READS_OTHERS:
            values = values[1:]
        elif access is Access.EXPORTS:
            if (name := _find_name(values, self._protected)) in self._step.trained:
                self.refuse(f"shares the memory of {name} with an array, whose uses can't be checked", Fix.COPY)
        elif access is Access.SETS_GRADIENT:
            if values[1] is not None and (name := _find_name(values[:1], self._protected)):
                self.refuse(f"assigns the gradient of {name}", Fix.GRADIENT)
            return
        elif access is Access.SETS_DATA and _is_alias(*values):  # as in Module.to, or in bitsandbytes
            return

        writes_first = access in (Access.WRITES_FIRST, Access.SETS_DATA) or keywords.get("inplace")
        if name := _find_name(values[:1] if writes_first else [keywords.get("out")], self._protected):
            self.refuse(f"writes to {name}", Fix.AFTER)
        self._check_reads(values)

    def _check_reads(self, values: Iterable[object]) -> None:
        if name := _find_name(values, self._stepped):
            self.refuse(f"uses {name} after its optimizer's step", Fix.USE)

    def _find_class(self, kind: type) -> type:
        """Returns a subclass whose tensors check their own uses. torch.compile notices it, and calls it."""
        if kind not in self._classes:

            @torch._disable_dynamo
            def check(_: type, function: Function, types: Any, arguments: Any = (), keywords: Any = None) -> Any:
                with torch._C.DisableTorchFunction():
                    self._check(function, arguments, keywords or {})
                    return function(*arguments, **keywords or {})

            self._classes[kind] = type(kind.__name__, (kind,), {"__torch_function__": classmethod(check)})
        return self._classes[kind]

    @contextlib.contextmanager
    def _hiding_state(self, entry: Entry) -> Iterator[None]:
        owner = f"the optimizer of {entry.name}"
        optimizer: Any = entry.optimizer
        state = optimizer.state
        groups = optimizer.param_groups
        members = list(groups)
        optimizer.state = hidden = _HiddenState(lambda: self.refuse(f"uses the state of {owner}", Fix.AFTER))
        try:
            yield
        finally:
            is_kept = optimizer.state is hidden and list(map(id, optimizer.param_groups)) == list(map(id, members))
            groups[:] = members
            optimizer.param_groups = groups
            optimizer.state = state
            if not is_kept:
                self.refuse(f"replaces the state or the groups of {owner}", Fix.AFTER)

    def _release(self) -> None:
        for weight, kind in reversed(self._disguised):
            weight.__class__ = kind
        for layer in self._scripted:
            del layer._forward_pre_hooks[id(self)]
        self._disguised = []
        self._protected = {}
        self._stepped = {}


class _HiddenState(MutableMapping[object, object]):
    def __init__(self, refuse: Callable[[], NoReturn]):
        self._refuse = refuse

    def _use(self, *_: object) -> NoReturn:
        self._refuse()

    __getitem__ = __setitem__ = __delitem__ = __iter__ = __len__ = _use


def _find_name(values: Iterable[object], names: Mapping[int | None, str]) -> str | None:
    """Returns the name of the first tensor whose memory has one. It also searches lists."""
    for value in values:
        if isinstance(value, Tensor):
            if name := names.get(_find_memory(value)):
                return name
        elif isinstance(value, (list, tuple)) and (name := _find_name(value, names)):
            return name
    return None


def _is_alias(one: Tensor, other: Tensor) -> bool:
    def locate_values(tensor: Tensor) -> tuple[object, ...]:
        return _find_memory(tensor), tensor.storage_offset(), tensor.shape, tensor.stride(), tensor.dtype

    return one is other or (_find_memory(one) is not None and locate_values(one) == locate_values(other))


def _find_memory(tensor: Tensor) -> int | None:
    """Returns a number that a tensor shares with its views. None if it has no memory of its own, as a sparse one."""
    try:
        return torch._C._storage_id(tensor)  # type: ignore[attr-defined]
    except NotImplementedError:
        functorch = torch._C._functorch
        return _find_memory(functorch.get_unwrapped(tensor)) if functorch.is_functorch_wrapped_tensor(tensor) else None
