"""Deterministic replacements for the operators that PyTorch refuses in deterministic mode, most of them only on GPUs.

Most of these operators only vary in their backward pass, which adds with atomics. So PyTorch's kernels still compute
the forward pass, with their own checks and autocast's types. The replacements consist of differentiable operators, and
so have second derivatives. Their results differ from PyTorch's only by rounding.
"""

import contextlib
import functools
import math
import warnings
from collections.abc import Callable, Sequence
from typing import Any
from unittest import mock

import torch
from torch import Tensor
from torch._decomp import decompositions
from torch._functorch.eager_transforms import enable_inplace_requires_grad
from torch.nn import functional as F

aten = torch.ops.aten

_Operator = Callable[..., object]

_BILINEAR, _NEAREST = 0, 1  # the modes of grid_sample; 2 is bicubic
_ZEROS, _REFLECTION = 0, 2  # its paddings; 1 is border
_NO_REDUCTION = 0


def register(backend: str = "CUDA") -> contextlib.ExitStack:
    """Replaces the operators in PyTorch's dispatcher, for all threads and callers. Other operators don't get slower.

    Args:
        backend: The dispatcher's name for the type of device. Only tests use another one.

    Returns:
        A `contextlib.ExitStack`. Keep it, and close it to get PyTorch's own operators back.
    """
    gradients: dict[str, _Operator] = {
        "_adaptive_avg_pool2d_backward": functools.partial(_adaptive_average_gradient, 2),
        "_adaptive_avg_pool3d_backward": functools.partial(_adaptive_average_gradient, 3),
        "_upsample_bicubic2d_aa_backward": functools.partial(_resize_gradient, aten._upsample_bicubic2d_aa),
        "_upsample_bilinear2d_aa_backward": functools.partial(_resize_gradient, aten._upsample_bilinear2d_aa),
        "adaptive_max_pool2d_backward": functools.partial(_maximum_gradient, 2),
        "adaptive_max_pool3d_backward": functools.partial(_maximum_gradient, 3),
        "avg_pool3d_backward": _volume_average_gradient,
        "fractional_max_pool2d_backward": functools.partial(_maximum_gradient, 2),
        "fractional_max_pool3d_backward": functools.partial(_maximum_gradient, 3),
        "grid_sampler_2d_backward": _grid_sample_gradients,
        "grid_sampler_3d_backward": _grid_sample_gradients,
        "max_pool3d_with_indices_backward": functools.partial(_maximum_gradient, 3),
        "reflection_pad1d_backward": _reflection_gradient,
        "reflection_pad3d_backward": _reflection_gradient,
        "upsample_bicubic2d_backward": functools.partial(_resize_gradient, aten.upsample_bicubic2d),
        "upsample_bilinear2d_backward": functools.partial(_resize_gradient, aten.upsample_bilinear2d),
        "upsample_linear1d_backward": _linear_resize_gradient,
        "upsample_trilinear3d_backward": functools.partial(_resize_gradient, aten.upsample_bilinear2d),
    }
    forward: dict[str, _Operator] = {
        "cudnn_grid_sampler": _grid_sample_without_cudnn,
        "max_unpool2d": _unpool,
        "max_unpool3d": _unpool,
        "nll_loss2d": _map_loss,
    }
    undo = _replace(gradients, forward, backend)

    # In deterministic mode, F.interpolate calls this function, which indexes all neighbours of each pixel. That takes
    # many times the kernel's time and memory. If a later PyTorch has another name for it, only the speed is lost.
    undo.enter_context(mock.patch.object(decompositions, "_upsample_linear_vec", _resize_linearly, create=True))
    return undo


def register_for_cpu() -> contextlib.ExitStack:
    """Like `register`, for the operators that PyTorch also refuses on CPUs. All others keep PyTorch's bits there."""
    return _replace({}, {"max_unpool2d": _unpool, "max_unpool3d": _unpool}, "CPU")


def _replace(gradients: dict[str, _Operator], forward: dict[str, _Operator], backend: str) -> contextlib.ExitStack:
    library = torch.library.Library("aten", "IMPL")
    undo = contextlib.ExitStack()
    undo.callback(library._destroy)
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "(?s).*Overriding a previously registered kernel")
        for name, function in (gradients | forward).items():
            library.impl(name, _without_autocast(function, backend.lower()), f"Autograd{backend}", allow_override=True)

        # Inference mode skips autograd's keys.
        for name, function in forward.items():
            library.impl(name, _without_autocast(function, backend.lower()), backend, allow_override=True)
    return undo


def _resize_linearly(
    input: Tensor, output_size: Sequence[int] | None, align_corners: bool, scale_factors: Sequence[float] | None
) -> Tensor:
    kernels = {3: aten.upsample_linear1d, 4: aten.upsample_bilinear2d, 5: aten.upsample_trilinear3d}
    return kernels[input.dim()].vec(input, output_size, align_corners, scale_factors)


def _without_autocast(function: _Operator, device_type: str) -> _Operator:
    """A gradient penalty runs a backward pass inside autocast, which must not round the replacements' products."""

    def call(*arguments: object, **keywords: object) -> object:
        with torch.autocast(device_type, enabled=False):
            return function(*arguments, **keywords)

    return call


def _widen(tensor: Tensor) -> Tensor:
    """Returns the tensor in the type in which PyTorch's kernels add: at least float32."""
    return tensor.to(torch.promote_types(tensor.dtype, torch.float32))


def _spread(gradient: Tensor, sizes: Sequence[int], create_weights: Callable[[int, int, Tensor], Tensor]) -> Tensor:
    """Returns the gradient of an operator that is linear, and treats each of the last axes on its own.

    Args:
        sizes: The input's sizes along these axes.
        create_weights: Gets the number of an axis among these, its size in the input, and the gradient. Returns the
            weight of each input in each output, with the shape (outputs, inputs).
    """
    result = _widen(gradient)
    for number, size in enumerate(sizes):
        axis = number - len(sizes)
        weights = create_weights(number, size, result)
        if axis == -1:
            result = result @ weights
        else:  # moving the axis to the end would copy the gradient
            rows = result.flatten(axis + 1)
            product = weights.T.expand(*rows.shape[:-2], -1, -1) @ rows
            result = product.unflatten(-1, result.shape[axis + 1 :])
    return result.to(gradient.dtype).contiguous()


def _create_identity(size: int, like: Tensor) -> Tensor:
    """Returns an identity matrix as an image. An operator along its rows turns it into the operator's weights."""
    return torch.eye(size, dtype=like.dtype, device=like.device)[None, None]


def _resize_gradient(
    resize: Callable[..., Tensor],
    gradient: Tensor,
    output_size: Sequence[int],
    input_size: Sequence[int],
    align_corners: bool,
    *scales: float | None,
) -> Tensor:
    scales = (*scales, None, None, None)  # the dispatcher leaves out the last arguments if they have their defaults

    def create_weights(number: int, size: int, like: Tensor) -> Tensor:
        identity = _create_identity(size, like)
        return resize(identity, [output_size[number], size], align_corners, scales[number], None)[0, 0]

    return _spread(gradient, input_size[2:], create_weights)


def _linear_resize_gradient(
    gradient: Tensor,
    output_size: Sequence[int],
    input_size: Sequence[int],
    align_corners: bool,
    scale: float | None = None,
) -> Tensor:
    """Adds each gradient to its two neighbours, because a sound is too long for a matrix of weights."""
    size, count = input_size[-1], output_size[0]
    if size == count:
        return gradient.clone()

    rows = _widen(gradient).movedim(-1, 0)
    places = torch.arange(count, dtype=rows.dtype, device=rows.device)
    if align_corners:
        places = places * ((size - 1) / max(count - 1, 1))
    else:
        stride = 1 / scale if scale else size / count
        places = ((places + 0.5) * stride - 0.5).clamp(min=0)
    left = places.long().clamp(max=size - 1)
    right = (left + 1).clamp(max=size - 1)
    share = (places - left)[:, None, None]
    result = rows.new_zeros(size, *rows.shape[1:])
    result = result.index_add(0, left, rows * (1 - share))
    result = result.index_add(0, right, rows * share)
    return result.movedim(0, -1).to(gradient.dtype).contiguous()


def _adaptive_average_gradient(axes: int, gradient: Tensor, input: Tensor) -> Tensor:
    def create_weights(number: int, size: int, like: Tensor) -> Tensor:
        count = gradient.shape[number - axes]
        places = torch.arange(size, device=like.device)
        outputs = torch.arange(count, device=like.device)[:, None]
        start = outputs * size // count
        end = ((outputs + 1) * size + count - 1) // count
        is_inside = (places >= start) & (places < end)
        return is_inside.to(like.dtype) / (end - start)

    return _spread(gradient, input.shape[-axes:], create_weights)


def _volume_average_gradient(
    gradient: Tensor,
    input: Tensor,
    kernel: Sequence[int],
    stride: Sequence[int],
    padding: Sequence[int],
    ceil_mode: bool,
    count_include_pad: bool,
    divisor: int | None,
) -> Tensor:
    def create_weights(number: int, size: int, like: Tensor) -> Tensor:
        width, step, margin = (sizes[number % len(sizes)] for sizes in (kernel, stride or kernel, padding))
        identity = _create_identity(size, like)
        own_divisor = divisor if divisor is None or number == 0 else 1
        return F.avg_pool2d(identity, (width, 1), (step, 1), (margin, 0), ceil_mode, count_include_pad, own_divisor)[
            0, 0
        ]

    return _spread(gradient, input.shape[-3:], create_weights)


def _maximum_gradient(axes: int, gradient: Tensor, input: Tensor, *rest: Any) -> Tensor:
    """Adds each gradient to the place of its maximum. All kinds of pooling pass these places last."""
    places = rest[-1].flatten(-axes)
    values = _widen(gradient).flatten(-axes)
    zeros = values.new_zeros(input.shape).flatten(-axes)
    return zeros.scatter_add(-1, places, values).view(input.shape).to(gradient.dtype)


def _reflection_gradient(gradient: Tensor, input: Tensor, padding: Sequence[int]) -> Tensor:
    result = _widen(gradient)
    for number in range(len(padding) // 2):
        axis = -1 - number
        before, after = padding[2 * number : 2 * number + 2]
        result = _fold_margins(result.movedim(axis, -1), input.shape[axis], before, after).movedim(-1, axis)
    return result.to(gradient.dtype).contiguous()


def _fold_margins(padded: Tensor, size: int, before: int, after: int) -> Tensor:
    """Adds the mirrored margins of the last axis to the values that they came from. A negative margin has cropped."""
    left, right = max(before, 0), max(after, 0)
    whole = F.pad(padded, (left - before, right - after))
    first, middle, last = whole.split([left, size, right], -1)
    middle = middle + F.pad(first.flip(-1), (1, size - 1 - left))
    return middle + F.pad(last.flip(-1), (size - 1 - right, 1))


def _grid_sample_without_cudnn(input: Tensor, grid: Tensor) -> Tensor:
    """cuDNN's backward pass varies too, although PyTorch doesn't refuse it."""
    return aten.grid_sampler_2d(input, grid, _BILINEAR, _ZEROS, True)


def _grid_sample_gradients(
    gradient: Tensor, input: Tensor, grid: Tensor, mode: int, padding: int, align_corners: bool, wanted: Sequence[bool]
) -> tuple[Tensor | None, ...]:
    """Returns the gradients of the input and the grid, by differentiating `_grid_sample`."""
    creates_graph = torch.is_grad_enabled()
    with torch.enable_grad():
        # The aliases keep the derivatives partial, even if the grid was computed from the input.
        aliases = [_create_alias(tensor, creates_graph) for tensor in (input, grid)]
        output = _grid_sample(_widen(aliases[0]), _widen(aliases[1]), mode, padding, align_corners)

    # As in PyTorch, the grid always gets its gradient.
    if wanted[0]:
        return torch.autograd.grad(output, aliases, gradient.to(output.dtype), create_graph=creates_graph)
    return None, *torch.autograd.grad(output, aliases[1], gradient.to(output.dtype), create_graph=creates_graph)


def _create_alias(tensor: Tensor, keeps_history: bool) -> Tensor:
    if keeps_history and tensor.requires_grad:
        return tensor.view_as(tensor)
    with enable_inplace_requires_grad(True):  # torch.func.grad forbids it otherwise
        return tensor.detach().requires_grad_()


def _grid_sample(input: Tensor, grid: Tensor, mode: int, padding: int, align_corners: bool) -> Tensor:
    """Computes `grid_sample` of images or volumes with `index_select`, whose backward pass is deterministic."""
    rows, channels = input.shape[:2]
    points = grid.flatten(1, -2)
    places = torch.arange(rows, device=input.device).view(rows, 1, 1)
    weights = torch.ones_like(places, dtype=points.dtype)
    for axis, size in enumerate(input.shape[2:]):
        taps, shares = _find_taps(points[..., -1 - axis], size, mode, padding, align_corners)
        places = (places[..., None] * size + taps[..., None, :]).flatten(2)
        weights = (weights[..., None] * shares[..., None, :]).flatten(2)
    pixels = input.movedim(1, -1).reshape(-1, channels)
    values = pixels.index_select(0, places.flatten()).view(*places.shape, channels)
    sampled = (values * weights[..., None]).sum(2)
    return sampled.transpose(1, 2).reshape(rows, channels, *grid.shape[1:-1])


def _find_taps(coordinates: Tensor, size: int, mode: int, padding: int, align_corners: bool) -> tuple[Tensor, Tensor]:
    """Returns the pixels along one axis that each point reads, and their weights."""
    at = (coordinates[..., None] + 1) / 2
    at = at * (size - 1) if align_corners else at * size - 0.5
    if mode == _BILINEAR:
        at = _move_inside(at, size, padding, align_corners)
        first = at.detach().floor()
        places = torch.cat([first, first + 1], -1)
        weights = torch.cat([first + 1 - at, at - first], -1)
    elif mode == _NEAREST:
        places = _move_inside(at, size, padding, align_corners).round()
        weights = places * 0 + 1  # the grid's gradient is zero, but it must have one
    else:
        places = at.detach().floor() + torch.arange(-1, 3, device=at.device)
        weights = _weigh_cubic((at - places).abs())
        places = _move_inside(places, size, padding, align_corners)
    inside = places.long().clamp(0, size - 1)
    return inside, weights * (inside == places)


def _move_inside(at: Tensor, size: int, padding: int, align_corners: bool) -> Tensor:
    if padding == _REFLECTION and size > 1:
        edge = 0 if align_corners else -0.5
        span = size - 1 - 2 * edge
        at = edge + span - ((at - edge).remainder(2 * span) - span).abs()
    if padding != _ZEROS:
        at = F.hardtanh(at, 0, size - 1)  # unlike clamp, it has no gradient on the border
    return at


def _weigh_cubic(distance: Tensor) -> Tensor:
    """The kernel of Keys (1981), with a = -0.75, for distances up to 2."""
    inner = (1.25 * distance - 2.25) * distance * distance + 1
    outer = ((-0.75 * distance + 3.75) * distance - 6) * distance + 3
    return torch.where(distance <= 1, inner, outer)


def _unpool(input: Tensor, places: Tensor, output_size: Sequence[int], *_: Sequence[int]) -> Tensor:
    axes = len(output_size)
    rows = input.shape[:-axes]
    zeros = input.new_zeros(*rows, math.prod(output_size))
    return zeros.scatter(-1, places.flatten(-axes), input.flatten(-axes)).view(*rows, *output_size)


def _map_loss(
    input: Tensor, target: Tensor, weight: Tensor | None = None, reduction: int = 1, ignore_index: int = -100
) -> Tensor:
    """The sum over a map of labels varies, but that over a list of labels doesn't."""
    if input.dim() != 4 or target.shape != (input.shape[0], *input.shape[2:]):
        raise RuntimeError(
            "nll_loss: expected scores (N, C, H, W) and labels (N, H, W), "
            f"found {tuple(input.shape)} and {tuple(target.shape)}"
        )
    scores = input.movedim(1, -1).flatten(0, -2)
    loss = aten.nll_loss(scores, target.flatten(), weight, reduction, ignore_index)
    return loss.view(target.shape) if reduction == _NO_REDUCTION else loss
