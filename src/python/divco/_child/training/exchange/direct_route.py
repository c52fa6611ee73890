"""The direct route: children exchange their sums with torch.distributed, instead of through their servers.

The library only moves bytes. Each child adds one part of all sums in the server's order, so the bits are those of gRPC.
"""

import concurrent.futures
import contextlib
import mmap
import threading
from collections.abc import Callable, Iterator, Sequence

import torch
from torch import Tensor, distributed

from divco._child.process.device import Device
from divco._child.training.exchange.route_libraries import Gloo, Nccl
from divco._core import messages

_RECEIVED = 1 << 24  # elements that a rank receives for one piece; the route needs at most three such buffers
_ALIGNMENT = 4  # elements that NCCL moves at once
_CLOSING_SECONDS = 1


class Route(messages.RouteRole):
    """The exchanges of one group.

    A call of the library may never return. So the methods only start a task on the route's thread, and the server
    polls. It can close the route at any time, and the child keeps its state.
    """

    def __init__(self, device: Device, membership: messages.RouteMembership):
        self._device = device
        self._rank = membership["rank"]
        self._counts = membership["counts"]
        self._order = membership["order"]
        self._library = Nccl(membership) if device.is_gpu else Gloo(membership)
        self._thread = concurrent.futures.ThreadPoolExecutor(1, "route")
        self._is_closed = False
        self._has_lent_sums = False
        self._fault: str | None = None
        self._writing = threading.Lock()
        self._start(self._open)

    @property
    def count(self) -> int:
        """The number of sums that this rank has."""
        return self._counts[self._rank]

    def connect_route(self, *, invitation: str) -> None:
        self._start(lambda: self._library.join(invitation))

    def prove_route(self, *, file: int, length: int) -> None:
        shared = torch.frombuffer(mmap.mmap(file, 0), dtype=torch.float32).view(-1, length)
        self._start(lambda: self._prove(shared))

    def add_up(self, sums: Sequence[Tensor]) -> None:
        """Starts to replace the first of this rank's float32 vectors with the total of all ranks."""
        self._has_lent_sums = self._device.is_gpu
        self._start(lambda: self._add_up(sums))

    def carries(self, tensor: Tensor) -> bool:
        return tensor.is_cuda == self._device.is_gpu

    def queue_gather(self, data: Tensor) -> Tensor:
        """Returns the bytes [ranks, length] of all ranks. Like `queue_sum`, it runs on the caller's thread."""
        gathered = data.new_empty(len(self._counts), len(data))
        _follow(self._library.group._allgather_base(gathered.view(-1), data))
        return gathered

    def poll_route(self, *, seconds: float) -> messages.RouteTask:
        if not concurrent.futures.wait([self._task], seconds).done:
            return {"is_done": False, "fault": self._fault, "invitation": None}
        return self._task.result()

    def explain(self, error: Exception) -> str:
        """Returns the whole reason for a fault in one line, with its fix if that is known."""
        return self._library.explain(error)

    def close(self) -> None:
        """Abandons the group. Afterwards, nothing writes to the caller's vectors, even if a frozen peer wakes up."""
        with self._writing:
            self._is_closed = True
        closing = threading.Thread(target=self._disconnect, name="route-closing", daemon=True)
        closing.start()

        # NCCL writes into the caller's vector. If the abort doesn't stop it, the server's deadline ends this child.
        if self._has_lent_sums:
            concurrent.futures.wait([self._task])
        closing.join(_CLOSING_SECONDS)

    def _start(self, task: Callable[[], str | None]) -> None:
        # In the caller's stream, an exchange needs no wait for the sums, and reuses the memory of the activations.
        stream = torch.cuda.current_stream() if self._device.is_gpu else None

        def run() -> messages.RouteTask:
            try:
                if stream is not None:
                    torch.cuda.set_stream(stream)
                return {"is_done": True, "fault": None, "invitation": task()}
            except Exception as error:
                self._fault = self.explain(error)  # the abort has warnings of its own, and may hang

                # No stream waits for a collective that has raised an error, but its kernel may still use the buffers.
                self._library.abort()
                if self._device.is_gpu:
                    torch.cuda.synchronize()
                return {"is_done": True, "fault": self._fault, "invitation": None}

        self._task = self._thread.submit(run)

    def _open(self) -> str | None:
        self._library.check_machine()
        return self._library.invite() if self._rank == 0 else None

    def _disconnect(self) -> None:
        try:
            self._library.abort()
        finally:
            self._thread.shutdown()
            self._library.release()

    def _prove(self, shared: Tensor) -> None:
        sums = [vector.to(self._device.name, copy=True) for vector in shared]
        self._add_up(sums)
        self._library.seal()
        shared[0].copy_(sums[0])

    def _add_up(self, sums: Sequence[Tensor]) -> None:
        self.queue_sum(sums)
        self._device.wait()

    def queue_sum(self, sums: Sequence[Tensor]) -> None:
        """Adds up one piece while the next one travels. On a GPU, only the current stream waits for the total."""
        width = _RECEIVED // (sum(self._counts) * _ALIGNMENT) * _ALIGNMENT
        piece, *later = zip(*(vector.split(width * len(self._counts)) for vector in sums))
        with self._swapping(piece) as parts:
            pass
        for next_piece in later:
            with self._swapping(next_piece) as next_parts:
                self._gather(_add(self._order, parts), piece[0])
            piece, parts = next_piece, next_parts
        self._gather(_add(self._order, parts), piece[0])

    def queue_scattered_sum(self, parts: Tensor, own: Tensor) -> None:
        """The first half of `queue_sum`, for one sum in each rank. The values travel in their own type.

        Args:
            parts: [ranks, length], this rank's share of the result of each rank.
            own: [length], gets this rank's result, which is added up in float32.
        """
        width = _RECEIVED // (len(parts) * _ALIGNMENT) * _ALIGNMENT
        rows = [1] * len(parts)  # without sizes, PyTorch takes it as an error that NCCL is still launching the exchange
        for piece, total in zip(parts.split(width, dim=1), own.split(width)):
            sent = piece.contiguous() if self._device.is_gpu else piece.clone(memory_format=torch.contiguous_format)
            received = torch.empty_like(sent)
            _follow(self._library.group.alltoall_base(received, sent, rows, rows, distributed.AllToAllOptions()))
            total.copy_(_add(self._order, received.float().unbind()))

    def _list_widths(self, length: int) -> list[int]:
        """Returns the length of each rank's part of a piece."""
        size = len(self._counts)
        width = -(-length // (size * _ALIGNMENT)) * _ALIGNMENT
        return [min(width, max(0, length - rank * width)) for rank in range(size)]

    @contextlib.contextmanager
    def _swapping(self, sums: Sequence[Tensor]) -> Iterator[list[Tensor]]:
        """Sends each rank its part of this rank's sums. Yields this rank's parts, which are ready after the block."""
        counts = self._counts
        widths = self._list_widths(len(sums[0]))
        rounds = []
        with contextlib.ExitStack() as arrivals:
            for slot in range(max(counts)):
                sent, sent_widths = (sums[slot], widths) if slot < len(sums) else (sums[0][:0], [0] * len(counts))
                received_widths = [widths[self._rank] if slot < count else 0 for count in counts]
                received = sent.new_empty(sum(received_widths))
                options = distributed.AllToAllOptions()
                work = self._library.group.alltoall_base(received, sent, received_widths, sent_widths, options)
                arrivals.callback(_follow, work)
                rounds.append(received.split(received_widths))
            yield [rounds[slot][rank] for rank, count in enumerate(counts) for slot in range(count)]

    def _gather(self, part: Tensor, total: Tensor) -> None:
        """Fills a piece of the caller's vector with the finished parts of all ranks."""
        widths = self._list_widths(len(total))
        if self._device.is_gpu and widths[0] == widths[-1]:
            _follow(self._library.group._allgather_base(total, part))
            return

        # The libraries need equal parts. And nothing can abort gloo, so it never gets the caller's memory.
        if len(part) < widths[0]:
            part = torch.nn.functional.pad(part, (0, widths[0] - len(part)))
        gathered = part.new_empty(len(widths) * widths[0])
        _follow(self._library.group._allgather_base(gathered, part))
        with self._writing:
            if self._is_closed:
                raise concurrent.futures.CancelledError
            total.copy_(gathered[: len(total)])


def _follow(work: "distributed.Work") -> None:
    """Orders later work after a collective. On a GPU, only the stream waits; `work.wait` would block the host too."""
    work.get_future().wait()


def _add(pairs: messages.SumOrder, sums: Sequence[Tensor]) -> Tensor:
    if isinstance(pairs, int):
        return sums[pairs]
    left, right = pairs
    return _add(left, sums).add_(_add(right, sums))
