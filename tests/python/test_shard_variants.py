"""Tests iterations with several shards in forks, without the program. test_shards.py has the program's paths."""

import random

import divco
import numpy
import pytest
import shard_steps as steps
import torch
from assertions import assert_equal
from forked_shards import Shard, run_shards, run_with_gloo
from shard_steps import ROWS, STEPS
from torch import distributed, nn

pytestmark = pytest.mark.usefixtures("unchecked_rows")

AUDITS = [0, 1, 4]
VARIANTS = [
    steps.Gan,
    steps.ForTorchrun,
    steps.Accumulates,
    steps.SyncsLater,
    steps.SumsByHand,
    steps.Scaled,
    steps.Branched,
    steps.Collects,
    steps.SharesBuckets,
    steps.Static,
]


@pytest.fixture(autouse=True)
def late_import(monkeypatch):
    """A real child replaces this function before it imports the step's file."""
    monkeypatch.setattr(steps, "init_process_group", lambda backend: distributed.init_process_group(backend))


@pytest.fixture(autouse=True)
def no_generators_in_modules(monkeypatch):
    """The search for them reads every imported module, which takes a third of a fork's time."""
    monkeypatch.setattr("divco._child.training.seeds._search_modules", list)


def train(create, shards, audits=()):
    """Returns the weights and buffers of each shard."""

    def work(seat):
        trial = Shard(seat, create).train(STEPS, audits)
        assert trial.remark is None
        return trial.worker.step.module.state_dict()

    return run_shards(shards, work)


def train_with_ddp(create, ranks):
    return run_with_gloo(ranks, lambda: steps.train_with_ddp(create))


def drop_statistics(state):
    return {name: tensor for name, tensor in state.items() if ".running_" not in name}


class TestTwoShards:
    @pytest.mark.parametrize("create", VARIANTS)
    def test_they_have_the_bits_of_ddp_through_audits(self, create):
        first, second = train(create, 2, AUDITS)
        expected_first, expected_second = train_with_ddp(create, 2)
        assert_equal(first, expected_first)
        assert_equal(drop_statistics(second), drop_statistics(expected_second))  # DDP sends it those of rank 0


class TestThreeShards:
    @pytest.mark.parametrize("create", [steps.ForTorchrun, steps.SyncsLater, steps.Branched])
    def test_they_only_add_in_another_order_than_ddp(self, create):
        for found, expected in zip(train(create, 3), train_with_ddp(create, 3), strict=True):
            torch.testing.assert_close(drop_statistics(found), drop_statistics(expected))


class TestCheckpoints:
    @pytest.mark.parametrize(
        ("create", "shards"),
        [
            (steps.Gan, 2),
            (steps.ForTorchrun, 3),
            (steps.SyncsLater, 2),
            (steps.Scaled, 2),
            (steps.SharesBuckets, 2),
            (steps.SharesBuckets, 3),
        ],
    )
    def test_each_shard_continues_exactly_in_a_new_process(self, create, shards):
        def train_whole(seat):
            trial = Shard(seat, create).train(4)
            checkpoint = trial.save_all()
            return checkpoint, trial.train(STEPS).hash()

        checkpoints, expected = zip(*run_shards(shards, train_whole))
        found = run_shards(shards, lambda seat: Shard(seat, create).load(4, checkpoints[0]).train(STEPS).hash())
        assert found == list(expected)

    def test_a_checkpoint_stores_once_what_the_shards_share(self):
        (_, optimizer), _ = run_shards(2, lambda seat: Shard(seat, steps.Gan).train(2).save_all())
        own = [name for name in optimizer if name.startswith("+shard1.") and "pool" not in name]
        assert sorted(own) == ["+shard1.weights.G.2.running_mean", "+shard1.weights.G.2.running_var"]


def draw():
    return [torch.rand(()).item(), numpy.random.random(), random.random()]


class Draws(steps.Gan):
    per_shard = ("pool", "drawn")

    def prepare(self):
        self.drawn = []

    def run(self, batch):
        self.drawn = [*self.drawn, draw()]
        return super().run(batch)


class TestSeeds:
    def test_each_shard_and_step_has_its_own_numbers_which_manual_seed_repeats(self):
        drawn = run_shards(3, lambda seat: Shard(seat, Draws).train(2).worker.step.module.drawn)
        assert len(numpy.unique(drawn)) == numpy.size(drawn) == 18

        for shard, step in numpy.ndindex(3, 2):
            divco.manual_seed(0, step, shard)
            assert draw() == drawn[shard][step]


class TestSyncBatchNorm:
    @pytest.mark.parametrize("shards", [2, 3])
    def test_it_sees_the_whole_batch(self, shards):
        steps.seed_torch(0, "construction")
        whole = steps.Gan()
        layers = nn.Sequential(whole.G, nn.Unflatten(1, (1, 3)), nn.BatchNorm1d(1, momentum=None), whole.D).double()
        optimizer = torch.optim.SGD(layers.parameters(), 0.1, momentum=0.9)
        rows = torch.stack([row["x"] for row in whole.load_data().train]).double()
        for batch in rows.split(shards * ROWS)[:STEPS]:
            optimizer.zero_grad()
            nn.functional.softplus(-layers(batch)).mean().backward()
            optimizer.step()

        def work(seat):
            return Shard(seat, steps.Normalized).train(STEPS).worker.step.module.D.module.state_dict()

        for found in run_shards(shards, work):
            torch.testing.assert_close(found, layers.state_dict())
