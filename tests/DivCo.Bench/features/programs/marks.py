"""Lets the benchmark read the clocks of all processes at a certain line of a program."""

import contextlib
import os
import socket
from collections.abc import Iterator

ADDRESS = "BENCHMARK_MARKS"


def mark(name: str) -> None:
    """Waits until the benchmark has read the clocks. On a server that runs by itself, it does nothing."""
    if ADDRESS not in os.environ:
        return
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(f"\0{os.environ[ADDRESS]}")
        connection.sendall(name.encode())
        connection.recv(1)


@contextlib.contextmanager
def timing(block: str) -> Iterator[None]:
    mark(f"begin {block}")
    yield
    mark(f"end {block}")
