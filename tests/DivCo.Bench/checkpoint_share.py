"""Prints the share of a training's time that checkpoints and samples take, with the default `checkpoint.every`:

PYTHONPATH=src/python python tests/DivCo.Bench/checkpoint_share.py diffusion|built-in STEPS WORKERS NEW_FOLDER

A checkpoint counts from the report of its step until its metrics are recorded, even if steps run meanwhile.
"""

import datetime
import json
import pathlib
import sys

import divco
import torch
from torch import nn
from torch.nn import functional as F

SAMPLING_STEPS = 50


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
    """Flow matching, whose samples take 50 steps."""
    net = Transformer()
    optimizer = torch.optim.Adam(net.parameters(), 2e-4)

    def train_step(batch):
        images = batch["image"]
        noise = torch.randn_like(images)
        times = torch.rand(len(images), device=images.device)
        loss = F.mse_loss(net(noise.lerp(images, times.view(-1, 1, 1, 1)), times), images - noise)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    def sample(batch):
        points = torch.randn_like(batch["image"])
        for time in torch.arange(SAMPLING_STEPS, device=points.device) / SAMPLING_STEPS:
            points += net(points, time.expand(len(points))) / SAMPLING_STEPS
        return {"image": points.clamp(-1, 1)}

    return divco.Loop(train_step, sample=sample)


def main(kind, steps, workers, results):
    diffusion = {"module": create_diffusion, "shards": {"data": int(workers)}}
    settings = diffusion if kind == "diffusion" else {"model": {"width": 4}, "batch_size": 16}
    settings |= {"steps": int(steps), "devices": f"cpu:{workers}", "resources": {"workers": int(workers)}}
    sweep = divco.run(spec={"dataset": {"name": "modes"}}, results=results, progress=False, **settings)
    report(pathlib.Path(results, sweep.id))


def report(folder):
    lines = [json.loads(line) for line in (folder / "trials/0/metrics.jsonl").read_text().splitlines()]
    [trial] = json.loads((folder / "sweep.json").read_text())["status"]["trials"]

    # The time for the samples of a loop's initial weights counts from the report before them, if there is one.
    began = {0: read_time(trial, "started_at")}
    began |= {line["step"]: read_time(line) for line in lines if "image_distance" not in line["metrics"]}
    began |= {line["step"]: read_time(before) for before, line in zip(lines, lines[1:]) if line["kind"] == "start"}
    measured = [line for line in lines if "image_distance" in line["metrics"]]
    seconds = {line["step"]: round(read_time(line) - began[line["step"]], 2) for line in measured}
    total = read_time(lines[-1]) - read_time(trial, "started_at")
    print(f"{sum(seconds.values()) / total:.1%} of {total:.1f} s; seconds by step: {seconds}")


def read_time(entry, key="at"):
    return datetime.datetime.fromisoformat(entry[key]).timestamp()


if __name__ == "__main__":
    main(*sys.argv[1:])
