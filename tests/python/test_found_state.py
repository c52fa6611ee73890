"""Tests that checkpoints hold the state outside the networks if it's data, and that other state gets a placeholder."""

import contextlib
import copy
import datetime
import json
import os
import queue
import time
import types
import weakref

import divco
import markers
import pytest
import torch
from assertions import assert_mentions
from divco._core.errors import ChangedError, StepError
from divco._state.found import FOUND, ROOT, StoredValues, load_found
from forked_shards import Shard, run_shards
from ordinary_steps import Base
from plain_training import find_trainer
from stand_in import Trial
from torch import nn
from trials import load_exported

pytestmark = [
    pytest.mark.usefixtures("no_generators_of_libraries"),
    pytest.mark.filterwarnings("ignore"),
]

AUDITS = (0, 1, 2, 4)
TOTALS = {}


class Validated(Base):
    """Cases override `shift`, which the loss depends on, `finish` and `predict`."""

    def shift(self, x, step):
        return 0

    def finish(self, step):
        pass

    def predict(self, x):
        return self.G(x)

    def loss(self, x, y, batch):
        return super().loss(x + self.shift(x, int(batch["step"])), y, batch)

    def follow(self, step):
        self.finish(int(step))

    @torch.no_grad()
    def validate(self):
        return {"error": self.predict(torch.eye(8)).square().mean()}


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


class WithAverage(Validated):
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


class LazyShadows(Validated):
    def finish(self, step):
        if step == 2:
            self.shadows = {name: weight.detach().clone() for name, weight in self.G.named_parameters()}
        for name, shadow in getattr(self, "shadows", {}).items():
            shadow.lerp_(self.G.get_parameter(name).detach(), 0.5)

    def predict(self, x):
        return torch.func.functional_call(self.G, getattr(self, "shadows", {}), x)


class Teacher(Validated):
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


class FadeIn(Validated):
    """Each step overwrites the value, so only a validation misses it."""

    alpha = 0.0

    def finish(self, step):
        self.alpha = step / 10

    def predict(self, x):
        return self.alpha * self.G(x)


class Buffers(Validated):
    def setup(self):
        self.register_buffer("total", torch.zeros(()), persistent=False)

    def finish(self, step):
        self.total += 1
        self.register_buffer("late", self.total * 2, persistent=False)

    def predict(self, x):
        return self.G(x) + self.total + self.late


class WithVariable(Validated):
    """Like the statistics of EDM2."""

    def setup(self):
        TOTALS.clear()  # a real child is a new process, but the stand-in's children share this one

    def finish(self, step):
        TOTALS.setdefault("bias", {}).setdefault(torch.device("cpu"), torch.zeros(16)).add_(self.G[0].bias.detach())

    def predict(self, x):
        return self.G(x) + TOTALS["bias"][x.device].sum()


def with_closure():
    count = 0

    class Step(Validated):
        def shift(self, x, step):
            nonlocal count
            count += 1
            return count / 10

    return Step.main()


class AnnealedDropout(Validated):
    def setup(self):
        self.G.insert(1, nn.Dropout(0.5))

    def finish(self, step):
        self.G[1].p *= 0.8


class Chooses(Validated):
    """It switches between objects of its setup, and goes on changing them under both names."""

    def setup(self):
        self.pools = ([], [])
        self.pool = self.pools[0]
        self.activations = [torch.cos, torch.sin]
        self.activation = torch.cos

    def shift(self, x, step):
        return self.activation(x) * len(self.pools[1])

    def finish(self, step):
        self.pool.append(step)
        if step == 2:
            self.pool = self.pools[1]
            self.activation = self.activations[1]


class KeepsViews(Validated):
    """The tensors of a state_dict, and slices of a weight, go on changing with the weights."""

    def setup(self):
        self.kept = []

    def shift(self, x, step):
        return sum(view.sum() for view in self.kept[0].values()) + self.kept[1][0].sum() if self.kept else 0

    def finish(self, step):
        if step == 2:
            self.kept = [self.G.state_dict(), list(next(self.G.parameters()).detach()[1:])]


class LazyObject(WithAverage):
    """A checkpoint can't create its weak references."""

    def setup(self):
        self.ema = None

    def finish(self, step):
        if step >= 2:
            self.ema = self.ema or Average(self.G.parameters())
            self.ema.update()

    def predict(self, x):
        return super().predict(x) if self.ema else self.G(x)


class WithQueue(Validated):
    def setup(self):
        self.queue = queue.Queue()

    def finish(self, step):
        self.queue.put(step)


def list_saved(checkpoint):
    """Returns the names of the trainer's saved attributes."""
    nodes = StoredValues.parse(checkpoint[1], checkpoint[1].get).nodes
    return [name.removeprefix(f"{ROOT}.") for name in nodes]


def assert_saved(create, is_exact):
    """A kill after step 3 loses nothing, although no audit has seen that state."""
    whole = Trial(create, is_exact=is_exact).train(3, AUDITS[:2] if is_exact else ())
    checkpoint = whole.save()
    earlier = whole.validate()
    whole.train(7, audits=[4] if is_exact else [])
    expected = whole.hash()
    assert whole.warning is None

    continued = Trial(create, is_exact=is_exact).load(3, checkpoint)
    assert continued.validate() == earlier
    assert continued.train(7, audits=()).hash() == expected
    assert continued.validations == whole.validations != {}


class TestData:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("is_exact", [False, True])
    @pytest.mark.parametrize(
        "create",
        [
            *(kind.main for kind in (WithAverage, LateAverage, LazyShadows, Teacher, FadeIn, Buffers)),
            *(kind.main for kind in (WithVariable, AnnealedDropout, Chooses, KeepsViews)),
            with_closure,
        ],
    )
    def test_it_is_saved_validated_and_continued(self, create, is_exact):
        assert_saved(create, is_exact)

    def test_a_time_is_saved_with_its_dictionary_and_fails_no_audit(self):
        class Step(Validated):
            def setup(self):
                self.log = {"steps": 0, "time": 0.0, "date": None}

            def finish(self, step):
                self.log.update(steps=self.log["steps"] + 1, time=time.perf_counter(), date=datetime.datetime.now())

        whole = Trial(Step.main).train(5)
        assert find_trainer(Trial(Step.main).load(5, whole.save())).log == find_trainer(whole).log
        assert whole.warning is None

    def test_a_checkpoint_is_the_same_with_audits_and_without(self):
        assert Trial(WithVariable.main).train(5).hash() == Trial(WithVariable.main).train(5, audits=()).hash()

    def test_a_change_of_a_huge_tensor_that_nothing_can_undo_is_refused(self, monkeypatch):
        class Step(Validated):
            def setup(self):
                self.bank = torch.zeros(99)

            def finish(self, step):
                self.bank += 1

        monkeypatch.setattr("divco._state.object_graph._MOST_COPIED_BYTES", 0)
        with pytest.raises(StepError, match="self.bank.*buffer"):
            Trial(Step.main)

    def test_the_items_of_a_long_container_are_saved_with_its_first(self, monkeypatch):
        class Step(Validated):
            def setup(self):
                self.histories = [[] for _ in range(300)]

            def finish(self, step):
                self.histories[0].append(step)
                self.histories[-1][:] = [step]

        monkeypatch.setattr("divco._state.object_graph._MOST_ITEMS", 200)
        checkpoint = Trial(Step.main).train(2).save()
        assert find_trainer(Trial(Step.main, is_exact=False).load(2, checkpoint[:])).histories[-1] == [1]

    @pytest.mark.parametrize("kind", [WithAverage, LateAverage, LazyShadows])
    def test_rehearsals_leave_no_trace_in_a_huge_average(self, kind, monkeypatch):
        calm = Trial(kind.main).train(6, audits=())
        monkeypatch.setattr("divco._state.object_graph._MOST_COPIED_BYTES", 0)
        trial = Trial(kind.main)
        trial.validate()
        assert trial.train(6, AUDITS).hash() == calm.hash()
        assert trial.validations == calm.validations
        assert trial.warning is None

    def test_only_what_has_changed_is_saved(self):
        class Step(WithAverage):
            def setup(self):
                super().setup()
                self.table = torch.ones(99)

            def finish(self, step):
                self.ema.count += 1

        assert list_saved(Trial(Step.main).train(2, AUDITS).save()) == ["self.ema.count"]
        assert FOUND not in Trial(Validated.main).train(2).save()[1]

    def test_a_secret_is_left_out(self, monkeypatch):
        class Step(Validated):
            def finish(self, step):
                self.headers = {"Authorization": f"Bearer {os.environ['HUB_TOKEN']}"}
                self.latest = int(step)

        monkeypatch.setenv("HUB_TOKEN", 'a-long-"value"')
        checkpoint = Trial(Step.main).train(2).save()
        assert list_saved(checkpoint) == ["self.headers", "self.latest"]
        assert b"a-long" not in checkpoint[1][FOUND].numpy().tobytes()

    def test_a_kept_loss_that_is_not_finite_spoils_no_state(self):
        class Step(Validated):
            def finish(self, step):
                self.last = torch.tensor(torch.nan)

        trial = Trial(Step.main).train(1)
        assert list_saved(trial.save()) == ["self.last"]
        assert trial.worker.state.inspect_state()["non_finite"] == []


class InSecondShard(WithAverage):
    level = 0.0

    def shift(self, x, step):
        if torch.distributed.get_rank() == 1:
            self.level += 0.1
        return self.level


class TestShards:
    @pytest.mark.slow
    def test_each_shard_gets_its_own_back(self):
        def train_whole(seat):
            trial = Shard(seat, InSecondShard.main).train(3, AUDITS)
            return trial.save_all(), trial.train(5).hash(), trial.warning

        checkpoints, expected, warnings = zip(*run_shards(2, train_whole))
        found = run_shards(2, lambda seat: Shard(seat, InSecondShard.main).load(3, checkpoints[0]).train(5, [4]).hash())
        assert found == list(expected)
        assert warnings == (None, None)
        assert [name for name in checkpoints[0][1] if name.startswith("+shard1") and "ema" in name] == []

    def test_a_time_is_no_drift(self):
        class Step(Base):
            def follow(self, step):
                self.logged_at = time.perf_counter()

        def inspect(seat):
            return Shard(seat, Step.main).train(3).worker.state.inspect_state()

        first, second = run_shards(2, inspect)
        assert first == second


class TestOtherState:
    def test_an_object_that_the_step_uses_is_refused_by_name(self):
        with pytest.raises(StepError) as raised:
            Trial(LazyObject.main).train(6, AUDITS)
        assert_mentions(raised.value, "step 4", "self.ema.references", "Create it in main")


class TestForgedFiles:
    @pytest.mark.parametrize("holder", ["class WithVariable", f"{__name__} dict", f"{__name__}.TOTALS dict", "os dict"])
    def test_an_export_sets_no_variable_outside_its_module(self, holder):
        step = WithVariable()
        assert load_found(step, StoredValues({"forged": [holder, "forged", 1]}, {}.get), "cpu", inside="") == ["forged"]
        assert "forged" not in {*TOTALS, *globals(), *vars(WithVariable), *vars(os)}

    @pytest.mark.parametrize("tree", [{}, {"places": []}, {"places": {"self.count": 1}}])
    def test_a_damaged_text_is_refused(self, tree):
        text = torch.frombuffer(bytearray(json.dumps(tree).encode()), dtype=torch.uint8)
        with pytest.raises(ChangedError):
            StoredValues.parse([FOUND], lambda _: text)


class Whole(LateAverage):
    """Swaps its average in when it leaves the training, and carries a variable."""

    def finish(self, step):
        super().finish(step)
        TOTALS["steps"] = TOTALS.get("steps", 0) + 1
        if step == 4 and markers.take("kill"):
            os._exit(1)

    def train(self, mode=True):
        for weight, shadow in zip(self.G.parameters(), self.ema.shadows):
            weight.data, shadow.data = shadow.data, weight.data
        return super().train(mode)

    def count_steps(self):
        return TOTALS.get("steps", 0)

    def validate(self):
        self.eval()
        return {"error": self.G[0].bias.sum() + self.count_steps()}


@pytest.mark.long
class TestProgram:
    def test_it_survives_a_kill_and_comes_back_from_loading(self, folder):
        TOTALS.clear()
        (folder / "kill").touch()
        settings = {"steps": 6, "batch_size": 8, "shards": {"data": 2}}
        best = divco.run(Whole.main, goal={"error": "maximize"}, **settings).best
        assert not (folder / "kill").exists()
        assert not best.inexact

        loaded = best.load().self
        assert (loaded.ema.count, loaded.count_steps()) == (4, 6)
        assert loaded.G[0].bias.sum().item() + 6 == pytest.approx(best.value)
        own = Whole.main()
        with pytest.warns(UserWarning, match="TOTALS"):
            load_exported(best, own)
        assert own.self.ema.shadows[1].equal(loaded.G[0].bias)
        assert TOTALS == {}

    def test_a_queue_gets_one_warning_and_another_from_loading(self):
        trial = divco.run(WithQueue.main, goal={"error": "minimize"}, steps=6, batch_size=8).best
        assert trial.warning.count("carries ") == 1
        with pytest.warns(UserWarning, match="self.queue"):
            trial.load(at_step=6)


def test_a_kept_slice_with_gaps_gives_the_same_checkpoint_after_a_resume():
    def main():
        net = nn.Linear(2, 2)
        optimizer = torch.optim.SGD(net.parameters(), 0.1)
        scores = []

        def train_step(batch):
            logits = net(batch)
            logits.sum().backward()
            optimizer.step()
            scores.append(logits.detach()[:, 1])
            return logits.sum()

        return divco.Loop(train_step, torch.utils.data.DataLoader(torch.ones(8, 2), batch_size=4))

    whole = Trial(main).train(2)
    resumed = Trial(main).load(2, whole.save())
    assert resumed.train(3).hash() == whole.train(3).hash()


@pytest.mark.parametrize("kind", [torch.optim.Adam, lambda weights, lr: torch.optim.SGD(weights, lr, momentum=0.9)])
def test_an_optimizer_still_shares_its_tensors_with_a_variable_after_a_resume(kind):
    def main():
        model = torch.nn.Linear(4, 1)
        optimizer = kind(model.parameters(), 0.1)
        best = {}

        def train_step(batch, step):
            model(batch).square().mean().backward()
            optimizer.step()
            optimizer.zero_grad()
            if step == 1:
                best.update(optimizer.state_dict())
            if step in (4, 6):
                optimizer.load_state_dict(best)

        return divco.Loop(train_step, torch.utils.data.DataLoader(torch.eye(4), 2))

    whole = Trial(main).train(8, audits=())
    resumed = Trial(main).load(3, Trial(main).train(3).save()).train(8)
    assert torch.equal(resumed.worker.step.module.model.weight, whole.worker.step.module.model.weight)
