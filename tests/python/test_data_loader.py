"""A loop gets the batches of the user's DataLoader, in their own form. PyTorch's loader is the reference."""

import collections
import contextlib
import dataclasses
import gc
import itertools

import divco
import pytest
import stand_in
import torch
from assertions import assert_mentions
from divco._child.data import data_loader
from divco._child.data.rows import Rows
from divco._child.handlers.dataset import OwnDataset
from divco._child.process.device import Device
from divco._core.batch import create_batch
from divco._core.errors import StepError
from torch import nn
from torch.utils.data import (
    DataLoader,
    Dataset,
    DistributedSampler,
    Sampler,
    TensorDataset,
    default_collate,
    get_worker_info,
)

HOST = Device("cpu")
NUMBERS = list(range(11))
X = torch.linspace(-1, 1, 44).view(11, 4)
Pair = collections.namedtuple("Pair", "x y")


@pytest.fixture(scope="module", autouse=True)
def frozen_imports():
    """As in a child. Otherwise, each loader would search all of PyTorch's objects for pools."""
    gc.freeze()
    yield
    gc.unfreeze()


class Encoding(collections.UserDict):
    """Like BatchEncoding of transformers."""

    def __init__(self, data, language=None):
        super().__init__(data)
        self.language = language


@dataclasses.dataclass(frozen=True)
class Clips:
    x: torch.Tensor
    rate: int


class Strided(Sampler):
    """Shuffles with the global generator, which all ranks have seeded alike."""

    def __init__(self, count, rank, world_size):
        self.count = count
        self.rank = rank
        self.world_size = world_size

    def __iter__(self):
        return iter(torch.randperm(self.count)[self.rank :: self.world_size].tolist())


class Offset(Sampler):
    """Keeps its rank in a way that divco doesn't know."""

    def __init__(self, count, rank, world_size):
        self.indexes = range(rank, count, world_size)

    def __len__(self):
        return len(self.indexes)

    def __iter__(self):
        return iter(self.indexes)


def descend(optimizer, loss):
    loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    return loss


def count_positions(data=None):
    model = nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(batch, is_last_batch, epoch, step, batch_idx, unknown=3):
        loss = descend(optimizer, model(batch).square().mean())
        return {"loss": loss, "at": 1000 * step + 100 * epoch + 10 * batch_idx + is_last_batch}

    return divco.Loop(train_step, data)


@contextlib.contextmanager
def open_data(source, loaders=0):
    dataset = OwnDataset(Rows(source, loaders), 0, HOST)
    try:
        yield dataset
    finally:
        dataset.rows.loaders.close()
        if dataset.sampler:
            dataset.sampler.close()


def read(dataset, count):
    return [create_batch(dataset.read(batch)) for batch in dataset.list_batches(first=0, count=count)]


class TestForms:
    @pytest.mark.parametrize(
        "collate",
        [
            default_collate,
            lambda rows: default_collate(rows)[0],
            lambda rows: (*default_collate(rows), "three"),
            lambda rows: {"x": default_collate(rows)[0]},
            lambda rows: Pair(*default_collate(rows)),
            lambda rows: Encoding({"x": default_collate(rows)[0]}, language="en"),
            lambda rows: Clips(default_collate(rows)[0], rate=8000),
        ],
    )
    def test_a_batch_is_what_the_loader_gives(self, collate):
        loader = DataLoader(TensorDataset(X, torch.arange(11)), 4, collate_fn=collate)
        with open_data(loader) as dataset:
            for found, expected in zip(read(dataset, 3), loader, strict=True):
                assert type(found) is type(expected)
                assert repr(found) == repr(expected)
                assert getattr(found, "language", None) == getattr(expected, "language", None)


class TestRanks:
    @pytest.mark.parametrize("drop_last", [False, True])
    def test_each_shard_gets_the_batches_of_its_rank(self, drop_last):
        def create(rank):
            return DataLoader(NUMBERS, 2, sampler=DistributedSampler(NUMBERS, 2, rank, seed=5), drop_last=drop_last)

        expected = [[], []]
        for rank, batches in enumerate(expected):
            loader = create(rank)
            for epoch in range(4):
                loader.sampler.set_epoch(epoch)
                batches += [batch.tolist() for batch in loader]

        with open_data(create(rank=1)) as dataset:
            found = [[], []]
            for number, batch in enumerate(read(dataset, 2 * len(expected[0]))):
                found[number % 2].append(batch.tolist())
        assert found == expected

    def test_ranks_that_shuffle_with_a_global_generator_share_no_row(self):
        with open_data(DataLoader(range(12), 3, sampler=Strided(12, rank=0, world_size=2))) as dataset:
            assert sorted(torch.cat(read(dataset, 4)).tolist()) == list(range(12))

    @pytest.mark.parametrize(
        ("create", "is_known"),
        [
            (lambda rank: DataLoader(range(8), sampler=Strided(8, rank, 2)), True),
            (lambda rank: DataLoader(range(8), sampler=Offset(8, rank, 2)), False),
        ],
    )
    def test_the_server_can_tell_if_a_sampler_hides_its_rank(self, create, is_known):
        first, second = (Rows(create(rank), loaders=0, may_fork=False).checksum_drawn() for rank in range(2))
        assert (first == second) == is_known

    def test_ranks_with_unequal_numbers_of_batches_are_refused(self):
        with pytest.raises(StepError) as refusal:
            Rows(DataLoader(range(7), 3, sampler=Strided(7, rank=0, world_size=2)), loaders=0)
        assert_mentions(str(refusal.value), "Strided", "rank 1", "1 batches")

    def test_a_sampler_for_another_number_of_ranks_is_refused(self):
        def main():
            return count_positions(DataLoader(X, 2, sampler=DistributedSampler(X, 4, 0)))

        with pytest.raises(StepError) as refusal:
            stand_in.Trial(main)
        assert_mentions(str(refusal.value), "DistributedSampler", "4", "shards.data", "1")


class TestPositions:
    @pytest.mark.parametrize(
        ("data", "expected"),
        [(DataLoader(X, 4), [0, 1010, 2021, 3100, 4110]), (X, [0, 1011, 2100, 3111, 4200])],
        ids=["loader", "dataset"],
    )
    def test_parameters_after_the_batch_say_where_the_training_is(self, data, expected):
        trial = stand_in.Trial(lambda: count_positions(data)).train(5)
        assert [record["curves"]["at"] for record in trial.records] == expected

    def test_another_parameter_is_refused(self):
        def main():
            model = nn.Linear(4, 4)
            optimizer = torch.optim.SGD(model.parameters(), 0.1)

            def train_step(batch, global_step):
                return descend(optimizer, model(batch).square().mean())

            return divco.Loop(train_step, X)

        with pytest.raises(StepError) as refusal:
            stand_in.Trial(main)
        assert_mentions(str(refusal.value), "global_step", "step", "epoch")


class Estimating(Sampler):
    """Its length is always 3, but its passes have the given numbers of batches. None never ends."""

    def __init__(self, *counts):
        self.counts = counts
        self.epoch = 0

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __len__(self):
        return 3

    def __iter__(self):
        return itertools.islice(itertools.repeat([0, 1]), self.counts[min(self.epoch, len(self.counts) - 1)])


class TestEpochs:
    def train(self, counts, epochs):
        return stand_in.Trial(lambda: count_positions(DataLoader(X, batch_sampler=Estimating(*counts))), epochs=epochs)

    @pytest.mark.parametrize(
        ("counts", "words"),
        [([None], ["more", "epoch 0"]), ([4], ["4", "epoch 0"]), ([3, 2], ["2", "epoch 1"])],
    )
    def test_each_pass_must_have_the_length_from_which_the_steps_come(self, counts, words):
        with pytest.raises(StepError) as error:
            self.train(counts, epochs=2).train(6)
        assert_mentions(str(error.value), "len(loader) = 3", *words, "steps=")

    @pytest.mark.parametrize(("counts", "epochs"), [([3, 3, 1], 2), ([None], None), ([4], None)])
    def test_that_holds_neither_after_the_last_epoch_nor_with_steps(self, counts, epochs):
        assert len(self.train(counts, epochs).worker.dataset.list_batches(first=0, count=9)) == 9


class Opened(Dataset):
    """Has its values only once `open_values` has run."""

    def __len__(self):
        return 4

    def __getitem__(self, index):
        return self.values[index] + self.noise.initial_seed() % 2**20


def open_values(_):
    get_worker_info().dataset.values = torch.arange(4)
    get_worker_info().dataset.noise = torch.Generator()


class Doubling(DataLoader):
    def __iter__(self):
        return (2 * batch for batch in super().__iter__())


class TestOptions:
    def test_the_server_learns_the_length_of_an_epoch(self):
        loader = DataLoader(NUMBERS, 2, sampler=DistributedSampler(NUMBERS, 2, 0, drop_last=True), drop_last=True)
        expected = {"batch_size": 2, "epoch_rows": 10, "drops_last": True, "is_distributed": True}
        assert data_loader.describe(loader.batch_sampler, 2) == expected
        assert data_loader.describe([[0, 1, 2], [3]], 3)["epoch_rows"] == 6
        assert data_loader.describe(iter([[0]]), 1)["epoch_rows"] is None

    @pytest.mark.parametrize(
        ("source", "count", "may_fork", "expected"),
        [
            (DataLoader(X), 3, None, (0, False)),
            (divco.Data(DataLoader(X, num_workers=1)), 3, None, (1, True)),
            (DataLoader(X, num_workers=1), 0, None, (0, True)),
            (DataLoader(X, num_workers=1), 1, False, (0, False)),
            (DataLoader(X), 3, True, (3, True)),
            (X, 3, None, (3, True)),
        ],
    )
    def test_num_workers_decides_about_forks_unless_the_sweep_does(self, source, count, may_fork, expected):
        assert data_loader.choose_workers(source, count, may_fork) == expected

    def test_checks_cover_all_rows_of_a_plain_loader(self):
        rows = Rows(DataLoader(range(1000)), loaders=0)
        assert rows.first_drawn == []

    def test_worker_init_fn_runs_in_each_process_and_its_generators_get_seeds(self):
        loader = DataLoader(Opened(), 2, num_workers=1, worker_init_fn=open_values)
        with open_data(loader) as alone, open_data(loader, loaders=2) as forked:
            values = torch.cat(read(alone, 2))
            assert values.tolist() == torch.cat(read(forked, 2)).tolist()
            assert len(set((values - torch.arange(4)).tolist())) == 4

    @pytest.mark.parametrize(
        ("source", "words"),
        [
            (divco.Data(DataLoader(X), collate_fn=list), ["DataLoader", "collate_fn"]),
            (divco.Data(DataLoader(X), batch_sampler=[[0]]), ["DataLoader", "batch_sampler"]),
            (DataLoader(X, batch_size=None), ["batch_size=None"]),
            (Doubling(X), ["Doubling", "__iter__"]),
        ],
    )
    def test_what_divco_would_ignore_is_refused(self, source, words):
        with pytest.raises(StepError) as refusal:
            Rows(source, loaders=0)
        assert_mentions(str(refusal.value), *words)


class TestDataOfRun:
    """`divco.run(data=)` puts its data into the bundle."""

    def open_trial(self, own, given):
        bundle = stand_in.imitate_bundle(lambda: count_positions(own))
        bundle.data = given
        return stand_in.Trial(bundle)

    def test_a_loop_without_data_trains_on_them(self):
        assert self.open_trial(None, X).train(1).rows["count"] == len(X)

    @pytest.mark.parametrize(
        ("own", "given", "words"),
        [
            (X, X, ["divco.Loop", "divco.run", "remove data="]),
            (None, divco.Data(X, validation=X), ["validation=", "LightningModule", "validate="]),
            (None, None, ["no data", "divco.Loop(train_step, loader)"]),
        ],
    )
    def test_a_loop_needs_exactly_one_training_set(self, own, given, words):
        with pytest.raises(StepError) as refusal:
            self.open_trial(own, given)
        assert_mentions(str(refusal.value), *words)

    def test_a_folder_is_refused(self, folder):
        with pytest.raises(TypeError) as refusal:
            divco.run(count_positions, data=folder)
        assert_mentions(str(refusal.value), str(folder), "ImageFolder")


def create_ranks_loader(batch_size, **rank):
    rows = TensorDataset(X, X.sin())
    return DataLoader(rows, batch_size, sampler=DistributedSampler(rows, **rank))


def create_training(lr):
    model = nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), lr)
    return model, optimizer, torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)


def compute_error(model, batch):
    x, y = batch
    return (model(x) - y).square().mean()


def train_as_rank(lr=0.1, batch_size=2):
    """Code for torchrun, whose scheduler counts epochs."""
    model, optimizer, scheduler = create_training(lr)
    loader = create_ranks_loader(batch_size)

    def train_step(batch, is_last_batch):
        loss = descend(optimizer, compute_error(model, batch))
        if is_last_batch:
            scheduler.step()
        return loss

    def validate():
        return {"error": compute_error(model, (X, X.sin()))}

    return divco.Loop(train_step, loader, validate=validate)


def train_ranks(epochs, lr, batch_size):
    """Returns the model after a plain loop with the mean gradient of two ranks, and the batches of each step."""
    divco.manual_seed(0)
    model, optimizer, scheduler = create_training(lr)
    loaders = [create_ranks_loader(batch_size, num_replicas=2, rank=rank) for rank in range(2)]
    seen = []
    for epoch in range(epochs):
        for loader in loaders:
            loader.sampler.set_epoch(epoch)
        for batches in zip(*loaders):
            seen.append(list(batches))
            descend(optimizer, torch.stack([compute_error(model, batch) for batch in batches]).mean())
        scheduler.step()
    return model, seen


@pytest.mark.long
class TestRuns:
    def test_searched_batch_sizes_train_their_epochs_as_under_torchrun_and_more_epochs_continue_them(self):
        search = {"parameters": {"batch_size": [2, 4]}, "method": "grid", "lr": 0.2, "seed": 0}
        settings = {
            "goal": {"error": "minimize"},
            "shards": {"data": 2},
            "devices": "cpu:1",
            "progress": False,
            **search,
        }
        first = divco.run(train_as_rank, epochs=1, **settings)
        sweep = divco.run(train_as_rank, epochs=2, resume=True, **settings)
        assert sweep.id == first.id
        for trial in (sweep[0], sweep[1]):
            model, seen = train_ranks(2, lr=0.2, batch_size=trial.parameters["batch_size"])
            assert trial.step == len(seen)
            assert trial.metrics["error"] == pytest.approx(compute_error(model, (X, X.sin())).item(), rel=1e-5)
        torch.testing.assert_close(trial.batch(len(seen)).shards, seen[-1], rtol=0, atol=0)
        torch.testing.assert_close(trial.replay(len(seen), shard=1).module.model.state_dict(), model.state_dict())

    def test_a_batch_size_beside_a_loader_is_refused(self):
        with pytest.raises(divco.InputError) as refusal:
            divco.run(count_positions, data=DataLoader(X, 4), batch_size=8, devices="cpu:1")
        assert_mentions(str(refusal.value), "batch_size: ", "8", "DataLoader", "4")
