"""Trains a case in eager PyTorch, with its default kernels: eager.py CASE."""

import sys

import torch
from cases import CASES
from meter import create_loop


def train(name):
    case = CASES[name]
    loop = create_loop(name).to("cuda")
    rows = torch.utils.data.default_collate(loop.load_data()[: case.rows])
    pinned = {key: tensor.pin_memory() for key, tensor in rows.items()}
    for step in range(case.steps):
        loop.train_step({key: tensor.cuda(non_blocking=True) for key, tensor in pinned.items()}, step)


if __name__ == "__main__":
    train(sys.argv[1])
