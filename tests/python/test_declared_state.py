"""Tests the state in `per_shard` and `replicated`: what it may hold, who may change it, and how much of it travels."""

import collections
import copy
import dataclasses
import enum
import json
import math
import random
import sys
import types
from unittest import mock

import divco
import hidden_steps
import numpy as np
import pytest
import torch
from assertions import assert_mentions
from divco import recipes
from divco._child.training.state.shard_states import ShardStates
from divco._child.training.step import Step
from divco._child.training.updates.buffers import BufferChanges
from divco._child.training.updates.updates import Places
from divco._core.errors import ChangedError, StepError
from divco._state import patches
from divco._state.captured import Captured
from divco._state.declared import DeclaredState
from ordinary_steps import Base
from stand_in import Trial, create_files, run_loop, send
from torch import nn
from torch.profiler import profile

pytestmark = [pytest.mark.usefixtures("unchecked_rows"), pytest.mark.filterwarnings("ignore")]

Point = collections.namedtuple("Point", "x y")
Phase = enum.Enum("Phase", "early late")


@dataclasses.dataclass(slots=True)
class Total:
    value: float

    def add(self, x):
        self.value += x
        return self.value


class Owner:
    """Refers back to its step, and to all sorts of constants."""

    def __init__(self, step):
        self.step = step
        self.weights = list(step.parameters())
        self.views = step.G.state_dict()
        self.constants = [torch.tanh, nn.Linear, torch.device("cpu"), torch.half, step.loss, random.Random()]
        self.itself = self
        self.total = torch.zeros(2)
        self.first = self.total[0]

    def add(self, x):
        self.total.data += self.constants[0](self.weights[0].detach().sum() + x)
        return self.itself.first


def assign(step, value):
    step.kept = value
    return value


def append(step, *values):
    step.kept.extend(values)
    return step.kept


def count_signs(step, x):
    step.kept[x > 0].append(x)
    return len(step.kept[True])


def move_layer(step, x):
    return step.kept[0][0].weight.data.add_(x).mean()


def write_through_alias(step, x):
    step.kept.newest.add_(x)
    step.kept.newest = torch.tensor(x)
    step.kept.all.append(step.kept.newest)
    return sum(step.kept.all)


def swap(step, x):
    step.kept.reverse()
    return step.kept[0].add_(x) - step.kept[1]


def rotate(step, x):
    step.kept.rotate()
    total, function = step.kept[0]
    return function(total.add(x))


KINDS = {
    "number": (lambda s: 0, lambda s, x: assign(s, s.kept + x)),
    "absent": (None, lambda s, x: assign(s, getattr(s, "kept", 0) + x)),
    "array": (lambda s: np.zeros(3), lambda s, x: np.add(s.kept, x, out=s.kept)[0]),
    "numpy numbers": (lambda s: [], lambda s, x: sum(append(s, np.float32(x)))),
    "window": (lambda s: collections.deque(maxlen=2), lambda s, x: append(s, torch.full([99], x))[0][0]),
    "records": (lambda s: [], lambda s, x: append(s, *({"at": i, "x": torch.tensor(x)} for i in range(9)))[0]["x"]),
    "defaultdict": (lambda s: collections.defaultdict(lambda: [1]), count_signs),
    "set": (lambda s: set(), lambda s, x: max(assign(s, s.kept | {x}))),
    "dataclass": (lambda s: Total(0), lambda s, x: s.kept.add(x)),
    "namedtuple": (lambda s: Point(Total(0), torch.zeros(())), lambda s, x: s.kept.y.add_(s.kept.x.add(x))),
    "tuple": (lambda s: (0, Phase.early), lambda s, x: assign(s, (s.kept[0] + x, Phase.late))[0]),
    "owner": (Owner, lambda s, x: s.kept.add(x)),
    "parameter": (lambda s: [nn.Parameter(torch.zeros(()))], lambda s, x: s.kept[0].data.add_(x)),
    "module": (lambda s: [copy.deepcopy(s.G)], move_layer),
    "alias": (lambda s: types.SimpleNamespace(all=[], newest=torch.zeros(())), write_through_alias),
    "swapped": (lambda s: [torch.zeros(()), torch.ones(())], swap),
    "moved objects": (
        lambda s: collections.deque([(Total(0), abs), (Total(1), math.sin), (Total(2), math.cos)]),
        rotate,
    ),
    "layer": (lambda s: nn.Module(), lambda s, x: assign(s.kept, getattr(s.kept, "kept", 0) + x)),
}
"""For each kind of state, a function that creates it, and one that changes it and returns a number from it."""


def create_step(rule, create, in_update=None, in_after=None, bad_step=None):
    class Stateful(Base):
        def setup(self):
            setattr(self, rule, ("kept",))
            if create:
                self.kept = create(self)

        def loss(self, x, y, batch):
            shift = float(in_update(self, x.mean().item())) if in_update else 0
            return super().loss(x + shift, y, batch) * (math.nan if batch["step"] == bad_step else 1)

        if in_after:

            @divco.after("g")
            def follow(self, step):
                self.G[0].bias += 0.01 * float(in_after(self, float(step) + 1) or 0)

    return Stateful


def assert_one_hash(create, steps=4):
    whole = Trial(create).train(2)
    continued = Trial(create, workers=2).load(2, whole.save()).train(steps, audits=[3])
    assert continued.hash() == whole.train(steps).hash()
    return whole


def assert_as_in_loop(trial, create):
    expected = run_loop(create, trial.step, trial.shards).step.G.state_dict()
    torch.testing.assert_close(trial.worker.step.module.G.state_dict(), expected)


def read_tree(checkpoint):
    return json.loads(checkpoint[1]["state.json"].numpy().tobytes())


@pytest.mark.parametrize("kind", KINDS)
class TestKinds:
    def test_each_shard_keeps_its_own_on_any_workers(self, kind):
        create = create_step("per_shard", *KINDS[kind])
        trial = assert_one_hash(create)
        if kind in ("absent", "owner"):  # the loop can't copy these for a second shard
            trial = Trial(create, shards=1).train(4)
        assert_as_in_loop(trial, create)

    @pytest.mark.long
    def test_a_method_after_an_update_changes_it_for_the_whole_step(self, kind):
        create = create_step("replicated", KINDS[kind][0], in_after=KINDS[kind][1])
        assert_as_in_loop(assert_one_hash(create), create)

    @pytest.mark.long
    def test_only_a_single_shard_may_change_replicated_state(self, kind):
        create = create_step("replicated", *KINDS[kind])
        assert_as_in_loop(Trial(create, shards=1).train(3), create)
        with pytest.raises(StepError, match=r"g changes kept.*after.*per_shard"):
            Trial(create)

    @pytest.mark.parametrize(
        ("rule", "shards"), [pytest.param("per_shard", 2, marks=pytest.mark.long), ("replicated", 1)]
    )
    def test_a_skip_drops_the_changes(self, kind, rule, shards):
        trial = Trial(create_step(rule, *KINDS[kind], bad_step=1), shards).train(1)
        assert trial.hash() == trial.train(2).hash()


class TestRules:
    @pytest.mark.parametrize("reset", [lambda s: s.kept.clear(), lambda s: assign(s, [])])
    def test_an_epochs_end_resets_all_shards(self, reset):
        create = create_step(
            "per_shard", lambda s: [], lambda s, x: sum(append(s, x)), lambda s, n: n == 3 and reset(s)
        )
        [other] = read_tree(assert_one_hash(create).save())["shards"]
        assert len(other["kept"]["items"]) == 1

    def test_a_part_that_is_equal_in_all_shards_changes_in_all(self):
        def create(step):
            return types.SimpleNamespace(own=torch.zeros(()), kept=1)

        step = create_step("per_shard", create, lambda s, x: s.kept.own.add_(x), lambda s, n: assign(s.kept, n))
        checkpoint = assert_one_hash(step).save()
        assert read_tree(checkpoint)["shards"][0]["kept"][".kept"] == 4
        assert checkpoint[1]["declared.kept.own"] != checkpoint[1]["shard1.declared.kept.own"]

    def test_another_change_after_an_update_needs_a_single_shard(self):
        create = create_step("per_shard", *KINDS["parameter"], in_after=lambda s, n: s.kept[0].data.mul_(0.5))
        assert_as_in_loop(Trial(create, shards=1).train(3), create)
        with pytest.raises(StepError, match=r"follow changes kept.*in an update"):
            Trial(create).train(1)

    def test_a_write_through_data_is_refused_between_audits_and_undone(self):
        class Late(Base):
            replicated = ("mean",)

            def setup(self):
                self.mean = torch.zeros(8)

            def loss(self, x, y, batch):
                self.mean.data.add_(batch["step"] == 3)
                return super().loss(x, y, batch)

        trial = Trial(Late).train(3)
        with pytest.raises(StepError, match="g changes mean"):
            trial.train(4)
        assert not trial.worker.step.module.mean.any()

    @pytest.mark.parametrize(("rule", "shards"), [("per_shard", 2), ("replicated", 1)])
    def test_a_nan_in_the_state_skips_the_update_and_is_named(self, rule, shards):
        create = create_step(rule, lambda s: [torch.ones(())], lambda s, x: len(append(s, (-s.kept[0]).log())))
        trial = Trial(create, shards, workers=shards).train(1)
        assert trial.records[0]["has_bad_buffers"]
        assert trial.worker.step.module.kept == [1]
        found = send(
            trial.worker.checks.examine, step=0, update="g", shard=0, batch=trial.find_batch(0), seconds=60, redraw=0
        )
        assert "kept" in found["fault"]["target"]
        assert "log" in found["fault"]["origin"]["event"]

    def test_an_error_in_a_later_shard_drops_the_changes_of_all(self, monkeypatch):
        trial = Trial(create_step("per_shard", *KINDS["parameter"])).train(1)
        before = trial.hash()
        monkeypatch.setattr(Base, "loss", mock.Mock(side_effect=[torch.ones((), requires_grad=True), EOFError]))
        with pytest.raises(EOFError):
            trial.train(2)
        assert trial.hash() == before

    def test_a_longer_path_has_its_own_rule(self):
        class Nested(Base):
            replicated = ("model",)
            per_shard = ("model.pools.a",)

            def setup(self):
                self.model = types.SimpleNamespace(pools={"a": []}, rate=1)

            def loss(self, x, y, batch):
                self.model.pools["a"].append(x)
                return super().loss(sum(self.model.pools["a"]), y, batch) * self.model.rate

            @divco.after("g")
            def decay(self, step):
                self.model.rate /= 2

        assert_one_hash(Nested)

    def test_an_unlisted_buffer_has_the_bits_of_shard_0(self):
        class Codebook(Base):
            def setup(self):
                self.register_buffer("codes", torch.ones(4, 8, dtype=torch.float64))
                self.register_buffer("zeros", torch.ones(4, 8))

            def loss(self, x, y, batch):
                self.codes.copy_(x.double() / 3)
                self.zeros.copy_(x * 0)
                return super().loss(x, y, batch)

        expected, _ = Trial(Codebook, shards=1).train(1).save()
        found, _ = Trial(Codebook, workers=2).train(1).save()
        assert torch.equal(found["codes"], expected["codes"])
        assert torch.equal(found["zeros"].signbit(), expected["zeros"].signbit())

    @pytest.mark.long
    @pytest.mark.parametrize(
        "case",
        [case for case in hidden_steps.CASES + hidden_steps.RARE_CASES if case.named.startswith("self.")],
    )
    def test_one_line_fixes_a_step_with_a_hidden_attribute(self, case):
        path = case.named.removeprefix("self.") or "scheduler"
        declared = type("Declared", (case,), {"per_shard": (path,)})
        if case in hidden_steps.NOT_DATA:
            with pytest.raises(StepError, match=f"{path}.*in __init__"):
                Trial(declared)
        else:
            assert_one_hash(declared, steps=8)


@pytest.mark.long
@pytest.mark.needs("diffusers", "torchmetrics")
class TestLibraries:
    def test_the_average_of_diffusers(self):
        from diffusers.training_utils import EMAModel

        def follow(step, _):
            step.kept.step(step.G.parameters())
            return step.kept.shadow_params[0].sum()

        create = create_step("replicated", lambda s: EMAModel(s.G.parameters()), in_after=follow)
        assert_as_in_loop(assert_one_hash(create), create)

    def test_a_metric_that_an_epochs_end_resets(self):
        from torchmetrics import MeanMetric

        def add(step, x):
            step.kept.update(x)
            return step.kept.compute()

        assert_one_hash(create_step("per_shard", lambda s: MeanMetric(), add, lambda s, n: n == 3 and s.kept.reset()))


class TestRefusals:
    @pytest.mark.parametrize(
        ("members", "words"),
        [
            ({"per_shard": ("n",), "n": property(lambda s: 0, lambda s, n: None)}, "'n'.*property"),
            ({"replicated": ("model.ema",)}, "'model.ema'.*'model'"),
            ({"per_shard": ("G.0.weight",)}, "G.0.weight.*after"),
            ({"per_shard": ("loss",)}, "'loss'.*method"),
            ({"per_shard": (3,)}, "3.*names"),
            ({"per_shard": "n", "replicated": "n", "n": 0}, "n is listed in both"),
            ({"replicated": ("all",), "all": {"rows": iter([])}}, "all.*rows is a list_iterator.*get_extra_state"),
        ],
    )
    def test_a_wrong_declaration_is_refused_before_the_first_step(self, members, words):
        with pytest.raises(StepError, match=words):
            Trial(type("Wrong", (Base,), members))

    def test_a_misspelled_path_gets_a_warning(self):
        [warning] = Trial(type("Wrong", (Base,), {"per_shard": ("pol",), "pool": []})).probed["warnings"]
        assert_mentions(warning, "'pol'", "'pool'")

    @pytest.mark.parametrize(
        "create",
        [lambda s: Total(1), lambda s: Point(1, 2), lambda s: nn.Tanh(), lambda s: random.Random()],
    )
    def test_an_object_that_the_training_creates_is_refused_before_the_first_step(self, create):
        with pytest.raises(StepError, match="kept.0 is a .*in __init__"):
            Trial(create_step("per_shard", lambda s: [], lambda s, x: len(append(s, create(s)))))

    @pytest.mark.parametrize(
        "node",
        [
            {"origin": None, "class": "this.Zen"},
            {"origin": None, "class": "subprocess.Popen"},
            {"origin": None, "class": "Trial"},
            {"link": "os.system"},
            {"value": "eval", "content": "1"},
            {"generator": "NumPy", "content": "seed"},
            {"origin": None, "tensor": "x", "is_on_device": True, "strides": [1 << 40]},
            {"same": 1},
            [1],
        ],
    )
    def test_a_strangers_checkpoint_only_selects_what_the_step_has(self, node):
        declared = DeclaredState(create_step("replicated", lambda s: 0)(), optimizers=[])
        with pytest.raises(ChangedError):
            declared.install({"replicated": {"kept": node}}, lambda _: torch.zeros(2))
        assert "this" not in sys.modules


class TestOtherSteps:
    def start_from(self, source, create, shards):
        checkpoint = source.save()
        step = Step(create(), "cpu", shards, "float32")
        step.declare_state([])
        states = ShardStates(step, is_exact=True)
        misfits = states.start_from(read_tree(checkpoint), checkpoint[1].__getitem__, set())
        return step.module.kept, states.capture_others().tensors, misfits

    def create_average(self, decay, width):
        def create(step):
            return types.SimpleNamespace(decay=decay, mean=torch.zeros(width))

        return create_step("per_shard", create, lambda s, x: s.kept.mean.add_(x)[0])

    def test_a_new_trial_takes_what_was_learned_and_keeps_its_arguments(self):
        source = Trial(self.create_average(0.9, 3)).train(2)
        _, stored = source.save()
        kept, others, misfits = self.start_from(source, self.create_average(0.5, 3), shards=3)
        assert (kept.decay, misfits) == (0.5, [])
        assert torch.equal(kept.mean, stored["declared.kept.mean"])
        assert torch.equal(others["shard1.declared.kept.mean"], stored["shard1.declared.kept.mean"])
        assert torch.equal(others["shard2.declared.kept.mean"], kept.mean)

    def test_state_of_another_shape_starts_anew(self):
        source = Trial(self.create_average(0.9, 3)).train(2)
        kept, _, misfits = self.start_from(source, self.create_average(0.9, 2), shards=2)
        assert (kept.mean.tolist(), misfits) == ([0, 0], ["kept"])

    def test_a_checkpoint_may_be_older_than_a_declaration_or_its_removal(self):
        create = create_step("per_shard", *KINDS["number"])
        declared = Trial(create).load(1, Trial(Base).train(1).save())
        assert declared.worker.step.module.kept == 0
        Trial(Base).load(2, declared.train(2).save())


class TestBudgets:
    def count_bytes(self, old, new):
        with create_files(1) as [file]:
            length = patches.write_patches(file, {0: patches.create_patch(old, new)})
            assert patches.apply_patch(old, patches.read_patches(file, 0)[0]).is_same(new)
        return length

    @pytest.mark.parametrize(
        "change",
        [
            lambda queue: queue.index_fill(0, torch.tensor(7), 0),
            lambda queue: queue.index_fill(1, torch.tensor(7), -0.0),
            lambda queue: torch.cat([torch.ones(1, 999), queue[:-1]]),
            lambda queue: torch.cat([queue, torch.ones(1, 999)]),
            lambda queue: queue[torch.randperm(100)[:90]],
        ],
    )
    def test_a_queue_in_one_tensor_sends_only_its_new_values(self, change):
        queue = torch.randn(100, 999)
        assert self.count_bytes(Captured({}, {"x": queue}), Captured({}, {"x": change(queue)})) < queue.nbytes / 40

    def test_a_patch_restores_any_tree(self):
        draws = random.Random(0)

        def draw(depth):
            parts = [draw(depth - 1) for _ in range(draws.randrange(5))] if depth else []
            atom = draws.choice([None, 0, 0.0, -0.0, False, math.nan, "0"])
            return draws.choice([atom, parts, parts, dict(zip(draws.sample("abcd", 4), parts))])

        for _ in range(300):
            self.count_bytes(Captured({"x": draw(2)}, {}), Captured({"x": draw(2)}, {}))

    @pytest.mark.parametrize("entry", [float, torch.tensor, np.float64, lambda x: (1, x), lambda x: {"loss": x}])
    def test_a_growing_log_sends_only_its_new_entries(self, entry):
        create = create_step("per_shard", lambda s: [], lambda s, x: not append(s, *(entry(x + i) for i in range(64))))
        sent = Trial(create, workers=2).train(12).changed_bytes
        assert sent[-1] < 1.2 * sent[2]

    def test_an_update_does_not_copy_replicated_tensors(self):
        create = create_step(
            "replicated",
            lambda s: [torch.ones(1 << 18)],
            lambda s, x: s.kept[0].mean(),
            lambda s, n: s.kept[0].mul_(0.5)[0],
        )
        trial = Trial(create).train(1)
        with profile(profile_memory=True) as profiled:
            trial.train(3)
        assert max(event.cpu_memory_usage for event in profiled.events()) < 1 << 18

    @pytest.mark.slow
    def test_cycle_moves_little_more_than_its_gradients(self):
        # Only the sizes of the networks matter here. They are those of CycleGAN's paper.
        sizes = [11_378_179, 11_378_179, 2_764_737, 2_764_737]
        cycle = recipes.Cycle(*[nn.ParameterList([torch.empty(size)]) for size in sizes])
        step = Step(cycle, "cpu", 4, "float32")
        step.declare_state([])
        for pool in cycle.pools.values():
            pool(torch.rand(pool.size - 1, 3, 256, 256))
        states = ShardStates(step, is_exact=True)

        moved = 0
        for update in step.updates:
            moved += 4 * Places(step, update, BufferChanges(step)).layout.length
            for shard in range(step.shards):
                changes = states.begin_update()
                with states.computing(update, changes), create_files(1) as [file]:
                    for pool in cycle.pools.values() if update == "d" else ():
                        pool(torch.rand(1, 3, 256, 256))  # the worst case: each image stays in its pool
                    states.end_shard(changes, shard)
                    moved += changes.write(file)
        gradients = sum(weight.nbytes for weight in cycle.parameters())
        assert gradients < moved <= 1.2 * gradients
