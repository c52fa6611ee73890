"""Turns what a validation returns into metrics and pictures."""

import base64
import dataclasses
import math
import numbers
import sys
from collections.abc import Mapping
from typing import Any

import numpy
import torch
from torch import Tensor
from torch.nn import functional as F

from divco._child.process import user_warnings
from divco._core import messages, split, tensors
from divco._core.errors import format_names

_MOST_PICTURES = 8
_MOST_IMAGES = 64
_GRID_SIDE = 1024
_LEGIBLE_SIDE = 64
_GUTTER = 2
_GUTTER_LEVEL = 96

_ADVICE = (
    'return a dictionary, such as {"val_loss": loss, "samples": images}. Its values may be numbers, '
    "tensors [images, 1 or 3, height, width] or [1 or 3, height, width], and PIL images of one size"
)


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
        tensor = _to_tensor(result)
        if not _is_number(tensor) and not _is_picture(tensor):
            if result is not None:
                user_warnings.add(f"leaves out the result of validate, which is {_describe(result)}; {_ADVICE}")
            return results
        result = {"val_loss" if _is_number(tensor) else "samples": tensor}

    left_out = []
    for key, value in result.items():
        name = str(key)
        tensor = _to_tensor(value)
        if tensor is not None and _is_number(tensor):
            results.metrics[name] = float(tensor)
        elif _is_picture(tensor) and len(results.pictures) < _MOST_PICTURES:
            results.pictures.append(_draw(name, tensor))
        elif _is_picture(tensor):
            user_warnings.add(f"shows only the first {_MOST_PICTURES} batches of images that validate returns")
        elif value is not None:
            left_out.append(f"{name} ({_describe(value)})")
    if left_out:
        user_warnings.add(f"leaves out {format_names(left_out)} from the result of validate; {_ADVICE}")
    return results


def _describe(value: Any) -> str:
    tensor = _to_tensor(value)
    return f"a {type(value).__name__}" if tensor is None else f"a tensor of {tensor.dim()} dimensions"


def _to_tensor(value: Any) -> Tensor | None:
    """Returns None unless the value consists of real numbers."""
    if isinstance(value, (numbers.Real, numpy.bool_)):
        return torch.tensor(float(value), dtype=torch.float64, device="cpu")
    if isinstance(value, numpy.ndarray) and value.dtype.kind in "biuf":
        return torch.from_numpy(value.copy())
    if images := _list_pil_images(value):
        pixels = numpy.stack([numpy.asarray(image.convert("RGB")) for image in images[:_MOST_IMAGES]])
        return torch.from_numpy(pixels).permute(0, 3, 1, 2)
    is_plain = isinstance(value, Tensor) and not split.is_split(value) and value.layout == torch.strided
    return value.detach() if is_plain and not value.is_complex() else None


def _list_pil_images(value: Any) -> list[Any]:
    """Returns an empty list unless the value is a PIL image, or a list of those with one size."""
    kind = getattr(sys.modules.get("PIL.Image"), "Image", ())
    images: list[Any] = value if isinstance(value, list) else [value]
    return images if all(isinstance(image, kind) and image.size == images[0].size for image in images) else []


def _is_number(tensor: Tensor | None) -> bool:
    return tensor is not None and tensor.numel() == 1


def _is_picture(tensor: Tensor | None) -> bool:
    """Returns True for one image, and for a batch of them."""
    return tensor is not None and tensor.dim() in (3, 4) and tensor.shape[-3] in (1, 3) and tensor.numel() > 1


def _draw(name: str, batch: Any) -> messages.ValidationPicture:
    """Returns a grid of the first images. Bytes are drawn as they are, and other values from lowest to highest."""
    batch = batch if batch.dim() == 4 else batch[None]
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
    return (float(finite.min()), float(finite.max())) if len(finite) else (math.nan, math.nan)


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
