"""The fork server: a process that has imported PyTorch, and never runs a user's code. Each child starts as its copy.

Each child has a connection of its own, which carries these packets:

    client   the client's token
    we       our token, because anybody on the machine can use or imitate an abstract socket
    client   the child's further variables as JSON, with three files: its input, its output, and its socket
    we       the child's process id
    we       its exit code, when it has ended. If the client stops sending before that, we kill the child

A command leaves the child of its check here for its first trial. For that, a client's second packet is one of these:

    keep DEVICE   with all files that the child's owner has. The child ends when nobody has them any more
    find DEVICE   we answer yes if we keep a child on that device, and otherwise no
    take DEVICE   like find, but a yes carries the files

After the device, `take` names its trial. If `keep` has named one too, only that trial gets the child.
"""

import contextlib
import dataclasses
import hmac
import json
import os
import selectors
import signal
import socket
import sys
import time

from divco._child.process import scratch, shared_memory

_IDLE_SECONDS = 300
_KEPT_SECONDS = 120
_MOST_FILES = 16
_MOST_STRANGERS = 256
_PACKET_BYTES = 4096
_SIGNALLED = 128


@dataclasses.dataclass
class _Client:
    connection: socket.socket
    has_token: bool = False
    child: int | None = None
    has_left: bool = False


@dataclasses.dataclass
class _KeptChild:
    device: bytes
    files: list[int]
    deadline: float


class ForkServer:
    """Listens at once, so that clients can wait in line while this process imports."""

    def __init__(self, address: str, client_token: str, own_token: str):
        self._client_token = client_token.encode()
        self._own_token = own_token.encode()
        self._clients: list[_Client] = []
        self._kept: _KeptChild | None = None
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._listener.bind(f"\0{address}")
        self._listener.listen(_MOST_STRANGERS)
        self._signals, self._signal_writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)

    def serve(self) -> int:
        """Forks a child for each client. Returns only in a child, with its socket. Exits after some idle minutes."""
        shared_memory.delete_abandoned_buffers()  # an earlier fork server may have been killed with its children
        signal.set_wakeup_fd(self._signal_writer, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        while True:
            ready = self._wait()
            if self._kept and time.monotonic() >= self._kept.deadline:
                self._close_kept()
            for client in [one for one in self._clients if one.connection in ready]:
                if (channel := self._answer(client)) is not None:
                    return channel
            if self._signals in ready:
                os.read(self._signals, _PACKET_BYTES)
                self._report_exits()
            if self._listener in ready:
                self._accept()

    def _wait(self) -> list[object]:
        connections = [client.connection for client in self._clients if not client.has_left]
        with selectors.PollSelector() as selector:
            selector.register(self._signals, selectors.EVENT_READ)
            for connection in (self._listener, *connections):
                selector.register(connection, selectors.EVENT_READ)
            ready = selector.select(self._kept.deadline - time.monotonic() if self._kept else _IDLE_SECONDS)
        if not ready and not any(client.has_token for client in self._clients):
            sys.exit()
        return [key.fileobj for key, _ in ready]

    def _accept(self) -> None:
        strangers = [client for client in self._clients if not client.has_token]
        if len(strangers) >= _MOST_STRANGERS:
            self._remove(strangers[0])
        connection, _ = self._listener.accept()
        self._clients.append(_Client(connection))

    def _answer(self, client: _Client) -> int | None:
        """Handles a client's next packet. Returns the socket of a new child in that child, and otherwise None."""
        try:
            if client.child is not None:
                client.has_left = True
                _kill(client.child)
            elif client.has_token:
                return self._serve_request(client)
            else:
                self._greet(client)
        except ConnectionError:
            self._remove(client)
        return None

    def _greet(self, client: _Client) -> None:
        if not hmac.compare_digest(client.connection.recv(_PACKET_BYTES), self._client_token):
            raise ConnectionRefusedError
        client.has_token = True
        client.connection.send(self._own_token)

    def _serve_request(self, client: _Client) -> int | None:
        request, files, _, _ = socket.recv_fds(client.connection, _PACKET_BYTES, _MOST_FILES)
        verb, _, device = request.partition(b" ")
        if verb == b"keep":
            self._close_kept()
            self._kept = _KeptChild(device, files, time.monotonic() + _KEPT_SECONDS)
        elif files:
            return self._fork(client, request, files)

        if self._kept is None or not device.startswith(self._kept.device):
            client.connection.send(b"no")
        elif verb == b"take":
            socket.send_fds(client.connection, [b"yes"], self._kept.files)
            self._close_kept()
        else:
            client.connection.send(b"yes")
        self._remove(client)
        return None

    def _close_kept(self) -> None:
        for file in self._kept.files if self._kept else []:
            os.close(file)
        self._kept = None

    def _fork(self, client: _Client, variables: bytes, files: list[int]) -> int | None:
        client.child = os.fork()
        if client.child == 0:
            return self._enter_child(json.loads(variables), *files)
        for file in files:
            os.close(file)
        _send(client, client.child)
        return None

    def _enter_child(self, variables: dict[str, str], lifeline: int, output: int, channel: int) -> int:
        os.setsid()
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        os.dup2(lifeline, sys.stdin.fileno())
        os.dup2(output, sys.stdout.fileno())
        os.dup2(output, sys.stderr.fileno())
        for file in (lifeline, output, self._signals, self._signal_writer):
            os.close(file)
        for connection in (self._listener, *(client.connection for client in self._clients)):
            connection.close()
        self._close_kept()
        if folder := variables.get("TMPDIR"):
            scratch.enter(folder)
        os.environ.update(variables)
        return channel

    def _report_exits(self) -> None:
        for client in list(self._clients):
            if client.child is None:
                continue

            # Until the child is reaped, no other process can get the id of its group.
            if os.waitid(os.P_PID, client.child, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                _kill(client.child)
                code = os.waitstatus_to_exitcode(os.waitpid(client.child, 0)[1])
                shared_memory.delete_abandoned_buffers()
                _send(client, code if code >= 0 else _SIGNALLED - code)
                self._remove(client)

    def _remove(self, client: _Client) -> None:
        self._clients.remove(client)
        client.connection.close()


def _send(client: _Client, number: int) -> None:
    with contextlib.suppress(ConnectionError):
        client.connection.send(str(number).encode())


def _kill(child: int) -> None:
    """Kills a child and its loaders. A new child may have no group yet."""
    os.kill(child, signal.SIGKILL)
    with contextlib.suppress(ProcessLookupError):
        os.killpg(child, signal.SIGKILL)
