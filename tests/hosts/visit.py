"""Serves one guest: a process that has offered its call."""

import contextlib
import fcntl
import json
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


def receive(reports: socket.socket) -> dict:
    """Returns a host's next report. It's empty if the host has ended."""
    with contextlib.suppress(ConnectionError):
        return json.loads(reports.recv(4096) or "{}")
    return {}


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
            host, reports, process = self._begin(hosts, kind, call, files)
            streams.close()
            is_fork = process != host.process.pid
            if is_fork:
                hosts.give_back(host)
            with reports, self._tie(lifeline, process):
                self._pass_signals(process, until=reports.fileno())
                result = receive(reports)
                status = result["code"] if is_fork else self._settle(host, result)
            if not is_fork and host.process.returncode is None:
                hosts.give_back(host)
            self._tell(struct.pack("i", status))

    def _wait_for_killed_hosts(self) -> None:
        """A test that has seen a guest end expects that its ports and locks are free."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        for link in self._folder.glob("[0-9]*"):
            while link.is_symlink() and not is_running(link.name) and time.monotonic() < deadline:
                time.sleep(0.005)

    def _begin(self, hosts: Hosts, kind: Kind, call: Call, files: list[int]) -> tuple[Host, socket.socket, int]:
        """Returns a host that has begun the call, its reports, and the id of the process that runs the call."""
        while True:
            host, is_new = hosts.take(kind)
            reports = host.begin(call, files)
            if process := receive(reports).get("process"):
                self._note(f"{'new' if is_new else 'warm'} host: {kind.role}", is_new)
                return host, reports, process
            reports.close()
            host.end()  # A signal for its last call may have come late.
            if is_new:
                raise RuntimeError(f"{kind.command} has ended with {host.process.returncode} before its first call")

    def _settle(self, host: Host, result: dict) -> int:
        """Ends a host that can't take another call. Returns the exit code, or the negative number of a signal."""
        if not result:
            self._note(f"lost host: {host.kind.role}", False)
            host.process.wait()
        elif result["leftover"]:
            self._note(f"ended host: {result['leftover']}", False)
        else:
            return result["code"]
        host.end()
        return result.get("code", host.process.returncode)

    def _pass_signals(self, process: int, until: int) -> None:
        with selectors.PollSelector() as selector:
            selector.register(until, selectors.EVENT_READ)
            selector.register(self._guest, selectors.EVENT_READ)
            while until not in [key.fd for key, _ in selector.select()]:
                number = self._listen()
                with contextlib.suppress(ProcessLookupError):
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
