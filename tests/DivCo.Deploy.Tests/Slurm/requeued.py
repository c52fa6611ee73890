"""The script of a job that is requeued: python requeued.py DATA RESULTS"""

import argparse
import os
import pathlib
import sys
import time

import divco
import torch
from torch import nn


class Numbers(torch.utils.data.Dataset):
    def __init__(self, options):
        self.options = options
        self.files = sorted(pathlib.Path(options.data).iterdir())

    def __len__(self):
        return len(self.files)

    def __getitem__(self, index):
        return {"x": torch.randn(2) + float(self.files[index].read_text()) / 100}


def main():
    net = nn.Sequential(nn.Linear(2, 8), nn.Dropout(0.2), nn.Linear(8, 2))
    optimizer = torch.optim.Adam(net.parameters())

    def train_step(batch, step):
        if step > 0 and os.path.exists("slow"):  # keeps the job from finishing before it's requeued
            time.sleep(0.5)
        loss = (net(batch["x"]) - batch["x"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step)


if __name__ == "__main__":
    options = argparse.Namespace(data=sys.argv[1], results=sys.argv[2], logs="logs")
    print("the script starts", flush=True)
    with open(f"{options.logs}/train.txt", "a") as log:
        print("reading", options.data, file=log)
    settings = {"steps": 100, "batch_size": 4, "shards": {"data": 1}, "report_every": 1, "devices": "cpu:1"}
    settings["checkpoint"] = {"every": 5}
    sweep = divco.run(main, data=Numbers(options), name="tiny", results=options.results, **settings)
    print("weights", sweep.best.weights_sha256)
