"""A frozen module that a child runs for the server: a metric, or a network for features. ModuleProcess.cs calls it."""

import inspect
import os
import pathlib
from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor, nn

from divco import features as published
from divco import metrics
from divco._bundle import bundle
from divco._child.evaluation import image_features
from divco._child.process.backend_flags import Switches
from divco._child.process.device import Device
from divco._child.training.seeds import Generators
from divco._core import tensors
from divco._core.errors import StepError

Json = dict[str, Any]

_BUILT_IN_METRICS = {"divco.metrics:PSNR": metrics.PSNR, "divco.metrics:SSIM": metrics.SSIM}


class Module:
    """The module of a child. It runs as after eval(), in float32, and each call draws the same random numbers.

    Args:
        file: A bundle, or weights that `divco.features` has written. None for a built-in metric or network.
        name: The name that the user knows. None for a built-in network.
        is_code: True if the file is a bundle. Otherwise, nothing in it is ever run.
    """

    def __init__(self, file: int | None, name: str | None, is_code: bool, device: Device):
        Switches("float32", is_exact=True)
        Generators().seed("construction")
        module = None if name is None else _create(file, name, is_code)
        device.start(is_exact=False)
        self._device = device
        self._is_code = is_code
        self._module = None if module is None else module.to(device.name).eval()
        self._buffers = {} if module is None else {key: value.clone() for key, value in module.named_buffers()}
        self._generators = Generators(device=device.name)

    def open_features(self, use: str, channels: int, resnet: str | None) -> None:
        """Prepares `compute_features`. `resnet` is the file of the built-in network; None for the fixed filters."""
        self._compute: Callable[[Tensor], Any]
        if self._module is None:
            self._compute = _create_built_in(use, channels, resnet, self._device.name)
        elif self._is_code:
            self._compute = self._module
        elif channels in (1, 3):
            self._compute = lambda images: self._module(images.repeat(1, 3 // channels, 1, 1))
        else:
            raise StepError(f"it takes grey or colour images, but these have {channels} channels; use auto")

    def compute_features(self, file: int, results: int, entry: Json) -> int:
        """Writes the features of images [N, C, H, W] as float32, and returns their number for each image."""
        images = self._device.upload(tensors.read(file, entry))
        found = self._call(self._compute, images)
        if not isinstance(found, Tensor) or found.shape[:1] != images.shape[:1]:
            raise StepError(f"it returns {_describe(found)} for {len(images)} images; expected one tensor, [rows, ...]")
        tensors.write(results, 0, found.float())
        return found[0].numel()

    def open_metric(self) -> None:
        parameters = inspect.signature(self._module.forward).parameters.values()
        self._parameters = [one for one in parameters if one.kind in (one.POSITIONAL_OR_KEYWORD, one.KEYWORD_ONLY)]

    def measure_rows(self, file: int, entries: list[Json]) -> list[float]:
        """Calls the metric for each row alone, with those tensors that its method forward names."""
        offered = {entry["name"]: entry for entry in entries}
        for parameter in self._parameters:
            if parameter.name not in offered and parameter.default is parameter.empty:
                raise StepError(f"it takes {parameter.name}, which it can't get here; use only {', '.join(offered)}")
        inputs = {one.name: tensors.read(file, offered[one.name]) for one in self._parameters if one.name in offered}
        return [self._measure(inputs, row) for row in range(entries[0]["shape"][0])]

    def _measure(self, inputs: dict[str, Tensor], row: int) -> float:
        value = self._call(self._module, **{name: rows[row : row + 1].clone() for name, rows in inputs.items()})
        if not isinstance(value, Tensor) or value.numel() != 1:
            raise StepError(
                f"it returns {_describe(value)} for one row; expected one number for each row, "
                "so use reduction='none' and .flatten(1).mean(1)"
            )
        return float(value)

    def _call(self, function: Callable[..., Any], *arguments: Tensor, **named: Tensor) -> Any:
        """Refuses a module that changes its buffers, because its results would depend on the calls before."""
        self._generators.seed("call")
        with torch.no_grad():
            result = function(*arguments, **named)
        for name, buffer in self._module.named_buffers() if self._is_code else ():
            if name not in self._buffers or not torch.equal(buffer, self._buffers[name]):
                raise StepError(f"it changes its buffer {name}; compute the result from the inputs alone")
        return result


def _create(file: int | None, name: str, is_code: bool) -> nn.Module:
    if file is None:
        return _BUILT_IN_METRICS[name]()
    with open(os.dup(file), "rb") as content:
        if is_code:
            return bundle.load(content).create({})
        try:
            return published.read(content)
        except ValueError as error:
            raise StepError(str(error)) from error


def _create_built_in(use: str, channels: int, resnet: str | None, device: str) -> Callable[[Tensor], Tensor]:
    """Returns the same network as DeviceFeatures.cs."""
    if resnet is None:
        filters = image_features.FixedFilters(channels, device, regions=2)
        return lambda images: filters.describe(images)[0]
    photos = image_features.PhotoFeatures(pathlib.Path(resnet), device, stages=3)
    if use == "perceptual":
        return photos.compute_perceptual
    return lambda images: photos.describe(images)[0]


def _describe(value: Any) -> str:
    return f"the shape {list(value.shape)}" if isinstance(value, Tensor) else f"a {type(value).__name__}"
