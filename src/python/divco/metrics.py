"""Metrics of single images, and `save_metric`, which exports any. docs/own-metrics.md describes them."""

import inspect
import os
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional as F
from torch.utils._pytree import tree_leaves

from . import _parity, networks

INPUTS = ("generated", "real", "condition", "latents")


def save_metric(metric: nn.Module, file: str | os.PathLike[str], /, **examples: Any) -> None:
    """Writes a metric to the path `file`.

    The parameters of `metric.forward` say what it takes, and must be among INPUTS or have a default.
    It returns one number for each row, [rows].
    It runs as after eval(), and its own weights and buffers never change.

    `examples` are example inputs with 2 rows or more, by name. Those that `forward` doesn't take are ignored.

    Raises ValueError if the module doesn't have this form, and ExportError if the saved metric differs from the module.
    """
    module, inputs = _prepare(metric, examples)
    if _parity.mixes_rows(module, ((inputs,), {})):
        raise ValueError(
            f"{type(metric).__name__} mixes the rows of a batch, but a metric gets one row at a time; "
            "compute each row's number from that row alone"
        )
    networks._save(module, (inputs,), file, {"inputs": list(inputs)})


def _prepare(metric: nn.Module, examples: dict[str, Any]) -> tuple[nn.Module, dict[str, Any]]:
    """Checks that a module has the form of a metric. Returns the module to export, and the examples that it takes."""
    name = type(metric).__name__
    parameters = inspect.signature(metric.forward).parameters
    taken = [one.name for one in parameters.values() if one.name in INPUTS or one.default is one.empty] or list(
        parameters
    )
    if unknown := [one for one in [*taken, *examples] if one not in INPUTS]:
        raise ValueError(f"{name}: {unknown[0]} is not an input of metrics; use only {', '.join(INPUTS)}")
    if missing := [one for one in taken if examples.get(one) is None]:
        raise ValueError(f"{name} takes {missing[0]}; pass an example, as in save_metric(..., {missing[0]}=...)")

    module = _Evaluating(metric)
    inputs = {one: examples[one] for one in taken}
    values = _parity.try_out(module, ((inputs,), {}))
    if not isinstance(values, Tensor) or values.shape != tree_leaves(inputs)[0].shape[:1]:
        found = f"the shape {list(values.shape)}" if isinstance(values, Tensor) else f"a {type(values).__name__}"
        raise ValueError(
            f"{name} returns {found}; expected one number for each row, so use reduction='none' and .flatten(1).mean(1)"
        )
    if changed := _parity.find_changed_buffers(module, ((inputs,), {})):
        raise networks.ExportError(
            f"{name} changes its buffer {', '.join(one.removeprefix('metric.') for one in changed)}, "
            "but a metric starts every call with the saved buffers; "
            "compute it from its inputs alone"
        )
    return module, inputs


class _Evaluating(nn.Module):
    """Calls a metric with named inputs, and keeps it in evaluation mode."""

    def __init__(self, metric: nn.Module) -> None:
        super().__init__()
        self.metric = metric

    def train(self, mode: bool = True) -> "_Evaluating":
        return super().train(False)

    def forward(self, inputs: dict[str, Any]) -> Tensor:
        return self.metric(**inputs)


class PSNR(nn.Module):
    """The peak signal-to-noise ratio in decibels, at most 100. Higher is better."""

    goal = "maximize"

    def forward(self, generated: Tensor, real: Tensor) -> Tensor:
        return -10 * ((generated - real) / 2).square().flatten(1).mean(1).clamp(min=1e-10).log10()


class SSIM(nn.Module):
    """The structural similarity (Wang et al., 2004), with a Gaussian window of 11 pixels. 1 means equal images."""

    goal = "maximize"

    def __init__(self) -> None:
        super().__init__()
        bell = torch.exp(-torch.arange(-5, 6).square() / (2 * 1.5**2))
        self.register_buffer("window", torch.outer(bell, bell) / bell.sum().square())

    def forward(self, generated: Tensor, real: Tensor) -> Tensor:
        def mean(images: Tensor) -> Tensor:
            return F.conv2d(images, self.window.expand(images.shape[1], 1, -1, -1), groups=images.shape[1])

        x = (generated + 1) / 2
        y = (real + 1) / 2
        product = mean(x) * mean(y)
        squares = mean(x).square() + mean(y).square()
        luminance = (2 * product + 0.01**2) / (squares + 0.01**2)
        structure = (2 * (mean(x * y) - product) + 0.03**2) / (mean(x * x + y * y) - squares + 0.03**2)
        return (luminance * structure).flatten(1).mean(1)
