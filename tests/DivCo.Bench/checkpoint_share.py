"""Prints the share of a training's time that checkpoints and samples take, with the default `checkpoint.every`:

PYTHONPATH=src/python python tests/DivCo.Bench/checkpoint_share.py diffusion|built-in STEPS WORKERS

A checkpoint counts from the report of its step until its metrics are recorded, even if steps run meanwhile.
"""

import datetime
import json
import pathlib
import sys
import tempfile

import divco
import torch
from divco import recipes
from torch import nn
from torch.nn import functional as F


class Transformer(nn.Module):
    """A tiny DiT for 32 x 32 pixels."""

    def __init__(self):
        super().__init__()
        self.embed = nn.Linear(64, 48)
        self.time = nn.Linear(1, 48)
        self.positions = nn.Parameter(torch.zeros(16, 48))
        self.block = nn.TransformerEncoderLayer(48, 2, 96, dropout=0, batch_first=True, norm_first=True)
        self.output = nn.Linear(48, 64)

    def forward(self, points, times):
        patches = F.pixel_unshuffle(points, 8).flatten(2).mT
        tokens = self.block(self.embed(patches) + self.positions + self.time(times[:, None, None]))
        return F.pixel_shuffle(self.output(tokens).mT.unflatten(2, (4, 4)), 8)


def create_diffusion():
    return recipes.FlowMatching(Transformer(), sampling_steps=50)


def main(kind, steps, workers):
    settings = {"step": create_diffusion} if kind == "diffusion" else {"model": {"width": 8}}
    settings |= {"steps": int(steps), "devices": f"cpu:{workers}", "resources": {"workers": int(workers)}}
    with tempfile.TemporaryDirectory() as folder:
        sweep = divco.run({"dataset": {"name": "modes"}}, results=folder, progress=False, **settings)
        results = pathlib.Path(folder, sweep.id)
        lines = [json.loads(line) for line in (results / "trials/0/metrics.jsonl").read_text().splitlines()]
        events = json.loads((results / "sweep.json").read_text())["status"]["trials"][0]["events"]

    # The samples of a Python step's initial weights count from the moment at which the trial has its workers.
    began = {0: max(read_time(event) for event in events if read_time(event) < read_time(lines[0]))}
    began |= {line["step"]: read_time(line) for line in lines if "image_distance" not in line["metrics"]}
    measured = [line for line in lines if "image_distance" in line["metrics"]]
    seconds = {line["step"]: round(read_time(line) - began[line["step"]], 2) for line in measured}
    total = read_time(lines[-1]) - began[0]
    print(f"{sum(seconds.values()) / total:.1%} of {total:.1f} s; seconds by step: {seconds}")


def read_time(entry):
    return datetime.datetime.fromisoformat(entry["at"]).timestamp()


if __name__ == "__main__":
    main(*sys.argv[1:])
