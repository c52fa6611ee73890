"""Tests that a loop can't change its Dataset or its sampler unnoticed."""

import collections
import types

import divco
import numpy as np
import pytest
import torch
from divco._core.errors import StepError
from stand_in import Trial
from torch.utils.data import DataLoader, Dataset, WeightedRandomSampler

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")


class Labelled(Dataset):
    """Counts its reads, and fills a cache."""

    noise = 0.0

    def __init__(self, scale):
        self.scale = scale
        self.labels = [0.0] * 4
        self.array = np.zeros(4)
        self.options = {"noise": 0.0, "crop": types.SimpleNamespace(sizes=[1])}
        self.samples = [{"label": 0} for _ in range(300)]
        self.banned = set()
        self.recent = collections.deque([0], maxlen=1)
        self.transform = torch.nn.Sequential(torch.nn.Dropout(0.0))
        self.reads = 0
        self.cache = [None] * 8
        self.decoded = {}

    def __len__(self):
        return 4

    def __getitem__(self, index):
        self.reads += 1
        self.cache[index] = self.cache[index] or index + 1
        self.decoded.setdefault(index, index)
        return self.scale * (self.labels[index % 4] + float(self.array[index % 4]) + self.noise + 1)


class Growing(Labelled):
    def set_epoch(self, epoch):
        self.epoch = epoch


def create_main(change, in_validation, kind=Labelled, workers=0):
    def main():
        scale = torch.ones(1)
        sampler = WeightedRandomSampler(torch.ones(4), 4)
        loader = DataLoader(kind(scale.clone() if workers else scale), 2, sampler=sampler, num_workers=workers)
        model = torch.nn.Linear(1, 1)

        def train_step(batch, step):
            if step == 5 and not in_validation:
                change(loader, scale)
            return model(batch).sum()

        def validate(epoch):
            if epoch == 2 and in_validation:
                change(loader, scale)

        return divco.Loop(train_step, loader, validate=validate)

    return main


CHANGES = {
    "Labelled.noise": lambda loader, _: setattr(loader.dataset, "noise", 0.5),
    "Labelled.labels": lambda loader, _: loader.dataset.labels.__setitem__(3, 1.0),
    "Labelled.array": lambda loader, _: loader.dataset.array.put(3, 1.0),
    "Labelled.options.noise": lambda loader, _: loader.dataset.options.update(noise=0.5),
    "Labelled.options.crop.sizes": lambda loader, _: loader.dataset.options["crop"].sizes.append(2),
    "Labelled.samples.299.label": lambda loader, _: loader.dataset.samples[299].update(label=1),
    "Labelled.banned": lambda loader, _: loader.dataset.banned.add(1),
    "Labelled.recent": lambda loader, _: loader.dataset.recent.append(1),
    "Labelled.transform.0.p": lambda loader, _: setattr(loader.dataset.transform[0], "p", 0.5),
    "WeightedRandomSampler.weights": lambda loader, _: loader.sampler.weights.mul_(2),
}


@pytest.mark.parametrize("in_validation", [False, True])
@pytest.mark.parametrize("name", CHANGES)
def test_a_late_change_is_refused_by_name(name, in_validation):
    trial = Trial(create_main(CHANGES[name], in_validation)).train(5, audits=())
    with pytest.raises(StepError, match=f"{'validate' if in_validation else 'train_step'} changes {name}"):
        trial.train(6, audits=())


@pytest.mark.parametrize("in_validation", [False, True])
@pytest.mark.parametrize("use", [lambda loader, _: loader.dataset[7], lambda _, scale: scale.mul_(2)])
def test_the_loop_may_read_examples_and_change_a_tensor_that_it_shares(use, in_validation):
    assert len(Trial(create_main(use, in_validation)).train(8).records) == 8


def test_a_small_container_is_also_watched_in_the_middle_of_an_epoch():
    def main():
        loader = DataLoader(Labelled(1), 1)
        model = torch.nn.Linear(1, 1).double()

        def train_step(batch, step):
            loader.dataset.options["noise"] = float(step == 6)
            return model(batch).sum()

        return divco.Loop(train_step, loader)

    trial = Trial(main).train(6, audits=())
    with pytest.raises(StepError, match="changes Labelled.options.noise"):
        trial.train(7, audits=())


def test_a_dataset_with_set_epoch_may_only_change_through_that():
    assert Trial(create_main(lambda loader, _: loader.dataset.set_epoch(9), False, Growing)).train(6).step == 6
    with pytest.raises(StepError, match="changes Growing.options.noise"):
        Trial(create_main(CHANGES["Labelled.options.noise"], False, Growing)).train(6, audits=())


def test_a_validation_may_fill_a_cache_that_only_the_workers_have_filled_so_far():
    main = create_main(lambda loader, _: loader.dataset[3], in_validation=True, workers=1)
    assert Trial(main).train(6, audits=()).step == 6


def test_a_stored_sweep_only_keeps_its_earlier_refusals():
    assert Trial(create_main(CHANGES["Labelled.options.noise"], True), rules=1).train(6, audits=()).step == 6
    with pytest.raises(StepError, match="changes Labelled.labels"):
        Trial(create_main(CHANGES["Labelled.labels"], True), rules=1).train(6, audits=())
