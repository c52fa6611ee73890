"""The float32 vectors in which shards add up an update: its loss, its gradients, and its changes to buffers."""

import contextlib
import mmap
from collections.abc import Callable, Iterable, Sequence

import torch
from torch import Tensor

from divco._child.process.device import Device
from divco._core import messages
from divco._core.tensors import call_by_type

_ALIGNMENT = 64  # elements; kernels may depend on the alignment of their inputs
_LONGEST_DOT = (1 << 31) - 1  # BLAS counts in 32 bits
_DOT_PIECE = 1 << 22
_EXACT_IN_FLOAT32 = (torch.float32, torch.bfloat16, torch.float16)


class Layout:
    """The places of tensors in a vector."""

    def __init__(self) -> None:
        self.length = 0
        self._places: list[tuple[Sequence[int], Sequence[int], int]] = []
        self._views: dict[int, list[Tensor]] = {}
        self._gaps: list[slice] = []
        self._gap_views: dict[int, list[Tensor]] = {}

    def add(self, like: Tensor) -> int:
        """Reserves a place with the shape of a real tensor and its order in memory. Returns the place's number."""
        strides = torch.empty_like(like, device="meta").stride()
        self._places.append((like.shape, strides, self.length))
        end = self.length + like.numel()
        self.length = -(-end // _ALIGNMENT) * _ALIGNMENT
        if end < self.length:
            self._gaps.append(slice(end, self.length))
        return len(self._places) - 1

    def find_ranges(self, places: Iterable[int]) -> list[slice]:
        """Returns the fewest ranges of a vector that cover some places. Their gaps hold zeros."""
        starts = [start for _, _, start in self._places] + [self.length]
        ranges: list[slice] = []
        for place in sorted(places):
            is_adjacent = bool(ranges) and ranges[-1].stop == starts[place]
            start = ranges.pop().start if is_adjacent else starts[place]
            ranges.append(slice(start, starts[place + 1]))
        return ranges

    def split(self, vector: Tensor) -> list[Tensor]:
        """Returns a view for each place."""
        key = vector.data_ptr()
        if key not in self._views:
            start = vector.storage_offset()
            self._views[key] = [vector.as_strided(shape, strides, start + at) for shape, strides, at in self._places]
        return self._views[key]

    def forget_vectors(self) -> None:
        """Drops all views, which keep their vectors alive."""
        self._views.clear()
        self._gap_views.clear()

    def fill(self, vector: Tensor, parts: dict[int, Tensor]) -> None:
        """Overwrites a vector with the parts of one shard, by the numbers of their places. Some may be there."""
        if len(parts) < len(self._places):
            for missing in self.find_ranges(range(len(self._places)) - parts.keys()):
                vector[missing].fill_(-0.0)  # x + -0.0 is x, bit for bit
        self._clear_gaps(vector)
        views = self.split(vector)
        outside = {place: part for place, part in parts.items() if part.data_ptr() != views[place].data_ptr()}
        self._combine(torch._foreach_copy_, vector, outside)

    def add_to(self, vector: Tensor, parts: dict[int, Tensor]) -> None:
        """Gives the same bits as `fill` on another vector, and the sum of both."""
        self._combine(torch._foreach_add_, vector, parts)

    def _clear_gaps(self, vector: Tensor) -> None:
        """Norms and checksums include the gaps, in which another update may have left its values."""
        key = vector.data_ptr()
        if key not in self._gap_views:
            self._gap_views[key] = [vector[gap] for gap in self._gaps]
        if self._gaps:
            torch._foreach_zero_(self._gap_views[key])

    def _combine(self, operator: Callable[..., None], vector: Tensor, parts: dict[int, Tensor]) -> None:
        views = self.split(vector)

        def combine(targets: list[Tensor], sources: list[Tensor]) -> None:
            is_exact = sources[0].dtype in _EXACT_IN_FLOAT32
            operator(targets, sources if is_exact else [as_real(source).float() for source in sources])

        call_by_type(combine, [views[place] for place in parts], list(parts.values()))


class Slots:
    """Numbered vectors, in a file that the server adds up with those of other workers.

    A CPU computes in that file. A GPU has its own vectors, and copies them only for an exchange through the servers.
    """

    def __init__(self, file: int, length: int, device: Device):
        self._file = mmap.mmap(file, 0)
        self._shared = torch.frombuffer(self._file, dtype=torch.float32).view(-1, length)
        self._device = device
        self._vectors: dict[int, Tensor] = {}
        self._pinned: set[int] = set()

    def __getitem__(self, slot: int) -> Tensor:
        if slot not in self._vectors:
            shared = self._shared[slot]
            self._vectors[slot] = torch.empty_like(shared, device="cuda") if self._device.is_gpu else shared
        return self._vectors[slot]

    def keep(self, count: int) -> bool:
        """Frees all but the first slots, also in the file. Returns False if there were no others."""
        surplus = [slot for slot in self._vectors if slot >= count]
        for slot in surplus:
            del self._vectors[slot]
            shared = self._shared[slot]
            if slot in self._pinned:
                self._device.unpin(shared)
                self._pinned.remove(slot)
            with contextlib.suppress(OSError):  # some sandboxes and file systems can't free a part of a file
                self._file.madvise(mmap.MADV_REMOVE, slot * shared.nbytes, shared.nbytes)
        return bool(surplus)

    def download(self, count: int, length: int) -> None:
        """Makes the first elements of the first slots visible to the server."""
        if self._device.is_gpu:
            for slot in range(count):
                self._get_pinned(slot)[:length].copy_(self[slot][:length], non_blocking=True)
            self._device.wait()

    def upload(self, length: int) -> None:
        """Takes the sum that the server has left in slot 0."""
        if self._device.is_gpu:
            self[0][:length].copy_(self._get_pinned(0)[:length], non_blocking=True)

    def _get_pinned(self, slot: int) -> Tensor:
        if slot not in self._pinned:
            self._device.pin(self._shared[slot])
            self._pinned.add(slot)
        return self._shared[slot]


def count_slots(nodes: Sequence[messages.SumOrder]) -> int:
    """Returns the number of slots in which a worker adds up its nodes."""

    def count(pairs: messages.SumOrder) -> int:
        if isinstance(pairs, int):
            return 1
        left, right = pairs
        return count(left) if isinstance(right, int) else max(count(left), 1 + count(right))

    return max(slot + count(pairs) for slot, pairs in enumerate(nodes))


def view_alone(view: Tensor) -> Tensor:
    """Returns a place's memory with a storage and a version of its own. Guards and the tracer know tensors by these."""
    start = int(view.storage_offset()) * view.element_size()
    storage = view.untyped_storage()[start : start + view.nbytes]
    return view.new_empty(0).set_(storage, 0, view.shape, view.stride())


def measure_norm(parts: Sequence[Tensor]) -> Tensor:
    """Returns the L2 norm of some vectors together. It's infinite if its square is too large for their type."""
    if parts[0].is_cuda:
        norms = [torch.linalg.vector_norm(part) for part in parts]
        return norms[0] if len(norms) == 1 else torch.linalg.vector_norm(torch.stack(norms))

    # On a CPU, vector_norm is slower, and loses digits on long vectors.
    if max(map(len, parts)) > _LONGEST_DOT:
        parts = [piece for part in parts for piece in part.split(_DOT_PIECE)]
    squares = [torch.dot(part, part) for part in parts]
    return sum(squares[1:], squares[0]).sqrt()


def as_real(tensor: Tensor) -> Tensor:
    """Returns a complex tensor as pairs of numbers, and any other as it is."""
    return torch.view_as_real(tensor.resolve_conj()) if tensor.is_complex() else tensor
