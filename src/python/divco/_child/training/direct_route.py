"""The direct route: children exchange their sums with torch.distributed, instead of through their servers.

The library only moves bytes. Each child adds one part of all sums in the server's order, so the bits are those of gRPC.
"""

import concurrent.futures
import datetime
import mmap
import os
import socket
import threading
import time
from collections.abc import Sequence
from typing import Any

import torch
from torch import Tensor, distributed

from divco._child.process.device import Device
from divco._core import messages
from divco._core.errors import summarize

_PIECE = 1 << 24  # elements that travel at once; it bounds the route's memory
_ALIGNMENT = 64
_CLOSING_SECONDS = 1


class Route(messages.RouteRole):
    """A private process group. The user's libraries would find a default group, and sum over workers instead of shards.

    A call of the library may never return. So the methods only start a task on the route's thread, and the server
    polls. It can close the route at any time, and the child keeps its state.
    """

    def __init__(self, device: Device, membership: messages.RouteMembership):
        self._device = device
        self._membership = membership
        self._timeout = datetime.timedelta(seconds=membership["seconds"])
        self._thread = concurrent.futures.ThreadPoolExecutor(1, "route")
        self._store: distributed.Store | None = None
        self._group: Any = None  # PyTorch's stubs lack the collectives of a backend
        self._is_closed = False
        self._writing = threading.Lock()
        self._task: concurrent.futures.Future[int | None] = self._thread.submit(self._listen)

    @property
    def count(self) -> int:
        """The number of sums that this rank has."""
        return self._membership["counts"][self._membership["rank"]]

    def connect_route(self, *, port: int) -> None:
        self._task = self._thread.submit(self._connect, port)

    def add_up(self, sums: Sequence[Tensor]) -> None:
        """Starts to replace the first of this rank's float32 vectors with the total of all ranks."""
        self._device.wait()
        self._task = self._thread.submit(self._add_up, sums)

    def prove_route(self, *, file: int, length: int) -> None:
        shared = torch.frombuffer(mmap.mmap(file, 0), dtype=torch.float32).view(-1, length)
        self._task = self._thread.submit(self._add_up_shared, shared)

    def poll_route(self, *, seconds: float) -> messages.RouteTask:
        if not concurrent.futures.wait([self._task], seconds).done:
            return {"is_done": False, "fault": None, "port": 0}
        if error := self._task.exception():
            return {"is_done": True, "fault": summarize(error), "port": 0}
        return {"is_done": True, "fault": None, "port": self._task.result() or 0}

    def close(self) -> None:
        """Abandons the group. Afterwards, nothing writes to the caller's vectors, even if a frozen peer wakes up."""
        with self._writing:
            self._is_closed = True
        closing = self._thread.submit(self._disconnect)
        self._thread.shutdown(wait=False)
        concurrent.futures.wait([closing], _CLOSING_SECONDS)

    def _listen(self) -> int | None:
        """Opens the store in which the ranks find each other, and returns its port. Only rank 0 has one."""
        if self._membership["rank"] != 0:
            return None

        # With a socket of its own, the store would listen on all addresses.
        host = self._membership["hosts"][0]
        listener = socket.create_server((host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
        port = listener.getsockname()[1]
        self._store = distributed.TCPStore(
            host, port, is_master=True, timeout=self._timeout, master_listen_fd=listener.detach()
        )
        return port

    def _connect(self, port: int) -> None:
        if self._store is None:
            self._store = distributed.TCPStore(self._membership["hosts"][0], port, timeout=self._timeout)
        create = _create_nccl if self._device.is_gpu else _create_gloo
        self._group = create(self._store, self._membership, self._timeout)

    def _disconnect(self) -> None:
        if self._group is not None:
            self._group.abort()
        self._group = None
        self._store = None

    def _add_up_shared(self, shared: Tensor) -> None:
        sums = [vector.to(self._device.name, copy=True) for vector in shared]
        self._add_up(sums)
        shared[0].copy_(sums[0])

    def _add_up(self, sums: Sequence[Tensor]) -> None:
        for pieces in zip(*(vector.split(_PIECE) for vector in sums)):
            # Nothing can stop a call that gloo has begun, so the library never gets the caller's memory to write to.
            total = self._add_up_piece(pieces)
            with self._writing:
                self._check_open()
                pieces[0].copy_(total)
        self._device.wait()

    def _add_up_piece(self, sums: Sequence[Tensor]) -> Tensor:
        """Returns the total of all ranks. Each rank adds up one part, and sends it to all others."""
        size = len(self._membership["hosts"])
        length = len(sums[0])
        width = -(-length // (size * _ALIGNMENT)) * _ALIGNMENT
        widths = [min(width, max(0, length - rank * width)) for rank in range(size)]
        part = _add(self._membership["order"], self._swap_parts(sums, widths))
        if len(part) < width:
            part = torch.nn.functional.pad(part, (0, width - len(part)))
        total = part.new_empty(size, width)
        self._wait(self._group.allgather([list(total)], [part]))
        return total.flatten()[:length]

    def _swap_parts(self, sums: Sequence[Tensor], widths: list[int]) -> list[Tensor]:
        """Sends each rank its part of this rank's sums. Returns this rank's part of all sums, by their numbers."""
        counts = self._membership["counts"]
        width = widths[self._membership["rank"]]
        rounds = []
        for slot in range(max(counts)):
            sent, sent_widths = (sums[slot], widths) if slot < len(sums) else (sums[0][:0], [0] * len(counts))
            received_widths = [width if slot < count else 0 for count in counts]
            received = sent.new_empty(sum(received_widths))
            options = distributed.AllToAllOptions()
            self._wait(self._group.alltoall_base(received, sent, received_widths, sent_widths, options))
            rounds.append(received.split(received_widths))
        return [rounds[slot][rank] for rank, count in enumerate(counts) for slot in range(count)]

    def _wait(self, work: "distributed.Work") -> None:
        # NCCL's wait would make the GPU's stream depend on a kernel that may never end.
        while self._device.is_gpu and not work.is_completed():
            self._check_open()
            time.sleep(0)
        work.wait()

    def _check_open(self) -> None:
        if self._is_closed:
            raise concurrent.futures.CancelledError


def _add(pairs: messages.SumOrder, sums: Sequence[Tensor]) -> Tensor:
    if isinstance(pairs, int):
        return sums[pairs]
    left, right = pairs
    return _add(left, sums).add_(_add(right, sums))


def _create_gloo(
    store: "distributed.Store", membership: messages.RouteMembership, timeout: datetime.timedelta
) -> "distributed.ProcessGroupGloo":
    gloo = distributed.ProcessGroupGloo
    options = gloo._Options()  # type: ignore[attr-defined]  # the stubs call it Options
    options._timeout = timeout
    options._devices = [gloo.create_device(hostname=membership["hosts"][membership["rank"]])]
    return gloo(store, membership["rank"], len(membership["hosts"]), options)


def _create_nccl(
    store: "distributed.Store", membership: messages.RouteMembership, timeout: datetime.timedelta
) -> "distributed.ProcessGroupNCCL":
    """Returns a group that connects in its first call. NCCL reads its variables only once in each process."""
    os.environ["TORCH_NCCL_BLOCKING_WAIT"] = "1"  # an error raises an exception, and no watchdog ends the process
    os.environ["NCCL_RAS_ENABLE"] = "0"  # a service for diagnoses, with its own ports
    os.environ.pop("NCCL_COMM_ID", None)
    if membership["is_local"]:
        os.environ.update(NCCL_SOCKET_IFNAME="=lo", NCCL_NET="Socket")
    options = distributed.ProcessGroupNCCL.Options()
    options._timeout = timeout
    return distributed.ProcessGroupNCCL(store, membership["rank"], len(membership["hosts"]), options)
