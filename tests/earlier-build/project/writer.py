"""A loop that keeps its own log and models, as a plain script does."""

import csv
import math
import pathlib
import subprocess
import time

import divco
import torch
from loops import create_examples, create_model
from torch import Tensor
from torch.nn.functional import mse_loss
from torch.utils.data import DataLoader

SLOW_STEP = 8
"""This step waits before it writes, so that a kill always finds seven lines in the log."""


def main(output: str) -> divco.Loop:
    folder = pathlib.Path(output)
    (folder / "models").mkdir(parents=True, exist_ok=True)
    (folder / "system.txt").write_bytes(subprocess.check_output(["uname"]))
    (folder / "log.csv").write_text("step,loss\n")

    model = create_model()
    optimizer = torch.optim.Adam(model.parameters(), 0.01)
    step = 0
    best = math.inf

    def train_step(batch: list[Tensor]) -> Tensor:
        nonlocal step
        step += 1
        if step == SLOW_STEP:
            time.sleep(3)
        loss = mse_loss(model(batch[0]), batch[1])
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        with open(folder / "log.csv", "a", newline="") as log:
            csv.writer(log).writerow([step, loss.item()])
        return loss

    @torch.no_grad()
    def validate() -> dict[str, float]:
        nonlocal best
        device = next(model.parameters()).device
        x, y = (torch.stack(part).to(device) for part in zip(*create_examples()))
        loss = mse_loss(model(x), y).item()
        torch.save(model.state_dict(), folder / "models" / f"{step}.pt")
        if loss < best:
            best = loss
            torch.save(model.state_dict(), folder / "best.pt")
        return {"val_loss": loss}

    return divco.Loop(train_step, DataLoader(create_examples(), batch_size=4), validate=validate, validate_every=4)
