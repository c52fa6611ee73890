"""Serves one guest: a process that has offered its call."""

import contextlib
import fcntl
import os
import pathlib
import selectors
import signal
import socket
import struct
import time
from collections.abc import Callable, Iterator

from calls import Call, Kind, choose_kind, read_call
from hosts import Host, Hosts

PATIENCE_SECONDS = 30


def is_running(process: str) -> bool:
    with contextlib.suppress(OSError):
        return bool(pathlib.Path(f"/proc/{process}/cmdline").read_bytes())
    return False


class Visit:
    """`note` gets what has become of the call, and whether that has started a process."""

    def __init__(self, guest: socket.socket, folder: pathlib.Path, note: Callable[[str, bool], None]):
        self._guest = guest
        self._folder = folder
        self._note = note
        credentials = guest.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
        self._guest_id = struct.unpack("3i", credentials)[0]

    def serve(self, hosts: Hosts, usual: Call) -> None:
        """If the guest gets no answer, it runs its call itself."""
        with self._guest, contextlib.ExitStack() as streams, contextlib.ExitStack() as rest:
            try:
                *files, lifeline = socket.recv_fds(self._guest, 1, 4)[1]
                rest.callback(os.close, lifeline)
                for file in files:
                    streams.callback(os.close, file)
                call = read_call(self._guest_id, files)
            except (OSError, ValueError):
                return  # It has ended, or has no standard streams.

            self._wait_for_killed_hosts()
            kind = choose_kind(call, usual)
            if not isinstance(kind, Kind):
                self._note(f"own process: {kind}", True)
                return

            self._tell(b"y")
            host, process = self._begin(hosts, kind, call, files)
            streams.close()
            if kind.role == "forks":
                hosts.give_back(host)
                with self._tie(lifeline, process):
                    status = self._follow_fork(process)
            else:
                with self._tie(lifeline, process):
                    status = self._follow_call(host)
                if host.process.returncode is None:
                    hosts.give_back(host)
            self._tell(struct.pack("i", status))

    def _wait_for_killed_hosts(self) -> None:
        """A test that has seen a guest end expects that its ports and locks are free."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        for link in self._folder.glob("[0-9]*"):
            while link.is_symlink() and not is_running(link.name) and time.monotonic() < deadline:
                time.sleep(0.005)

    def _begin(self, hosts: Hosts, kind: Kind, call: Call, files: list[int]) -> tuple[Host, int]:
        """Returns a host that has begun the call, and the id of the process that runs it."""
        while True:
            host, is_new = hosts.take(kind)
            if process := host.begin(call, files):
                self._note(f"{'new' if is_new else 'warm'} host: {kind.role}", is_new)
                return host, process
            host.end()  # A signal for its last call may have come late.
            if is_new:
                raise RuntimeError(f"{kind.command} has ended with {host.process.returncode} before its first call")

    def _follow_call(self, host: Host) -> int:
        """Returns the exit code, or the negative number of a signal."""
        self._pass_signals(host.process.pid, until=host.channel.fileno())
        result = host.receive()
        if not result:
            self._note(f"lost host: {host.kind.role}", False)
            host.process.wait()
        elif result["leftover"]:
            self._note(f"ended host: {result['leftover']}", False)
        else:
            return result["code"]
        host.end()
        return result.get("code", host.process.returncode)

    def _follow_fork(self, process: int) -> int:
        """The fork's parent has ended, which has made it a child of the pool."""
        ending = os.pidfd_open(process)
        self._pass_signals(process, until=ending)
        os.close(ending)
        return os.waitstatus_to_exitcode(os.waitpid(process, 0)[1])

    def _pass_signals(self, process: int, until: int) -> None:
        with selectors.PollSelector() as selector:
            selector.register(until, selectors.EVENT_READ)
            selector.register(self._guest, selectors.EVENT_READ)
            while until not in [key.fd for key, _ in selector.select()]:
                number = self._listen()
                os.kill(process, number or signal.SIGKILL)
                if not number:
                    return

    def _listen(self) -> int:
        """Returns the number of a signal that the guest has got, or 0 if it has ended."""
        with contextlib.suppress(ConnectionError):
            return int.from_bytes(self._guest.recv(1), "little")
        return 0

    def _tell(self, message: bytes) -> None:
        with contextlib.suppress(ConnectionError):
            self._guest.send(message)

    @contextlib.contextmanager
    def _tie(self, lifeline: int, process: int) -> Iterator[None]:
        """Makes the kernel kill a process together with the guest, and lets tests find it under the guest's id."""
        link = self._folder / str(self._guest_id)
        link.symlink_to(str(process))
        fcntl.fcntl(lifeline, fcntl.F_SETOWN, process)
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
        try:
            yield
        finally:
            fcntl.fcntl(lifeline, fcntl.F_SETFL, 0)
            link.unlink()
