"""Tests which kinds of values a checkpoint can hold, and what `per_shard` may name."""

import collections
import copy
import dataclasses
import enum
import math
import random
import types

import numpy as np
import pytest
import torch
from assertions import assert_mentions
from divco._core.errors import ChangedError, StepError
from forked_shards import Shard, run_shards
from ordinary_steps import Base
from plain_training import find_trainer
from stand_in import Trial
from test_child import assert_as_in_pytorch, assert_shards_continue
from torch import nn

pytestmark = [
    pytest.mark.usefixtures("no_generators_of_libraries"),
    pytest.mark.filterwarnings("ignore"),
]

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
    "new objects": (lambda s: [], lambda s, x: append(s, Point(Total(x), 1))[0].x.add(x)),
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


def create_kind(create, change):
    """Returns a trainer whose loss depends on the result of `change`."""

    class Stateful(Base):
        def setup(self):
            if create:
                self.kept = create(self)

        def loss(self, x, y, batch):
            return super().loss(x + float(change(self, x.mean().item())), y, batch)

    return Stateful


class LazyTotal(nn.Module):
    """Only its extra state can save an object that the training creates."""

    total = None

    def forward(self, x):
        self.total = self.total or Total(0)
        return self.total.add(x)

    def get_extra_state(self):
        return self.total and self.total.value

    def set_extra_state(self, value):
        self.total = None if value is None else Total(value)


class TestKinds:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("kind", KINDS)
    def test_it_continues_as_in_a_plain_loop(self, kind):
        assert_as_in_pytorch(create_kind(*KINDS[kind]))

    @pytest.mark.long
    @pytest.mark.parametrize(
        "kind", ["absent", "array", "records", "new objects", "owner", "parameter", "module", "alias", "layer"]
    )
    def test_each_shard_keeps_its_own(self, kind):
        separate = "kept_0" if kind in ("parameter", "module") else ()  # shards must agree on any other weights
        assert_shards_continue(type("Separate", (create_kind(*KINDS[kind]),), {"separate": separate}))


def test_extra_state_can_stand_for_what_is_no_data():
    assert_as_in_pytorch(create_kind(lambda s: LazyTotal(), lambda s, x: s.kept(x)))


@pytest.mark.parametrize(
    ("create", "use"),
    [(nn.Softsign, lambda kept, x: kept(torch.tensor(x))), (random.Random, lambda kept, _: kept.VERSION)],
)
def test_an_object_that_the_training_creates_and_reads_later_is_refused_by_name(create, use):
    with pytest.raises(StepError, match="self.kept.*no checkpoint"):
        Trial(create_kind(lambda s: [], lambda s, x: use(append(s, create())[0], x)).main).train(3)


def test_a_checkpoint_may_be_older_than_a_variable_or_its_removal():
    kind = create_kind(*KINDS["number"])
    added = Trial(kind.main).load(1, Trial(Base.main).train(1).read_state())
    assert find_trainer(added).kept == 0
    Trial(Base.main).load(2, added.train(2).read_state())


@pytest.mark.parametrize(("rate", "milestone", "word"), [(0.5, 10, "lr"), (0.25, 20, "milestones")])
def test_a_checkpoint_does_not_silently_overwrite_edited_hyperparameters(rate, milestone, word):
    def define(rate, milestone):
        class Step(Base):
            def create_optimizer(self):
                sgd = torch.optim.SGD(self.parameters(), rate)
                self.scheduler = torch.optim.lr_scheduler.MultiStepLR(sgd, [milestone])
                return sgd

        return Step.main

    checkpoint = Trial(define(0.25, 10)).train(1).save()
    with pytest.raises(ChangedError, match=word):
        Trial(define(rate, milestone)).load(1, checkpoint)


def test_a_checkpoint_in_another_format_is_refused(monkeypatch):
    with monkeypatch.context() as earlier_build:
        earlier_build.setattr("divco._child.state.state.LEFTOVERS", "+earlier")
        checkpoint = Trial(Base.main).train(1).read_state()
    with pytest.raises(ChangedError, match="another format"):
        Trial(Base.main).load(1, checkpoint)


class WithHead(Base):
    """Each shard trains a head of its own, which has a buffer and a plain attribute."""

    separate = "head"

    def setup(self):
        self.head = nn.Sequential(nn.BatchNorm1d(4), nn.Linear(4, 4))
        self.head.level = 0.0

    def create_optimizer(self):
        return torch.optim.Adam(self.parameters())

    def loss(self, x, y, batch):
        self.head.level += x.mean().item()
        return (self.head(self.G(x)) + self.head.level - y).square().mean()


class TestPerShard:
    @pytest.mark.slow
    def test_each_shard_gets_its_own_network_back(self):
        assert_shards_continue(WithHead)

    def test_only_that_network_differs(self):
        def train(seat):
            return find_trainer(Shard(seat, WithHead.main).train(2)).state_dict()

        first, second = run_shards(2, train)
        different = {name for name in first if not first[name].equal(second[name])}
        assert different == {name for name in first if name.startswith("head.") and "batches" not in name}

    def test_it_takes_only_names(self):
        with pytest.raises(StepError, match="3.*names"):
            Trial(type("Wrong", (Base,), {"separate": (3,)}).main)

    def test_a_misspelled_name_gets_a_warning(self):
        [warning] = Trial(type("Wrong", (WithHead,), {"separate": "haed"}).main).probed["warnings"]
        assert_mentions(warning, "'haed'", "'head'")
