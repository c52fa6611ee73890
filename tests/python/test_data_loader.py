"""A step gets the batches of the user's DataLoader, in their own form. PyTorch's loader is the reference."""

import collections
import contextlib
import dataclasses
import gc

import divco
import pytest
import stand_in
import torch
from assertions import assert_mentions
from divco._child.data.rows import Request, Rows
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
    SubsetRandomSampler,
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


class Step(nn.Module):
    def __init__(self, data):
        super().__init__()
        self.model = nn.Linear(4, 4)
        self.optimizer = torch.optim.SGD(self.model.parameters(), 0.1)
        self.load_data = lambda: data

    def fit(self, x):
        loss = self.model(x).square().mean()
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss


@contextlib.contextmanager
def open_data(source, accumulation=1, loaders=0):
    dataset = OwnDataset(Rows(source, loaders), 0, HOST, accumulation)
    try:
        yield dataset
    finally:
        dataset.rows.loaders.close()
        if dataset.sampler:
            dataset.sampler.close()


def read(dataset, count):
    return [create_batch(dataset.read(batch), 0) for batch in dataset.list_batches(first=0, count=count)]


class TestForms:
    @pytest.mark.parametrize(
        "collate",
        [
            default_collate,
            lambda rows: default_collate(rows)[0],
            lambda rows: (*default_collate(rows), "three"),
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

    def test_a_dictionary_answers_the_step_without_having_that_key(self):
        batch = create_batch({"x": X}, 7)
        assert batch["step"] == 7
        assert list(dict(**batch)) == ["x"]
        assert create_batch({"step": X}, 7)["step"] is X

    def test_all_methods_can_unpack_a_pair(self):
        class Unpacking(Step):
            @divco.iteration
            def run(self, batch):
                x, _ = batch
                return self.fit(x)

            def sample(self, batch):
                x, _ = batch
                return {"target": self.model(x)}

            def measure(self, batch, sample):
                _, y = batch
                return {"error": (sample["target"] - y).abs().mean()}

        trial = stand_in.Trial(lambda: Unpacking(TensorDataset(X, -X)), shards=1).train(2, audits=[1])
        with torch.no_grad():
            expected = (trial.worker.step.module.model(X[0]) + X[0]).abs().mean()
        assert trial.measure()["error"] == pytest.approx(expected.item())


class TestRanks:
    @pytest.mark.parametrize(("accumulation", "drop_last"), [(1, False), (2, True)])
    def test_each_shard_gets_the_batches_of_its_rank(self, accumulation, drop_last):
        def create(rank):
            return DataLoader(NUMBERS, 2, sampler=DistributedSampler(NUMBERS, 2, rank, seed=5), drop_last=drop_last)

        expected = [[], []]
        for rank, batches in enumerate(expected):
            loader = create(rank)
            for epoch in range(4):
                loader.sampler.set_epoch(epoch)
                batches += [batch.tolist() for batch in loader]

        with open_data(create(rank=1), accumulation) as dataset:
            found = [[], []]
            for number, batch in enumerate(read(dataset, 2 * len(expected[0]))):
                found[number // accumulation % 2].append(batch.tolist())
        assert found == expected

    def test_ranks_that_shuffle_with_a_global_generator_share_no_row(self):
        with open_data(DataLoader(range(12), 3, sampler=Strided(12, rank=0, world_size=2))) as dataset:
            assert sorted(torch.cat(read(dataset, 4)).tolist()) == list(range(12))

    def test_ranks_with_unequal_numbers_of_batches_are_refused(self):
        with pytest.raises(StepError) as refusal:
            Rows(DataLoader(range(7), 3, sampler=Strided(7, rank=0, world_size=2)), loaders=0)
        assert_mentions(str(refusal.value), "Strided", "rank 1", "1 batches")

    def test_a_sampler_for_another_number_of_ranks_is_refused(self):
        loader = DataLoader(X, 2, sampler=DistributedSampler(X, 4, 0))
        with pytest.raises(StepError) as refusal:
            stand_in.Trial(lambda: Counting(loader), shards=1)
        assert_mentions(str(refusal.value), "DistributedSampler", "4", "shards.data", "1")


class Counting(Step):
    @divco.iteration
    def run(self, batch, is_last_batch, epoch, step, batch_idx, unknown=3):
        return {"run": self.fit(batch), "at": 1000 * step + 100 * epoch + 10 * batch_idx + is_last_batch}


class TestPositions:
    @pytest.mark.parametrize(
        ("data", "expected"),
        [(DataLoader(X, 4), [0, 1010, 2021, 3100, 4110]), (X, [0, 1011, 2100, 3111, 4200])],
        ids=["loader", "dataset"],
    )
    def test_parameters_after_the_batch_say_where_the_training_is(self, data, expected):
        trial = stand_in.Trial(lambda: Counting(data), shards=1).train(5, audits=[2])
        assert [record["losses"][0]["curves"]["at"] for record in trial.records] == expected

    def test_another_parameter_is_refused(self):
        class Asking(Step):
            @divco.iteration
            def run(self, batch, global_step):
                return self.fit(batch)

        with pytest.raises(StepError) as refusal:
            stand_in.Trial(lambda: Asking(X), shards=1)
        assert_mentions(str(refusal.value), "global_step", "step", "epoch")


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
    def test_worker_init_fn_runs_in_each_process_and_its_generators_get_seeds(self):
        loader = DataLoader(Opened(), 2, num_workers=1, worker_init_fn=open_values)
        with open_data(loader) as alone, open_data(loader, loaders=2) as forked:
            values = torch.cat(read(alone, 2))
            assert values.tolist() == torch.cat(read(forked, 2)).tolist()
            assert len(set((values - torch.arange(4)).tolist())) == 4

    def test_a_validation_loader_has_its_own_rows_batch_size_and_collate_fn(self):
        validation = DataLoader(NUMBERS, 2, sampler=SubsetRandomSampler([9, 3, 7]), drop_last=True)
        with open_data(divco.Data(DataLoader(NUMBERS, 4, collate_fn=str), validation)) as dataset:
            rows = dataset.rows
            assert (rows.held_out_count, rows.validation_batch_size) == (2, 2)
            named = rows.loaders.get(Request(((0, 0), (1, 0)), is_held_out=True), HOST)
            assert create_batch(named, 0).tolist() == [3, 7]

    @pytest.mark.parametrize(
        ("source", "words"),
        [
            (divco.Data(DataLoader(X), collate_fn=list), ["DataLoader", "collate_fn"]),
            (divco.Data(DataLoader(X), batch_sampler=[[0]]), ["DataLoader", "batch_sampler"]),
            (DataLoader(X, batch_size=None), ["batch_size=None"]),
            (Doubling(X), ["Doubling", "__iter__"]),
            (divco.Data(X, DataLoader(X, batch_sampler=[[0]])), ["validation", "batch_size"]),
        ],
    )
    def test_what_divco_would_ignore_is_refused(self, source, words):
        with pytest.raises(StepError) as refusal:
            Rows(source, loaders=0)
        assert_mentions(str(refusal.value), *words)
