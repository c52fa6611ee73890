"""Losses and metrics for DivCo.Cluster: the usual ones, and `save_loss`, which exports any. docs/losses.md describes them."""
import inspect
import os
import warnings
from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional as F
from torch.utils._pytree import tree_leaves

from . import _parity, networks

INPUTS = ("generated", "real", "condition", "latents", "generated_outputs", "real_outputs")
UPDATES = ("generator", "discriminator", "both")


def save_loss(loss: nn.Module, file: str | os.PathLike[str], /, **examples: Any) -> None:
    """Writes a loss or a metric to the path `file`.

    The parameters of `loss.forward` say what it takes, and must be among INPUTS or have a default. It returns one number for each row, [rows].
    Its attribute `update` says which network it trains: "generator" (the default), "discriminator" or "both".
    It runs as after eval(), and its own weights and buffers never change.

    `examples` are example inputs with 2 rows or more, by name. Those that `forward` doesn't take are ignored.

    Raises ValueError if the module doesn't have this form, and ExportError if the saved loss has other values or gradients than the module.
    Warns if a row's number depends on other rows.
    """
    name, update = type(loss).__name__, getattr(loss, "update", "generator")
    if update not in UPDATES:
        raise ValueError(f"{name}.update is {update!r}; expected one of {', '.join(UPDATES)}")
    module, inputs = _prepare(loss, examples)
    if _parity.mixes_rows(module, ((inputs,), {})):
        warnings.warn(
            f"{name} mixes the rows of a batch. As a loss, it sees only one shard of the batch, so set shards.data to 1. "
            "As a metric, it would see one row at a time, and be wrong.", stacklevel=2)
    if any(weight.requires_grad for weight in loss.parameters()):
        warnings.warn(f"{file}: the weights of a loss are never trained; if that's what you want, call requires_grad_(False)", stacklevel=2)
    names = [f"{one}[{i}]" if one.endswith("_outputs") else one for one in inputs for i in range(len(tree_leaves(inputs[one])))]
    networks._save(module, (inputs,), file, {"inputs": names, "update": update})


def _prepare(loss: nn.Module, examples: dict[str, Any]) -> tuple[nn.Module, dict[str, Any]]:
    """Checks that a module has the form of a loss. Returns the module to export, and the examples that it takes."""
    name, parameters = type(loss).__name__, inspect.signature(loss.forward).parameters
    taken = [one.name for one in parameters.values() if one.name in INPUTS or one.default is one.empty] or list(parameters)
    if unknown := [one for one in [*taken, *examples] if one not in INPUTS]:
        raise ValueError(f"{name}: {unknown[0]} is not an input of losses; use only {', '.join(INPUTS)}")
    if missing := [one for one in taken if examples.get(one) is None]:
        raise ValueError(f"{name} takes {missing[0]}; pass an example, as in save_loss(..., {missing[0]}=...)")

    module, inputs = _Evaluating(loss), {one: examples[one] for one in taken}
    values = _parity.try_out(module, ((inputs,), {}))
    if not isinstance(values, Tensor) or values.shape != tree_leaves(inputs)[0].shape[:1]:
        found = f"the shape {list(values.shape)}" if isinstance(values, Tensor) else f"a {type(values).__name__}"
        raise ValueError(f"{name} returns {found}; expected one number for each row, so use reduction='none' and .flatten(1).mean(1)")
    if changed := _parity.find_changed_buffers(module, ((inputs,), {})):
        raise networks.ExportError(
            f"{name} changes its buffer {', '.join(one.removeprefix('loss.') for one in changed)}, but a loss starts every call with the saved buffers; "
            "compute it from its inputs alone")
    return module, inputs


class _Evaluating(nn.Module):
    """Calls a loss with named inputs, and keeps it in evaluation mode."""
    def __init__(self, loss: nn.Module) -> None:
        super().__init__()
        self.loss = loss

    def train(self, mode: bool = True) -> "_Evaluating":
        return super().train(False)

    def forward(self, inputs: dict[str, Any]) -> Tensor:
        return self.loss(**inputs)


def _distance(first: Tensor, second: Tensor) -> Tensor:
    return (first - second).abs().flatten(1).mean(1)


class FeatureMatching(nn.Module):
    """The L1 distances between the discriminator's features of generated and of real images, added up (Wang et al., CVPR 2018).

    `features` picks them from the discriminator's result. The default is for a list of scales, each a list of layers that ends with the logits.
    """
    def __init__(self, features: Callable[[Any], Sequence[Tensor]] = lambda scales: [layer for scale in scales for layer in scale[:-1]]) -> None:
        super().__init__()
        self.features = features

    def forward(self, generated_outputs: Any, real_outputs: Any) -> Tensor:
        return sum(map(_distance, self.features(generated_outputs), self.features(real_outputs)))


class Perceptual(nn.Module):
    """The L1 distances between another network's features of generated and of real images, added up (Johnson et al., ECCV 2016).

    `network` takes images in [-1, 1], and returns a list of feature maps. It's frozen here. `weights` has a factor for each map.
    Without arguments, this is the loss of pix2pixHD and SPADE, for which torchvision downloads VGG-19.
    """
    def __init__(self, network: nn.Module | None = None, weights: Sequence[float] | None = None) -> None:
        super().__init__()
        self.network = (_VGG19() if network is None else network).requires_grad_(False)
        self.weights = weights or ((1 / 32, 1 / 16, 1 / 8, 1 / 4, 1) if network is None else None)

    def forward(self, generated: Tensor, real: Tensor) -> Tensor:
        distances = list(map(_distance, self.network(generated), self.network(real)))
        return sum(weight * distance for weight, distance in zip(self.weights or [1] * len(distances), distances, strict=True))


class _VGG19(nn.Module):
    """Returns the first activation of each of VGG-19's five stages. As in pix2pixHD, images aren't normalised for ImageNet."""
    def __init__(self) -> None:
        super().__init__()
        from torchvision.models import vgg19
        layers = vgg19(weights="IMAGENET1K_V1").features
        self.stages = nn.ModuleList(layers[start:end] for start, end in ((0, 2), (2, 7), (7, 12), (12, 21), (21, 30)))

    def forward(self, images: Tensor) -> list[Tensor]:
        x = images.expand(-1, 3, -1, -1)
        return [x := stage(x) for stage in self.stages]


class ClassLoss(nn.Module):
    """The cross entropy of the discriminator's class logits for real and for generated images (ACGAN; Odena et al., ICML 2017).

    `output` is the position of the class logits, [rows, classes], in the discriminator's result.
    """
    update = "both"

    def __init__(self, output: int = 1) -> None:
        super().__init__()
        self.output = output

    def forward(self, generated_outputs: Any, real_outputs: Any, condition: Tensor) -> Tensor:
        classes = condition if condition.ndim == 1 else condition.argmax(1)     # with one-hot targets, torch.export fixes the number of rows
        return sum(F.cross_entropy(outputs[self.output], classes, reduction="none") for outputs in (real_outputs, generated_outputs))


class PSNR(nn.Module):
    """The peak signal-to-noise ratio in decibels, at most 100. It's a metric: higher is better."""
    goal = "maximize"

    def forward(self, generated: Tensor, real: Tensor) -> Tensor:
        return -10 * ((generated - real) / 2).square().flatten(1).mean(1).clamp(min=1e-10).log10()


class SSIM(nn.Module):
    """The structural similarity (Wang et al., 2004), with a Gaussian window of 11 pixels. It's a metric: 1 means equal images."""
    goal = "maximize"

    def __init__(self) -> None:
        super().__init__()
        bell = torch.exp(-torch.arange(-5, 6).square() / (2 * 1.5 ** 2))
        self.register_buffer("window", torch.outer(bell, bell) / bell.sum().square())

    def forward(self, generated: Tensor, real: Tensor) -> Tensor:
        def mean(images: Tensor) -> Tensor:
            return F.conv2d(images, self.window.expand(images.shape[1], 1, -1, -1), groups=images.shape[1])

        x, y = (generated + 1) / 2, (real + 1) / 2
        product, squares = mean(x) * mean(y), mean(x).square() + mean(y).square()
        luminance = (2 * product + 0.01 ** 2) / (squares + 0.01 ** 2)
        structure = (2 * (mean(x * y) - product) + 0.03 ** 2) / (mean(x * x + y * y) - squares + 0.03 ** 2)
        return (luminance * structure).flatten(1).mean(1)
