"""Combines what the shards write to buffers. All shards start from the same values, as the processes of DDP do."""

import torch
from torch import Tensor

from divco._child.training import finite
from divco._child.training.gradient_sums import Layout, as_real
from divco._child.training.step import FIRST, SUMMED, Buffer, Step
from divco._core import tensors

_FITS_FLOAT32 = (torch.float32, torch.bfloat16, torch.float16, torch.bool, torch.uint8, torch.int8, torch.int16)


class BufferChanges:
    """The buffers that all shards share, during one update.

    An unlisted buffer takes the values of shard 0, and no other shard adds to its place in the sum. A summed one
    travels as differences, unless there is only one shard: then the result has the bits of a plain PyTorch loop.
    """

    def __init__(self, step: Step):
        self._step = step
        self._buffers = [buffer for buffer in step.buffers.values() if buffer.rule in (FIRST, SUMMED)]
        self._tensors = [buffer.tensor for buffer in self._buffers]
        self._starts = [tensor.detach().clone() for tensor in self._tensors]
        self._has_infinities = [not as_real(tensor).isfinite().all().item() for tensor in self._tensors]
        self._graded = [position for position, tensor in enumerate(self._tensors) if finite.is_graded(tensor)]
        self._first_grades = finite.grade([self._tensors[at] for at in self._graded]) if self._graded else None
        self._false = torch.zeros((), dtype=torch.bool, device=step.device)

    def reserve(self, layout: Layout) -> list[int]:
        """Adds the buffers to a layout, and returns their places."""
        forms = [_encode(one.tensor) if self._travels_whole(one) else as_real(one.tensor) for one in self._buffers]
        return [layout.add(form) for form in forms]

    @torch.no_grad()
    def begin_update(self) -> None:
        _copy(self._starts, self._tensors)

    @torch.no_grad()
    def describe(self, shard: int, places: list[int]) -> dict[int, Tensor]:
        """Returns a shard's parts of the sum, by their places. They are valid until `end_shard`."""
        parts = {}
        for buffer, start, has_infinities, place in zip(self._buffers, self._starts, self._has_infinities, places):
            value = buffer.take()
            if not self._travels_whole(buffer):
                parts[place] = _subtract(start, value, has_infinities)
            elif shard == 0:
                parts[place] = _encode(value)
        return parts

    @torch.no_grad()
    def end_shard(self) -> None:
        _copy(self._tensors, self._starts)

    def discard_shard(self) -> None:
        """Undoes what a shard has done to the buffers before it failed."""
        for buffer in self._buffers:
            buffer.put_back()
        self.end_shard()

    @torch.no_grad()
    def combine(self, views: list[Tensor], places: list[int]) -> list[Tensor]:
        """Returns the new value of each buffer. `views` has the sum over the shards."""
        values = []
        for buffer, start, has_infinities, place in zip(self._buffers, self._starts, self._has_infinities, places):
            if self._travels_whole(buffer):
                values.append(_decode(views[place], buffer.tensor))
            else:
                values.append(_convert(_restore(start, views[place], has_infinities), buffer.tensor))
        return values

    def checksum_changes(self, views: list[Tensor], places: list[int]) -> str:
        """Returns a checksum of the new values that one shard has left in `views`. Unchanged buffers don't count."""
        new = tensors.checksum_each(dict(enumerate(self.combine(views, places))))
        old = tensors.checksum_each(dict(enumerate(self._tensors)))
        return tensors.combine(checksum for position, checksum in new.items() if checksum != old[position])

    def are_spoiled(self, values: list[Tensor]) -> Tensor:
        """Returns True if one of the values of `combine` is less finite than its buffer was at the start."""
        if self._first_grades is None:
            return self._false
        return (finite.grade([values[position] for position in self._graded]) > self._first_grades).any()

    @torch.no_grad()
    def assign(self, values: list[Tensor], is_skipped: Tensor | None) -> None:
        """Gives the buffers the values of `combine`, unless the device finds that `is_skipped` is True."""
        if is_skipped is not None:
            values = [torch.where(is_skipped, old, new) for old, new in zip(self._tensors, values)]
        _copy(self._tensors, values)

    def call_after(self, method: str, step: Tensor) -> None:
        """Calls a method that follows an update, and keeps what it assigns to buffers."""
        with torch.no_grad():
            getattr(self._step.module, method)(step)
        self._step.keep_assigned_buffers()

    def _travels_whole(self, buffer: Buffer) -> bool:
        return buffer.rule == FIRST or self._step.shards == 1


def _copy(targets: list[Tensor], sources: list[Tensor]) -> None:
    tensors.call_by_type(torch._foreach_copy_, targets, sources)


def _encode(tensor: Tensor) -> Tensor:
    """Returns values that float32 holds exactly. Wider types become pieces of 16 bits."""
    return tensor if tensor.dtype in _FITS_FLOAT32 else tensor.contiguous().view(-1).view(torch.int16)


def _decode(values: Tensor, like: Tensor) -> Tensor:
    if like.dtype in _FITS_FLOAT32:
        return values.to(like.dtype)
    return values.to(torch.int16).view(like.dtype).view(like.shape)


def _convert(real: Tensor, like: Tensor) -> Tensor:
    """Reverses `_widen`."""
    return (torch.view_as_complex(real.contiguous()) if like.is_complex() else real).to(like.dtype)


def _widen(tensor: Tensor) -> Tensor:
    """Returns a tensor in a type in which differences are exact, or nearly so."""
    real = as_real(tensor)
    if real.dtype in (torch.float32, torch.float64):
        return real
    return real.float() if real.is_floating_point() else real.long()


def _subtract(start: Tensor, value: Tensor, has_infinities: bool) -> Tensor:
    """Returns start - value. Subtracting that from a constant keeps its bits, even those of -0.0."""
    old = _widen(start)
    new = _widen(value)
    if not has_infinities:
        return old - new

    # Masks keep their infinities.
    return torch.where(old == new, 0, old.nan_to_num(0, 0, 0) - new)


def _restore(start: Tensor, difference: Tensor, has_infinities: bool) -> Tensor:
    old = _widen(start)
    if not old.is_floating_point():
        return old - difference.round().long()
    if not has_infinities:
        return old - difference
    return torch.where(difference == 0, old, old.nan_to_num(0, 0, 0) - difference)
