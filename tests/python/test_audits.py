"""Tests the audits of a trial with one shard, which keep one of their two runs as the real step."""

import logging
import os
import sys
from unittest import mock

import hidden_steps
import pytest
import torch
from divco._core.errors import OutOfMemoryError, StepError
from ordinary_steps import Base
from stand_in import Trial
from torch import nn

pytestmark = [
    pytest.mark.usefixtures("no_generators_of_libraries"),
    pytest.mark.filterwarnings("ignore"),
]

AUDITS = (0, 1, 2, 4, 8, 16)


class Gan(Base):
    """Has buffers, a scheduler and a skip. Its calls show in the standard error, which nothing mutes."""

    def setup(self):
        self.G.append(nn.BatchNorm1d(4))
        self.D = nn.Linear(4, 1)
        self.optimizer_d = torch.optim.Adam(self.D.parameters())
        self.scheduler = torch.optim.lr_scheduler.ExponentialLR(self.optimizer_d, 0.5)

    def loss(self, x, y, batch):
        print(int(batch["step"]), end="")
        print(int(batch["step"]), end="", file=sys.stderr)
        return self.D(self.G(x)).square().mean() / (batch["step"] != 2)

    def train_step(self, batch):
        losses = {"g": super().train_step(batch)}
        self.optimizer_d.zero_grad()
        losses["d"] = self.D(batch["y"]).square().mean()
        losses["d"].backward()
        self.optimizer_d.step()
        self.scheduler.step()
        return losses


class WithScratch(Gan):
    def setup(self):
        super().setup()
        nn.utils.spectral_norm(self.D)


class WithLog(Gan):
    log = ()

    def loss(self, x, y, batch):
        self.log += (1,)
        return super().loss(x, y, batch)


@pytest.mark.parametrize("case", [Gan, WithScratch])
def test_an_audit_adds_one_run_and_the_probe_may_be_the_first(case, capsys):
    Trial(case.main).train(5, AUDITS)
    assert capsys.readouterr().err == "001122344"


@pytest.mark.slow
@pytest.mark.parametrize("case", [Gan, WithScratch, WithLog])
def test_audits_change_no_bit_no_curve_and_no_print(case, capsys):
    audited, plain = (Trial(case.main).train(5, audits) for audits in (AUDITS, ()))
    assert audited.hash() == plain.hash()
    assert repr(audited.records) == repr(plain.records)
    assert capsys.readouterr().out == 2 * "01234"


def test_a_logger_that_an_audited_step_creates_keeps_printing(capsys):
    handler = logging.StreamHandler()

    class Step(Base):
        def loss(self, x, y, batch):
            if batch["step"] == 0:
                handler.setStream(sys.stdout)
            handler.stream.write(f"{int(batch['step'])}")
            return super().loss(x, y, batch)

    Trial(Step.main).train(3, audits=[0])
    assert capsys.readouterr().out == "012"


@pytest.mark.slow
@pytest.mark.parametrize("step", [0, 8])
@pytest.mark.parametrize("place", ["loss", "after"])
def test_chance_in_a_single_audited_step_is_refused(step, place):
    def draw(now):
        return int.from_bytes(os.urandom(3), "little") / 2**24 if now == (place, step) else 1

    class Step(Base):
        def loss(self, x, y, batch):
            return super().loss(x * draw(("loss", batch["step"])), y, batch)

        def follow(self, step):
            self.G[0].bias.mul_(draw(("after", step)))

    with pytest.raises(StepError, match=f"step {step}.*without a name"):
        Trial(Step.main).train(9, AUDITS)


class RaisesLate(Gan):
    def follow(self, step):
        assert step < 4


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "step", "error"),
    [(hidden_steps.LateObject, 16, StepError), (RaisesLate, 4, AssertionError)],
)
def test_a_failed_audit_leaves_the_state_before_its_step(case, step, error):
    trial = Trial(case.main).train(step, AUDITS)
    with pytest.raises(error):
        trial.train(step + 1, audits=[step])
    assert trial.hash() == Trial(case.main).train(step, audits=()).hash()


def test_a_step_during_which_the_gpu_ran_short_of_memory_is_not_kept():
    trial = Trial(Gan.main).train(1)
    before = trial.hash()
    trial.worker.device.check = mock.Mock(side_effect=OutOfMemoryError("out of GPU memory"))
    with pytest.raises(OutOfMemoryError):
        trial.train(2, AUDITS)
    assert trial.hash() == before
