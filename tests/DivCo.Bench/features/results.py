"""The rows for reading results, from their folder and from a server."""

import contextlib
import os
import pathlib
import socket
import subprocess
import sys
import time
from collections.abc import Iterator

from clocks import run, run_python
from loops import run_command, run_ours
from rows import Row

_CLIENT = pathlib.Path(__file__).resolve().parent / "client.cs"
_SIZES = {"tiny": "7,000 weights", "wide": "50 million weights"}
_START_SECONDS = 120


def time_local_results() -> Iterator[Row]:
    for kind, size in _SIZES.items():
        run_ours(steps=1, arguments={"kind": kind}, id=kind)
        calls = run_python("reading.py", kind)
        yield Row(f"`state_dict()`, {size}", "Python", calls.of("state_dict"), "`torch.load`", calls.of("torch.load"))
        yield Row(f"`best.load()`, {size}", "Python", calls.of("load"), "build and load", calls.of("build"))
    table = calls.of("read_csv")
    yield Row("`trials()`", "Python", calls.of("trials"), "`read_csv`", table)
    yield Row("`get`", "command", run_command("get", "tiny").seconds, "`read_csv`", table)


def time_server() -> Iterator[Row]:
    """Our times include the server's."""
    build = ["dotnet", "build", _CLIENT, "-c", "Release", "-p:RunAnalyzers=false", "-v", "quiet", "-o", "client"]
    subprocess.run(build, check=True, stdout=sys.stderr)
    script = run_python("denoiser_script.py").seconds
    with _serve() as server:
        for kind, size in _SIZES.items():
            run_ours(steps=1, arguments={"kind": kind}, id=kind, server=server, devices=None)
            command = run_python("-m", "divco", "download", f"{kind}/0", "--to", f"{kind}-1", "--server", server)
            client = run("client/client", server, "download", f"{kind}/0", f"{kind}-2")
            copying = run("cp", "-r", "--reflink=never", f"{kind}-2", f"{kind}-3").seconds
            yield Row(f"download a trial, {size}", "command", command.seconds, "`cp`", copying)
            yield Row(f"download a trial, {size}", "C#", client.seconds, "`cp`", copying)

        feature = "two trials of 320 tiny steps on a server"
        submitting = run_python("-m", "divco", "submit", "denoiser.yaml", "--id=first", "--server", server)
        watching = run_python("-m", "divco", "watch", "first", "--server", server)
        yield Row(feature, "command", submitting.seconds + watching.seconds, "script", script)
        yield Row(feature, "C#", run("client/client", server, "repeat", "first", "second").seconds, "script", script)


@contextlib.contextmanager
def _serve() -> Iterator[str]:
    """Starts a server on the loopback address, and returns its URL."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    options = ["--results=served", "--devices=cpu:2", "--allow-code", f"--api-port={port}", "--ready-file=ready"]
    options += [f"--{name}-port=0" for name in ("exchange", "silo", "gateway", "admin")]
    with open("server.log", "w") as log:
        server = subprocess.Popen([sys.executable, "-m", "divco", "serve", *options], stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + _START_SECONDS
        while not os.path.exists("ready"):
            if server.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"the server didn't start:\n{pathlib.Path('server.log').read_text()}")
            time.sleep(0.1)
        yield f"http://127.0.0.1:{port}"
    finally:
        server.terminate()
        server.wait()
