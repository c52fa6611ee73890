"""Measures the GPU's memory for each weight, and runs the program on null GPUs that have too little."""

import gc
import pathlib
import re

import divco
import memory_meter
import pytest
import torch
from assertions import assert_mentions
from divco._core import tensors
from stand_in import Trial, send
from torch import nn

pytestmark = [pytest.mark.long, pytest.mark.null_gpu, pytest.mark.filterwarnings("ignore")]

WIDTH = 512
LAYERS = 16
WEIGHTS = LAYERS * WIDTH**2


class Base(nn.Module):
    """Has hardly any activations."""

    def __init__(self, width=WIDTH):
        super().__init__()
        self.net = nn.Sequential(*(nn.Linear(width, width, bias=False) for _ in range(LAYERS)))
        self.optimizer = torch.optim.Adam(self.parameters(), fused=True)

    def load_data(self):
        return [{"x": torch.randn(self.net[0].in_features)} for _ in range(128)]

    def create_optimizers(self):
        return self.optimizer

    def loss(self, batch):
        return self.net(batch["x"]).square().mean()


class Returns(Base):
    @divco.update("net")
    def fit(self, batch):
        return self.loss(batch)


class Counts(Base):
    @divco.update("net", count="rows")
    def fit(self, batch):
        return {"fit": self.loss(batch), "rows": batch["x"][:, 0] > 0}


class Backpropagates(Returns):
    def fit(self, batch):
        self.loss(batch).backward()


class OwnAdam(torch.optim.Adam):
    pass


class HasOwnOptimizer(Returns):
    def create_optimizers(self):
        self.optimizer = OwnAdam(self.parameters(), fused=True)
        return self.optimizer


class Iterates(Base):
    @divco.iteration
    def fit(self, batch):
        self.optimizer.zero_grad()
        loss = self.loss(batch)
        loss.backward()
        self.optimizer.step()
        return loss


@pytest.mark.usefixtures("unchecked_rows")
class TestBytesForEachWeight:
    @pytest.fixture(autouse=True)
    def empty_gpu(self):
        Returns(width=8).cuda().loss({"x": torch.ones(4, 8, device="cuda")})  # cuBLAS keeps a workspace
        gc.collect()
        self.before = torch.cuda.memory_allocated()
        torch.cuda.reset_peak_memory_stats()
        self.trial = None
        yield
        if self.trial:
            self.trial.worker.training.training.free_slots(kept=0)
            self.trial.worker.device.stop()
        del self.trial

    def measure(self, allocated):
        return (allocated - self.before) / WEIGHTS

    def compute(self, nodes, shards, shares):
        batches = {shard: self.trial.find_batch(shard) for shard in range(shards)}
        training = self.trial.worker.training
        send(training.compute, step=1, update="fit", nodes=nodes, batches=batches, later=[], shares=shares)

    @pytest.mark.parametrize(
        ("create", "parts"),
        [(Returns, 1), (Returns, 32), (Counts, 2), (Backpropagates, 2), (HasOwnOptimizer, 2)],
    )
    def test_accumulation_needs_17_bytes_also_in_audits_and_never_waits(self, create, parts):
        from test_budgets import counting

        self.trial = Trial(create, shards=1, accumulation=parts, device="cuda").train(2, audits=[1])
        assert self.measure(torch.cuda.max_memory_allocated()) <= 17
        with counting() as counts:
            self.compute([0], shards=1, shares=False)
        assert counts["waits"] == 0

    def test_an_optimizer_may_begin_to_keep_gradients_at_any_time(self):
        self.trial = Trial(HasOwnOptimizer, shards=1, device="cuda").train(1)
        step = self.trial.worker.step.module
        weight = step.net[0].weight
        kept = []
        step.optimizer.register_step_pre_hook(lambda *_: kept.append((weight.grad[1:], weight.grad[1:].clone())))
        self.trial.train(4)
        assert [torch.equal(*pair) for pair in kept] == [True] * 3

    def test_a_checksum_in_stages_is_that_of_the_host(self):
        values = torch.randn(1_000_003)
        assert tensors.checksum(values.cuda()) == tensors.checksum(values)

    def test_a_worker_that_loses_shards_frees_their_slots(self):
        self.trial = Trial(Returns, shards=8, device="cuda").train(1)
        self.compute([0, 1], shards=2, shares=True)
        assert round(self.measure(torch.cuda.memory_allocated())) == 20
        self.compute([0], shards=1, shares=True)
        assert round(self.measure(torch.cuda.memory_allocated())) == 16


class Hungry(Returns):
    """Each row needs 32 MiB."""

    def loss(self, batch):
        batch["x"].new_empty(len(batch["x"]), 8 << 20)
        return super().loss(batch)


def follow_advice(**settings):
    """Returns the trial that succeeds with the settings from the message of a failed one."""
    with pytest.raises(RuntimeError, match="ran out of memory") as failure:
        divco.run(**settings)
    advice = dict(re.findall(r"trial\.([\w.]+): (\d+)", str(failure.value)))
    settings["gradient_accumulation"] = int(advice["gradient_accumulation"])
    settings["shards"] = {"data": int(advice["shards.data"])}
    return divco.run(**settings).best


class TestOutOfMemory:
    SETTINGS = {"steps": 2, "batch_size": 16}

    @pytest.fixture(autouse=True)
    def no_buffers_of_nccl(self, monkeypatch):
        """Without peer access, they are on the host."""
        monkeypatch.setenv("NULLGPU_PEERS", "0")

    def test_a_trial_takes_more_workers_or_names_settings_that_fit(self, monkeypatch, capfd):
        """One copy of these weights has 64 MiB. Four shards on one GPU need six, and on four GPUs four."""
        monkeypatch.setenv("NULLGPU_MIB", "400")
        settings = self.SETTINGS | {"module": Returns, "arguments": {"width": 1024}, "shards": {"data": 4}}
        sweep = divco.run(**settings, devices="cuda:0,1,2,3")
        assert sweep.best.state == "succeeded"
        assert_mentions(capfd.readouterr(), "out of GPU memory")  # idle GPUs may join before the trial asks for them
        assert follow_advice(**settings, devices="cuda:0", results="alone").state == "succeeded"

    def test_shards_of_an_iteration_take_more_gpus_or_say_how_many(self, monkeypatch, capfd, folder):
        """A GPU has room for one shard."""
        monkeypatch.setenv("NULLGPU_MIB", "540")
        monkeypatch.setenv("NULLGPU_SHARED", str(folder))
        settings = self.SETTINGS | {"module": Iterates, "arguments": {"width": 1024}, "shards": {"data": 2}}
        assert divco.run(**settings, devices="cuda:0,1").best.state == "succeeded"
        assert_mentions(capfd.readouterr(), "needs at least 2 devices")
        with pytest.raises(RuntimeError, match="ran out of memory.*2 devices, or set trial.shards.data: 1"):
            divco.run(**settings, devices="cuda:0", results="alone")

    def test_the_advice_also_helps_if_one_shard_is_too_large_for_the_check(self, monkeypatch):
        monkeypatch.setenv("NULLGPU_MIB", "230")
        settings = self.SETTINGS | {"module": Hungry, "arguments": {"width": 8}, "shards": {"data": 2}}
        assert follow_advice(**settings, devices="cuda:0").state == "succeeded"


@pytest.mark.parametrize(("gpus", "most"), [(4, 24), (1, 80)])
def test_four_shards_need_few_bytes_for_each_weight_of_a_gpu(gpus, most):
    memory_meter.train_shards(range(gpus), shards=4)
    used = sum(int(file.read_text()) for file in pathlib.Path().glob("*.reserved")) / gpus
    assert used / memory_meter.WEIGHTS <= most
