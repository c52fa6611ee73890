"""Trains a classifier as a plain script: without_divco.py FUNCTION ARGUMENTS, which are a list in JSON."""

import itertools
import json
import sys
from collections.abc import Sequence

import torch
from marks import mark, timing
from trainings import build, update


def train(kind: str, steps: int, marked: Sequence[int] = (), lr: float = 0.001) -> float:
    mark("main")
    model, optimizer, loader = build(kind, lr)
    batches = itertools.chain.from_iterable(itertools.repeat(loader))
    for step, batch in zip(range(steps), batches):
        if step in marked:
            mark(f"step {step}")
        loss = update(model, optimizer, batch).item()
    return loss


def search(steps: int, trials: int) -> None:
    import optuna

    study = optuna.create_study(storage="sqlite:///optuna.db")
    study.optimize(lambda trial: train("tiny", steps, lr=trial.suggest_float("lr", 0.001, 0.01)), trials)


def save(kind: str, count: int) -> None:
    model, optimizer, loader = build(kind)
    update(model, optimizer, next(iter(loader)))
    with timing("save"):
        for number in range(count):
            torch.save([model.state_dict(), optimizer.state_dict()], f"{number}.pt")


if __name__ == "__main__":
    torch.set_num_threads(1)  # like divco's default
    {"train": train, "search": search, "save": save}[sys.argv[1]](*json.loads(sys.argv[2]))
