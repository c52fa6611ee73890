"""Tests the audits of a trial with one shard, which keep one of their two runs as the real step."""

import logging
import os
import sys
from unittest import mock

import divco
import hidden_steps
import pytest
import torch
from divco._core.errors import OutOfMemoryError, StepError
from ordinary_steps import Base
from stand_in import Trial
from torch import nn

pytestmark = [pytest.mark.usefixtures("unchecked_rows"), pytest.mark.filterwarnings("ignore")]

AUDITS = (0, 1, 2, 4, 8, 16)
NOT_FOR_ITERATIONS = [
    hidden_steps.CachingDataset,
    hidden_steps.InitialisesFromData,
    hidden_steps.NormalisesWeights,
    *hidden_steps.DATA_CASES,
]
"""Another check refuses the first, and an iteration with one shard may do what the rest do."""


class Gan(Base):
    """Has buffers, an average, a scheduler and a skip. Its calls show in the standard error, which nothing mutes."""

    optimizers = {"G": {"ema_decay": 0.9}}

    def setup(self):
        self.G.append(nn.BatchNorm1d(4))
        self.D = nn.Linear(4, 1)

    def create_optimizers(self):
        return torch.optim.lr_scheduler.ExponentialLR(torch.optim.Adam(self.D.parameters()), 0.5)

    def loss(self, x, y, batch):
        print(int(batch["step"]), end="")
        print(int(batch["step"]), end="", file=sys.stderr)
        return self.D(self.G(x)).square() / (batch["step"] != 2)

    @divco.update("D")
    def d(self, batch):
        return self.D(batch["y"]).square()


class WithScratch(Gan):
    def setup(self):
        super().setup()
        nn.utils.spectral_norm(self.D)


class WithLog(Gan):
    log = ()

    def loss(self, x, y, batch):
        self.log += (1,)
        return super().loss(x, y, batch)


@pytest.mark.parametrize(("case", "calls"), [(Gan, "001122344"), (WithScratch, "0001122344")])
def test_an_audit_adds_one_run_and_the_probe_may_be_the_first(case, calls, capsys):
    Trial(case, shards=1).train(5, AUDITS)
    assert capsys.readouterr().err == calls


@pytest.mark.parametrize("case", [Gan, WithScratch, WithLog])
def test_audits_change_no_bit_no_curve_and_no_print(case, capsys):
    audited, plain = (Trial(case, shards=1).train(5, audits) for audits in (AUDITS, ()))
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

    Trial(Step, shards=1).train(3, audits=[0])
    assert capsys.readouterr().out == "012"


@pytest.mark.parametrize("step", [0, 8])
@pytest.mark.parametrize("place", ["update", "after"])
def test_chance_in_a_single_audited_step_is_refused(step, place):
    def draw(now):
        return int.from_bytes(os.urandom(3), "little") / 2**24 if now == (place, step) else 1

    class Step(Base):
        def loss(self, x, y, batch):
            return super().loss(x * draw(("update", batch["step"])), y, batch)

        @divco.after("g")
        def follow(self, step):
            self.G[0].bias.mul_(draw(("after", step)))

    with pytest.raises(StepError, match=f"step {step}.*without a name"):
        Trial(Step, shards=1).train(9, AUDITS)


def test_a_value_that_only_the_first_step_passes_between_its_updates_is_refused():
    class Step(Base):
        scale = None

        def loss(self, x, y, batch):
            self.scale = torch.distributions.Normal(x.std(), 1)
            return super().loss(x, y, batch)

        @divco.update("G")
        def shrink(self, batch):
            return self.G(batch["x"]).square() * (self.scale.mean if self.scale and batch["step"] == 0 else 1)

    with pytest.raises(StepError, match="step 0.*shrink.*self.scale"):
        Trial(Step, shards=1).train(1, AUDITS)


def as_iteration(case):
    class Step(case):
        optimizers = {}

        def setup(self):
            super().setup()
            self.adam = torch.optim.Adam(self.G.parameters())

        @divco.iteration
        def g(self, batch):
            self.adam.zero_grad()
            loss = self.loss(batch["x"], batch["y"], batch).mean()
            loss.backward()
            self.adam.step()
            return loss

    return Step


class TestIterations:
    def test_an_audit_adds_one_run(self, capsys):
        create = as_iteration(type("Step", (WithScratch,), {"d": None, "create_optimizers": None}))
        audited = Trial(create, shards=1).train(5, AUDITS)
        assert capsys.readouterr() == ("01234", "001122344")
        assert audited.warning is None
        assert audited.hash() == Trial(create, shards=1).train(5).hash()

    @pytest.mark.parametrize("case", [one for one in hidden_steps.CASES if one not in NOT_FOR_ITERATIONS])
    def test_hidden_state_is_refused_by_name(self, case):
        with pytest.raises(StepError, match=case.named):
            Trial(as_iteration(case), shards=1).train(17, AUDITS)


class RaisesLate(Gan):
    @divco.after("d")
    def follow(self, step):
        assert step < 4


@pytest.mark.parametrize(
    ("case", "step", "error"),
    [(hidden_steps.LateObject, 16, StepError), (RaisesLate, 4, AssertionError)],
)
def test_a_failed_audit_leaves_the_state_before_its_step(case, step, error):
    trial = Trial(case, shards=1).train(step, AUDITS)
    with pytest.raises(error):
        trial.train(step + 1, audits=[step])
    assert trial.hash() == Trial(case, shards=1).train(step).hash()


def test_a_step_during_which_the_gpu_ran_short_of_memory_is_not_kept():
    trial = Trial(Gan, shards=1).train(1)
    before = trial.hash()
    trial.worker.device.check = mock.Mock(side_effect=OutOfMemoryError("out of GPU memory"))
    with pytest.raises(OutOfMemoryError):
        trial.train(2, AUDITS)
    assert trial.hash() == before
