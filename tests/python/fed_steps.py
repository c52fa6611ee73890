"""A loop that shows which batches and random numbers it gets, and the plain `for` with which it must agree."""

import contextlib
import itertools
import random

import divco
import numpy
import plain_loop
import stand_in
import torch
from divco._child.data.batch_values import checksum_batch
from forked_shards import Shard, run_shards
from torch import nn
from torch.utils.data import Dataset, get_worker_info


class Noisy(Dataset):
    """Draws from all global generators, and from one of its own."""

    def __init__(self, count=11):
        self.count = count
        self.chance = numpy.random.default_rng(5)

    def __len__(self):
        return self.count

    def __getitem__(self, index):
        noise = torch.rand(()).item() + random.random() + numpy.random.rand() + self.chance.random()
        return torch.tensor([index, noise])


def split_by_worker(values):
    info = get_worker_info()
    return values[info.id :: info.num_workers] if info else values


def shorten(batch):
    """Returns a checksum that a float32 holds."""
    return int(checksum_batch([batch])[:6], 16)


def draw():
    return torch.rand(()) + random.random() + numpy.random.rand()


def create_main(create_data, show=shorten, create_validation=None):
    """Returns a `main` whose curves have `show(batch)`, the epoch, and numbers from the global generators."""

    def main():
        model = nn.Linear(1, 1)
        optimizer = torch.optim.SGD(model.parameters(), 0.01)
        held_out = create_validation() if create_validation else None

        def train_step(batch, epoch):
            noise = draw()
            model(noise[None]).square().sum().backward()
            optimizer.step()
            optimizer.zero_grad()
            return {"batch": show(batch), "epoch": epoch, "noise": noise}

        def validate():
            return {"noise": sum(draw() for _ in held_out)}

        return divco.Loop(train_step, create_data(), validate=validate if create_validation else None)

    return main


def run_script(main, steps, find_followers=lambda loader: []):
    """Returns the curves of each step in a plain `for`."""
    plain_loop.seed_all(0)
    loop = main()
    loader = loop.load_data()
    curves = []
    for epoch in itertools.count():
        for follower in find_followers(loader):
            follower.set_epoch(epoch)
        for batch in loader:
            curves.append({name: float(value) for name, value in loop.train_step(batch, epoch).items()})
            if len(curves) == steps:
                return curves
        if hasattr(loop, "validate"):
            loop.validate()


@contextlib.contextmanager
def open_trial(main, **settings):
    trial = stand_in.Trial(main, **settings)
    with contextlib.closing(trial.worker.state.live.feed):
        yield trial


def run_trial(main, steps, kills=(), **settings):
    """Returns the curves of each step, and the hash of the last state. After each kill, a new worker goes on."""
    curves = []
    checkpoint = None
    for end in [*kills, steps]:
        with open_trial(main, **settings) as trial:
            if checkpoint:
                trial.load(len(curves), checkpoint)
            curves += [record["curves"] for record in trial.train(end).records]
            checkpoint = trial.save()
            state = trial.hash()
    return curves, state


def run_sharded(main, shards, steps, kills=(), **settings):
    """Returns the curves of each shard in each step."""
    curves = [[] for _ in range(shards)]
    checkpoint = None
    for end in [*kills, steps]:

        def work(seat, end=end, checkpoint=checkpoint):
            shard = Shard(seat, main, **settings)
            with contextlib.closing(shard.worker.state.live.feed):
                if checkpoint:
                    shard.load(len(curves[0]), checkpoint)
                return [record["curves"] for record in shard.train(end).records], shard.save_all()

        results = run_shards(shards, work)
        checkpoint = results[0][1]
        for own, (new, _) in zip(curves, results):
            own += new
    return curves


def select(curves, name):
    return [step[name] for step in curves]
