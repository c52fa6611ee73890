"""Combines what the shards write to buffers. All shards start from the same values, as the processes of DDP do."""

import torch
from torch import Tensor

from divco._child.training import finite
from divco._child.training.exchange.gradient_sums import Layout, as_real
from divco._child.training.step import FIRST, SUMMED, Buffer, Step
from divco._core import tensors

_FITS_FLOAT32 = (torch.float32, torch.bfloat16, torch.float16, torch.bool, torch.uint8, torch.int8, torch.int16)


class _Group:
    """Buffers of one kind as one vector. So hundreds of batch norms need no more kernels than one.

    Attributes:
        is_summed: True if they travel as differences.
        grade: The one that they were created with.
        start: Their values before the update.
    """

    def __init__(self, buffers: list[Buffer], is_summed: bool, grade: int):
        self.buffers = buffers
        self.is_summed = is_summed
        self.grade = grade
        self.tensors = [buffer.tensor for buffer in buffers]
        self.start = _join(self.tensors).detach().clone()
        self._starts = self.split(self.start)

    def split(self, vector: Tensor) -> list[Tensor]:
        parts = vector.split([tensor.numel() for tensor in self.tensors])
        return [part.view(tensor.shape) for part, tensor in zip(parts, self.tensors)]

    def take(self) -> Tensor:
        """Returns the values that the user's code has left."""
        return _join([buffer.take() for buffer in self.buffers])

    def save(self) -> None:
        torch._foreach_copy_(self._starts, self.tensors)

    def restore(self) -> None:
        torch._foreach_copy_(self.tensors, self._starts)


class BufferChanges:
    """The buffers that all shards share, during one update.

    An unlisted buffer takes the values of shard 0, and no other shard adds to its place in the sum. A summed one
    travels as differences, unless there is only one shard: then the result has the bits of a plain PyTorch loop.
    """

    def __init__(self, step: Step):
        self._step = step
        self._buffers = [one for one in step.buffers.values() if one.rule in (FIRST, SUMMED)]
        grades = finite.read_grades({buffer.name: buffer.tensor for buffer in self._buffers})
        kinds: dict[tuple[torch.dtype, bool, int], list[Buffer]] = {}
        for buffer in self._buffers:
            is_summed = buffer.rule == SUMMED and step.shards > 1
            kinds.setdefault((buffer.tensor.dtype, is_summed, grades.get(buffer.name, finite.FINITE)), []).append(
                buffer
            )
        self._groups = [_Group(buffers, is_summed, grade) for (_, is_summed, grade), buffers in kinds.items()]
        self._false = torch.zeros((), dtype=torch.bool, device=step.device)

    def reserve(self, layout: Layout) -> list[int]:
        """Adds the buffers to a layout, and returns the place of each group."""
        return [layout.add(as_real(one.start) if one.is_summed else _encode(one.start)) for one in self._groups]

    @torch.no_grad()
    def begin_update(self) -> None:
        for group in self._groups:
            group.save()

    @torch.no_grad()
    def describe(self, shard: int, places: list[int]) -> dict[int, Tensor]:
        """Returns a shard's parts of the sum, by their places. They are valid until `end_shard`."""
        parts = {}
        for group, place in zip(self._groups, places):
            values = group.take()
            if group.is_summed:
                parts[place] = _subtract(group.start, values, group.grade != finite.FINITE)
            elif shard == 0:
                parts[place] = _encode(values)
        return parts

    @torch.no_grad()
    def end_shard(self) -> None:
        for group in self._groups:
            group.restore()

    def discard_shard(self) -> None:
        """Undoes what a shard has done to the buffers before it failed."""
        for buffer in self._buffers:
            buffer.put_back()
        self.end_shard()

    @torch.no_grad()
    def combine(self, views: list[Tensor], places: list[int]) -> list[Tensor]:
        """Returns the new values of each group. `views` has the sum over the shards."""
        values = []
        for group, place in zip(self._groups, places):
            if group.is_summed:
                values.append(_convert(_restore(group.start, views[place], group.grade != finite.FINITE), group.start))
            else:
                values.append(_decode(views[place], group.start))
        return values

    def checksum_changes(self, views: list[Tensor], places: list[int]) -> str:
        """Returns a checksum of the new values that one shard has left in `views`. Unchanged buffers don't count."""
        values: dict[Tensor, Tensor] = {}
        for group, vector in zip(self._groups, self.combine(views, places)):
            values.update(zip(group.tensors, group.split(vector)))
        new = tensors.checksum_each(values)
        old = tensors.checksum_each({one.tensor: one.tensor for one in self._buffers if one.tensor in new})
        return tensors.combine(new[tensor] for tensor in old if new[tensor] != old[tensor])

    def are_spoiled(self, values: list[Tensor]) -> Tensor:
        """Returns True if one of the values of `combine` is less finite than its buffer was at the start."""
        is_spoiled = self._false
        for group, vector in zip(self._groups, values):
            if finite.is_graded(vector):
                is_spoiled = is_spoiled | (finite.grade([vector])[0] > group.grade)
        return is_spoiled

    @torch.no_grad()
    def assign(self, values: list[Tensor], is_skipped: Tensor | None) -> None:
        """Gives the buffers the values of `combine`, unless the device finds that `is_skipped` is True."""
        for group, vector in zip(self._groups, values):
            group.start.copy_(vector if is_skipped is None else torch.where(is_skipped, group.start, vector))
            group.restore()

    def call_after(self, method: str, step: Tensor) -> None:
        """Calls a method that follows an update, and keeps what it assigns to buffers."""
        with torch.no_grad():
            getattr(self._step.module, method)(step)
        self._step.keep_assigned_buffers()


def _join(parts: list[Tensor]) -> Tensor:
    """Returns tensors of one type as a vector, as DDP does. It's a view if there is only one."""
    return torch._utils._flatten_dense_tensors(parts)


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
