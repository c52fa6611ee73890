"""Tests the undeclared state of steps with updates. What several shards change gets the line that saves it."""

import copy
import itertools
import queue
import time
import types

import divco
import pytest
import torch
from assertions import assert_mentions
from composed_steps import Meter, find_line, paste
from divco._core.errors import StepError
from hidden_steps import LateObject
from ordinary_steps import Base
from stand_in import Trial
from torch import nn

pytestmark = [pytest.mark.usefixtures("unchecked_rows"), pytest.mark.filterwarnings("ignore")]

AUDITS = (0, 1, 2, 4)
SEEN = []


class Quiet(Base):
    """Cases override `note`, whose result is only logged, and `move`."""

    def note(self, x, step):
        pass

    def move(self, step):
        pass

    def loss(self, x, y, batch):
        return {"fit": super().loss(x, y, batch), "note": self.note(x, int(batch["step"]))}

    @divco.after("g")
    def follow(self, step):
        self.move(int(step))


class OwnAverage(Quiet):
    goal = {"error": "minimize"}

    def setup(self):
        self.ema = types.SimpleNamespace(network=copy.deepcopy(self.G).requires_grad_(False), count=0)

    def move(self, step):
        self.ema.count += 1
        for old, new in zip(self.ema.network.parameters(), self.G.parameters()):
            old.data.lerp_(new, 0.5)

    def measure(self, batch, sample):
        return {"error": (self.ema.network(batch["x"]) - batch["y"]).square()}


class EpochEnd(Quiet):
    optimizers = {}
    present_rate = 0.2
    period = 4

    def create_optimizers(self):
        self.sgd = torch.optim.SGD(self.G.parameters(), 0.2)
        return self.sgd

    def move(self, step):
        if (step + 1) % self.period == 0:
            self.present_rate /= 2
            self.sgd.param_groups[0]["lr"] = self.present_rate


class FlagOfAnUpdate(Quiet):
    line = 'per_shard = ("is_warm",)'

    def note(self, x, step):
        if step == 3:
            self.is_warm = True


class InsideATrainer(Quiet):
    line = 'per_shard = ("other", "model.meter")'
    per_shard = ("other",)
    other = 0

    def setup(self):
        self.model = types.SimpleNamespace(network=self.G, meter=Meter(), steps=0)

    def note(self, x, step):
        self.model.input = x
        self.model.meter.add(x.mean().item())

    def move(self, step):
        self.model.steps += 1


class LogOfAnEpoch(Quiet):
    line = 'per_shard = ("log",)'

    def setup(self):
        self.log = {}

    def note(self, x, step):
        self.log[step] = x.mean()

    def move(self, step):
        if step == 3:
            self.log.clear()


class PrintsItsMean(Quiet):
    line = 'per_shard = ("losses",)'

    def setup(self):
        self.losses = []

    def note(self, x, step):
        self.losses.append(x.mean())

    def move(self, step):
        if step % 2 == 0:
            print(torch.stack(self.losses).mean())
            self.losses = []


class FadeIn(Quiet):
    """Each step overwrites the value, but samples need it."""

    alpha = 0.0

    def move(self, step):
        self.alpha = step / 10
        self.unread = step

    def sample(self, batch):
        return self.alpha * self.G(batch["x"])


class Threshold(Quiet):
    """Its change doesn't show in the result of most rows."""

    threshold = 50.0
    unread = None

    def note(self, x, step):
        self.threshold = self.unread = 60 + x.mean().item()

    def measure(self, batch, sample):
        return (batch["x"] > self.threshold).float()


class AverageOnAWeight(Quiet):
    def setup(self):
        self.G[0].bias.average = torch.zeros(16)

    def move(self, step):
        self.G[0].bias.average.lerp_(self.G[0].bias, 0.5)


class Queue(Quiet):
    def setup(self):
        self.queue = queue.Queue()

    def move(self, step):
        self.queue.put(step)


class SetsItsMode(Quiet):
    def setup(self):
        self.G.append(nn.Dropout()).eval()
        self.table = None

    def loss(self, x, y, batch):
        self.G.train()
        return super().loss(self.shift(x), y, batch)

    def shift(self, x):
        if self.table is None:
            self.table = torch.ones(8)
        return x + self.table

    def sample(self, batch):
        return self.G(self.shift(batch["x"]))


class SwapsInEval(OwnAverage):
    replicated = ("ema",)

    def train(self, mode=True):
        for own, average in zip(self.G.parameters(), self.ema.network.parameters()):
            own.data, average.data = average.data, own.data
        return super().train(mode)

    def measure(self, batch, sample):
        return {"error": self.G[0].bias.sum()}


class LogsThePreviousValue(Quiet):
    line = 'per_shard = ("mean",)'
    mean = 0.0

    def note(self, x, step):
        previous = self.mean
        self.mean = x.mean().item()
        return previous


class CacheByShape(Quiet):
    def note(self, x, step):
        masks = vars(self).setdefault("masks", {})
        if (step % 3, 8) not in masks:
            masks[step % 3, 8] = torch.ones(step % 3, 8)


class GrowingTable(Quiet):
    length = 0

    def note(self, x, step):
        if 9 - step > self.length:
            self.length = 9 - step
            self.register_buffer("table", torch.arange(self.length).cos(), persistent=False)


class Clock(Quiet):
    def note(self, x, step):
        self.started = time.perf_counter()
        return self.started % 1

    def measure(self, batch, sample):
        return time.perf_counter()


class LazyScratch(Quiet):
    def setup(self):
        self.logs = {}

    def note(self, x, step):
        self.logs["g"] = x.mean()

    @divco.update("G", every=3)
    def penalize(self, batch):
        self.penalty = self.logs["penalty"] = self.G(batch["x"]).square()
        return self.penalty


class Teacher(OwnAverage):
    def get_extra_state(self):
        return self.ema.count, self.ema.network.state_dict()

    def set_extra_state(self, state):
        self.ema.count, weights = state
        self.ema.network.load_state_dict(weights)

    def loss(self, x, y, batch):
        return super().loss(x, y + self.ema.network(x), batch)


class CopiedTeacher(Teacher):
    def get_extra_state(self):
        return copy.deepcopy(super().get_extra_state())


def train(create, **settings):
    trial = Trial(create, **settings).train(5, AUDITS)
    trial.measure()
    return trial


@pytest.fixture
def huge_tensors(monkeypatch):
    monkeypatch.setattr("divco._child.training.state.object_graph._MOST_COPIED_BYTES", 0)


class TestWarnings:
    @pytest.mark.parametrize("case", [case for case in Quiet.__subclasses__() if hasattr(case, "line")])
    def test_the_printed_line_silences_the_warning(self, case):
        warning = train(case).warning
        assert find_line(warning) == case.line
        assert train(paste(case, warning)).warning is None
        assert train(case, shards=1).warning is None

    @pytest.mark.parametrize("case", [OwnAverage, EpochEnd, FadeIn, AverageOnAWeight])
    def test_what_a_method_after_an_update_changes_needs_no_line(self, case):
        whole = train(case)
        assert whole.warning is None
        continued = Trial(case, workers=2).load(5, whole.save())
        assert continued.measure() == whole.measure()
        assert continued.train(8).hash() == whole.train(8).hash()

    @pytest.mark.parametrize("case", [CacheByShape, GrowingTable, Clock, LazyScratch, SetsItsMode, Teacher])
    @pytest.mark.parametrize("shards", [1, 2])
    def test_scratch_values_caches_and_saved_state_get_none(self, case, shards):
        assert train(case, shards=shards).warning is None

    def test_the_first_audit_after_a_change_names_it(self):
        trial = Trial(FlagOfAnUpdate).train(4, AUDITS)
        assert trial.warning is None
        trial.audit()
        assert "self.is_warm" in trial.warning

    def test_a_queue_for_threads_is_named(self):
        assert "self.queue" in train(Queue).warning

    def test_globals_closures_and_iterators_get_advice_instead_of_a_line(self):
        calls = 0

        class Step(Quiet):
            def setup(self):
                self.counter = itertools.count()

            def note(self, x, step):
                nonlocal calls
                calls += 1
                SEEN.append(next(self.counter))

        warning = train(Step).warning
        assert_mentions(warning, "test_carried.SEEN", "To save calls", "attribute", "self.counter", "numbers")
        assert find_line(warning) is None

    def test_times_and_replaced_modules_get_advice_instead_of_a_line(self):
        class Step(Quiet):
            def setup(self):
                self.criterion = nn.MSELoss()
                self.times = []

            def move(self, step):
                self.times.append(time.perf_counter())
                if step == 2:
                    self.criterion = nn.L1Loss()

        warning = train(Step).warning
        assert_mentions(warning, "save self.criterion", "__init__", "save self.times", "repeat")
        assert find_line(warning) is None
        with pytest.raises(StepError, match="declared self.times"):
            train(type("Step", (Step,), {"replicated": ("times",)}))

    def test_a_changed_weight_of_a_term_is_refused(self):
        class Step(Quiet):
            def setup(self):
                self.loss_weights = {"fit": 1.0}

            def move(self, step):
                self.loss_weights["fit"] /= 2

        with pytest.raises(StepError, match="fit.*loss_weights"):
            train(Step)

    def test_an_instance_that_declares_state_gets_a_line_for_its_constructor(self):
        class Step(FlagOfAnUpdate):
            def setup(self):
                self.other = 0
                self.per_shard = ["other"]

        assert find_line(train(Step).warning) == 'self.per_shard = ("other", "is_warm")'

    def test_a_value_of_the_last_shard_must_not_reach_the_weights(self):
        class Step(Quiet):
            def note(self, x, step):
                self.mean = x.mean()

            def move(self, step):
                self.G[0].bias.add_(self.mean)

        with pytest.raises(StepError, match="step 1.*self.mean.*per_shard"):
            train(Step)

    def test_a_missing_logged_value_shows_its_error_and_blames_no_weights(self):
        class Step(Quiet):
            def note(self, x, step):
                self.loss_g = self.G(x).mean()
                self.loss_cycle = x.mean()

            @divco.update("G")
            def d(self, batch):
                return {"d": self.G(batch["x"]).square(), "logged": float(self.loss_g + self.loss_cycle)}

        with pytest.raises(StepError) as raised:
            train(Step)
        message = str(raised.value)
        assert_mentions(message, "update d", "AttributeError", "'loss_g'", "test_carried.py")
        assert "weights" not in message.splitlines()[0]
        assert train(paste(Step, message)).warning is None


class TestMeasuring:
    def test_eval_comes_once_and_after_the_declared_state(self):
        trial = Trial(SwapsInEval).train(3)
        average = trial.worker.step.module.ema.network[0].bias.sum().item()
        assert trial.measure() == Trial(SwapsInEval).measure(trial.save()) == {"error": average}

    @pytest.mark.parametrize("is_exact", [True, False])
    def test_a_metric_that_reads_what_several_shards_change_is_refused_with_the_line(self, is_exact):
        with pytest.raises(StepError) as raised:
            Trial(Threshold, is_exact=is_exact).train(3).measure()
        assert find_line(str(raised.value)) == 'per_shard = ("threshold",)'
        assert train(paste(Threshold, str(raised.value))).warning is None

    @pytest.mark.parametrize("case", [Teacher, CopiedTeacher])
    @pytest.mark.parametrize("is_huge", [False, True])
    def test_an_old_checkpoint_has_its_own_teacher_and_leaves_the_present_one(self, case, is_huge, request):
        if is_huge:
            request.getfixturevalue("huge_tensors")
        trial = Trial(case).train(1)
        checkpoint = trial.save()
        results = trial.measure()
        assert trial.train(3, audits=[2]).measure(checkpoint) == results != trial.measure()
        assert trial.train(4).hash() == Trial(case).train(4).hash()
        assert trial.warning is None

    @pytest.mark.usefixtures("huge_tensors")
    def test_a_change_that_cannot_be_undone_is_refused(self):
        class Step(Base):
            def setup(self):
                self.outside = [nn.Linear(1, 1)]

            def measure(self, batch, sample):
                return self.outside[0].bias.add_(1)

        with pytest.raises(StepError, match="measure.*self.outside.0.bias"):
            Trial(Step).measure()

    def test_the_checksum_shows_a_changed_optimizer(self):
        class Step(Base):
            optimizers = {}

            def create_optimizers(self):
                self.adagrad = torch.optim.Adagrad(self.parameters())
                return self.adagrad

            def measure(self, batch, sample):
                return self.adagrad.state[self.G[0].bias]["sum"].add_(1)

        with pytest.raises(StepError, match="measure.*optimizer"):
            Trial(Step).measure()


class LazyLimit(Quiet):
    """Its object isn't data, and only the last step's audit sees it matter."""

    limit = None

    def loss(self, x, y, batch):
        self.limit = self.limit or Meter()
        self.limit.add(0)
        return super().loss(x * (self.limit.count if batch["step"] == 19 else 1), y, batch)


@pytest.mark.long
def test_one_shard_keeps_the_steps_before_a_failed_audit(folder):
    with pytest.raises(RuntimeError, match="step 16.*self.calls"):
        divco.run(module=LateObject, steps=20, batch_size=8)
    assert [path.name[:11] for path in folder.glob("results/*/trials/0/checkpoints/step-*")] == ["step-000016"]


@pytest.mark.long
def test_a_trial_that_fails_its_last_audit_keeps_its_weights(folder):
    with pytest.raises(RuntimeError) as raised:
        divco.run(module=LazyLimit, steps=20, batch_size=8, shards={"data": 2}, resources={"workers": 2})
    assert_mentions(raised.value, "step 19", "self.limit")
    [results] = folder.glob("results/*/trials")
    trial = divco.Sweep(results.parent)[0]
    assert trial.inexact
    assert [path.name[:11] for path in results.glob("0/checkpoints/step-*")] == ["step-000020"]
