"""The servers and commands with which add_archive.py writes an archive, and test_earlier_build.py opens it."""

import contextlib
import hashlib
import importlib.metadata
import json
import os
import pathlib
import platform
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from unittest import mock

import torch
import workspace
from divco._program import Json, find_program

FOLDER = pathlib.Path(__file__).resolve().parents[1] / "earlier-build"
CHECKSUMS = FOLDER / "SHA256SUMS"

INTERRUPTED_AT = 7
STEPS = 10
LOCAL = "project/results"

OWN_NETWORKS = ["networks", "flawed-networks"]
LOCAL_KINDS = [*OWN_NETWORKS, "test-folder", "scheduled", "files"]
"""The kinds that train without a cluster, each with a twin. They need no other part of an archive."""


def list_archives():
    """Returns the SHA-256 of each archive that was ever added, by its name."""
    return {name: sha256 for sha256, name in map(str.split, CHECKSUMS.read_text().splitlines())}


@contextlib.contextmanager
def run_redis():
    """Runs Redis on the file dump.rdb, and saves that at the end. Yields its address."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    log = pathlib.Path("redis.log")
    log.write_text("")
    options = f"--bind 127.0.0.1 --port {port} --save 3600 1 --logfile {log}"
    redis = subprocess.Popen(["redis-server", *options.split()])
    try:
        workspace.wait_until("Redis is ready", lambda: "Ready to" in log.read_text() or redis.poll() is not None)
        assert redis.poll() is None, log.read_text()
        yield f"127.0.0.1:{port}"
    finally:
        redis.terminate()
        workspace.wait_for_exit(redis)


@contextlib.contextmanager
def serve(*options: str, **variables: str) -> Iterator[str]:
    """Runs a server, to which all commands go. Yields its address."""
    pathlib.Path("ready").unlink(missing_ok=True)
    with mock.patch.dict(os.environ, variables), workspace.serve("--name=lab", *options) as address:
        os.environ["DIVCO_SERVER"] = address
        yield address


@contextlib.contextmanager
def be_owner() -> Iterator[None]:
    """Takes the keys of the working folder, and gives the sweeps' owner a token until the block ends.

    So no archive publishes a token that could run code on the server of a test.
    """
    tokens = pathlib.Path("tokens")
    others = tokens.read_bytes()
    with mock.patch.dict(os.environ, XDG_DATA_HOME=os.path.abspath("home"), DIVCO_PYTHON=sys.executable):
        os.environ["DIVCO_TOKEN"] = call("token", "lab", "--role=submitter").decode().strip()
        yield
    tokens.write_bytes(others)


def use_own_networks() -> contextlib.AbstractContextManager[object]:
    return mock.patch.dict(os.environ, DIVCO_NETWORKS=os.path.abspath("networks"))


def call(*words):
    return workspace.check_output([find_program(), *words])


def ask(*words: str) -> Json:
    return json.loads(call(*words, "--output=json").splitlines()[-1])


def generate(sweep: str, folder: str, *options: str) -> None:
    call("generate", f"{sweep}/0@{STEPS}", "--split=train", "--count=2", "--seed=0", f"--output-dir={folder}", *options)


def run_script(calls: list[Json]) -> list[Json]:
    """Makes calls of divco.run with project/calls.py. Returns the id or the error of each."""
    pathlib.Path("calls.json").write_text(json.dumps(calls))
    with open("calls.json") as file:
        print(workspace.check_output([sys.executable, "calls.py"], stdin=file, cwd="project").decode())
    return json.loads(pathlib.Path("project/answers.json").read_text())


def wait_for_sweep(sweep: str, accepts_decision: bool = False) -> Json:
    """Returns a sweep's status once it has ended, or one of its trials needs a decision."""
    status = {}

    def is_settled() -> bool:
        if status:
            time.sleep(1)  # each command takes processor time from the server
        status.update(ask("get", sweep)["status"])
        has_ended = status["state"] in ("STATE_SUCCEEDED", "STATE_STOPPED", "STATE_FAILED")
        return has_ended or (accepts_decision and needs_decision(status))

    workspace.wait_until(f"{sweep} has ended", is_settled)
    return status


def needs_decision(status: Json) -> bool:
    return any(trial.get("needs_decision") for trial in status.get("trials", []))


def identify_libraries():
    """Returns a digest of Python and the loop's libraries. It also separates two builds of one version of PyTorch."""
    lines = [line for line in torch.__config__.show().splitlines() if "CPU capability" not in line]
    versions = [importlib.metadata.version(name) for name in ("cloudpickle", "numpy", "safetensors", "torch")]
    return hashlib.sha256(repr([sys.version, versions, platform.libc_ver(), lines]).encode()).hexdigest()
