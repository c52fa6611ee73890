"""Tests that a loop can't change its Dataset or its sampler unnoticed."""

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
        self.reads = 0
        self.cache = [None] * 8

    def __len__(self):
        return 4

    def __getitem__(self, index):
        self.reads += 1
        self.cache[index] = self.cache[index] or index + 1
        return self.scale * (self.labels[index % 4] + float(self.array[index % 4]) + self.noise + 1)


def create_main(change, in_validation):
    def main():
        scale = torch.ones(1)
        loader = DataLoader(Labelled(scale), 2, sampler=WeightedRandomSampler(torch.ones(4), 4))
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
