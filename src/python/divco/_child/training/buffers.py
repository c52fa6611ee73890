"""Combines what the shards write to buffers. All shards start from the same values, as the processes of DDP do."""

import torch
from torch import Tensor

from divco._child.training import finite
from divco._child.training.gradient_sums import Layout, as_real
from divco._child.training.step import CONSTANT, PER_SHARD, SUMMED, Buffer, Step
from divco._core import tensors
from divco._core.errors import StepError

_FITS_FLOAT32 = (torch.float32, torch.bfloat16, torch.float16, torch.bool, torch.uint8, torch.int8, torch.int16)


class BufferChanges:
    """The buffers of a step during one update.

    Most buffers travel as differences, so constants stay exact. Those that each shard keeps travel as values, in a
    place of their own. With a single shard, all do, and the result has the bits of a plain PyTorch loop.
    """

    def __init__(self, step: Step):
        self._step = step
        self._buffers = [buffer for buffer in step.buffers.values() if buffer.rule != CONSTANT]
        self._tensors = [buffer.tensor for buffer in self._buffers]
        self._starts = [tensor.detach().clone() for tensor in self._tensors]
        self._has_infinities = [not as_real(tensor).isfinite().all().item() for tensor in self._tensors]
        self._targets = [tensor for buffer in self._buffers for tensor in (buffer.tensor, *buffer.others)]
        self._graded = [position for position, tensor in enumerate(self._targets) if finite.is_graded(tensor)]
        self._first_grades = finite.grade([self._targets[at] for at in self._graded]) if self._graded else None
        self._false = torch.zeros((), dtype=torch.bool, device=step.device)

    def reserve(self, layout: Layout) -> list[list[int]]:
        """Adds the buffers to a layout. Returns the places of each: one for every shard, or one for all."""
        places = []
        for buffer in self._buffers:
            if self._travels_whole(buffer):
                places.append([layout.add(_encode(buffer.tensor)) for _ in range(self._step.shards)])
            else:
                places.append([layout.add(as_real(buffer.tensor))])
        return places

    @torch.no_grad()
    def begin_update(self) -> None:
        _copy(self._starts, self._tensors)

    @torch.no_grad()
    def begin_shard(self, shard: int) -> None:
        for buffer in self._buffers:
            if buffer.others and shard > 0:
                buffer.tensor.copy_(buffer.others[shard - 1])

    @torch.no_grad()
    def describe(self, shard: int, places: list[list[int]]) -> dict[int, Tensor]:
        """Returns a shard's parts of the sum, by their places. They are valid until `end_shard`."""
        parts = {}
        for buffer, start, has_infinities, own in zip(self._buffers, self._starts, self._has_infinities, places):
            value = buffer.take()
            if self._travels_whole(buffer):
                parts[own[shard]] = _encode(value)
            else:
                parts[own[0]] = _subtract(start, value, has_infinities)
        return parts

    @torch.no_grad()
    def end_shard(self) -> None:
        _copy(self._tensors, self._starts)

    def discard_shard(self) -> None:
        """Undoes what a shard has done to the buffers before it failed."""
        for buffer in self._buffers:
            for layer, key in buffer.places:
                layer._buffers[key] = buffer.tensor
        self.end_shard()

    @torch.no_grad()
    def combine(self, views: list[Tensor], places: list[list[int]], shards: int) -> list[Tensor]:
        """Returns the new value of each buffer and of each shard's copy. `views` has the sum over so many shards."""
        values = []
        for buffer, start, has_infinities, own in zip(self._buffers, self._starts, self._has_infinities, places):
            if self._travels_whole(buffer):
                values += [_decode(views[place], buffer.tensor) for place in own]
            else:
                difference = views[own[0]] if buffer.rule == SUMMED else views[own[0]].div_(shards)
                values.append(_convert(_restore(start, difference, has_infinities), buffer.tensor))
        return values

    def checksum_changes(self, views: list[Tensor], places: list[list[int]]) -> str:
        """Returns a checksum of the new values that one shard has left in `views`. Unchanged buffers don't count."""
        reserved = {place for own in places for place in own}
        copies = [view.clone() if place in reserved else view for place, view in enumerate(views)]
        new = tensors.checksum_each(dict(enumerate(self.combine(copies, places, shards=1))))
        old = tensors.checksum_each(dict(enumerate(self._targets)))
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
            values = [torch.where(is_skipped, old, new) for old, new in zip(self._targets, values)]
        _copy(self._targets, values)

    def call_after(self, method: str, step: Tensor) -> None:
        """Calls a method that follows an update, and keeps what it assigns to buffers."""
        separate = [buffer for buffer in self._buffers if buffer.others]
        versions = [buffer.tensor._version for buffer in separate]
        with torch.no_grad():
            getattr(self._step.module, method)(step)
            for buffer in self._step.buffers.values():
                if (value := buffer.take()) is not buffer.tensor:
                    buffer.tensor.copy_(value)
        for buffer, version in zip(separate, versions):
            if buffer.tensor._version != version:
                raise StepError(
                    f"{method} changes {buffer.name}, of which each shard has its own; do that in an update"
                )

    def _travels_whole(self, buffer: Buffer) -> bool:
        return buffer.rule == PER_SHARD or self._step.shards == 1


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

    # Masks keep their infinities. A minimum that starts at infinity gets the mean of the shards' values.
    return torch.where(old == new, 0, old.nan_to_num(0, 0, 0) - new)


def _restore(start: Tensor, difference: Tensor, has_infinities: bool) -> Tensor:
    old = _widen(start)
    if not old.is_floating_point():
        return old - difference.round().long()
    if not has_infinities:
        return old - difference
    return torch.where(difference == 0, old, old.nan_to_num(0, 0, 0) - difference)
