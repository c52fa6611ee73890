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
        self._size = len(membership["hosts"])
        self._order = membership["order"]
        self._library = Nccl(membership) if device.is_gpu else Gloo(membership)
        self._thread = concurrent.futures.ThreadPoolExecutor(1, "route")
        self._is_closed = False
        self._fault: str | None = None
        self._writing = threading.Lock()
        self._start(self._open)

    def connect_route(self, *, invitation: str) -> None:
        self._start(lambda: self._library.join(invitation))

    def prove_route(self, *, file: int) -> None:
        shared = torch.frombuffer(mmap.mmap(file, 0), dtype=torch.float32)
        self._start(lambda: self._prove(shared))

    def carries(self, tensor: Tensor) -> bool:
        return tensor.is_cuda == self._device.is_gpu

    def queue_gather(self, data: Tensor) -> Tensor:
        """Returns the bytes [ranks, length] of all ranks. Like `queue_sum`, it runs on the caller's thread."""
        gathered = data.new_empty(self._size, len(data))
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
        vector = shared.to(self._device.name, copy=True)
        self.queue_sum(vector)
        self._device.wait()
        self._library.seal()
        shared.copy_(vector)

    def queue_sum(self, vector: Tensor) -> None:
        """Replaces a float32 vector with the total of all ranks. On a GPU, only the current stream waits for that.

        It adds up one piece while the next one travels.
        """
        width = _RECEIVED // (self._size * _ALIGNMENT) * _ALIGNMENT
        piece, *later = vector.split(width * self._size)
        with self._swapping(piece) as parts:
            pass
        for next_piece in later:
            with self._swapping(next_piece) as next_parts:
                self._gather(_add(self._order, parts), piece)
            piece, parts = next_piece, next_parts
        self._gather(_add(self._order, parts), piece)

    def queue_scattered_sum(self, parts: Tensor, own: Tensor) -> None:
        """The first half of `queue_sum`. The values travel in their own type.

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
        width = -(-length // (self._size * _ALIGNMENT)) * _ALIGNMENT
        return [min(width, max(0, length - rank * width)) for rank in range(self._size)]

    @contextlib.contextmanager
    def _swapping(self, piece: Tensor) -> Iterator[Sequence[Tensor]]:
        """Sends each rank its part of a piece. Yields this rank's part from each, which is ready after the block."""
        widths = self._list_widths(len(piece))
        received_widths = [widths[self._rank]] * self._size
        received = piece.new_empty(sum(received_widths))
        options = distributed.AllToAllOptions()
        work = self._library.group.alltoall_base(received, piece, received_widths, widths, options)
        try:
            yield received.split(received_widths)
        finally:
            _follow(work)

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
