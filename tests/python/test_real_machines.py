"""Runs the program on null GPUs with the quirks of real machines. None may refuse a GPU or change the weights."""

import json
import os
import pathlib
import subprocess
import sys

import pytest
import quirks
import torch
from assertions import assert_mentions
from divco._program import find_program

pytestmark = [pytest.mark.long, pytest.mark.null_gpu]

PATIENCE_SECONDS = 300
BUILT_IN = {"trial": {"dataset": {"name": "modes"}, "model": {"width": 2}, "negatives": 2, "batch_size": 4}}
LOOP = {"trial": {"module": f"{pathlib.Path(__file__).parent}/grey_gan.py:Gan.main", "batch_size": 4}}


def call(*arguments, **variables):
    variables = os.environ | {"NULLGPU_COUNT": "1", "DIVCO_PYTHON": sys.executable} | variables
    command = [find_program(), *arguments]
    return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=PATIENCE_SECONDS)


def train(way, gpus, resources=(), **variables):
    """Returns the hash of a trial with two shards, and the command's messages."""
    trial = way["trial"] | {"shards": {"data": 2}, "steps": 4}
    spec = way | {"method": "random", "trial": trial, "resources": {"workers": gpus, **dict(resources)}}
    sweep = {"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": "tiny"}, "spec": spec}
    pathlib.Path("tiny.yaml").write_text(json.dumps(sweep))
    end = call("run", "tiny.yaml", "--output=json", **variables, NULLGPU_COUNT=str(gpus))
    assert end.returncode == 0, end.stderr
    (result,) = json.loads(end.stdout.splitlines()[-1])["status"]["trials"]
    return result["checkpoint"]["state_sha256"], end.stderr


@pytest.fixture(scope="class")
def usual_hash(request, shared_folder):
    return train(request.cls.way, gpus=1)[0]


class TestReport:
    def test_both_ways_pass_on_a_difficult_gpu(self):
        machine = quirks.install(quirks.MIG, quirks.EXCLUSIVE, quirks.NO_BF16, quirks.ROUNDING_CONVOLUTIONS)
        end = call("devices", "--here", NULLGPU_WORKSPACES="1", NULLGPU_SM="75", **machine)
        assert end.returncode == 0, end.stdout + end.stderr
        assert_mentions(end.stdout, "libtorch 2.10", "train on cuda:0", torch.__version__, "train on cuda:0")

    @pytest.mark.parametrize(
        ("quirk", "words"),
        [(quirks.OLD_DRIVER, ["too old", torch.__version__]), (quirks.UNCAUGHT_ERROR, ["ECC error"])],
        ids=["old driver", "crash"],
    )
    def test_the_reason_why_the_users_pytorch_fails_is_named(self, quirk, words):
        python = pathlib.Path("python").absolute()
        preloaded = quirks.install(quirk)["LD_PRELOAD"]
        python.write_text(f'#!/bin/sh\nLD_PRELOAD={preloaded} exec {sys.executable} "$@"\n')
        python.chmod(0o755)
        end = call("devices", "--here", "--output=json", DIVCO_PYTHON=str(python))
        report = json.loads(end.stdout)
        (gpu,) = report["gpus"]
        assert (end.returncode, gpu["trains_built_in_tasks"], gpu["trains_steps"]) == (1, True, False)
        assert report["python"]["pytorch"] == torch.__version__
        assert_mentions("\n".join(report["blockers"]), "cuda:0", *words)


class TestBuiltInTask:
    way = BUILT_IN

    def test_it_trains_without_pinned_memory_peer_copies_nvml_and_bf16(self, usual_hash):
        machine = quirks.install(quirks.NO_PINNED_MEMORY, quirks.REFUSED_PEER_COPIES, quirks.NO_NVML, quirks.NO_BF16)
        found, messages = train(self.way, 2, PYTORCH_CUDA_ALLOC_CONF="backend:cudaMallocAsync", **machine)
        assert found == usual_hash
        for words in ("cudaMallocAsync", "without pinned memory", "not supported"):
            assert words in messages

    def test_it_goes_through_the_host_if_peer_copies_crash(self, usual_hash):
        found, messages = train(self.way, 2, **quirks.install(quirks.CRASHING_PEER_COPIES))
        assert found == usual_hash
        assert_mentions(messages, "through the host", "resources.route: grpc")

    def test_an_exclusive_mig_instance_names_a_lack_of_memory(self):
        machine = quirks.install(quirks.MIG, quirks.EXCLUSIVE)
        trial = "{dataset: {name: modes}, model: {width: 64, image_size: 128}, batch_size: 512, steps: 1}"
        end = call("run", trial, NULLGPU_MIB="4096", NULLGPU_VALUES="start", **machine)
        assert end.returncode == 1, end.stderr
        assert_mentions(end.stdout + end.stderr, "ran out of memory", "NVML", "batch_size")


class TestLoop:
    way = LOOP

    def test_it_trains_without_pinned_memory_and_nvml(self, usual_hash):
        machine = quirks.install(quirks.NO_PINNED_MEMORY, quirks.NO_NVML)
        found, messages = train(self.way, 2, {"route": "grpc"}, PYTORCH_ALLOC_CONF="backend:cudaMallocAsync", **machine)
        assert found == usual_hash
        assert_mentions(messages, "cudaMallocAsync", "without pinned memory")
