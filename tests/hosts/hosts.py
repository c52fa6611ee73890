"""The warm processes that run calls."""

import collections
import contextlib
import json
import os
import pathlib
import socket
import subprocess
import threading

from calls import MAX_CALL_BYTES, REPOSITORY, Call, Kind

STARTUP_HOOK = REPOSITORY / "tests/DivCo.TestHost/bin/Release/net11.0/linux-x64/DivCo.TestHost.dll"
PYTHON_HOOK = pathlib.Path(__file__).resolve().parent / "python"

MAX_IDLE = 6
"""For each kind. A server's host keeps about half a GiB."""


class Host:
    """A process that has started as the program does, and whose hook waits for calls."""

    def __init__(self, kind: Kind, variables: dict[str, str]):
        self.kind = kind
        self.channel, other_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
        variables = variables | dict(kind.variables)
        if kind.role == "forks":
            variables["PYTHONPATH"] = os.pathsep.join(filter(None, [str(PYTHON_HOOK), variables.get("PYTHONPATH")]))
            variables["ROOM_FOR_VARIABLES"] = " " * 2 * MAX_CALL_BYTES
        else:
            variables["DOTNET_STARTUP_HOOKS"] = str(STARTUP_HOOK)
        with other_end:
            self.process = subprocess.Popen(
                kind.command, stdin=other_end, stdout=subprocess.DEVNULL, env=variables, cwd="/", start_new_session=True
            )

    def begin(self, call: Call, streams: list[int]) -> int | None:
        """Returns the id of the process that runs the call: this one, or its fork. None if the host has ended."""
        request = {"arguments": call.arguments[1:], "folder": call.folder, "variables": call.variables}
        with contextlib.suppress(ConnectionError):
            self.channel.send(json.dumps(request, ensure_ascii=False).encode())
            socket.send_fds(self.channel, [b"0"], streams)
        return self.receive().get("process")

    def receive(self) -> dict:
        """Returns the next message. It's empty if the host has ended."""
        with contextlib.suppress(ConnectionError):
            return json.loads(self.channel.recv(MAX_CALL_BYTES) or "{}")
        return {}

    def end(self) -> None:
        self.process.kill()
        self.process.wait()
        self.channel.close()


class Hosts:
    """The idle hosts. Any thread may call the methods."""

    def __init__(self, variables: dict[str, str]):
        self._variables = variables
        self._idle: dict[Kind, list[Host]] = collections.defaultdict(list)
        self._lock = threading.Lock()

    def take(self, kind: Kind) -> tuple[Host, bool]:
        """Returns the host that was used last, or a new one, and whether it's new."""
        with self._lock:
            if self._idle[kind]:
                return self._idle[kind].pop(), False
        return Host(kind, self._variables), True

    def give_back(self, host: Host) -> None:
        with self._lock:
            idle = self._idle[host.kind]
            idle.append(host)
            if len(idle) > MAX_IDLE:
                idle.pop(0).end()

    def end(self) -> None:
        with self._lock:
            for idle in self._idle.values():
                while idle:
                    idle.pop().end()
