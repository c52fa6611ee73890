"""Turns what a validation returns into metrics and pictures."""

import base64
import dataclasses
import math
import numbers
from collections.abc import Mapping
from typing import Any

import numpy
import torch
from torch import Tensor
from torch.nn import functional as F

from divco._child.process import user_warnings
from divco._core import messages, split, tensors

_MOST_PICTURES = 8
_MOST_IMAGES = 64
_GRID_SIDE = 1024
_LEGIBLE_SIDE = 64
_GUTTER = 2
_GUTTER_LEVEL = 96


@dataclasses.dataclass
class Results:
    metrics: dict[str, float]
    pictures: list[messages.ValidationPicture]


def read_results(result: Any) -> Results:
    """Reads a dictionary of numbers and of batches of images. A single value is val_loss, or else the samples.

    Anything else is left out with a warning, because a trial shouldn't fail for what it logs.
    """
    results = Results({}, [])
    if not isinstance(result, Mapping):
        result = {"samples" if _is_batch_of_images(_to_tensor(result)) else "val_loss": result}
    for key, value in result.items():
        name = str(key)
        tensor = _to_tensor(value)
        if tensor is not None and tensor.numel() == 1:
            results.metrics[name] = float(tensor)
        elif _is_batch_of_images(tensor) and len(results.pictures) < _MOST_PICTURES:
            results.pictures.append(_draw(name, tensor))
        elif _is_batch_of_images(tensor):
            user_warnings.add(f"shows only the first {_MOST_PICTURES} batches of images that validate returns")
        elif value is not None:
            found = f"a {type(value).__name__}" if tensor is None else f"a tensor of {tensor.dim()} dimensions"
            user_warnings.add(
                f"leaves out {name}, for which validate returns {found}; return a dictionary with numbers, "
                "and with tensors of images as [images, 1 or 3, height, width]"
            )
    return results


def _to_tensor(value: Any) -> Tensor | None:
    """Returns None unless the value consists of real numbers."""
    if isinstance(value, (numbers.Real, numpy.bool_)):
        return torch.tensor(float(value), dtype=torch.float64, device="cpu")
    if isinstance(value, numpy.ndarray) and value.dtype.kind in "biuf":
        return torch.from_numpy(value.copy())
    is_plain = isinstance(value, Tensor) and not split.is_split(value) and value.layout == torch.strided
    return value.detach() if is_plain and not value.is_complex() else None


def _is_batch_of_images(tensor: Tensor | None) -> bool:
    return tensor is not None and tensor.dim() == 4 and tensor.shape[1] in (1, 3) and tensor.numel() > 1


def _draw(name: str, batch: Any) -> messages.ValidationPicture:
    """Returns a grid of the first images. Bytes are drawn as they are, and other values from lowest to highest."""
    images = batch[:_MOST_IMAGES].to("cpu", torch.float32)
    low, high = (0.0, 255.0) if batch.dtype == torch.uint8 else _find_range(images)
    levels = ((images - low) * (255 / (high - low or 1))).nan_to_num(0).clamp(0, 255)
    columns = math.ceil(math.sqrt(len(levels)))
    grid = _arrange(_resize(levels, most=_GRID_SIDE // columns).round().to(torch.uint8), columns)
    channels, height, width = grid.shape
    return {
        "name": name,
        "low": low,
        "high": high,
        "channels": channels,
        "height": height,
        "width": width,
        "levels": base64.b64encode(tensors.to_bytes(grid.contiguous())).decode(),
    }


def _find_range(images: Tensor) -> tuple[float, float]:
    finite = images[images.isfinite()]
    return (float(finite.min()), float(finite.max())) if len(finite) else (0.0, 0.0)


def _resize(images: Tensor, most: int) -> Tensor:
    """Shrinks images to `most` pixels on their longer side, or enlarges tiny ones by a whole factor."""
    longer = max(images.shape[2:])
    if longer > most:
        height, width = (max(1, side * most // longer) for side in images.shape[2:])
        return F.adaptive_avg_pool2d(images, (height, width))
    factor = math.ceil(_LEGIBLE_SIDE / longer)
    return images.repeat_interleave(factor, dim=2).repeat_interleave(factor, dim=3)


def _arrange(images: Tensor, columns: int) -> Tensor:
    """Returns one image [channels, height, width] with so many images in each row."""
    missing = -len(images) % columns
    cells = F.pad(images, (0, _GUTTER, 0, _GUTTER, 0, 0, 0, missing), value=_GUTTER_LEVEL)
    rows = [torch.cat(list(row), dim=2) for row in cells.split(columns)]
    return torch.cat(rows, dim=1)[:, :-_GUTTER, :-_GUTTER]
