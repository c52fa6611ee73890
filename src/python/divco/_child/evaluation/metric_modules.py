"""A frozen module that a child runs for the server: a metric, or a network for features. ModuleProcess.cs calls it."""

import inspect
import os
from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor, nn

from divco import features as published
from divco import metrics
from divco._bundle import bundle
from divco._child.process.backend_flags import Switches
from divco._child.process.device import Device
from divco._child.process.generators import Generators
from divco._core import messages, tensors
from divco._core.errors import StepError

_BUILT_IN_METRICS = {"divco.metrics:PSNR": metrics.PSNR, "divco.metrics:SSIM": metrics.SSIM}


class FeatureNet(messages.FeaturesRole):
    """A network for features. Its file is a bundle, or weights that `divco.features` has written."""

    def __init__(self, file: int, is_code: bool, device: Device, channels: int):
        _prepare_process()
        module = _load(file, is_code)
        device.start(is_exact=False)
        self._device = device
        network = module.to(device.name).eval()
        if is_code:
            self._compute = _Frozen(network, device)
        elif channels in (1, 3):
            self._compute = _Frozen(lambda images: network(images.repeat(1, 3 // channels, 1, 1)), device)
        else:
            raise StepError(f"it takes grey or colour images, but these have {channels} channels; use auto")

    def compute_features(
        self, *, images_file: int, results_file: int, images: messages.TensorEntry
    ) -> messages.WrittenFeatures:
        batch = self._device.upload(tensors.read(images_file, images))
        found = self._compute(batch)
        if not isinstance(found, Tensor) or found.shape[:1] != batch.shape[:1]:
            raise StepError(f"it returns {_describe(found)} for {len(batch)} images; expected one tensor, [N, ...]")
        tensors.write(results_file, 0, found.float())
        return {"length": found[0].numel()}


class Metric(messages.MetricRole):
    """A metric on the CPU."""

    def __init__(self, file: int | None, is_code: bool, name: str):
        _prepare_process()
        module = _BUILT_IN_METRICS[name]() if file is None else _load(file, is_code)
        self._compute = _Frozen(module.cpu().eval(), Device("cpu"))
        parameters = inspect.signature(module.forward).parameters.values()
        self._parameters = [one for one in parameters if one.kind in (one.POSITIONAL_OR_KEYWORD, one.KEYWORD_ONLY)]

    def measure_rows(self, *, file: int, entries: list[messages.TensorEntry]) -> list[float]:
        offered = {entry["name"]: entry for entry in entries}
        for parameter in self._parameters:
            if parameter.name not in offered and parameter.default is parameter.empty:
                raise StepError(f"it takes {parameter.name}, which it can't get here; use only {', '.join(offered)}")
        inputs = {one.name: tensors.read(file, offered[one.name]) for one in self._parameters if one.name in offered}
        return [self._measure(inputs, row) for row in range(entries[0]["shape"][0])]

    def _measure(self, inputs: dict[str, Tensor], row: int) -> float:
        value = self._compute(**{name: rows[row : row + 1].clone() for name, rows in inputs.items()})
        if not isinstance(value, Tensor) or value.numel() != 1:
            raise StepError(
                f"it returns {_describe(value)} for one example; expected one number for each example, "
                "so use reduction='none' and .flatten(1).mean(1)"
            )
        return float(value)


class _Frozen:
    """A module or a function without gradients. Each call draws the same random numbers."""

    def __init__(self, function: Callable[..., Any], device: Device):
        self._function = function
        self._buffers = {name: buffer.clone() for name, buffer in self._list_buffers()}
        self._generators = Generators.find(device=device.name)

    def __call__(self, *arguments: Tensor, **named: Tensor) -> Any:
        """Refuses a module that changes its buffers, because its results would depend on the calls before."""
        self._generators.seed("call")
        with torch.no_grad():
            result = self._function(*arguments, **named)
        for name, buffer in self._list_buffers():
            if name not in self._buffers or not torch.equal(buffer, self._buffers[name]):
                raise StepError(f"it changes its buffer {name}; compute the result from the inputs alone")
        return result

    def _list_buffers(self) -> list[tuple[str, Tensor]]:
        return list(self._function.named_buffers()) if isinstance(self._function, nn.Module) else []


def _prepare_process() -> None:
    Switches("float32", is_exact=True, threads=1)
    Generators.find().seed("construction")
    torch.cuda.manual_seed_all(0)


def _load(file: int, is_code: bool) -> nn.Module:
    with open(os.dup(file), "rb") as content:
        if is_code:
            return bundle.load(content).create({})
        try:
            return published.read(content)
        except ValueError as error:
            raise StepError(str(error)) from error


def _describe(value: Any) -> str:
    return f"the shape {list(value.shape)}" if isinstance(value, Tensor) else f"a {type(value).__name__}"
