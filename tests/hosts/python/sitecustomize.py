"""Makes a starting fork server a host: it imports PyTorch once, and only its forks go on to run __main__.py."""

import contextlib
import ctypes
import gc
import importlib
import json
import os
import pathlib
import socket
import sys
import tempfile

MAX_PACKET_BYTES = 1 << 18


def import_ahead() -> dict[str, str]:
    """Returns the variables that the imports have set."""
    before = dict(os.environ)
    sys.path.insert(0, str(pathlib.Path(sys.orig_argv[-1]).parents[2]))
    gc.disable()
    importlib.import_module("divco._child.worker")
    importlib.import_module("divco._core.openmp").unregister()
    gc.freeze()
    gc.enable()
    del sys.path[0]
    return dict(os.environ.items() - before.items())


def fork_orphan(channel: socket.socket) -> bool:
    """Returns True in a new process whose parent has ended, so that the pool can wait for it."""
    reader, writer = os.pipe()
    with open(reader) as answer:
        if parent := os.fork():
            os.close(writer)
            os.waitpid(parent, 0)
            channel.send(json.dumps({"process": int(answer.read())}).encode())
            return False
    if orphan := os.fork():
        os.write(writer, str(orphan).encode())
        os._exit(0)
    os.close(writer)
    return True


def replace_variables(variables: dict[str, str]) -> None:
    """Also changes what /proc shows, because tests find their processes by a variable there."""
    os.environ.clear()
    os.environ.update(variables)
    fields = pathlib.Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
    start, end = int(fields[47]), int(fields[48])
    shown = b"".join(name + b"=" + value + b"\0" for name, value in os.environb.items())
    ctypes.memmove(start, shown.ljust(end - start, b"\0"), end - start)


def serve(channel: socket.socket, added: dict[str, str]) -> None:
    """Returns only in a fork, which has the folder, the variables and the streams of a call."""
    while packet := channel.recv(MAX_PACKET_BYTES):
        streams = socket.recv_fds(channel, 1, 3)[1]
        is_fork = fork_orphan(channel)
        for number, stream in enumerate(streams):
            if is_fork:
                os.dup2(stream, number)
            os.close(stream)
        if is_fork:
            call = json.loads(packet)
            with contextlib.suppress(FileNotFoundError):
                os.chdir(call["folder"])
            replace_variables(added | call["variables"])
            tempfile.tempdir = None
            return
    os._exit(0)


sys.path.remove(os.path.dirname(__file__))
with socket.socket(fileno=os.dup(0)) as pool:
    serve(pool, import_ahead())
