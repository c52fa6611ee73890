"""Makes a starting fork server a host: it imports PyTorch once, and only its forks go on to run __main__.py."""

import contextlib
import ctypes
import gc
import importlib
import json
import os
import pathlib
import signal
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


def fork_watched(report: int) -> bool:
    """Returns True in a new process. Its parent is another fork, which only reports its id and its end."""
    if os.fork():
        return False
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    if process := os.fork():
        os.closerange(0, report)  # The call's streams must close when it ends.
        with contextlib.suppress(OSError):
            os.write(report, json.dumps({"process": process}).encode())
            os.write(report, json.dumps({"code": os.waitstatus_to_exitcode(os.waitpid(process, 0)[1])}).encode())
        os._exit(0)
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
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while packet := channel.recv(MAX_PACKET_BYTES):
        *streams, report = socket.recv_fds(channel, 1, 4)[1]
        is_fork = fork_watched(report)
        os.close(report)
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

# Otherwise this module would stay imported, and count as a user's code. Python ignores this error.
raise ImportError(name=__name__)
