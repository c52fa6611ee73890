"""Measures the processor time of a step of small operators in one process, in turns with a plain loop. Prints JSON.

    PYTHONPATH=src/python:tests/python python tests/DivCo.Bench/small_operators.py

Fifty tiny layers with batch norm stand for a GPU that waits for its launches. Both sides read the same Dataset, and
have a fused Adam. The tests' stand-in sends the server's messages, and its time counts as ours. There are no audits.
"""

import itertools
import json
import statistics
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


def create_loop():
    blocks = [nn.Sequential(nn.Linear(WIDTH, WIDTH), nn.BatchNorm1d(WIDTH), nn.ReLU()) for _ in range(LAYERS)]
    net = nn.Sequential(*blocks)
    adam = torch.optim.Adam(net.parameters(), 2e-4, fused=True)

    def train_step(batch):
        loss = (net(batch["x"]) - batch["x"]).square().mean()
        adam.zero_grad()
        loss.backward()
        adam.step()
        return loss

    return divco.Loop(train_step, [{"x": row} for row in torch.randn(16 * BATCH, WIDTH)])


def prepare_plain_loop():
    loop = create_loop()
    loader = torch.utils.data.DataLoader(loop.load_data(), BATCH)
    batches = itertools.chain.from_iterable(itertools.repeat(loader))
    return lambda: loop.train_step(next(batches))


def prepare_trial():
    stand_in.ROWS = BATCH
    trial = stand_in.Trial(create_loop)
    return lambda: trial.train(trial.step + 1, audits=())


def measure(train):
    train()
    start = time.process_time()
    for _ in range(STEPS):
        train()
    return (time.process_time() - start) / STEPS


def main():
    torch.set_num_threads(1)
    plain = prepare_plain_loop()
    trial = prepare_trial()
    ours, theirs = zip(*[(measure(trial), measure(plain)) for _ in range(ROUNDS)])
    times = {"step_seconds": statistics.median(ours), "pytorch_step_seconds": statistics.median(theirs)}
    ratio = statistics.median(one / other for one, other in zip(ours, theirs))
    print(json.dumps({**times, "ratio": ratio}))


if __name__ == "__main__":
    main()
