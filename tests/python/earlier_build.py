"""A cluster that an earlier build has left with unfinished trials. tests/earlier-build/add runs this file."""

import contextlib
import hashlib
import importlib.metadata
import json
import os
import pathlib
import platform
import shutil
import socket
import subprocess
import sys
import tarfile
import time
from unittest import mock

import torch
import workspace
from divco._program import find_program

FOLDER = pathlib.Path(__file__).resolve().parents[1] / "earlier-build"
CHECKSUMS = FOLDER / "SHA256SUMS"

INTERRUPTED_AT = 7
COMMON = {"steps": 10, "batch_size": 6, "checkpoint": {"every": 4}}
TRIALS = {
    "built-in": {
        "dataset": {"name": "modes"},
        "model": {"width": 1, "latent_dim": 2, "feature_dim": 2},
        "negatives": 2,
        "shards": {"data": 3},
    },
    "loop": {"module": "train.py:main", "shards": {"data": 1}},
    "shards": {"module": "train.py:main", "shards": {"data": 2}},
}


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
def serve(redis, devices, **variables):
    """Runs a server, to which all commands go."""
    pathlib.Path("ready").unlink(missing_ok=True)
    with (
        mock.patch.dict(os.environ, variables, DIVCO_PYTHON=sys.executable),
        workspace.serve(f"--redis={redis}", f"--devices={devices}", "--name=lab") as address,
    ):
        os.environ["DIVCO_SERVER"] = address
        yield


def call(*words):
    return workspace.check_output([find_program(), *words])


def wait_for_trial(sweep, accepts_decision=False):
    """Returns a sweep's only trial once the sweep has ended, or the trial needs a decision."""
    status = {}

    def is_settled():
        time.sleep(1)  # each command takes processor time from the server
        status.update(json.loads(call("get", sweep, "--output=json"))["status"])
        needs_decision = any(trial.get("needs_decision") for trial in status.get("trials", []))
        has_ended = status["state"] in ("STATE_SUCCEEDED", "STATE_STOPPED", "STATE_FAILED")
        return has_ended or (accepts_decision and needs_decision)

    workspace.wait_until(f"{sweep} has ended", is_settled)
    return status["trials"][0]


def identify_libraries():
    """Returns a digest of Python and the loop's libraries. It also separates two builds of one version of PyTorch."""
    lines = [line for line in torch.__config__.show().splitlines() if "CPU capability" not in line]
    versions = [importlib.metadata.version(name) for name in ("cloudpickle", "numpy", "safetensors", "torch")]
    return hashlib.sha256(repr([sys.version, versions, platform.libc_ver(), lines]).encode()).hexdigest()


def submit_all(suffix):
    """Trains all sweeps until they end. Returns their trials."""
    for name, trial in TRIALS.items():
        sweep = {"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": name}}
        pathlib.Path("sweep.yaml").write_text(json.dumps(sweep | {"spec": {"trial": COMMON | trial}}))
        call("submit", "sweep.yaml", f"--id={name}{suffix}")
    return {name: wait_for_trial(name + suffix) for name in TRIALS}


def add_archive():
    os.environ["DIVCO_CPU_INSTRUCTIONS"] = "avx2"  # as in the tests
    os.environ.pop("PYTHONPATH", None)  # the bundles would keep this path
    with workspace.enter():
        shutil.copy(FOLDER / "train.py", ".")
        with run_redis() as redis:
            with serve(redis, "cpu:1"):
                whole = submit_all("-whole")
                assert all(trial["state"] == "STATE_SUCCEEDED" for trial in whole.values()), whole
                call("delete", "--yes", *(f"{name}-whole" for name in TRIALS))
            with serve(redis, "cpu:1", DIVCO_SERVER_STOP_AFTER_STEP=str(INTERRUPTED_AT)):
                stopped = submit_all("")
                assert all(trial["step"] == INTERRUPTED_AT for trial in stopped.values()), stopped

            # Without devices, the records say that the sweeps are running, but nothing trains.
            with serve(redis, "cpu:0"):
                for name in TRIALS:
                    call("resume", name)

        hashes = {name: trial["checkpoint"]["weights_sha256"] for name, trial in whole.items()}
        pathlib.Path("expected.json").write_text(json.dumps({"weights": hashes, "libraries": identify_libraries()}))
        path = FOLDER / f"{len(list_archives()) + 1:03}.tar.xz"
        with tarfile.open(path, "x:xz") as archive:
            for name in ("results", "steps", "dump.rdb", "expected.json"):
                archive.add(name, filter=_forget_owner)
    with CHECKSUMS.open("a") as checksums:
        print(f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}", file=checksums)
    print(f"wrote {path}: {path.stat().st_size // 1000} kB")


def _forget_owner(entry):
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    return entry


if __name__ == "__main__":
    add_archive()
