"""Measures the processor time of a step of small operators in one process, in turns with a plain loop. Prints JSON.

    PYTHONPATH=src/python:tests/python python tests/DivCo.Bench/small_operators.py [SHARDS]

Fifty tiny layers with batch norm stand for a GPU that waits for its launches. Both sides read the same Dataset, and
have a fused Adam. The tests' stand-in sends the server's messages, and its time counts as ours. There are no audits.
"""

import itertools
import json
import statistics
import sys
import time

import divco
import stand_in
import torch
from torch import nn

LAYERS = 50
WIDTH = 16
BATCH = 64
STEPS = 5
ROUNDS = 20


class Layers(nn.Module):
    def __init__(self):
        super().__init__()
        blocks = [nn.Sequential(nn.Linear(WIDTH, WIDTH), nn.BatchNorm1d(WIDTH), nn.ReLU()) for _ in range(LAYERS)]
        self.net = nn.Sequential(*blocks)

    def load_data(self):
        return [{"x": row} for row in torch.randn(16 * BATCH, WIDTH)]

    def compute_loss(self, batch):
        return (self.net(batch["x"]) - batch["x"]).square().mean()


class Update(Layers):
    @divco.update("net")
    def fit(self, batch):
        return self.compute_loss(batch)


class Iteration(Layers):
    def __init__(self):
        super().__init__()
        self.adam = torch.optim.Adam(self.parameters(), 2e-4, fused=True)

    @divco.iteration
    def fit(self, batch):
        self.adam.zero_grad()
        loss = self.compute_loss(batch)
        loss.backward()
        self.adam.step()
        return loss


def prepare_loop():
    step = Iteration()
    loader = torch.utils.data.DataLoader(step.load_data(), BATCH)
    batches = itertools.chain.from_iterable(itertools.repeat(loader))
    return lambda: step.fit(next(batches))


def prepare_trial(create, shards):
    stand_in.ROWS = BATCH // shards
    trial = stand_in.Trial(create, shards)
    return lambda: trial.train(trial.step + 1)


def measure(train):
    train()
    start = time.process_time()
    for _ in range(STEPS):
        train()
    return (time.process_time() - start) / STEPS


def main(shards=1):
    torch.set_num_threads(1)
    loop = prepare_loop()
    for create in (Update, Iteration):
        trial = prepare_trial(create, shards)
        ours, theirs = zip(*[(measure(trial), measure(loop)) for _ in range(ROUNDS)])
        times = {"step_seconds": statistics.median(ours), "pytorch_step_seconds": statistics.median(theirs)}
        ratio = statistics.median(one / other for one, other in zip(ours, theirs))
        print(json.dumps({"form": create.__name__.lower(), "shards": shards, **times, "ratio": ratio}))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
