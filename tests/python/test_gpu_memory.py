"""Measures the GPU's memory for each weight, and runs the program on null GPUs that have too little."""

import gc
import os

import divco
import memory_meter
import pytest
import torch
from assertions import assert_mentions
from divco._core import tensors
from stand_in import Trial
from torch import nn
from trainers import Trainer

pytestmark = [pytest.mark.long, pytest.mark.null_gpu, pytest.mark.filterwarnings("ignore")]

WIDTH = 512
LAYERS = 16
WEIGHTS = LAYERS * WIDTH**2


class Layers(Trainer):
    """Has hardly any activations."""

    def __init__(self, width=WIDTH):
        super().__init__()
        self.net = nn.Sequential(*(nn.Linear(width, width, bias=False) for _ in range(LAYERS)))
        self.optimizer = torch.optim.Adam(self.parameters(), fused=True)

    def load_data(self):
        return [{"x": torch.randn(self.net[0].in_features)} for _ in range(128)]

    def loss(self, batch):
        return self.net(batch["x"]).square().mean()

    def train_step(self, batch):
        loss = self.loss(batch)
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss


class TestBytesForEachWeight:
    def test_adam_needs_17_also_in_audits(self):
        Layers(width=8).cuda().train_step({"x": torch.ones(4, 8, device="cuda")})  # cuBLAS keeps a workspace
        gc.collect()
        before = torch.cuda.memory_allocated()
        torch.cuda.reset_peak_memory_stats()
        trial = Trial(Layers.main, device="cuda")
        try:
            trial.train(3)
        finally:
            trial.worker.device.stop()
        assert (torch.cuda.max_memory_allocated() - before) / WEIGHTS <= 17

    @pytest.mark.parametrize(("gpus", "most"), [(4, 24), (1, 80)])
    def test_four_shards_stay_within_their_budget(self, gpus, most):
        memory_meter.train(range(gpus), memory_meter.Examined, shards=4)
        peaks = memory_meter.read_gpu_peaks()
        assert len(peaks) == 4
        assert sum(peaks) / gpus / memory_meter.WEIGHTS <= most


def test_a_checksum_in_stages_is_that_of_the_host():
    values = torch.randn(1_000_003)
    assert tensors.checksum(values.cuda()) == tensors.checksum(values)


class Hungry(Layers):
    """Each row needs 32 MiB."""

    def loss(self, batch):
        batch["x"].new_empty(len(batch["x"]), 8 << 20)
        return super().loss(batch)


class TestOutOfMemory:
    @pytest.fixture(autouse=True)
    def no_buffers_of_nccl(self, monkeypatch):
        """Without peer access, they are on the host."""
        monkeypatch.setenv("NULLGPU_PEERS", "0")

    def test_shards_take_more_gpus_or_say_how_many(self, monkeypatch, capfd, folder):
        """A GPU has room for one shard."""
        monkeypatch.setenv("NULLGPU_MIB", "540")
        monkeypatch.setenv("NULLGPU_SHARED", str(folder))
        settings = {"steps": 2, "batch_size": 16, "arguments": {"width": 1024}, "shards": {"data": 2}}
        assert divco.run(Layers.main, **settings, devices="cuda:0,1").best.state == "succeeded"
        assert "out of memory" not in "".join(capfd.readouterr())  # it has never tried one GPU
        with pytest.raises(RuntimeError, match="ran out of memory.*2 devices, or set .*shards.*data.*1"):
            divco.run(Layers.main, **settings, devices="cuda:0", results="alone")

    def test_a_batch_that_is_too_large_for_the_check_gets_advice_that_helps(self, monkeypatch):
        monkeypatch.setenv("NULLGPU_MIB", "230")
        settings = {"steps": 2, "arguments": {"width": 8}, "devices": "cuda:0"}
        with pytest.raises(RuntimeError, match="ran out of memory.*batch"):
            divco.run(Hungry.main, batch_size=8, **settings)
        assert divco.run(Hungry.main, batch_size=2, **settings).best.state == "succeeded"


@pytest.mark.parametrize("has_frozen_base", [False, True])
def test_fsdp_trains_validates_and_resumes_a_model_that_no_gpu_can_hold(has_frozen_base, monkeypatch, capfd, folder):
    mebibytes = 300
    assert 4 * memory_meter.SPLIT_LAYERS * memory_meter.SPLIT_WIDTH**2 > mebibytes << 20
    monkeypatch.setenv("NULLGPU_MIB", str(mebibytes))
    monkeypatch.setenv("NULLGPU_SHARED", str(folder))
    monkeypatch.setenv("NULLGPU_PEERS", "0")  # NCCL's buffers would be large next to this model
    os.mkdir("kill")
    trial = divco.run(
        memory_meter.create_split_loop,
        arguments={"has_frozen_base": has_frozen_base},
        steps=4,
        batch_size=16,
        shards={"data": 8},
        devices="cuda:0,1,2,3,4,5,6,7",
        resources={"workers": 8, "dataloader_workers": 0},
    ).best
    assert not os.path.exists("kill")
    assert (trial.state, trial.step, trial.inexact) == ("succeeded", 4, False)
    assert trial.metrics["validated_step"] == 4
    assert_mentions(capfd.readouterr(), "shard 7", "killed", "8 devices from the checkpoint")
