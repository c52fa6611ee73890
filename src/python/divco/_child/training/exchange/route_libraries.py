"""Connects the process groups of the direct route. SECURITY.md says what their sockets accept from strangers."""

import contextlib
import datetime
import math
import os
import pathlib
import re
import socket
import struct
from typing import Any

import torch
from torch import distributed

from divco._child.training.exchange import nccl_faults
from divco._core import messages

# NCCL reads its variables only once in each process.
_NCCL_VARIABLES = {
    "TORCH_NCCL_BLOCKING_WAIT": "1",  # an error raises an exception, and no watchdog ends the process
    "NCCL_COMM_BLOCKING": "0",  # nothing can abort a blocking group while it connects
    # These three would open ports that don't ask for the group's id.
    "NCCL_RAS_ENABLE": "0",
    "NCCL_OOB_NET_ENABLE": "0",
    "NCCL_NET_DISABLE_INTRA": "1",
    # A Unix socket hands out the memory of cuMem and NVLS to whoever reaches it.
    "NCCL_CUMEM_ENABLE": "0",
    "NCCL_CUMEM_HOST_ENABLE": "0",
    "NCCL_NVLS_ENABLE": "0",
    "NCCL_IPC_USE_ABSTRACT_SOCKET": "0",
}

# Without cuMem, NCCL allocates all buffers in advance. Its own defaults take 3.4 GiB on each of eight H100s, or 1.5 GiB
# of /dev/shm without peer access.
_NCCL_DEFAULTS = {
    "NCCL_BUFFSIZE": str(2 << 20),
    # This protocol has half of each buffer, but an all-to-all never uses it.
    "NCCL_PROTO": "^LL128",
    "NCCL_LL128_BUFFSIZE": str(300 << 10),
}
_CHANNELS = 8  # NCCL_MAX_CTAS overrides it

_ID_KEY = "0"  # under which PyTorch stores the id of a group's first communicator
_BOOTSTRAP_SOCKET = 1  # ncclSocketTypeBootstrap
_HANG_UP_SECONDS = 1


class Library:
    """One rank's side of a private group. The user's code would find a default group, and sum over the workers."""

    def __init__(self, membership: messages.RouteMembership):
        self.group: Any = None  # PyTorch's stubs lack the collectives of a backend
        self._membership = membership
        self._rank = membership["rank"]
        self._size = len(membership["hosts"])
        self._timeout = datetime.timedelta(seconds=2 * membership["seconds"])  # the server's deadline comes first
        self._store: distributed.Store | None = None

    def check_machine(self) -> None:
        """Raises an error if the group can't work here. Unlike a failed connection, that keeps no peer waiting."""

    def explain(self, error: Exception) -> str:
        """Returns all that the library knows about an error, in one line."""
        return " ".join(f"{type(error).__name__}: {error}".split())

    def invite(self) -> str:
        """Returns the text with which the other ranks find rank 0. The servers pass it on."""
        raise NotImplementedError

    def join(self, invitation: str) -> None:
        """Creates the group. It may go on connecting until its first exchange ends."""
        raise NotImplementedError

    def seal(self) -> None:
        """Closes what a connected group doesn't need."""

    def abort(self) -> None:
        """Ends the calls that wait for peers, if the library can. Any thread may call it."""
        if self.group is not None:
            self.group.abort()

    def release(self) -> None:
        """Frees the group's threads and memory, after its last call has returned."""
        self.abort()
        self.group = None
        self._store = None


class Gloo(Library):
    """The library for CPUs. Its ranks meet at a port, which is as open as gloo's own."""

    def invite(self) -> str:
        # With a socket of its own, the store would listen on all addresses.
        host = self._membership["hosts"][0]
        listener = socket.create_server((host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
        port = listener.getsockname()[1]
        self._store = distributed.TCPStore(
            host, port, is_master=True, timeout=self._timeout, master_listen_fd=listener.detach()
        )
        return str(port)

    def join(self, invitation: str) -> None:
        hosts = self._membership["hosts"]
        if self._store is None:
            self._store = distributed.TCPStore(hosts[0], int(invitation), timeout=self._timeout)
        gloo = distributed.ProcessGroupGloo
        options = gloo._Options()  # type: ignore[attr-defined]  # the stubs call it Options
        options._timeout = self._timeout
        options._devices = [gloo.create_device(hostname=hosts[self._rank])]
        self.group = gloo(self._store, self._rank, self._size, options)


class Nccl(Library):
    """The library for GPUs. Its invitation is the group's secret id, so each rank's store stays in its process."""

    _unanswered_id: bytes | None = None

    @property
    def _local_ranks(self) -> int:
        hosts = self._membership["hosts"]
        return hosts.count(hosts[self._rank])

    def check_machine(self) -> None:
        nccl_faults.check_shared_memory(self._local_ranks)

    def explain(self, error: Exception) -> str:
        if isinstance(error, nccl_faults.SharedMemoryError):
            return str(error)
        return nccl_faults.complete(super().explain(error), self._local_ranks)

    def invite(self) -> str:
        store = distributed.HashStore()
        store.set_timeout(self._timeout)
        self._start_group(store)
        self._unanswered_id = store.get(_ID_KEY)
        return self._unanswered_id.hex()

    def join(self, invitation: str) -> None:
        if self.group is None:
            store = distributed.HashStore()
            store.set(_ID_KEY, bytes.fromhex(invitation))  # type: ignore[arg-type]  # it takes bytes too
            self._start_group(store)

    def seal(self) -> None:
        """Connects NCCL's Unix socket to itself, after which Linux refuses all other senders."""
        self._unanswered_id = None
        for file in _find_unix_sockets(b"tmp/nccl-socket-"):
            # An earlier group may have sealed its socket already.
            with contextlib.suppress(FileNotFoundError), socket.socket(fileno=os.dup(file)) as one:
                name = one.getsockname()
                one.connect(name)
                if isinstance(name, str):
                    os.unlink(name)  # a killed child would leave the file behind

    def release(self) -> None:
        if self._unanswered_id is not None:
            _end_root(self._unanswered_id)
        super().release()

    def _start_group(self, store: "distributed.Store") -> None:
        os.environ.update(_NCCL_VARIABLES)
        for name, value in _NCCL_DEFAULTS.items():
            os.environ.setdefault(name, value)
        os.environ.pop("NCCL_COMM_ID", None)  # it makes the id a constant
        if not self._membership["may_leave_machine"]:
            os.environ.update(NCCL_SOCKET_IFNAME="=lo", NCCL_NET="Socket")

        # While PyTorch waits for a connection, it holds a lock that an abort needs. Only this limit ends that wait.
        os.environ["TORCH_NCCL_NONBLOCKING_TIMEOUT"] = str(math.ceil(self._membership["seconds"]))
        options = distributed.ProcessGroupNCCL.Options()
        options._timeout = self._timeout
        options.config.blocking = 0
        options.config.max_ctas = _CHANNELS
        self.group = distributed.ProcessGroupNCCL(store, self._rank, self._size, options)
        self.group.eager_connect_single_device(torch.device("cuda", torch.cuda.current_device()))


def _find_unix_sockets(name: bytes) -> list[int]:
    """Returns the files of this process that are Unix sockets whose path or abstract name starts so."""
    table = pathlib.Path("/proc/net/unix").read_bytes()
    links = {b"socket:[%b]" % inode for inode in re.findall(rb" (\d+) [@/]" + name, table)}
    files = []
    for entry in os.scandir(b"/proc/self/fd"):
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(entry) in links:
                files.append(int(entry.name))
    return files


def _end_root(group_id: bytes) -> None:
    """Ends the thread in which NCCL's rank 0 waits for all ranks. It ignores an abort, but not a rank that hangs up.

    An id starts with eight secret bytes, and the sockaddr of that thread.
    """
    secret, family, port, ipv4, ipv6 = struct.unpack_from("8sH2s4s16s", group_id)
    with contextlib.suppress(OSError, ValueError):  # the thread has ended, or the id has another form
        host = socket.inet_ntop(family, ipv4 if family == socket.AF_INET else ipv6)
        with socket.create_connection((host, int.from_bytes(port, "big")), _HANG_UP_SECONDS) as root:
            root.sendall(secret + struct.pack("i", _BOOTSTRAP_SOCKET))
