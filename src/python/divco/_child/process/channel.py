"""The socket to the server. A request is an `Envelope` in a line of JSON, and may carry open files."""

import json
import os
import socket
from collections.abc import Callable
from typing import Any

from divco._child.process import user_warnings
from divco._core import messages
from divco._core.errors import AloneError, MissingError, RaisedError, RowError, StepError

_MOST_FILES = 8
_PIECE = 1 << 16
_EMPTY: messages.Reply = {"result": None, "error": None, "collective": None, "warnings": [], "is_progress": False}


def adopt(number: int) -> socket.socket:
    """Returns the socket that the server has passed to this child."""
    connection = socket.socket(fileno=number)
    connection.set_inheritable(False)

    # If a loader kept the socket open, the server wouldn't notice that the child has died.
    os.register_at_fork(after_in_child=connection.close)
    return connection


def call(child: messages.Child, name: messages.Name, fields: dict[str, Any], files: dict[str, int]) -> object:
    """Calls the method of a message on the role that has it."""
    method = messages.HANDLERS[name](child)
    return method(**fields | files)


def serve(
    connection: socket.socket,
    child: messages.Child,
    explain: Callable[[BaseException], StepError],
) -> None:
    """Answers each request, until the server closes the socket."""
    while received := _receive(connection):
        request, files = received
        try:
            result = call(child, request["name"], request["fields"], dict(zip(request["files"], files)))
            answer: messages.Reply = {**_EMPTY, "result": result, "warnings": user_warnings.take()}
        except BaseException as error:  # a step may call sys.exit
            answer = _describe(explain(error))
        finally:
            for file in files:
                os.close(file)
        _send(connection, answer)


def announce(connection: socket.socket, collective: messages.CollectiveCall) -> None:
    """Interrupts the answer to a request, until the server has run a collective."""
    _send_and_wait(connection, {**_EMPTY, "collective": collective})


def report_progress(connection: socket.socket) -> None:
    """Interrupts the answer to a request, so that the server doesn't take it for a hang."""
    _send_and_wait(connection, {**_EMPTY, "is_progress": True})


def refuse(connection: socket.socket, reason: str) -> None:
    """Answers each request with an error."""
    while _receive(connection):
        _send(connection, _describe(MissingError(reason)))


def _describe(error: StepError) -> messages.Reply:
    return {
        **_EMPTY,
        "error": {
            "kind": error.kind,
            "message": str(error),
            "is_missing": isinstance(error, MissingError),
            "is_temporary": isinstance(error, RaisedError) and error.is_temporary,
            "is_bad_row": isinstance(error, RowError),
            "needs_shards": isinstance(error, AloneError),
        },
        "warnings": user_warnings.take(),
    }


def _receive(connection: socket.socket) -> tuple[messages.Envelope, list[int]] | None:
    line = bytearray()
    files: list[int] = []
    while not line.endswith(b"\n"):
        piece, received, _, _ = socket.recv_fds(connection, _PIECE, _MOST_FILES)
        if not piece:
            return None
        line += piece
        files += received
    return json.loads(line), files


def _send_and_wait(connection: socket.socket, answer: messages.Reply) -> None:
    _send(connection, answer)
    if not connection.recv(1):
        raise SystemExit("the server has ended")


def _send(connection: socket.socket, answer: messages.Reply) -> None:
    try:
        text = json.dumps(answer, allow_nan=False)
    except ValueError:  # JSON has no NaN and no infinity, so the server reads them from texts
        text = json.dumps(json.loads(json.dumps(answer), parse_constant=str))
    connection.sendall(f"{text}\n".encode())
