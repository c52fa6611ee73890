"""Trains a classifier with divco: with_divco.py KEYWORDS, which are those of `divco.run` as JSON."""

import json
import sys
from collections.abc import Sequence

import divco
import torch
from marks import mark
from trainings import FEATURES, build, update


def main(kind: str = "tiny", lr: float = 0.001, marked: Sequence[int] = (), validate_every: int = 0) -> divco.Loop:
    mark("main")
    model, optimizer, loader = build(kind, lr)

    def train_step(batch: list[torch.Tensor], step: int) -> torch.Tensor:
        if step in marked:
            mark(f"step {step}")
        return update(model, optimizer, batch)

    @torch.no_grad()
    def validate() -> dict[str, torch.Tensor]:
        return {"val_loss": model(torch.ones(8, FEATURES)).square().mean()}

    if validate_every:
        return divco.Loop(train_step, loader, validate=validate, validate_every=validate_every)
    return divco.Loop(train_step, loader)


if __name__ == "__main__":
    divco.run(main, **json.loads(sys.argv[1]))
