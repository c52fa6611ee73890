"""Runs NVIDIA's NCCL on null GPUs, with a private /dev/shm: the memory that it takes, and its common faults."""

import json
import os
import pathlib
import signal
import subprocess
import sys

import pytest
from assertions import assert_mentions
from divco._program import find_program
from workspace import PATIENCE_SECONDS

pytestmark = [pytest.mark.long, pytest.mark.null_gpu]

HERE = pathlib.Path(__file__).parent
MIB = 1 << 20
DOCKER_MIB = 64
NO_PEERS = {"NULLGPU_PEERS": "0", "NULLGPU_SM": "89"}


@pytest.fixture(autouse=True)
def may_mount():
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs the right to mount a private /dev/shm")


def call(command, shared_mib, variables):
    """Runs a command with a new /dev/shm. Afterwards, left.txt lists the files there."""
    script = f'mount -t tmpfs -o size={shared_mib}m none /dev/shm && trap "ls -A /dev/shm >left.txt" EXIT && "$@"'
    environment = {name: value for name, value in os.environ.items() if not name.startswith("NCCL_")}
    result = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script, "sh", *command],
        env=environment | {"DIVCO_PYTHON": sys.executable} | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=2 * PATIENCE_SECONDS,
        check=False,
    )
    print(result.stdout)
    return result


def connect(gpus, variables, shared_mib=1024):
    call([sys.executable, HERE / "nccl_ranks.py", ",".join(map(str, gpus))], shared_mib, variables).check_returncode()
    report = json.loads(pathlib.Path("report.json").read_text())
    print(report)
    return report


class TestGroups:
    def test_eight_gpus_without_peer_access_fit_into_1_GiB_of_shared_memory(self):
        report = connect(range(8), NO_PEERS, shared_mib=1024)
        assert [(task["fault"], task.get("is_right")) for task in report["tasks"]] == [(None, True)] * 8

    @pytest.mark.parametrize(
        ("gpus", "variables", "most_mib"),
        [
            (2, {}, 145),
            (8, {}, 481),
            (8, {"NCCL_MAX_CTAS": "2"}, 121),
            (2, {"NCCL_MIN_NCHANNELS": "16"}, 289),
            (2, {"NCCL_BUFFSIZE": str(8 * MIB)}, 289),
        ],
    )
    def test_gpus_with_nvlink_need_buffers_for_each_channel_and_peer(self, gpus, variables, most_mib):
        report = connect(range(gpus), variables)
        assert all(task["is_right"] for task in report["tasks"])
        assert 0.85 * most_mib < max(task["gpu_bytes"] for task in report["tasks"]) / MIB <= most_mib

    @pytest.mark.parametrize(
        ("gpus", "variables", "words"),
        [
            pytest.param([0, 1], {"NULLGPU_MIB": "120"}, ["Failed to CUDA", "NCCL_MAX_CTAS"], id="full GPU"),
            pytest.param([0, 1], {"NULLGPU_FAIL": "open_peer:217"}, ["peer access", "NCCL_P2P_DISABLE"], id="no IPC"),
            pytest.param([0, 1], NO_PEERS | {"NCCL_SHM_DISABLE": "1"}, ["No transport", "NCCL_SHM"], id="no transport"),
            pytest.param([0, 1], {"NCCL_SOCKET_IFNAME": "=eth9"}, ["interface", "NCCL_SOCKET_IFNAME"], id="no network"),
            pytest.param([0, 0], {}, ["same GPU", "a GPU of its own"], id="one GPU"),
        ],
    )
    def test_a_fault_has_the_reason_of_nccl_and_a_fix(self, gpus, variables, words):
        assert_mentions(connect(gpus, variables)["tasks"][0]["fault"], *words)

    @pytest.mark.parametrize(
        "variables",
        [{"NULLGPU_MIB": "120", "NCCL_MAX_CTAS": "2"}, {"NULLGPU_FAIL": "open_peer:217", "NCCL_P2P_DISABLE": "1"}],
        ids=["full GPU", "no IPC"],
    )
    def test_the_fix_helps(self, variables):
        assert [task.get("is_right") for task in connect([0, 1], variables)["tasks"]] == [True, True]


@pytest.mark.parametrize("shared_mib", [DOCKER_MIB, 1024])
def test_the_report_on_a_machine_names_a_small_shared_memory(shared_mib):
    result = call([find_program(), "devices", "--here"], shared_mib, {"NULLGPU_COUNT": "2"})
    assert result.returncode == 0
    assert ("--shm-size 1g" in result.stdout) == (shared_mib == DOCKER_MIB)


def train(shared_mib, victim="nobody"):
    """Trains on two GPUs without peer access. Returns the command's result, and the number of the route's proofs."""
    trial = {
        "module": f"{HERE}/nccl_steps.py:main",
        "arguments": {"victim": victim},
        "steps": 3,
        "batch_size": 4,
        "shards": {"data": 2},
    }
    spec = {"resources": {"workers": 2, "dataloader_workers": 1}, "trial": trial}
    sweep = {"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": "small"}, "spec": spec}
    result = call([find_program(), "run", json.dumps(sweep), "--devices=cuda:0,1"], shared_mib, NO_PEERS)
    assert pathlib.Path("left.txt").read_text() == ""
    log = "".join(file.read_text() for file in pathlib.Path("results").rglob("*.log"))
    return result, log.count("proved the direct route")


class TestRunsLeaveNoFiles:
    def test_on_the_direct_route(self):
        result, proofs = train(shared_mib=1024)
        assert (result.returncode, proofs > 0) == (0, True)
        assert "gRPC" not in result.stdout

    def test_in_docker_which_gets_its_fix_before_nccl_starts(self):
        result, proofs = train(DOCKER_MIB)
        assert (result.returncode, proofs) == (0, 0)
        assert_mentions(result.stdout, "gRPC", "its start", "/dev/shm has 64 MiB", "--shm-size 1g", "sizeLimit: 1Gi")

    def test_if_nccl_fills_the_shared_memory(self):
        result, proofs = train(shared_mib=80)
        assert (result.returncode, proofs) == (0, 0)
        assert_mentions(result.stdout, "gRPC", "No space left", "/dev/shm has 80 MiB", "--shm-size 1g")

    def test_if_a_child_is_killed_while_nccl_connects(self):
        result, _ = train(shared_mib=1024, victim="child")
        assert result.returncode == 0
        assert_mentions(result.stdout, "gRPC", "killed")

    def test_if_the_command_is_killed(self):
        result, _ = train(shared_mib=1024, victim="command")
        assert result.returncode == 128 + signal.SIGKILL
