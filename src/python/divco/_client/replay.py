"""Runs one step in the user's own process: a worker there gets the messages that `divco replay` has recorded."""

import contextlib
import copy
import importlib.machinery
import linecache
import os
import random
import sys
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
import torch._dynamo
from torch import nn

from divco import steps
from divco._bundle import bundle
from divco._child.data.rows import Rows
from divco._child.process import channel
from divco._child.process.device import Device
from divco._child.training.seeds import Generators
from divco._child.worker import Worker
from divco._client.weights import read_file
from divco._core import messages, tensors
from divco._core.errors import format_names, require
from divco._program import write_remark

_EXAMINATION_SECONDS = 600
_BACKENDS = torch.backends
_ATTRIBUTES = [
    (_BACKENDS.cudnn, "benchmark"),
    (_BACKENDS.cudnn, "deterministic"),
    (_BACKENDS.cudnn, "enabled"),
    (_BACKENDS.mkldnn, "enabled"),
    (torch.utils.deterministic, "fill_uninitialized_memory"),
    (torch._dynamo.config, "skip_tensor_guards_with_matching_dict_tags"),
    (torch._dynamo.config, "automatic_dynamic_shapes"),
    (torch._dynamo.config, "recompile_limit"),
    (torch._dynamo.config, "fail_on_recompile_limit_hit"),
    (importlib.machinery.SourceFileLoader, "get_code"),
]
"""The switches that a worker or a step's constructor may set."""


class Replayer(Worker):
    """A worker that reads its rows itself, so that a debugger stops in the Dataset too.

    Args:
        using: The user's class, function or instance. None for the code that the trial has run.

    Attributes:
        losses, skipped: See `divco.Replay`.
    """

    def __init__(self, using: Any):
        super().__init__()
        self._using = using
        self._cleanup = contextlib.ExitStack()
        self.losses: dict[str, dict[str, float]] = {}
        self.skipped: list[str] = []

    def run(self, recorded: list[messages.RecordedMessage], before: Callable[[nn.Module], object] | None) -> None:
        """Handles the messages. Calls `before` when the step has its state. An exception of the step passes through."""
        first = next(at for at, message in enumerate(recorded) if message["name"] == "compute")
        with self._cleanup:
            for message in recorded[:first]:
                self._send(message)

            # Only a probe could tell which terms need their update's name as a prefix.
            losses = self.training.training.losses
            self._cleanup.enter_context(mock.patch.object(losses, "name_term", lambda _, term: term))
            if before is not None:
                before(self.step.module)
            for message in recorded[first:]:
                self._send(message)

    def list_differing(self, files: list[str]) -> list[str]:
        """Returns the names of the tensors that differ from those in a checkpoint's two files."""
        names = []
        for path, own in zip(files, self.state.live.list_files()[:2]):
            stored = tensors.checksum_each(read_file(path))
            found = {name: tensors.checksum(tensor.cpu()) for name, tensor in own.items()}
            names += [name for name in found | stored if found.get(name) != stored.get(name)]
        return names

    def _report_update(self) -> None:
        update = self.training.latest.computed.update
        record = require(self.training.latest.record, after="apply").describe()
        shards = [shard for shard in record["losses"] if shard["count"] != 0]
        names = dict.fromkeys(name for shard in shards for name in shard["curves"])
        self.losses[update] = {name: _average(name, shards) for name in names}
        if record["has_bad_gradient"] or record["has_bad_buffers"]:
            self.skipped.append(update)
            write_remark(self._explain_skip())

    def _explain_skip(self) -> str:
        """Computes the shards of the skipped update again under the tracer, until one of them shows the fault."""
        latest = self.training.latest
        step, update = latest.computed.step, latest.computed.update
        start = f"step {step + 1} skipped the update {update}"
        for shard, batch in latest.batches.items():
            found = self.checks.examine(
                step=step, update=update, shard=int(shard), batch=batch, redraw=0, seconds=_EXAMINATION_SECONDS
            )
            if found["obstacle"]:
                return f"{start}; the examination is incomplete: {found['obstacle']}"
            if fault := found["fault"]:
                lines = [f"{start}, because {fault['target']} wasn't finite in shard {shard}"]
                if origin := fault["origin"]:
                    lines.append(f"it began{' in the backward pass' * origin['is_backward']}: {origin['event']}")
                    lines += [f"  {place}" for place in origin["places"]]
                return "\n".join(lines)
        return f"{start}, although each shard is finite alone and without a loss scale"

    def _create_device(self, name: messages.ChildDevice) -> Device:
        self._cleanup.enter_context(_preserve_process(name))
        device = Device(name)
        self._cleanup.callback(device.stop)
        return device

    def _load_bundle(self, file: int) -> bundle.Bundle:
        source = bundle.load(self._cleanup.enter_context(open(os.dup(file), "rb")))
        if self._using is None:
            self._cleanup.enter_context(_hide_modules(source.list_modules()))
        else:
            source.replace_step(self._using)
        return source

    def _open_rows(self, data: Any, loaders: int, is_exact: bool) -> tuple[Rows, str]:
        """The recording has compared the rows. Loaders and a fingerprint would fork the user's process."""
        return Rows(data, loaders=0, may_fork=False), ""

    def _send(self, message: messages.RecordedMessage) -> None:
        with contextlib.ExitStack() as stack:
            files = {name: stack.enter_context(open(path, "r+b")).fileno() for name, path in message["files"].items()}
            channel.call(self, message["name"], message["fields"], files)
        if message["name"] == "configure":
            self._cleanup.callback(os.close, self.training.batches.file)
            self._cleanup.callback(os.close, self.training.changes_file)
        elif message["name"] == "apply":
            self._report_update()


def find_difference(replayer: Replayer, recorded: dict[str, Any]) -> str | None:
    """Returns why the state after a replay isn't known to have the trial's bits. None if it has them."""
    if recorded["result"] is None:
        return "the trial's own code raises an error in this step"
    if recorded["difference"] is not None:
        return f"this machine can't tell the trial's bits: {recorded['difference']}"
    names = replayer.list_differing(recorded["result"])
    if not names:
        return None
    wanted = {one["name"]: one["value"] for one in recorded["variables"]} | {"PYTHONHASHSEED": "0"}
    missing = " ".join(f"{name}={value}" for name, value in wanted.items() if os.environ.get(name) != value)
    advice = f"; for the trial's kernels, start Python with {missing}" if missing else ""
    return f"{format_names(names)} have other bits than in the trial{advice}"


def _average(curve: str, shards: list[messages.ShardLosses]) -> float:
    """Adds in the server's order. Python's `sum` would round differently."""
    total = count = 0.0
    for shard in shards:
        if curve in shard["curves"]:
            total += shard["curves"][curve] * shard["count"]
            count += shard["count"]
    return total / count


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
def _preserve_process(device: str) -> Iterator[None]:
    """Undoes afterwards what a worker does to its process."""
    with contextlib.ExitStack() as stack:
        for owner, name in _ATTRIBUTES:
            stack.callback(setattr, owner, name, getattr(owner, name))
        _preserve_tf32(stack)
        stack.callback(torch.set_num_threads, torch.get_num_threads())
        stack.callback(torch.set_grad_enabled, torch.is_grad_enabled())
        stack.callback(torch.set_default_dtype, torch.get_default_dtype())
        stack.callback(torch.set_flush_denormal, sys.float_info.min / 4 == 0)
        stack.callback(_BACKENDS.nnpack.set_flags, torch._C._get_nnpack_enabled())
        stack.callback(torch._C._set_multithreading_enabled, torch._C._is_multithreading_enabled())
        stack.callback(
            torch.use_deterministic_algorithms,
            torch.are_deterministic_algorithms_enabled(),
            warn_only=torch.is_deterministic_algorithms_warn_only_enabled(),
        )
        for generator in Generators({}, device).by_path.values():
            _preserve_generator(stack, generator)

        stack.callback(os.chdir, os.getcwd())
        stack.callback(_refill, sys.path, list(sys.path))
        stack.callback(_refill, sys.meta_path, list(sys.meta_path))
        stack.enter_context(mock.patch.dict(os.environ))
        stack.enter_context(mock.patch.dict(steps.trial_numbers, clear=True))
        stack.enter_context(mock.patch.dict(steps.created_numbers, clear=True))
        yield


def _preserve_tf32(stack: contextlib.ExitStack) -> None:
    """PyTorch has two sets of switches for TF32, and refuses to read the older one if they disagree."""
    cudnn, matmul = _BACKENDS.cudnn, _BACKENDS.cuda.matmul
    for owner in (cudnn.conv, cudnn.rnn, matmul, _BACKENDS.mkldnn.matmul):  # type: ignore[attr-defined]  # not in the stubs
        stack.callback(setattr, owner, "fp32_precision", owner.fp32_precision)
    with contextlib.suppress(RuntimeError):
        stack.callback(setattr, cudnn, "allow_tf32", cudnn.allow_tf32)
    with contextlib.suppress(RuntimeError):
        stack.callback(torch.set_float32_matmul_precision, torch.get_float32_matmul_precision())


def _preserve_generator(stack: contextlib.ExitStack, generator: Any) -> None:
    if isinstance(generator, random.Random):
        stack.callback(generator.setstate, generator.getstate())
    elif hasattr(generator, "set_state"):  # PyTorch's, and NumPy's RandomState
        stack.callback(generator.set_state, generator.get_state())
    else:
        stack.callback(setattr, generator.bit_generator, "state", copy.deepcopy(generator.bit_generator.state))


def _refill(items: list[Any], values: list[Any]) -> None:
    items[:] = values
