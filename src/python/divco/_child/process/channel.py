"""The socket to the server. A request is a line of JSON, [method, arguments], and may carry open files."""

import json
import os
import socket
from typing import Any

from divco._core.errors import MissingError, RowError, StepError

_MOST_FILES = 8
_PIECE = 1 << 16


def adopt(number: int) -> socket.socket:
    """Returns the socket that the server has passed to this child."""
    connection = socket.socket(fileno=number)
    connection.set_inheritable(False)

    # If a loader kept the socket open, the server wouldn't notice that the child has died.
    os.register_at_fork(after_in_child=connection.close)
    return connection


def serve(connection: socket.socket, worker: Any) -> None:
    """Calls the worker's method for each request, until the server closes the socket."""
    while request := _receive(connection):
        (kind, fields), files = request
        method = getattr(worker, kind)
        try:
            answer = {"result": method(*files, **fields)}
        except BaseException as error:  # a step may call sys.exit
            answer = _describe(worker.explain(error))
        finally:
            for file in files:
                os.close(file)
        _send(connection, answer)


def refuse(connection: socket.socket, reason: str) -> None:
    """Answers each request with an error."""
    while _receive(connection):
        _send(connection, _describe(MissingError(reason)))


def _describe(error: StepError) -> dict[str, Any]:
    causes = {"is_missing": isinstance(error, MissingError), "is_bad_row": isinstance(error, RowError)}
    return {"error": {"kind": error.kind, "message": str(error), **causes}}


def _receive(connection: socket.socket) -> tuple[list[Any], list[int]] | None:
    line = bytearray()
    files: list[int] = []
    while not line.endswith(b"\n"):
        piece, received, _, _ = socket.recv_fds(connection, _PIECE, _MOST_FILES)
        if not piece:
            return None
        line += piece
        files += received
    return json.loads(line), files


def _send(connection: socket.socket, answer: dict[str, Any]) -> None:
    try:
        text = json.dumps(answer, allow_nan=False)
    except ValueError:  # JSON has no NaN and no infinity, so the server reads them from texts
        text = json.dumps(json.loads(json.dumps(answer), parse_constant=str))
    connection.sendall(f"{text}\n".encode())
