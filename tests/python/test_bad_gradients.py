"""Tests that a child steps an optimizer whatever its gradient is, and notices a state that isn't finite."""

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
    pytest.mark.usefixtures("no_generators_of_libraries"),
    pytest.mark.filterwarnings("ignore"),
]

BAD_STEP = 3


class BadGradient(Base):
    """In one step, the loss has the root of 0: its value is finite, but its gradient isn't."""

    def loss(self, x, y, batch):
        loss = super().loss(x, y, batch)
        return self.spoil(loss) if int(batch["step"]) == BAD_STEP else loss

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


def is_finite(trial):
    return send(trial.worker.state.check_finite)["is_finite"]


class TestOnCpu:
    device = "cpu"

    def start(self, kind):
        return stand_in.Trial(kind.main, device=self.device)

    @pytest.mark.parametrize("case", [BadGradient, HugeGradient, WithMomentum, FusedAdam])
    def test_a_bad_gradient_is_applied_as_in_a_plain_loop_and_then_noticed(self, case):
        trial = self.start(case).train(BAD_STEP)
        assert is_finite(trial)
        assert not is_finite(trial.train(BAD_STEP + 1))
        expected = train_plainly(case, range(BAD_STEP + 1)).state_dict()
        torch.testing.assert_close(find_trainer(trial).state_dict(), expected, check_device=False, equal_nan=True)

    def test_infinities_that_a_buffer_starts_with_are_harmless(self):
        trial = self.start(Masked).train(3)
        assert is_finite(trial)
        assert send(trial.worker.state.list_state)["non_finite"] == []

    def test_a_state_that_is_not_finite_is_named(self):
        trial = self.start(SpoilsItsTeacher).train(2)
        for message in (trial.worker.state.list_state, trial.worker.state.inspect_state):
            assert send(message)["non_finite"] == ["teacher.weight"]

    @pytest.mark.parametrize(("case", "rate"), [(BadGradient, 3e-3), (WithMomentum, 0.05)])
    def test_a_record_has_the_norm_and_the_rate(self, case, rate):
        record = self.start(case).train(2).records[1]
        trainer = train_plainly(case, [0])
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
