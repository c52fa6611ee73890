"""A worker in the user's own process, which it leaves as it was."""

import contextlib
import importlib.machinery
import importlib.util
import linecache
import logging
import os
import sys
from collections.abc import Iterator
from typing import Any
from unittest import mock

import torch
import torch._dynamo

from divco._bundle import bundle, log_files, script_names, stored_files
from divco._child.files import hooks, scope
from divco._child.process.device import Device
from divco._child.process.generators import Generators
from divco._child.training.exchange import process_group
from divco._child.training.seeds import seed_globals
from divco._child.worker import Worker
from divco._core import messages, placement, switches

_ATTRIBUTES = [
    (torch.utils.deterministic, "fill_uninitialized_memory"),
    (torch._dynamo.config, "skip_tensor_guards_with_matching_dict_tags"),
    (torch._dynamo.config, "automatic_dynamic_shapes"),
    (torch._dynamo.config, "recompile_limit"),
    (torch._dynamo.config, "fail_on_recompile_limit_hit"),
    (torch._dynamo.eval_frame.OptimizeContext, "__reduce__"),
    (torch.fx.experimental._config, "use_duck_shape"),
    (importlib.machinery.SourceFileLoader, "get_code"),
    *stored_files.REPLACED,
    (sys, "stdout"),
    (sys, "stderr"),
]
"""The attributes that a worker sets, or the setup of a script."""

_streams: dict[int, object] = {}
"""Keeps a setup's wrapper of stdout alive until the exit, as in its script, because its end may close the real one."""


class LocalWorker(Worker):
    """A worker that gets its messages as calls.

    Args:
        using: The user's class, function or instance. None for the code that the trial has run.
    """

    def __init__(self, using: Any = None):
        super().__init__()
        self._using = using
        self.expect_files(use="visit", ledgers=[], trial=None)

    def _create_device(self, name: messages.ChildDevice) -> Device:
        self.cleanup.enter_context(preserve_process(name))
        self.cleanup.enter_context(_imitate_child(name))
        device = Device(name)
        self.cleanup.callback(device.stop)
        return device

    def _load_bundle(self, file: int) -> bundle.Bundle:
        source = bundle.load(self.cleanup.enter_context(open(os.dup(file), "rb")))
        source.skip_output()
        if self._using is None:
            self.cleanup.enter_context(_hide_classes())
            self.cleanup.enter_context(script_names.standing_in())
            self.cleanup.enter_context(_hide_modules(source.list_modules()))
        else:
            source.replace_step(self._using)
        return source


def manual_seed(seed: int) -> None:
    """Seeds PyTorch, NumPy and `random` with a trial's seed, as a worker does before it calls `main`."""
    seed_globals(int(seed))


@contextlib.contextmanager
def _imitate_child(device: str) -> Iterator[None]:
    """Hides the caller's switches, modes and command line, which would change what a setup builds, and its logs."""
    switches.write(switches.DEFAULTS)
    with contextlib.ExitStack() as stack:
        stack.enter_context(mock.patch.object(sys, "argv", sys.argv[:1]))
        stack.enter_context(torch.inference_mode(False))
        stack.enter_context(torch.autocast(device, enabled=False))
        stack.enter_context(placement.keep_visible_gpus())
        for _, handler in log_files.list_handlers():
            handler.addFilter(_is_of_caller)
            stack.callback(handler.removeFilter, _is_of_caller)
        yield


def _is_of_caller(_: logging.LogRecord) -> bool:
    return scope.find_current() is None


def _hide_classes() -> contextlib.AbstractContextManager[Any]:
    """cloudpickle recognizes the classes of a script that it has seen, and would replace their members."""
    if importlib.util.find_spec("cloudpickle") is None:
        return contextlib.nullcontext()
    return mock.patch.multiple(
        "cloudpickle.cloudpickle", _DYNAMIC_CLASS_TRACKER_BY_ID={}, _DYNAMIC_CLASS_TRACKER_BY_CLASS={}
    )


@contextlib.contextmanager
def _hide_modules(names: list[str]) -> Iterator[None]:
    """Lets a bundle import its own copies of the user's modules, and forgets those afterwards."""
    hidden = {name: sys.modules.pop(name) for name in names if name in sys.modules}
    lines = dict(linecache.cache)
    try:
        yield
    finally:
        for name in names:
            sys.modules.pop(name, None)
        sys.modules.update(hidden)
        for file in [file for file in linecache.cache if os.path.isfile(file)]:
            del linecache.cache[file]
        linecache.cache.update(lines)


@contextlib.contextmanager
def preserve_process(device: str) -> Iterator[None]:
    """Undoes afterwards what a worker does to its process."""
    with contextlib.ExitStack() as stack:
        for owner, name in _ATTRIBUTES:
            stack.callback(setattr, owner, name, getattr(owner, name))
        stack.callback(lambda: _streams.update({id(stream): stream for stream in (sys.stdout, sys.stderr)}))
        stack.enter_context(switches.preserve())
        stack.enter_context(placement.preserve_seeds())
        stack.callback(torch.set_num_threads, torch.get_num_threads())
        stack.callback(torch.set_grad_enabled, torch.is_grad_enabled())
        stack.callback(torch.backends.nnpack.set_flags, torch._C._get_nnpack_enabled())
        stack.callback(torch._C._set_multithreading_enabled, torch._C._is_multithreading_enabled())
        stack.callback(torch._C._set_graph_executor_optimize, torch._C._get_graph_executor_optimize())
        stack.callback(torch.set_anomaly_enabled, torch.is_anomaly_enabled(), torch.is_anomaly_check_nan_enabled())
        stack.callback(logging.root.setLevel, logging.root.level)
        stack.callback(_refill, logging.root.handlers, list(logging.root.handlers))
        stack.enter_context(Generators.find({}, device).preserving())

        stack.callback(os.chdir, os.getcwd())
        stack.callback(_refill, sys.path, list(sys.path))
        stack.callback(sys.path_importer_cache.clear)
        stack.callback(_refill, sys.path_hooks, list(sys.path_hooks))
        stack.callback(_refill, sys.meta_path, list(sys.meta_path))
        stack.enter_context(mock.patch.dict(os.environ))
        stack.callback(process_group.uninstall)
        stack.callback(hooks.uninstall)
        yield


def _refill(items: list[Any], values: list[Any]) -> None:
    items[:] = values
