"""The temporary folders and the servers behind the fixtures of conftest.py."""

import contextlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time

import pytest
from divco._program import find_program

PATIENCE_SECONDS = 120

MAX_STRETCH = 5
"""A process may print or compute for ever without getting anywhere, so a wait lasts at most so many times as long."""

MARK = "STARTED_BY_TEST_IN"
"""The environment variable by which we find a test's processes, even after their parents have died."""


@contextlib.contextmanager
def enter():
    """Works in a new folder. Afterwards, kills all processes that were started there, and deletes it."""
    with tempfile.TemporaryDirectory(prefix="divco-") as name, pytest.MonkeyPatch.context() as patch:
        folder = pathlib.Path(name).resolve()
        patch.chdir(folder)
        patch.setenv("DIVCO_CACHE", str(folder / "cache"))
        patch.setenv("DIVCO_TRUSTED_CODE", str(folder / "steps"))
        patch.setenv(MARK, name)
        try:
            yield folder
        finally:
            wait_until("the test's processes have ended", lambda: kill_marked(name) == 0)


def kill_marked(value):
    """Kills the processes whose mark has a value. Returns their number, plus those whose mark can't be read yet."""
    count = 0
    for process in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            variables = pathlib.Path(f"/proc/{process}/environ").read_bytes()
            if f"{MARK}={value}\0".encode() in variables:
                os.kill(int(process), signal.SIGKILL)
                count += 1
            elif not variables and was_in_exec(process):
                count += 1
    return count


def was_in_exec(process):
    """Returns True if a process's environment only seemed empty, as it does while the kernel loads a new program."""
    fields = pathlib.Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()
    memory_bytes, code_start, environment_start, environment_end = (int(fields[index]) for index in (20, 23, 47, 48))
    return memory_bytes > 0 and (code_start == 0 or environment_end > environment_start)


@contextlib.contextmanager
def serve(*options):
    """Runs a server in the working folder, and yields its address. pytest shows its log if a test fails."""
    ready = pathlib.Path("ready")
    command = [find_program(), "serve", "--no-restart", "--results=results", f"--ready-file={ready}", "--allow-code"]
    command += [f"--{name}-port=0" for name in ("api", "exchange", "silo", "gateway", "admin")]
    server = subprocess.Popen([*command, *options], env=os.environ | {"DIVCO_PYTHON": sys.executable})
    try:
        wait_until("the server is ready", lambda: ready.exists() or server.poll() is not None)
        assert server.poll() is None, f"the server has ended with exit code {server.returncode}"
        yield json.loads(ready.read_text())["api"]
    finally:
        server.terminate()
        wait_for_exit(server)


@contextlib.contextmanager
def use_credentials():
    """Creates certificates and a token, and gives them to all clients. Yields the options for their server."""
    subprocess.check_call([find_program(), "certs", "--to=certs", "--host=localhost"])
    token = subprocess.check_output([find_program(), "token", "user", "--role=submitter", "--file=tokens"], text=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("DIVCO_CA", os.path.abspath("certs/ca.crt"))
        patch.setenv("DIVCO_TOKEN", token.strip())
        yield "--tls=certs", "--tokens=tokens"


def wait_until(description, condition, measure_progress=None):
    """Polls a condition. The limit counts from the last progress, because a busy machine only makes things slower.

    `measure_progress` returns a value that changes with each progress. By default, that's the test's output.
    """
    measure_progress = measure_progress or measure_output
    started = last_progress = time.monotonic()
    progress = measure_progress()
    while not condition():
        now = time.monotonic()
        if (newest := measure_progress()) != progress:
            progress, last_progress = newest, now
        if now - last_progress > PATIENCE_SECONDS or now - started > MAX_STRETCH * PATIENCE_SECONDS:
            raise TimeoutError(f"waited {now - started:.0f} s until {description}")
        time.sleep(0.05)


def measure_output():
    """Returns the bytes that the test and its processes have printed. pytest captures both streams in files."""
    return os.fstat(1).st_size + os.fstat(2).st_size


def find_host(process):
    """Returns the id of the process that runs a process's call: a host of tests/hosts/run, or else the same one."""
    with contextlib.suppress(KeyError, OSError):
        return int(os.readlink(f"{os.environ['TEST_HOSTS']}/{process}"))
    return process


def wait_for_exit(process):
    """Waits until a process has ended. A command may work in silence, so each processor second counts as progress."""

    def measure_progress():
        with contextlib.suppress(OSError):  # A host may end at any moment.
            fields = pathlib.Path(f"/proc/{find_host(process.pid)}/stat").read_bytes().rpartition(b")")[2].split()
            own_and_childrens_ticks = sum(map(int, fields[11:15]))
            return measure_output(), own_and_childrens_ticks // os.sysconf("SC_CLK_TCK")

    if process.poll() is None:
        wait_until(f"{process.args[0]} has ended", lambda: process.poll() is not None, measure_progress)


def check_output(command, **options):
    """Returns what a command prints, like subprocess.check_output, with the limit of `wait_for_exit`."""
    with tempfile.TemporaryFile() as output:
        process = subprocess.Popen(command, stdout=output, **options)
        wait_for_exit(process)
        assert process.returncode == 0, f"{command} has ended with exit code {process.returncode}"
        output.seek(0)
        return output.read()
