"""Tests how a child skips the step of an optimizer whose gradient isn't finite."""

import copy
import math
from unittest import mock

import pytest
import stand_in
import torch
from divco._child.patches import deterministic_operators
from ordinary_steps import Base
from plain_training import find_trainer, train_plainly
from stand_in import send
from torch import optim
from torch.utils.data import default_collate

pytestmark = [
    pytest.mark.usefixtures("unchecked_rows", "no_generators_of_libraries"),
    pytest.mark.filterwarnings("ignore"),
]

BAD_STEPS = (0, 3)


def is_bad(batch):
    return int(batch["step"]) in BAD_STEPS


class BadGradient(Base):
    """In some steps, the loss has the root of 0: its value is finite, but its gradient isn't."""

    def loss(self, x, y, batch):
        loss = super().loss(x, y, batch)
        return self.spoil(loss) if is_bad(batch) else loss

    def spoil(self, loss):
        return (loss * 0).sqrt()


class HugeGradient(BadGradient):
    """The gradient is finite, but its square isn't."""

    def spoil(self, loss):
        return loss * 1e30


class WithMomentum(BadGradient):
    def create_optimizer(self):
        return optim.SGD(self.G.parameters(), lr=0.05, momentum=0.9)


class FusedAdam(BadGradient):
    def create_optimizer(self):
        return optim.AdamW(self.G.parameters(), lr=3e-3, fused=True)


class Masked(Base):
    """Its buffers start with infinities. One keeps them, and the other becomes finite."""

    def setup(self):
        self.register_buffer("mask", torch.tensor([0, 0, 0, -math.inf]))
        self.register_buffer("lowest", torch.tensor(math.inf))

    def loss(self, x, y, batch):
        out = self.G(x)
        self.lowest = self.lowest.minimum(out.detach().min())
        return ((out + self.mask).softmax(1) - y).square().mean()


class SpoilsItsTeacher(Base):
    def setup(self):
        self.teacher = copy.deepcopy(self.G[-1]).requires_grad_(False)

    def follow(self, step):
        self.teacher.weight /= 0


def list_skips(trial):
    steps = [record["optimizer_steps"] for record in trial.records]
    return tuple(number for number, [step] in enumerate(steps) if step["is_skipped"])


class TestOnCpu:
    device = "cpu"

    def start(self, kind):
        return stand_in.Trial(kind.main, device=self.device)

    @pytest.mark.parametrize("case", [BadGradient, HugeGradient, WithMomentum, FusedAdam])
    def test_a_skip_changes_nothing_and_the_rest_trains_as_without_it(self, case):
        trial = self.start(case).train(3)
        before = trial.hash()
        assert before == trial.train(4).hash()
        assert list_skips(trial.train(6)) == BAD_STEPS
        assert send(trial.worker.state.list_state)["non_finite"] == []
        expected = train_plainly(case, [1, 2, 4, 5]).state_dict()
        torch.testing.assert_close(find_trainer(trial).state_dict(), expected, check_device=False)

    def test_a_new_worker_continues_with_the_same_hash(self):
        whole = self.start(BadGradient).train(3)
        continued = self.start(BadGradient).load(3, whole.save())
        assert whole.train(6).hash() == continued.train(6).hash()

    def test_infinities_that_a_buffer_starts_with_are_harmless(self):
        trial = self.start(Masked).train(3)
        assert list_skips(trial) == ()
        assert send(trial.worker.state.list_state)["non_finite"] == []

    def test_a_state_that_is_not_finite_is_named(self):
        trial = self.start(SpoilsItsTeacher).train(2)
        for message in (trial.worker.state.list_state, trial.worker.state.inspect_state):
            assert send(message)["non_finite"] == ["teacher.weight"]

    @pytest.mark.parametrize(("case", "rate"), [(BadGradient, 3e-3), (WithMomentum, 0.05)])
    def test_a_record_has_the_norm_and_the_rate(self, case, rate):
        record = self.start(case).train(2).records[1]
        trainer = train_plainly(case, [])
        batch = default_collate([trainer.load_data()[row] for row in range(4, 8)])
        trainer.loss(batch["x"], batch["y"], {"step": 1}).backward()
        norm = torch.cat([weight.grad.flatten() for weight in trainer.parameters()]).norm()
        assert norm.item() == pytest.approx(record["norms"]["G"], abs=5e-5)
        assert {"G": rate} == record["rates"]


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
