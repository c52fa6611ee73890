"""Finds libraries that choose kernels by the clock, once in each process. Both rehearsals of an audit share that."""

import contextlib
import functools
import gc
import math
import sys
import threading
import time
import timeit
import types
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch

from divco._child.process import remarks
from divco._child.training.state.object_graph import is_own_file
from divco._core import messages
from divco._core.errors import StepError, format_names

_CLOCKS = {
    getattr(time, name + unit) for name in ("monotonic", "perf_counter", "process_time", "time") for unit in ("", "_ns")
}
_STOPWATCHES = [(timeit.Timer, "timeit"), (torch.cuda.Event, "elapsed_time")]
_TIMING_FOR_CALLERS = ("timeit", "torch.utils.benchmark", "triton.testing")
_HARMLESS_PACKAGES = sys.stdlib_module_names | {"divco", "filelock", "psutil", "sympy", "torch", "tqdm", "triton"}
"""These read clocks for logs and deadlines. `check_triton` tests Triton's own choices."""


def check_triton(proof: messages.StateProof, rehearse: Callable[[], messages.StateProof]) -> None:
    """Raises StepError if a rehearsal's proof depends on what triton.autotune has chosen in it.

    A second process wouldn't show that reliably, because the same configuration wins most of the time.
    """
    module = sys.modules.get("triton.runtime.autotuner")
    if module is None:
        return
    try:
        tuners = [one for one in gc.get_objects() if issubclass(type(one), module.Autotuner) and one.cache]
        kernels = sorted(f"{tuner.base_fn.__module__}.{tuner.base_fn.__name__}" for tuner in tuners)
        other = _rehearse_with_losers(tuners, rehearse) if tuners else proof
    except (AttributeError, TypeError) as error:  # these are Triton's internals, which any version may change
        remarks.add(f"can't check whether the choices of triton.autotune change its weights ({error})")
        return
    if other != proof and rehearse() == proof:  # otherwise, an audit finds the cause
        raise StepError(
            f"triton.autotune chooses the configuration of {format_names(kernels)} by the clock, and another choice "
            "gives other bits, so a new process couldn't continue the training. Leave each kernel one configuration "
            "in __init__, as in `del kernel.configs[1:]` (kernel.fn.configs under triton.heuristics), "
            "or set exact: false"
        )


def _rehearse_with_losers(tuners: list[Any], rehearse: Callable[[], messages.StateProof]) -> messages.StateProof:
    with contextlib.ExitStack() as patches:
        for tuner in tuners:
            rank = functools.partial(_rank_losers_first, tuner._bench, list(tuner.cache.values()))
            patches.enter_context(mock.patch.multiple(tuner, cache={}, cache_results=False, _bench=rank))
        return rehearse()


def _rank_losers_first(measure: Any, winners: list[Any], *args: Any, config: Any, **kwargs: Any) -> list[float]:
    """Ranks the slowest configuration that the GPU can run first. It probably differs the most."""
    duration = float(torch.tensor(measure(*args, config=config, **kwargs), device="cpu").max())
    return [math.isinf(duration), config in winners, -duration]


@contextlib.contextmanager
def watch_clocks() -> Iterator[list[str]]:
    """Yields a list that gets the modules of libraries that read a clock. Audits rewind the user's own modules."""
    readers: list[str] = []
    with contextlib.ExitStack() as patches:
        for owner, name in [*_list_clocks(), *_STOPWATCHES]:
            patches.enter_context(mock.patch.object(owner, name, _WatchedClock(getattr(owner, name), readers)))
        yield readers


class _WatchedClock:
    def __init__(self, clock: Callable[..., Any], readers: list[str]):
        self._clock = clock
        self._readers = readers

    def __get__(self, instance: object, _: object = None) -> Any:
        return self if instance is None or _is_clock(self._clock) else types.MethodType(self, instance)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        if not torch.compiler.is_dynamo_compiling() and threading.current_thread() is threading.main_thread():
            self._note(sys._getframe(1))
        return self._clock(*args, **kwargs)

    def _note(self, frame: types.FrameType) -> None:
        name = str(frame.f_globals.get("__name__"))
        if name.startswith(_TIMING_FOR_CALLERS) and frame.f_back:
            self._note(frame.f_back)
        elif name not in self._readers and _is_library(frame.f_globals) and not _times_collector(frame):
            self._readers.append(name)


def _times_collector(frame: types.FrameType) -> bool:
    """Profilers time the garbage collector, which may run at any moment."""
    return any(getattr(callback, "__code__", None) is frame.f_code for callback in gc.callbacks)


def _list_clocks() -> Iterator[tuple[object, str]]:
    """Yields the clocks of the module time, and those that libraries have imported from it."""
    yield from ((time, clock.__name__) for clock in _CLOCKS)
    for path, module in list(sys.modules.items()):
        if type(module) is types.ModuleType and path.partition(".")[0] not in _HARMLESS_PACKAGES:
            variables = vars(module).copy()
            yield from ((module, name) for name, one in variables.items() if _is_clock(one) and _is_library(variables))


def _is_clock(value: object) -> bool:
    return type(value) is types.BuiltinFunctionType and value in _CLOCKS


def _is_library(variables: dict[str, Any]) -> bool:
    package = str(variables.get("__name__")).partition(".")[0]
    file = variables.get("__file__")
    return package not in _HARMLESS_PACKAGES and package != "__main__" and bool(file) and not is_own_file(file)
