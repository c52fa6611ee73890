"""Tests that checkpoints hold undeclared state if it's data, and that other state ranks nothing."""

import contextlib
import copy
import json
import os
import time
import types
import weakref

import divco
import pytest
import torch
from assertions import assert_mentions
from divco._core.errors import ChangedError, StepError
from divco._state.found import FOUND, ROOT, FoundValues, StoredValues, locate
from forked_shards import Shard, run_shards
from ordinary_steps import Base
from stand_in import Trial
from test_start_from import start
from torch import nn

pytestmark = [pytest.mark.usefixtures("unchecked_rows"), pytest.mark.filterwarnings("ignore")]

AUDITS = (0, 1, 2, 4)
TOTALS = {}


class Loop(Base):
    """Cases override `shift`, which the loss depends on, `finish` and `predict`."""

    optimizers = {}
    goal = {"error": "minimize"}

    def __init__(self, rate=0.05):
        super().__init__()
        self.adam = torch.optim.Adam(self.G.parameters(), rate)

    def shift(self, x, step):
        return 0

    def finish(self, step):
        pass

    def predict(self, x):
        return self.G(x)

    @divco.iteration
    def g(self, batch):
        step = int(batch["step"])
        self.adam.zero_grad()
        loss = self.loss(batch["x"] + self.shift(batch["x"], step), batch["y"], batch).mean()
        loss.backward()
        self.adam.step()
        self.finish(step)
        return loss

    def measure(self, batch, sample):
        return {"error": (self.predict(batch["x"]) - batch["y"]).square().mean()}


class Average:
    """Like ExponentialMovingAverage of torch_ema."""

    def __init__(self, weights):
        weights = list(weights)
        self.count = 0
        self.shadows = [weight.detach().clone() for weight in weights]
        self.references = list(map(weakref.ref, weights))
        self.stored = None

    def update(self):
        self.count += 1
        for shadow, reference in zip(self.shadows, self.references):
            shadow.lerp_(reference().detach(), 1 / (1 + self.count))

    @contextlib.contextmanager
    def swapped_in(self):
        weights = [reference().data for reference in self.references]
        self.stored = [weight.clone() for weight in weights]
        torch._foreach_copy_(weights, self.shadows)
        yield
        torch._foreach_copy_(weights, self.stored)


class WithAverage(Loop):
    first_step = 0

    def setup(self):
        self.ema = Average(self.G.parameters())

    def finish(self, step):
        if step >= self.first_step:
            self.ema.update()

    def predict(self, x):
        with self.ema.swapped_in():
            return self.G(x)


class LateAverage(WithAverage):
    """It starts after the last audit before the kill."""

    first_step = 2


class LazyShadows(Loop):
    def finish(self, step):
        if step == 2:
            self.shadows = {name: weight.detach().clone() for name, weight in self.G.named_parameters()}
        for name, shadow in getattr(self, "shadows", {}).items():
            shadow.lerp_(self.G.get_parameter(name).detach(), 0.5)

    def predict(self, x):
        return torch.func.functional_call(self.G, getattr(self, "shadows", {}), x)


class Teacher(Loop):
    """The training reads it too."""

    def setup(self):
        self.model = types.SimpleNamespace(student=self.G, teacher=copy.deepcopy(self.G).requires_grad_(False))

    def shift(self, x, step):
        return self.predict(x).mean()

    def finish(self, step):
        for own, student in zip(self.model.teacher.parameters(), self.G.parameters()):
            own.lerp_(student.detach(), 0.5)

    def predict(self, x):
        return self.model.teacher(x)


class FadeIn(Loop):
    """Each step overwrites the value, so only a measurement misses it."""

    alpha = 0.0

    def finish(self, step):
        self.alpha = step / 10

    def predict(self, x):
        return self.alpha * self.G(x)


class Buffers(Loop):
    def setup(self):
        self.register_buffer("total", torch.zeros(()), persistent=False)

    def finish(self, step):
        self.total += 1
        self.register_buffer("late", self.total * 2, persistent=False)

    def predict(self, x):
        return self.G(x) + self.total + self.late


class WithClock(WithAverage):
    def finish(self, step):
        super().finish(step)
        if step % 8 == 0:
            self.logged_at = time.perf_counter()


class HalfOfACache(WithAverage):
    """The flag is data, but what it stands for isn't."""

    is_ready = False

    def shift(self, x, step):
        if not self.is_ready:
            self.noise = torch.distributions.Normal(0.0, 1.0)
            self.is_ready = True
        return self.noise.sample() + self.ema.count / 10


class WithVariable(Loop):
    """Like the statistics of EDM2."""

    def setup(self):
        TOTALS.clear()  # a real child is a new process, but the stand-in's children share this one

    def finish(self, step):
        TOTALS.setdefault("bias", {}).setdefault(torch.device("cpu"), torch.zeros(16)).add_(self.G[0].bias.detach())

    def predict(self, x):
        return self.G(x) + TOTALS["bias"][x.device].sum()


def with_closure():
    count = 0

    class Step(Loop):
        def shift(self, x, step):
            nonlocal count
            count += 1
            return count / 10

    return Step()


class AnnealedDropout(Loop):
    def setup(self):
        self.G.insert(1, nn.Dropout(0.5))

    def finish(self, step):
        self.G[1].p *= 0.8


class LazyObject(WithAverage):
    def setup(self):
        self.ema = None

    def finish(self, step):
        if step >= 2:
            self.ema = self.ema or Average(self.G.parameters())
            self.ema.update()

    def predict(self, x):
        return super().predict(x) if self.ema else self.G(x)


def measure_live(trial):
    """Returns the metrics of the training's own objects, as a plain loop would."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("divco._child.evaluation.pause.Pause.rewind", lambda *_: None)
        patch.setattr("divco._child.training.state.found_state.install", lambda *_: None)
        return trial.measure()


def list_saved(checkpoint):
    return list(StoredValues.parse(checkpoint[1], checkpoint[1].get).nodes)


def assert_saved(create, is_exact=True):
    """A kill after step 3 loses nothing, although no audit has seen that state."""
    audits = AUDITS[:2] if is_exact else ()
    whole = Trial(create, shards=1, is_exact=is_exact).train(3, audits)
    checkpoint = whole.save()
    earlier = whole.measure()
    whole.train(6, audits=[4] if is_exact else [])
    expected = whole.hash(), measure_live(whole)
    assert whole.measure() == expected[1]
    assert whole.measure(checkpoint) == earlier
    assert whole.warning is None

    continued = Trial(create, shards=1, is_exact=is_exact).load(3, checkpoint)
    assert continued.measure() == earlier
    assert (continued.train(6).hash(), continued.measure()) == expected


class TestData:
    @pytest.mark.parametrize("create", [WithAverage, LateAverage, LazyShadows, Teacher, FadeIn, Buffers])
    def test_it_is_saved_measured_and_continued_without_an_audit(self, create):
        assert_saved(create, is_exact=False)

    @pytest.mark.parametrize(
        "create", [LateAverage, Teacher, WithClock, HalfOfACache, WithVariable, with_closure, AnnealedDropout]
    )
    def test_audits_complete_and_correct_the_choice(self, create):
        assert_saved(create)

    @pytest.mark.parametrize("create", [WithAverage, LateAverage, LazyShadows])
    def test_rehearsals_leave_no_trace_in_a_huge_average(self, create, monkeypatch):
        expected = Trial(create, shards=1).train(5).hash()
        monkeypatch.setattr("divco._child.training.state.object_graph._MOST_COPIED_BYTES", 0)
        trial = Trial(create, shards=1)
        first = trial.save()
        results = trial.measure()
        assert trial.train(5, AUDITS).hash() == expected
        assert trial.measure(first) == results
        assert trial.warning is None

    def test_only_what_has_changed_is_saved(self):
        class Step(WithAverage):
            def setup(self):
                super().setup()
                self.table = torch.ones(99)
                nn.utils.spectral_norm(self.G[0])

            def finish(self, step):
                self.ema.count += 1

        assert list_saved(Trial(Step, shards=1).train(2, AUDITS).save()) == ["self.ema.count"]
        assert FOUND not in Trial(Loop, shards=1).train(2).save()[1]

    def test_a_secret_is_left_out(self, monkeypatch):
        class Step(Loop):
            def finish(self, step):
                self.headers = {"Authorization": f"Bearer {os.environ['HUB_TOKEN']}"}
                self.latest = int(step)

        monkeypatch.setenv("HUB_TOKEN", 'a-long-"value"')
        assert list_saved(Trial(Step, shards=1).train(2).save()) == ["self.latest"]

    def test_the_loss_of_a_skipped_step_spoils_no_state(self):
        class Step(Loop):
            def finish(self, step):
                self.last = torch.tensor(torch.nan)

        trial = Trial(Step, shards=1).train(1)
        assert list_saved(trial.save()) == ["self.last"]
        assert trial.worker.state.inspect_state()["non_finite"] == []

    def test_a_trial_that_starts_from_it_takes_it_unless_it_has_other_weights(self):
        class Wider(WithAverage):
            def setup(self):
                self.G = nn.Sequential(nn.Linear(8, 5), nn.Tanh(), nn.Linear(5, 4))
                super().setup()

        source = Trial(WithAverage, shards=1).train(2)
        fork, answer = start(source, WithAverage, shards=1)
        assert answer["new_state"] == []
        wider, answer = start(source, Wider, shards=1)
        assert answer["new_state"] == ["ema.count", "ema.shadows"]
        assert wider.worker.step.module.ema.count == 0
        assert fork.train(4).measure() == source.train(4).measure()


class InSecondShard(WithAverage):
    level = 0.0

    def shift(self, x, step):
        if torch.distributed.get_rank() == 1:
            self.level += 0.1
        return self.level


class AfterUpdates(Base):
    def setup(self):
        self.ema = Average(self.G.parameters())
        self.deep = [types.SimpleNamespace(**{f"table{number}": [] for number in range(99)})]
        self.owner = types.SimpleNamespace(inner=types.SimpleNamespace(inner=types.SimpleNamespace(last=None)))

    def loss(self, x, y, batch):
        self.last = self.owner.inner.inner.last = x.mean()
        return super().loss(x + self.ema.shadows[0].mean(), y, batch)

    @divco.after("g")
    def follow(self, step):
        self.ema.update()
        self.copied = getattr(self, "last", None)

    def measure(self, batch, sample):
        return {"error": self.ema.shadows[0].sum()}


class TestShards:
    def test_each_shard_of_an_iteration_gets_its_own_back(self):
        def train_whole(seat):
            trial = Shard(seat, InSecondShard).train(3, AUDITS)
            return trial.save_all(), trial.train(5).hash(), trial.warning

        checkpoints, expected, warnings = zip(*run_shards(2, train_whole))
        found = run_shards(2, lambda seat: Shard(seat, InSecondShard).load(3, checkpoints[0]).train(5, [4]).hash())
        assert found == list(expected)
        assert warnings == (None, None)
        assert [name for name in checkpoints[0][1] if name.startswith("+shard1") and "ema" in name] == []

    def test_updates_share_what_follows_them_but_not_what_a_shard_has_left(self):
        alone = Trial(AfterUpdates).train(2, AUDITS)
        checkpoint = alone.save()
        assert list_saved(checkpoint) == ["self.ema.count", "self.ema.shadows"]
        continued = Trial(AfterUpdates, workers=2).load(2, checkpoint).train(5, AUDITS)
        assert continued.hash() == alone.train(5, AUDITS).hash()
        assert continued.measure() == measure_live(alone)

    def test_workers_do_not_compare_a_time_that_no_audit_has_seen(self):
        class Step(Base):
            @divco.after("g")
            def follow(self, step):
                self.logged_at = time.perf_counter()

        first, second = (child.worker.state.inspect_state() for child in Trial(Step, workers=2).train(1).children)
        assert first == second


class TestOtherState:
    @pytest.mark.parametrize("is_exact", [True, False])
    def test_a_metric_that_reads_it_is_refused(self, is_exact):
        trial = Trial(LazyObject, shards=1, is_exact=is_exact).train(5, AUDITS if is_exact else ())
        with pytest.raises(StepError) as raised:
            trial.measure()
        assert_mentions(raised.value, "measure", "self.ema", "rank", "__init__")

    def test_so_it_is_in_a_new_child_that_only_has_the_checkpoint(self):
        source = Trial(LazyObject, shards=1).train(5, AUDITS)
        trial = Trial(LazyObject, shards=1).load(5, source.save())
        trial.lost = source.lost
        with pytest.raises(StepError, match="self.ema"):
            trial.measure()

    @pytest.mark.parametrize("is_absent", [False, True])
    def test_so_it_is_if_the_row_that_is_tried_does_not_show_it(self, is_absent):
        class Step(Loop):
            def setup(self):
                if not is_absent:
                    self.teachers = []

            def finish(self, step):
                if step == 0:
                    self.teachers = [types.SimpleNamespace(network=copy.deepcopy(self.G))]

            def predict(self, x):
                return self.G(x) + 0 * len(getattr(self, "teachers", []))

        with pytest.raises(StepError, match="self.teachers"):
            Trial(Step, shards=1).train(5, AUDITS).measure()

    def test_so_it_is_for_a_huge_tensor_until_it_is_declared(self, monkeypatch):
        class Step(Loop):
            def setup(self):
                self.bank = torch.zeros(99)

            def finish(self, step):
                self.bank += 1

            def predict(self, x):
                return self.G(x) + self.bank.sum()

        monkeypatch.setattr("divco._child.training.state.object_graph._MOST_COPIED_BYTES", 0)
        with pytest.raises(StepError, match=r'self.bank.*per_shard = \("bank",\)'):
            Trial(Step, shards=1).train(2).measure()

    def test_it_only_gets_a_warning_if_no_metric_reads_it(self):
        trial = Trial(type("Step", (LazyObject,), {"predict": Loop.predict}), shards=1).train(5, AUDITS)
        assert trial.measure()
        assert_mentions(trial.warning, "self.ema", "__init__")


class Guarded(WithAverage):
    """Nothing that a file names may call its code."""

    computed = property(pytest.fail, pytest.fail)

    def setup(self):
        super().setup()
        self.library = os
        self.function = measure_live
        self.forwarding = type("Forwarding", (), {"__getattr__": pytest.fail, "__setattr__": pytest.fail})()


class TestForgedFiles:
    @pytest.mark.parametrize(
        "path",
        [
            "computed",
            "computed.value",
            "predict",
            "G.0",
            "G._forward_hooks",
            "replicated",
            "library.sep",
            "function.calls",
            "function.__globals__",
            "__class__.first_step",
            "forwarding.other.value",
            "ema.shadows.0",
            "ema.count.real",
        ],
    )
    def test_a_name_only_leads_to_a_plain_attribute(self, path):
        name = f"{ROOT}.{path}"
        assert StoredValues({name: 1}, {}.get, [], [], []).list_homes({ROOT: Guarded()}) == ([], [name])

    @pytest.mark.parametrize("node", [{"origin": None, "class": "Average"}, {"link": "os.system"}])
    def test_a_value_is_data_or_an_object_of_the_step(self, node):
        step = Guarded()
        values = FoundValues(step, [locate({ROOT: step}, "self.forwarding.new")], "cpu", optimizers=[])
        with pytest.raises(ChangedError):
            values.install({"self.forwarding.new": node}, {}.get)

    @pytest.mark.parametrize("tree", [{}, {"values": [], "buffers": [], "added": [], "dropped": []}])
    def test_a_damaged_text_is_refused(self, tree):
        text = torch.frombuffer(bytearray(json.dumps(tree).encode()), dtype=torch.uint8)
        with pytest.raises(ChangedError):
            StoredValues.parse([FOUND], lambda _: text)


class Whole(LateAverage):
    """Swaps its average in when it leaves the training, and carries a variable."""

    def finish(self, step):
        super().finish(step)
        TOTALS["steps"] = TOTALS.get("steps", 0) + 1
        if step == 4 and os.path.exists("kill"):
            os.remove("kill")
            os._exit(1)

    def train(self, mode=True):
        for weight, shadow in zip(self.G.parameters(), self.ema.shadows):
            weight.data, shadow.data = shadow.data, weight.data
        return super().train(mode)

    def count_steps(self):
        return TOTALS.get("steps", 0)

    def measure(self, batch, sample):
        return {"error": self.G[0].bias.sum() + self.count_steps()}


@pytest.mark.long
class TestProgram:
    def test_it_survives_a_kill_and_comes_back_from_loading(self, folder):
        TOTALS.clear()
        (folder / "kill").touch()
        best = divco.run(module=Whole, steps=6, batch_size=8, shards={"data": 2}, checkpoint={"every": 3}).best
        assert not (folder / "kill").exists()
        assert not best.inexact

        loaded = best.load()
        assert (loaded.ema.count, loaded.count_steps()) == (4, 6)
        assert loaded.G[0].bias.sum().item() + 6 == pytest.approx(best.value)
        own = Whole()
        with pytest.warns(UserWarning, match="TOTALS"):
            best.load_into(own)
        assert own.ema.shadows[1].equal(loaded.G[0].bias)
        assert TOTALS == {}

    def test_a_trial_whose_metric_reads_other_state_keeps_its_weights_and_has_no_rank(self, folder):
        with pytest.raises(RuntimeError, match="self.ema"):
            divco.run(module=LazyObject, steps=4, batch_size=8, checkpoint={"every": 2})
        [results] = folder.glob("results/*/trials")
        trial = divco.Sweep(results.parent)[0]
        assert trial.rank is None
        assert trial.warning.count("carries self.ema") == 1
        with pytest.warns(UserWarning, match="self.ema"):
            last, measured = trial.load(), trial.load(at_step=2)
        assert not last.G[0].bias.equal(measured.G[0].bias)
