"""Tests how a child skips updates that aren't finite, and its loss scaling."""

import copy
import math
from unittest import mock

import divco
import plain_loop
import pytest
import stand_in
import torch
from divco._child.patches import deterministic_operators
from ordinary_steps import Base
from stand_in import send
from torch import nn, optim

pytestmark = [pytest.mark.usefixtures("unchecked_rows"), pytest.mark.filterwarnings("ignore")]

BAD_STEPS = (0, 3)


def is_bad(batch):
    return int(batch["step"]) in BAD_STEPS


class BadGradient(Base):
    """In some steps, the loss has the root of 0: its value is finite, but its gradient isn't."""

    optimizers = {"G": {"lr": 3e-3, "ema_decay": 0.9, "max_grad_norm": 0.5}}
    summed = ("count",)
    per_shard = ("last",)

    def setup(self):
        self.G.insert(1, nn.BatchNorm1d(16))
        self.G[0].bias = None  # the norm cancels it, so its gradient would be only noise
        self.register_buffer("count", torch.zeros((), dtype=torch.int64))
        self.register_buffer("last", torch.zeros((), dtype=torch.float64))

    def loss(self, x, y, batch):
        loss = (self.G(x) - y).square().mean()
        self.count += len(x)
        self.last.copy_(loss.detach())
        return self.spoil(loss) if is_bad(batch) else loss

    def spoil(self, loss):
        return (loss * 0).sqrt()


class HugeGradient(BadGradient):
    """The gradient is finite, but its square isn't."""

    def spoil(self, loss):
        return loss * 1e30


class BadBuffer(BadGradient):
    def spoil(self, loss):
        self.G[1].running_var[0] = math.inf
        return loss.detach() + self.G[-1].bias.sum()


class BadWideBuffer(BadGradient):
    def spoil(self, loss):
        self.last.fill_(math.nan)
        return loss


class OwnOptimizer(BadGradient):
    def create_optimizers(self):
        return optim.SGD(self.G.parameters(), lr=0.05, momentum=0.9)


class OwnFusedAdam(BadGradient):
    def create_optimizers(self):
        return optim.AdamW(self.G.parameters(), lr=3e-3, fused=True)


class WithTeacher(BadGradient):
    def setup(self):
        super().setup()
        self.teacher = copy.deepcopy(self.G[-1]).requires_grad_(False)

    @divco.after("g")
    def follow(self, step):
        self.teacher.weight.lerp_(self.G[-1].weight, 0.5)


class Masked(Base):
    """Its buffers start with infinities. One keeps them, and the other becomes finite."""

    def setup(self):
        self.register_buffer("mask", torch.tensor([0, 0, 0, -math.inf]))
        self.register_buffer("lowest", torch.tensor(math.inf))

    def loss(self, x, y, batch):
        out = self.G(x)
        self.lowest = self.lowest.minimum(out.detach().min())
        return ((out + self.mask).softmax(1) - y).square().mean()


class SpoilsItsTeacher(WithTeacher):
    @divco.after("g")
    def follow(self, step):
        self.teacher.weight /= 0


class SteepLoss(Base):
    """With the first scales, its gradient overflows in fp16."""

    def loss(self, x, y, batch):
        return 40 * (self.G(x).float() - y).square().mean()


class OwnBackward(SteepLoss):
    @divco.update("G")
    def g(self, batch):
        self.loss(batch["x"], batch["y"], batch).backward()


class ForwardOverflow(Base):
    def loss(self, x, y, batch):
        return (self.G(x) * (1e9 if is_bad(batch) else 1)).float().square().mean() / 1024


class LoopWithoutBadSteps(plain_loop.Loop):
    """Leaves out the bad steps, and with them their part of the average."""

    def update(self, name, number, read_shard):
        if number not in BAD_STEPS:
            super().update(name, number, read_shard)

    def end_step(self, number):
        if number not in BAD_STEPS:
            super().end_step(number)


def is_skipped(record):
    return record["has_bad_gradient"] or record["has_bad_buffers"]


def list_skips(trial):
    return tuple(step for step, record in enumerate(trial.records) if is_skipped(record))


class TestOnCpu:
    device = "cpu"

    def start(self, create, **settings):
        return stand_in.Trial(create, device=self.device, **settings)

    @pytest.mark.parametrize(
        "case", [BadGradient, HugeGradient, BadBuffer, BadWideBuffer, OwnOptimizer, OwnFusedAdam, WithTeacher]
    )
    @pytest.mark.parametrize("shards", [1, 2])
    def test_a_skipped_update_changes_nothing_and_the_rest_trains_as_without_it(self, case, shards):
        trial = self.start(case, shards=shards).train(3)
        before = trial.hash()
        assert before == trial.train(4).hash()
        assert list_skips(trial.train(6, audits=[4])) == BAD_STEPS
        assert send(trial.worker.state.list_state)["non_finite"] == []
        loop = stand_in.run_loop(case, 6, shards, create_loop=LoopWithoutBadSteps)
        errors = plain_loop.measure_errors(loop, *trial.save())
        assert all(error < 1e-4 for error in errors), errors

    @pytest.mark.parametrize(
        ("case", "precision"), [(BadGradient, "float32"), (BadBuffer, "float32"), (SteepLoss, "fp16")]
    )
    def test_two_new_workers_continue_with_the_hash_of_one(self, case, precision):
        alone = self.start(case, precision=precision).train(2)
        continued = self.start(case, workers=2, precision=precision).load(2, alone.save())
        assert alone.audit() == continued.prove()
        assert alone.train(9).hash() == continued.train(9).hash()

    def test_infinities_that_a_buffer_starts_with_are_harmless(self):
        trial = self.start(Masked).train(3)
        assert list_skips(trial) == ()
        assert send(trial.worker.state.list_state)["non_finite"] == []

    def test_a_state_that_is_not_finite_is_named(self):
        trial = self.start(SpoilsItsTeacher).train(2)
        for message in (trial.worker.state.list_state, trial.worker.state.inspect_state):
            assert send(message)["non_finite"] == ["teacher.weight"]

    @pytest.mark.parametrize(("case", "rate"), [(BadGradient, 3e-3), (OwnOptimizer, 0.05)])
    def test_a_record_has_the_norm_before_clipping_and_the_rate(self, case, rate):
        record = self.start(case, shards=1).train(2).records[1]
        step = plain_loop.construct(case)
        batch = plain_loop.DatasetReader(step).read(*stand_in.choose_rows(24, 1, step=1, shard=0))
        step.g(batch | {"step": 1}).backward()
        norm = torch.cat([weight.grad.flatten() for weight in step.G.parameters()]).norm()
        assert norm > 0.5
        assert norm.item() == pytest.approx(record["norms"]["G"], abs=5e-5)
        assert {"G": rate} == record["rates"]

    @pytest.mark.parametrize("case", [SteepLoss, OwnBackward])
    def test_fp16_trains_as_with_GradScaler(self, case):
        steps = 12
        step = plain_loop.construct(SteepLoss)
        reader = plain_loop.DatasetReader(step)
        first = step.G[0].weight.detach().clone()
        step.to(self.device)
        adam = optim.Adam(step.G.parameters(), lr=3e-3, betas=(0.5, 0.999))
        scaler = torch.amp.GradScaler(self.device)
        scales = []
        for number in range(steps):
            batch = reader.read(*stand_in.choose_rows(24, 1, number, shard=0))
            adam.zero_grad()
            with torch.autocast(self.device, torch.float16):
                loss = step.g({name: tensor.to(self.device) for name, tensor in batch.items()})
            scales.append(scaler.get_scale())
            scaler.scale(loss).backward()
            scaler.step(adam)
            scaler.update()
        expected = step.G[0].weight.detach().cpu()
        assert scales[-1] < scales[0]

        trial = self.start(case, shards=1, precision="fp16").train(steps, audits=[1, 8])
        assert scales == [record["loss_scale"] for record in trial.records]
        assert all(record["has_overflowed"] == is_skipped(record) for record in trial.records)
        error = (trial.save()[0]["G.0.weight"] - expected).norm() / (expected - first).norm()
        assert error < 1e-3

    def test_an_overflow_in_the_forward_pass_counts_and_keeps_the_scale(self):
        trial = self.start(ForwardOverflow, precision="fp16").train(5)
        assert list_skips(trial) == BAD_STEPS
        assert {(2.0**16, False)} == {(one["loss_scale"], one["has_overflowed"]) for one in trial.records}


@pytest.mark.long
@pytest.mark.null_gpu
class TestOnGpu(TestOnCpu):
    device = "cuda"

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def shared_operators(cls):
        """A process can register the operators only once, and these tests have many children."""
        with deterministic_operators.register(), mock.patch.object(deterministic_operators, "register"):
            yield
