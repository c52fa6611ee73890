"""Tests a validation that reads the loader of the training, as one for a FID often does."""

import divco
import pytest
import torch
from stand_in import Trial
from torch import nn
from torch.utils.data import DataLoader, DistributedSampler

pytestmark = pytest.mark.usefixtures("unchecked_rows", "no_generators_of_libraries")


def main():
    numbers = torch.arange(12.0)
    loader = DataLoader(numbers, batch_size=6, sampler=DistributedSampler(numbers, num_replicas=1, rank=0))
    weight = nn.Parameter(torch.zeros(()))
    optimizer = torch.optim.SGD([weight], 0.1)

    def train_step(batch):
        (weight - batch).square().mean().backward()
        optimizer.step()
        optimizer.zero_grad()

    def validate():
        return {"first": next(iter(loader))[0]}

    return divco.Loop(train_step, loader, validate=validate)


def test_its_sampler_has_the_epoch_that_has_just_ended():
    sampler = DistributedSampler(range(12), num_replicas=1, rank=0)
    expected = {}
    for epoch in range(3):
        sampler.set_epoch(epoch)
        expected[2 * (epoch + 1)] = {"first": next(iter(sampler))}
    assert expected[4] != expected[2] != expected[6]

    trial = Trial(main).train(6)
    assert trial.validations == expected
    assert trial.worker.step.module.loader.sampler.epoch == 0
