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
        self._channel, other_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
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

    def begin(self, call: Call, streams: list[int]) -> socket.socket:
        """Returns the socket for two reports: the id of the process that runs the call, and later its result."""
        request = {"arguments": call.arguments[1:], "folder": call.folder, "variables": call.variables}
        reports, other_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with other_end, contextlib.suppress(ConnectionError):
            self._channel.send(json.dumps(request, ensure_ascii=False).encode())
            socket.send_fds(self._channel, [b"0"], [*streams, other_end.fileno()])
        return reports

    def end(self) -> None:
        self.process.kill()
        self.process.wait()
        self._channel.close()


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
