"""Tests the logs, caches and averages that a loop carries from step to step, and what a validation sees of them."""

import collections
import copy
import itertools
import logging
import queue
import time
import types

import divco
import pytest
import torch
from assertions import assert_mentions
from divco._core.errors import StepError
from hidden_steps import LateObject
from ordinary_steps import Base
from plain_training import find_trainer
from stand_in import Trial
from torch import nn
from torch.utils.data import DataLoader

pytestmark = [
    pytest.mark.usefixtures("no_generators_of_libraries"),
    pytest.mark.filterwarnings("ignore"),
]


class Meter:
    def __init__(self):
        self.total = 0.0
        self.count = 0

    def add(self, value):
        self.total += value
        self.count += 1


class Quiet(Base):
    """Cases override `note`, whose result is only logged, and `follow`."""

    def note(self, x, step):
        pass

    def train_step(self, batch):
        note = self.note(batch["x"], int(batch["step"]))
        return {"fit": super().train_step(batch), "note": note}


class OwnAverage(Quiet):
    def setup(self):
        self.ema = types.SimpleNamespace(network=copy.deepcopy(self.G).requires_grad_(False), count=0)

    def follow(self, step):
        self.ema.count += 1
        for old, new in zip(self.ema.network.parameters(), self.G.parameters()):
            old.data.lerp_(new, 0.5)

    def validate(self):
        return {"error": self.ema.network(torch.eye(8)).square().mean()}


class EpochEnd(Quiet):
    present_rate = 0.2
    period = 4

    def create_optimizer(self):
        return torch.optim.SGD(self.G.parameters(), 0.2)

    def follow(self, step):
        if (step + 1) % self.period == 0:
            self.present_rate /= 2
            self.optimizer.param_groups[0]["lr"] = self.present_rate


class Flag(Quiet):
    def note(self, x, step):
        if step == 3:
            self.is_warm = True


class InsideATrainer(Quiet):
    def setup(self):
        self.model = types.SimpleNamespace(network=self.G, meter=Meter(), steps=0)

    def note(self, x, step):
        self.model.input = x
        self.model.meter.add(x.mean().item())

    def follow(self, step):
        self.model.steps += 1


class LogOfAnEpoch(Quiet):
    def setup(self):
        self.log = {}

    def note(self, x, step):
        self.log[step] = x.mean()

    def follow(self, step):
        if step == 3:
            self.log.clear()


class PrintsItsMean(Quiet):
    def setup(self):
        self.losses = []

    def note(self, x, step):
        self.losses.append(x.mean())

    def follow(self, step):
        if step % 2 == 0:
            print(torch.stack(self.losses).mean())
            self.losses = []


class FadeIn(Quiet):
    """Each step overwrites the value, but the validation needs it."""

    alpha = 0.0

    def follow(self, step):
        self.alpha = int(step) / 10
        self.unread = step

    def validate(self):
        return {"size": self.alpha * self.G(torch.eye(8)).norm()}


class Threshold(Quiet):
    threshold = 50.0
    unread = None

    def note(self, x, step):
        self.threshold = self.unread = 60 + x.mean().item()

    def validate(self):
        return {"threshold": self.threshold}


class AverageOnAWeight(Quiet):
    def setup(self):
        self.G[0].bias.average = torch.zeros(16)

    def follow(self, step):
        self.G[0].bias.average.lerp_(self.G[0].bias, 0.5)


class Queue(Quiet):
    def setup(self):
        self.queue = queue.Queue()

    def follow(self, step):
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

    def validate(self):
        return {"size": self.G.eval()(self.shift(torch.eye(8))).norm()}


class SwapsInEval(OwnAverage):
    def train(self, mode=True):
        for own, average in zip(self.G.parameters(), self.ema.network.parameters()):
            own.data, average.data = average.data, own.data
        return super().train(mode)

    def validate(self):
        self.eval()
        return {"error": self.G[0].bias.sum()}


class LogsThePreviousValue(Quiet):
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

    def validate(self):
        return {"time": time.perf_counter()}


class LazyScratch(Quiet):
    def setup(self):
        self.logs = {}

    def note(self, x, step):
        self.logs["g"] = x.mean()
        if step % 3 == 0:
            self.penalty = self.logs["penalty"] = self.G(x).square()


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


def train(kind):
    return Trial(kind.main).train(5)


@pytest.fixture
def huge_tensors(monkeypatch):
    monkeypatch.setattr("divco._state.object_graph._MOST_COPIED_BYTES", 0)


class TestWarnings:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize(
        "case",
        [
            *(OwnAverage, EpochEnd, FadeIn, AverageOnAWeight, Threshold, Teacher, SetsItsMode),
            *(Flag, InsideATrainer, LogOfAnEpoch, PrintsItsMean, LogsThePreviousValue),
        ],
    )
    def test_data_are_saved_and_get_none(self, case):
        whole = train(case)
        assert whole.warning is None
        continued = Trial(case.main).load(5, whole.save())
        assert not case.validate or continued.validate() == whole.validate()
        assert continued.train(8).hash() == whole.train(8).hash()
        assert continued.records == whole.records[5:]

    @pytest.mark.parametrize("case", [CacheByShape, GrowingTable, Clock, LazyScratch])
    def test_scratch_values_and_caches_get_none(self, case):
        assert train(case).train(9).warning is None

    def test_a_queue_for_threads_is_named(self):
        assert "self.queue" in train(Queue).warning

    def test_a_replaced_module_that_no_step_uses_gets_none(self):
        class Step(Quiet):
            def setup(self):
                self.criterion = nn.MSELoss()

            def follow(self, step):
                if step == 2:
                    self.criterion = nn.L1Loss()

        whole = train(Step)
        assert whole.warning is None
        with pytest.raises(StepError, match="self.criterion.*L1Loss"):
            find_trainer(Trial(Step.main).load(5, whole.save())).criterion(torch.ones(1), torch.ones(1))

    @pytest.mark.slow
    def test_logs_meters_and_loaders_with_workers_get_none(self):
        tqdm = pytest.importorskip("tqdm").tqdm

        def main():
            model = nn.Linear(4, 1)
            optimizer = torch.optim.SGD(model.parameters(), 0.1)
            loader = DataLoader(list(torch.eye(4).repeat(4, 1)), 4)
            others = DataLoader(list(torch.eye(4)), 4, num_workers=1, persistent_workers=True)
            bar = tqdm(others)
            file = open("log.txt", "w")  # noqa: SIM115
            logger = logging.getLogger("training")
            meter = epoch_bar = None

            def train_step(x, batch_idx):
                nonlocal meter, epoch_bar
                if batch_idx == 0 or epoch_bar is None:
                    epoch_bar = tqdm(total=len(loader))
                epoch_bar.update()
                meter = Meter() if batch_idx == 0 else meter
                meter.add(time.perf_counter())
                bar.update()
                logger.info(meter.total)
                print(meter.total, file=file)
                (model(x).sum() + sum(model(other).sum() for other in others)).backward()
                optimizer.step()

            return divco.Loop(train_step, loader)

        whole = Trial(main).train(3)
        assert whole.warning is None
        checkpoint = whole.save()
        assert Trial(main).load(3, checkpoint).worker.step.module.meter.count == 3

    def test_a_time_in_the_extra_state_is_refused(self):
        class Step(Quiet):
            def get_extra_state(self):
                return time.perf_counter()

            def set_extra_state(self, state):
                pass

        with pytest.raises(StepError, match="the time.*self.get_extra_state"):
            train(Step)

    @pytest.mark.slow
    def test_a_missing_logged_object_shows_its_error(self):
        class Step(Quiet):
            def note(self, x, step):
                if step == 0:
                    self.meter = collections.UserList()
                self.meter.append(1)

        with pytest.raises(StepError) as raised:
            train(Step)
        assert_mentions(raised.value, "step 1", "self.meter", "UserList", "test_carried.py")


def cycle(loader):
    while True:
        yield from loader


class Endless:
    def __init__(self, loader):
        self.batches = cycle(loader)

    def __next__(self):
        return next(self.batches)


def with_second_source(create, first_step=None):
    """Step 5 has no audit, and is the only one that reads the source."""
    model = nn.Linear(4, 1)
    loader = DataLoader(list(torch.eye(4).repeat(4, 1)), 4)
    others = {"unlabeled": create(loader)} if first_step is None else None

    def train_step(x, step):
        nonlocal others
        if step == first_step:
            others = {"unlabeled": create(loader)}
        if step == 5:
            next(others["unlabeled"])
        return model(x).sum()

    return divco.Loop(train_step, loader)


class TestSources:
    @pytest.mark.parametrize("create", [cycle, iter, itertools.cycle, enumerate, zip, Endless])
    def test_an_iterator_is_refused_by_name_before_a_step_reads_it(self, create):
        trial = Trial(lambda: with_second_source(create))
        with pytest.raises(StepError, match="the iterator others.unlabeled.*one iterable"):
            trial.train(1)

    def test_one_that_is_created_later_reaches_no_checkpoint_unnoticed(self):
        trial = Trial(lambda: with_second_source(cycle, first_step=2)).train(3, audits=[0])
        with pytest.raises(StepError, match="the iterator others.unlabeled"):
            trial.save()

    def test_one_that_the_step_does_not_use_is_accepted(self):
        class Step(Base):
            def setup(self):
                self.weights_to_clip = self.G.parameters()

        assert train(Step).warning is None

    def test_a_replaced_loader_is_refused_by_name(self):
        def main():
            model = nn.Linear(4, 1)
            loader = DataLoader(list(torch.eye(4).repeat(4, 1)), 4)

            def train_step(x, step):
                nonlocal loader
                if step == 2:
                    loader = DataLoader(loader.dataset, 2)
                return model(x).sum()

            return divco.Loop(train_step, loader)

        with pytest.raises(StepError, match="replaces its loader loader"):
            Trial(main).train(5)


class TestValidation:
    @pytest.mark.parametrize("window", [None, 2])
    def test_a_history_is_saved_with_its_times(self, window):
        class Step(Base):
            validate_every = 2

            def setup(self):
                self.history = collections.deque(maxlen=window) if window else []
                self.times = []

            def validate(self):
                self.times.append({"seconds": time.perf_counter()})
                self.history.append({"size": self.G[0].bias.sum().item(), "seconds": time.perf_counter()})
                self.latest = dict(self.history[-1])
                self.G[0].bias.data += self.history[0]["size"]

        whole = Trial(Step.main).train(7, audits=[0, 1, 2, 5, 6])
        continued = Trial(Step.main).load(7, whole.save())
        assert find_trainer(continued).history == find_trainer(whole).history
        assert find_trainer(continued).latest == find_trainer(whole).latest
        assert find_trainer(continued).times == find_trainer(whole).times
        assert whole.warning is None
        assert (
            find_trainer(continued.train(8, audits=()))
            .G[0]
            .bias.equal(find_trainer(whole.train(8, audits=())).G[0].bias)
        )

    def test_an_average_that_eval_swaps_in_is_swapped_out_again(self):
        class Often(SwapsInEval):
            validate_every = 2

        trial = Trial(SwapsInEval.main).train(3)
        average = find_trainer(trial).ema.network[0].bias.sum().item()
        assert trial.validate() == {"error": average}
        assert Trial(Often.main).train(5).hash() == trial.train(5).hash()

    @pytest.mark.parametrize("case", [Teacher, CopiedTeacher])
    @pytest.mark.parametrize("is_huge", [False, True])
    def test_a_closing_one_may_change_the_teacher(self, case, is_huge, request):
        class Step(case):
            def validate(self):
                self.follow(step=None)
                return super().validate()

        if is_huge:
            request.getfixturevalue("huge_tensors")
        trial = Trial(Step.main).train(1)
        assert trial.validate() == trial.validate()
        assert trial.train(4).hash() == Trial(Step.main).train(4).hash()
        assert trial.warning is None

    def test_a_closing_one_may_change_the_optimizer(self):
        class Step(Base):
            def create_optimizer(self):
                return torch.optim.Adagrad(self.parameters())

            def validate(self):
                return {"error": self.optimizer.state[self.G[0].bias]["sum"].add_(1).sum()}

        trial = Trial(Step.main).train(1)
        before = trial.hash()
        assert trial.validate()["error"] >= 16
        assert trial.hash() == before


class LazyLimit(Quiet):
    """Its object isn't data, and only the last step uses it."""

    limit = None

    def loss(self, x, y, batch):
        self.limit = collections.UserList([0, 0]) if self.limit is None else self.limit
        return super().loss(x * (len(self.limit) if batch["step"] == 19 else 1), y, batch)


@pytest.mark.long
def test_one_shard_keeps_the_steps_before_a_failed_audit(folder):
    with pytest.raises(RuntimeError, match="step 16.*self.calls"):
        divco.run(LateObject.main, steps=20, batch_size=8, checkpoint={"every": 20})
    assert [path.name[:11] for path in folder.glob("results/*/trials/0/checkpoints/step-*")] == ["step-000016"]


@pytest.mark.long
def test_a_trial_that_fails_its_last_audit_keeps_its_weights(folder):
    layout = {"shards": {"data": 2}, "resources": {"workers": 2}}
    with pytest.raises(RuntimeError) as raised:
        divco.run(LazyLimit.main, steps=20, batch_size=8, checkpoint={"every": 20}, **layout)
    assert_mentions(raised.value, "step 19", "self.limit")
    [results] = folder.glob("results/*/trials")
    trial = divco.Sweep(results.parent)[0]
    assert trial.inexact  # an audit can't tell whether earlier steps have depended on that object
    assert [path.name[:11] for path in results.glob("0/checkpoints/step-*")] == ["step-000019"]
