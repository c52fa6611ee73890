"""A loop gets the batches of the user's DataLoader, in their own form. PyTorch's loader is the reference."""

import collections
import dataclasses
import itertools

import divco
import pytest
import stand_in
import torch
from assertions import assert_mentions
from divco._child.data.batch_values import copy_batch
from divco._child.process import user_warnings
from divco._core.errors import StepError
from fed_steps import create_main
from torch import nn
from torch.utils.data import (
    DataLoader,
    DistributedSampler,
    Sampler,
    TensorDataset,
    default_collate,
)

X = torch.linspace(-1, 1, 44).view(11, 4)
Pair = collections.namedtuple("Pair", "x y")


class Encoding(collections.UserDict):
    """Like BatchEncoding of transformers."""

    def __init__(self, data, language=None):
        super().__init__(data)
        self.language = language


@dataclasses.dataclass(frozen=True)
class Clips:
    x: torch.Tensor
    rate: int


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
        trial = stand_in.Trial(lambda: create_main(lambda: loader)())
        for step, expected in enumerate(loader):
            found = copy_batch(trial.train(step).peek())  # as in a rehearsal
            assert type(found) is type(expected)
            assert repr(found) == repr(expected)
            assert getattr(found, "language", None) == getattr(expected, "language", None)

    def test_a_copy_shares_no_values_but_keeps_the_strides(self):
        batch = Clips(X.clone()[:, ::2], rate=8000)
        copied = copy_batch(batch)
        copied.x.zero_()
        assert batch.x.equal(X[:, ::2])
        assert copied.x.stride() == batch.x.stride()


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
        [([None], ["more", "epoch 0"]), ([4], ["more", "epoch 0"]), ([3, 2], ["2", "epoch 1"])],
    )
    def test_each_pass_must_have_the_length_from_which_the_steps_come(self, counts, words):
        with pytest.raises(StepError) as error:
            self.train(counts, epochs=2).train(6)
        assert_mentions(str(error.value), "len(loader) = 3", *words, "steps=")

    @pytest.mark.parametrize(
        ("counts", "epochs"), [([None], [0] * 6), ([4], [0, 0, 0, 0, 1, 1]), ([1, 2], [0, 1, 1, 2, 2, 3])]
    )
    def test_with_steps_a_pass_may_have_any_length(self, counts, epochs):
        trial = stand_in.Trial(create_main(lambda: DataLoader(X, batch_sampler=Estimating(*counts)))).train(6)
        assert [record["curves"]["epoch"] for record in trial.records] == epochs

    def test_is_last_batch_needs_the_right_length_or_none(self):
        with pytest.raises(StepError, match="len.loader. = 3.*no __len__"):
            self.train([4], epochs=None).train(6)


class Wrapper:
    def __init__(self, loader):
        self.loader = loader

    def __len__(self):
        return len(self.loader)

    def __iter__(self):
        return iter(self.loader)


class TestDescription:
    @pytest.mark.parametrize(
        ("loader", "expected"),
        [
            (DataLoader(X, 2, drop_last=True), (2, 11, True)),
            (Wrapper(DataLoader(X, 4)), (4, 11, False)),
            (DataLoader(X, batch_sampler=[[0, 1, 2], [3]]), (3, 6, False)),
        ],
    )
    def test_the_server_learns_the_length_of_an_epoch(self, loader, expected):
        described = stand_in.Trial(create_main(lambda: loader)).rows["loader"]
        assert (described["batch_size"], described["epoch_rows"], described["drops_last"]) == expected

    def test_dataloader_workers_beside_a_loader_get_a_warning(self):
        stand_in.Trial(create_main(lambda: DataLoader(X)), dataloader_workers=2)
        assert_mentions(user_warnings.take()[-1], "dataloader_workers", "num_workers")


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
