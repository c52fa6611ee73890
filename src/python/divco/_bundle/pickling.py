"""Writes and reads the objects that travel from the caller of divco.run to the workers."""

from __future__ import annotations

import argparse
import functools
import importlib
import mmap
import os
import pathlib
import pickle
import pkgutil
import sys
import types
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import IO, Any, ClassVar

import torch
from torch import Tensor, nn
from torch.nn.utils import parametrize

from divco._bundle import stored_names
from divco._bundle.sources import is_own
from divco._core import compiled
from divco._core.errors import StepError
from divco._core.placement import add_index

ERRORS = (pickle.PickleError, TypeError, AttributeError, RuntimeError, ValueError)
"""The ways in which objects refuse to be pickled."""

_STRINGS = pickle.SHORT_BINUNICODE + pickle.BINUNICODE
_GLOBAL_GENERATORS = (("random", "_inst"), ("numpy.random.mtrand", "_rand"), ("torch", "default_generator"))


class _StepEnd(Exception):
    """Marks the place in a pickle at which the step is complete. Its only argument is the step."""


class _Suppress:
    """Arrives as the very string argparse.SUPPRESS. A parser would take a copy of it for an ordinary default."""

    def __reduce__(self) -> tuple[Any, ...]:
        return pkgutil.resolve_name, ("argparse:SUPPRESS",)


class _Locations(dict[Any, str]):
    """The map_location of torch.load. It refuses a function if a tensor wraps others, as quantized weights do."""

    def __init__(self, for_gpus: str):
        self.for_gpus = for_gpus

    def get(self, location: object, _: object = None, /) -> str:
        return self.for_gpus if str(location).startswith("cuda") else "cpu"


def save(objects: tuple[Any, Any], file: IO[bytes], name: str) -> None:
    """Writes a step and its data into one pickle, because they may share objects."""
    step, data = objects

    # torch.save keeps views of one storage together, and torch.load can move them.
    module = types.SimpleNamespace(__name__="pickling", Pickler=create_pickler_class())
    try:
        torch.save((_StepEnd(step), data), file, pickle_module=module, pickle_protocol=pickle.DEFAULT_PROTOCOL)
    except ERRORS as error:
        raise StepError(
            f"{name} or its data can't be sent to the workers: {error}. Create such an object, like an open file or "
            "database, inside main, or name your function by its file, as in divco.run('train.py:main')"
        ) from error


def load(
    file: IO[bytes],
    relocate: Callable[[str], str] | None,
    needs_data: bool,
    device: str,
    note: Callable[[Iterable[object]], None] = lambda _: None,
) -> tuple[Any, Any]:
    """Returns the step, and its data or None.

    What the step had on any GPU goes to `device`. All else goes to the CPU, where the loaders read the data.
    If their project has moved, `relocate` gets each string, and returns the one to use.
    `note` gets all objects in the pickle.
    """
    base: Any = pickle.Unpickler if relocate is None else _create_relocating_class(relocate)
    locations = _Locations(device)

    def end_step(step: object) -> _StepEnd:
        if not needs_data:
            raise _StepEnd(step)
        locations.for_gpus = "cpu"
        return _StepEnd(step)

    class Unpickler(base):  # type: ignore[misc]  # mypy can't follow a chosen base
        def find_class(self, module: str, name: str) -> Any:
            found = super().find_class(*stored_names.locate(module, name))
            if found is _restore_gpu:
                return functools.partial(_restore_gpu, locations)
            return end_step if found is _StepEnd else found

        def load(self) -> Any:
            try:
                return super().load()
            except _StepEnd as end:  # torch.load wouldn't clean up after an exception
                return end, None
            finally:
                note(self.memo.copy().values())

    module = types.SimpleNamespace(__name__="pickling", Unpickler=Unpickler)
    end, data = torch.load(file, map_location=locations, weights_only=False, pickle_module=module)
    return end.args[0], data


def _create_relocating_class(relocate: Callable[[str], str]) -> type:
    def load_string(code: int, reader: Any) -> None:
        pickle._Unpickler.dispatch[code](reader)
        reader.stack[-1] = relocate(reader.stack[-1])

    class Unpickler(pickle._Unpickler):  # the faster one has no hook for strings
        dispatch: ClassVar[Any] = dict(pickle._Unpickler.dispatch)
        dispatch.update({code: functools.partial(load_string, code) for code in _STRINGS})

    return Unpickler


@functools.cache
def create_pickler_class() -> Any:
    try:
        import cloudpickle
    except ModuleNotFoundError:
        raise StepError("objects are sent to the workers with cloudpickle; run pip install cloudpickle") from None

    class Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]  # cloudpickle has no types
        def reducer_override(self, value: Any) -> Any:
            if isinstance(value, (type, types.FunctionType)) and not stored_names.may_store(value):
                raise pickle.PicklingError(f"{stored_names.format_name(value)} is a private part of divco")
            if isinstance(value, getattr(sys.modules.get("torch._dynamo.eval_frame"), "OptimizeContext", ())):
                return compiled.reduce_compiler(value)
            if isinstance(value, nn.Module) and compiled.unwrap(value) is not value:
                return _reduce_instance(value)
            if isinstance(value, nn.Module) and parametrize.is_parametrized(value):
                original = parametrize.type_before_parametrizations(value)
                return object.__new__, (original,), vars(value), None, None, _restore_parametrized
            if isinstance(value, nn.Module) and (compiler := compiled.find_compiler(value)):
                state = (value.__getstate__(), compiler)
                return object.__new__, (type(value),), state, None, None, _restore_compiled
            if isinstance(value, types.FunctionType) and _is_compiled_here(value):
                raise pickle.PicklingError(f"torch.compile has wrapped {value.__qualname__}")
            if isinstance(value, Tensor) and list_hooks(value):
                raise pickle.PicklingError(f"a tensor of the shape {list(value.shape)} would lose its gradient hook")
            if isinstance(value, torch.device) and value.type == "cuda":
                return _restore_gpu, (value.index is not None,)
            if type(value) is nn.DataParallel:
                return _reduce_parallel(value)
            if name := _name_global_generator(value) or _name_renamed_class(value):
                return pkgutil.resolve_name, (name,)
            if isinstance(value, torch.Generator):
                return _restore_generator, (value.device, value.initial_seed(), bytes(value.get_state().tolist()))
            if name := _name_special_module(value):
                return importlib.import_module, (name,)
            if isinstance(value, pathlib.PurePath):
                return type(value), (str(value),)  # one string, which `load` can relocate
            if isinstance(value, (argparse.Action, argparse._ActionsContainer)):
                fields = {key: _Suppress() if one is argparse.SUPPRESS else one for key, one in vars(value).items()}
                return object.__new__, (type(value),), fields
            if mapped := locate_mapped(value):
                return _restore_mapped, mapped
            if isinstance(value, dict) and type(value).__dictoffset__ and vars(value) is value:
                return _create_attribute_dictionary, (type(value),), None, None, iter(value.items())
            if not isinstance(value, (type, types.FunctionType)) and type(value) not in self.dispatch_table:
                return _reduce_instance(value)
            reduced = super().reducer_override(value)
            return _restore_order(value, reduced) if isinstance(value, type) else _add_submodules(value, reduced)

    return Pickler


def list_hooks(tensor: Tensor) -> list[Any]:
    """Returns the functions that a tensor calls in a backward pass."""
    tables = (tensor._backward_hooks, tensor._post_accumulate_grad_hooks)
    return [hook for table in tables for hook in (table or {}).values()]


def locate_mapped(array: Any) -> tuple[str, bool, dict[str, Any]] | None:
    """Returns the file of a np.memmap or of a view of one, whether it's writable, and its layout. None for others."""
    numpy = sys.modules.get("numpy")
    if numpy is None or type(array) not in (numpy.ndarray, numpy.memmap) or array.size == 0:
        return None
    whole = array
    while isinstance(whole.base, numpy.ndarray):
        whole = whole.base
    if not isinstance(whole, numpy.memmap) or not isinstance(whole.base, mmap.mmap):
        return None
    if whole.mode == "c" or not os.path.isfile(whole.filename or ""):  # only this process has the values
        return None
    offset = whole.offset + array.ctypes.data - whole.ctypes.data
    layout = {"shape": array.shape, "dtype": array.dtype, "offset": offset, "strides": array.strides}
    return os.fspath(whole.filename), array.flags.writeable, layout


def _create_attribute_dictionary(kind: type[dict[Any, Any]]) -> object:
    """Repeats `self.__dict__ = self`. Otherwise, its items and its attributes would no longer be the same."""
    created = kind.__new__(kind)
    object.__setattr__(created, "__dict__", created)
    return created


def _restore_mapped(path: str, is_writable: bool, layout: Mapping[str, Any]) -> Any:
    import numpy

    return numpy.ndarray(buffer=numpy.memmap(path, mode="c" if is_writable else "r"), **layout)


def _restore_gpu(locations: _Locations, has_index: bool) -> torch.device:
    """A device with an index must still equal that of a tensor."""
    return torch.device(add_index(locations.for_gpus) if has_index else locations.for_gpus)


def _reduce_parallel(wrapper: Any) -> tuple[Any, ...]:
    """Creates a DataParallel again, with the worker's device. Its list has all of the caller's GPUs by default."""
    state = wrapper.__getstate__()
    for name in ("device_ids", "output_device", "src_device_obj"):
        state.pop(name, None)
    return nn.DataParallel, (nn.Identity(),), state


def _restore_generator(device: torch.device, seed: int, state: bytes) -> torch.Generator:
    """Only the seed survives a move from a GPU to the CPU, whose generator has another kind of state."""
    generator = torch.Generator(device).manual_seed(seed)
    if len(state) == len(generator.get_state()):
        generator.set_state(torch.frombuffer(bytearray(state), dtype=torch.uint8))
    return generator


def _name_global_generator(value: object) -> str | None:
    """`from random import randint` and SciPy's distributions hold one. A copy wouldn't get the trial's seed."""
    for module, name in _GLOBAL_GENERATORS:
        if value is getattr(sys.modules.get(module), name, NotImplemented):
            return f"{module}:{name}"
    return None


def _name_renamed_class(kind: object) -> str | None:
    """Returns the name of a library's class, such as SDPBackend, that its module doesn't have under its own name.

    cloudpickle would send a copy, which is another class in a child. It can't copy the class of an extension at all.
    """
    if not isinstance(kind, type) or kind.__module__ == "__main__":
        return None
    variables = getattr(sys.modules.get(kind.__module__), "__dict__", {})
    if variables.get(kind.__qualname__) is kind or not variables.get("__spec__") or is_own(variables.get("__file__")):
        return None
    return next((f"{kind.__module__}:{name}" for name, value in variables.items() if value is kind), None)


def _name_special_module(value: object) -> str | None:
    """Returns the name of a module with a class of its own, such as torch.backends.cudnn, which cloudpickle refuses."""
    is_special = isinstance(value, types.ModuleType) and type(value) is not types.ModuleType
    name = vars(value).get("__name__") if is_special else None
    return name if name in sys.modules and sys.modules[name] is value else None


def _reduce_instance(value: object) -> str | tuple[Any, ...]:
    """Returns what pickle stores for an object, but never a name in __main__, which is another module in a child."""
    reduced = value.__reduce_ex__(pickle.DEFAULT_PROTOCOL)
    if not isinstance(reduced, str) or getattr(value, "__module__", None) != "__main__":
        return reduced
    if isinstance(value, functools._lru_cache_wrapper):
        return _restore_cached, (value.__wrapped__, value.cache_parameters()), vars(value)
    raise StepError(
        f"{reduced}, a {type(value).__name__} of your script or notebook, can't be sent to the workers, because pickle "
        "stores only its name; define it in a file that you import, or give divco.run that name: 'train.py:main'"
    )


def _restore_order(kind: type, reduced: Any) -> Any:
    """cloudpickle sorts the members of a class that no child can import. But code may depend on their order."""
    match reduced:
        case (create, arguments, (dict() as members, slots), *rest):
            ordered = {name: members[name] for name in vars(kind) if name in members}
            return create, arguments, (ordered | members, slots), *rest
    return reduced


def _add_submodules(function: types.FunctionType, reduced: Any) -> Any:
    """Makes a child import the PIL.Image of `PIL.Image.new`. cloudpickle overlooks that in inner functions."""
    match reduced:
        case (_, _, (_, {"__globals__": variables, "_cloudpickle_submodules": list() as submodules}), *_):
            packages = [value for value in variables.values() if type(value) is types.ModuleType]
            for code in _list_inner_code(function.__code__):
                for package in packages:
                    submodules += [one for one in _list_submodules(package.__name__, code) if one not in submodules]
    return reduced


def _list_inner_code(code: types.CodeType) -> Iterator[types.CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield constant
            yield from _list_inner_code(constant)


def _list_submodules(package: str, code: types.CodeType) -> Iterator[types.ModuleType]:
    """Yields the imported modules of a package that some code may name."""
    for name in code.co_names:
        module = sys.modules.get(f"{package}.{name}")
        if type(module) is types.ModuleType and vars(module).get("__spec__"):
            yield module
            yield from _list_submodules(f"{package}.{name}", code)


def _is_compiled_here(function: types.FunctionType) -> bool:
    """Returns True for a compiled function that no child can import."""
    return "_torchdynamo_orig_callable" in vars(function) and function.__module__ == "__main__"


def _restore_compiled(module: Any, state: tuple[dict[str, Any], Any]) -> None:
    """Repeats `module.compile()`, which PyTorch leaves out of a pickle."""
    attributes, compiler = state
    module.__setstate__(attributes)
    module._compiled_call_impl = compiler(module._call_impl)


def _restore_parametrized(module: nn.Module, state: dict[str, Any]) -> None:
    """Unpickles a layer with a parametrization, such as spectral_norm, which PyTorch itself refuses to pickle."""
    vars(module).update(state)
    parametrize._inject_new_class(module)
    for name, _ in module.get_submodule("parametrizations").named_children():
        parametrize._inject_property(module, name)


def _restore_cached(function: Callable[..., object], parameters: Mapping[str, Any]) -> Callable[..., object]:
    """Unpickles a function with functools.cache or lru_cache. Its cache starts empty."""
    return functools.lru_cache(**parameters)(function)
