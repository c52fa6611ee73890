"""The two operations from which all collectives of a loop are made: a sum, and a gather.

Their results have one of three sources:

* In the constructor, in a step, in a validation and in most checks, the other shards take part.
* A check that looks for a cause runs a step once with the others. It may then repeat that step alone, with the recorded
  results.
* Anywhere else, such as after `load()`, the shard is alone, and each other shard counts as a copy of it.
"""

import contextlib
import dataclasses
import functools
import json
import sys
import traceback
import zlib
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.futures import Future
from torch.utils._python_dispatch import _disable_current_modes

from divco._child.training.exchange.link import Link, locate_caller
from divco._core import tensors
from divco._core.replacing import NOTHING, Replacing

Combine = Callable[[Tensor, Tensor], Tensor]

_SUMMED_AS_FLOAT32 = (torch.float32, torch.bfloat16, torch.float16, torch.complex64)
_GATHERED = 1 << 25  # elements that a subgroup gathers at once from all shards


@dataclasses.dataclass
class _Exchanged:
    """A collective of a rehearsal. `sent` is the checksum of this shard's part, and `result` is on the host."""

    name: str
    sent: str
    result: Tensor


@dataclasses.dataclass
class Transcript:
    """The collectives of the first step that a check has run.

    Attributes:
        runs: The number of times that the check has begun the step.
        is_complete: True once the first run has returned. Until then, other shards may wait for this one.
        finite_calls: The number of collectives before this shard first sent a NaN or an infinity.
    """

    exchanged: list[_Exchanged] = dataclasses.field(default_factory=list)
    unread: Iterator[_Exchanged] = iter(())
    runs: int = 0
    is_complete: bool = False
    finite_calls: int = 0

    def add(self, exchanged: _Exchanged, is_finite: bool) -> None:
        if is_finite and self.finite_calls == len(self.exchanged):
            self.finite_calls += 1
        self.exchanged.append(exchanged)

    def take(self, name: str) -> _Exchanged | None:
        """Returns the next collective. None if the first run has called another one."""
        recorded = next(self.unread, None)
        return recorded if recorded and recorded.name == name else None


@dataclasses.dataclass
class RollCall:
    """Lets all shards repeat a step together, although some may fail in it, or call other collectives.

    Attributes:
        runs: The number of times that this shard has begun the step.
        is_unanimous: False in all shards from their first disagreement on. Each is then alone.
    """

    link: Link
    runs: int = 0
    is_unanimous: bool = True

    def agree(self, point: str) -> bool:
        """Waits for all shards. Returns True if they have named the same points so far."""
        if self.is_unanimous:
            with untraced():
                own = torch.tensor([self.runs, zlib.crc32(point.encode())], device="cpu").view(torch.uint8)
                self.is_unanimous = bool(self.link.gather("a collective in an audit", own, source=None).eq(own).all())
        return self.is_unanimous


class Collectives:
    """The collectives of one shard.

    Attributes:
        link: None if the other shards don't run. This one is then shard 0.
        made_up_at: The first line that has got a result in which copies stand for the other shards, or None.
    """

    def __init__(self, shards: int, link: Link | None = None):
        self.shards = shards
        self.shard = link.shard if link else 0
        self.link = link
        self.made_up_at: str | None = None
        self._is_connected = False
        self._transcript: Transcript | None = None
        self._roll_call: RollCall | None = None

    @property
    def can_overlap(self) -> bool:
        """True if sums take the direct route now, on which a GPU goes on while they travel."""
        is_check = self._transcript or self._roll_call
        return self._is_connected and not is_check and bool(self.link and self.link.route)

    def connected(self) -> Replacing:
        """Marks a block that all shards run."""
        return Replacing(self, _is_connected=True)

    @contextlib.contextmanager
    def repeating_together(self) -> Iterator[RollCall]:
        """Marks a block in which all shards run each step, and record nothing. End it with a call of `agree`."""
        assert self.link is not None
        transcript = self._transcript
        self._transcript = None
        self._roll_call = RollCall(self.link)
        try:
            yield self._roll_call
        finally:
            self._roll_call = None
            self._transcript = transcript

    @contextlib.contextmanager
    def rehearsing(self) -> Iterator[Transcript]:
        """Marks a check in which all shards run a step once, and each may repeat it alone."""
        self._transcript = Transcript(is_complete=self.link is None)
        try:
            yield self._transcript
        finally:
            self._transcript = None

    def stepping(self) -> contextlib.AbstractContextManager[None]:
        """Marks one call of the loop's body."""
        if self._roll_call:
            self._roll_call.runs += 1
        return self._transcribing(self._transcript) if self._transcript else self.connected()

    def count_calls(self) -> int:
        """Returns how often this shard has waited for the others in the server."""
        return self.link.calls if self.link else 0

    def meet(self) -> None:
        """Waits until all shards have ended their step."""
        if self.link and self.shards > 1:
            self.link.meet()

    def agreed(self) -> contextlib.AbstractContextManager[None]:
        """Marks a block whose collectives follow from what the shards have just exchanged, so none can differ."""
        return Replacing(self.link, is_agreed=True) if self.link else NOTHING

    def start_sum(self, name: str, summed: list[Tensor]) -> Future[list[Tensor]]:
        """Starts to replace tensors with their sums. The caller's stream must wait for the result."""
        if not (self.can_overlap and summed[0].is_cuda):
            for tensor in summed:
                self.reduce(name, tensor, torch.add)
            return complete(summed)

        self._stream.wait_stream(torch.cuda.current_stream())
        with torch.cuda.stream(self._stream):
            for tensor in summed:
                tensor.record_stream(self._stream)
                self.reduce(name, tensor, torch.add)
            return complete(summed)

    def reduce(self, name: str, tensor: Tensor, combine: Combine) -> None:
        """Replaces a tensor with that of all shards, combined along the tree. Sums of 16 bits are only rounded once."""
        if self.shards == 1:
            return
        with untraced():
            if tensor.is_sparse:
                tensor.copy_(_reduce_tree(self._gather_sparse(name, tensor.coalesce()), combine).coalesce())
            elif combine is torch.add and tensor.dtype in _SUMMED_AS_FLOAT32 and tensor.numel():
                real = tensors.as_real(tensor.data)
                vector = real.float().contiguous().view(-1)
                self._add_up(_describe(name, tensor), vector)
                if vector.data_ptr() != real.data_ptr():
                    real.copy_(vector.view(real.shape))
            else:
                tensor.data.copy_(_reduce_tree(self.gather(name, tensor), combine))

    def reduce_scatter(self, name: str, whole: Tensor, combine: Combine) -> Tensor:
        """Returns this shard's equal part of what `reduce` gives, with the same bits, as a vector."""
        is_sum = combine is torch.add and whole.dtype in _SUMMED_AS_FLOAT32 and not whole.is_complex()
        with untraced():
            if self.link and self.can_overlap and is_sum and whole.numel():
                own = self.link.scatter_sum(_describe(name, whole), whole.detach().reshape(self.shards, -1))
                if own is not None:
                    return own
            total = whole.detach().clone()
            self.reduce(name, total, combine)
            return total.reshape(self.shards, whole.numel() // self.shards)[self.shard]

    def gather(self, name: str, tensor: Tensor, source: int | None = None) -> list[Tensor]:
        """Returns the tensor of each shard, or only that of `source`. All must have one size and one type."""
        if self.shards == 1:
            return [tensor.detach()]
        with untraced():
            gathered = self._gather_bytes(name, tensor, source)
            if tensor.numel() == 0:
                return [torch.empty_like(tensor) for _ in gathered]
            return list(gathered.view(tensor.dtype).view(-1, *tensor.shape).unbind())

    def gather_uneven(self, name: str, tensor: Tensor) -> list[Tensor]:
        """Like `gather`, for tensors whose numbers of rows differ."""
        lengths = list(map(int, self.gather(name, torch.tensor(len(tensor), device="cpu"))))
        padded = tensor.new_zeros(max(lengths), *tensor.shape[1:])
        padded[: len(tensor)] = tensor.detach()
        return [part[:length] for part, length in zip(self.gather(name, padded), lengths)]

    def gather_json(self, name: str, value: object) -> list[Any]:
        text = torch.frombuffer(bytearray(json.dumps(value).encode()), dtype=torch.uint8)
        return [json.loads(tensors.to_bytes(part)) for part in self.gather_uneven(name, text)]

    @functools.cached_property
    def _stream(self) -> torch.cuda.Stream:
        return torch.cuda.Stream()

    @contextlib.contextmanager
    def _transcribing(self, transcript: Transcript) -> Iterator[None]:
        transcript.runs += 1
        transcript.unread = iter(transcript.exchanged)
        with self.connected() if transcript.runs == 1 else NOTHING:
            yield
        transcript.is_complete = True

    def _meets_others(self, description: str) -> bool:
        """Returns True if the other shards take part in the next collective."""
        return self._is_connected and (self._roll_call is None or self._roll_call.agree(description))

    def _add_up(self, name: str, vector: Tensor) -> None:
        transcript = self._transcript if self.link else None
        sent = tensors.checksum(vector) if transcript else ""
        if self.link and self._meets_others(name):
            is_finite = not transcript or bool(vector.isfinite().all())
            self.link.add_up(name, vector)
            if transcript:
                transcript.add(_Exchanged(name, sent, vector.to("cpu", copy=True)), is_finite)
        elif transcript and (recorded := transcript.take(name)) and recorded.sent == sent:
            vector.copy_(recorded.result)
        else:
            # In a check, the recorded sum would hide that this shard's part has changed.
            self._note_made_up()
            vector.mul_(self.shards)

    def _gather_bytes(self, name: str, tensor: Tensor, source: int | None) -> Tensor:
        data = tensors.flatten(tensor)
        transcript = self._transcript
        description = _describe(name, tensor)
        if self.link and self._meets_others(f"{description} from {source}"):
            gathered = self.link.gather(description, data, source)
            if transcript:
                is_finite = source is not None or bool(tensor.isfinite().all())
                transcript.add(_Exchanged(name, "", gathered.to("cpu", copy=True)), is_finite)
            return gathered

        senders = range(self.shards) if source is None else [source]
        gathered = data.repeat(len(senders), 1)
        if transcript and (recorded := transcript.take(name)):
            # Objects are padded to the longest one, which may be this shard's, and have another length now.
            length = min(len(data), recorded.result.shape[1])
            for position, sender in enumerate(senders):
                if sender != self.shard:
                    gathered[position, :length] = recorded.result[position, :length]
            return gathered

        if source != self.shard and len(data):
            self._note_made_up()
        return gathered if source in (None, 0, self.shard) else gathered.zero_()  # the receiver's may be uninitialized

    def _note_made_up(self) -> None:
        """A new wrapper of DDP only checks that all shards have its number of weights."""
        if self.made_up_at is None:
            callers = [frame.f_code.co_name for frame, _ in traceback.walk_stack(sys._getframe())]
            self.made_up_at = None if "_verify_param_shape_across_processes" in callers else locate_caller()

    def _gather_sparse(self, name: str, tensor: Tensor) -> list[Tensor]:
        indices = self.gather_uneven(name, tensor.indices().T)
        values = self.gather_uneven(name, tensor.values())
        return [
            torch.sparse_coo_tensor(at.T, own, tensor.shape, device=tensor.device, check_invariants=True)
            for at, own in zip(indices, values)
        ]


class Subgroup(Collectives):
    """Some of the shards. It gathers from all, so the others must make the same call in their own groups.

    Args:
        label: Equal for groups that may call together. No two of those may share a shard.
    """

    def __init__(self, whole: Collectives, members: list[int], label: str):
        super().__init__(len(members))
        self.shard = members.index(whole.shard)
        self._whole = whole
        self._members = members
        self._label = label

    def gather_uneven(self, name: str, tensor: Tensor) -> list[Tensor]:
        parts = self._whole.gather_uneven(f"{name} in {self._label}", tensor)
        return [parts[member] for member in self._members]

    def _add_up(self, name: str, vector: Tensor) -> None:
        for piece in vector.split(_GATHERED // self._whole.shards):
            piece.copy_(_reduce_tree(self.gather(name, piece), torch.add))

    def _gather_bytes(self, name: str, tensor: Tensor, source: int | None) -> Tensor:
        members = self._members if source is None else [self._members[source]]
        data = tensors.flatten(tensor)
        result = data.new_empty(len(members), len(data))
        width = _GATHERED // self._whole.shards
        for piece, target in zip(data.split(width), result.split(width, dim=1)):
            gathered = self._whole.gather(f"{_describe(name, tensor)} in {self._label}", piece)
            for row, member in zip(target, members):
                row.copy_(gathered[member])
        return result


def complete(results: list[Tensor]) -> Future[list[Tensor]]:
    """Returns a future that makes a waiting stream follow the current one."""
    future: Future[list[Tensor]] = Future(devices=list({one.device for one in results if one.is_cuda}))
    future.set_result(results)
    return future


@contextlib.contextmanager
def untraced() -> Iterator[None]:
    """Hides an exchange from autograd, and from the search for a NaN's origin."""
    is_traced = torch._C._len_torch_dispatch_stack() > 0
    with torch.no_grad(), _disable_current_modes() if is_traced else contextlib.nullcontext():
        yield


def _describe(name: str, tensor: Tensor) -> str:
    """Returns all on which the shards must agree."""
    return f"{name} ({tensor.numel()} x {str(tensor.dtype).removeprefix('torch.')}, {tensor.device.type})"


def _reduce_tree(parts: Sequence[Tensor], combine: Combine) -> Tensor:
    while len(parts) > 1:
        parts = [functools.reduce(combine, parts[first : first + 2]) for first in range(0, len(parts), 2)]
    return parts[0]
