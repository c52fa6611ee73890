"""Reads the results of a classifier with divco and without: reading.py KIND, which is also the sweep's id."""

import sys

import divco
import pandas
import torch
from marks import timing
from trainings import build

kind = sys.argv[1]
torch.set_num_threads(1)
torch.save(build(kind)[0].state_dict(), "weights.pt")

with timing("torch.load"):
    torch.load("weights.pt")
with timing("build"):
    build(kind)[0].load_state_dict(torch.load("weights.pt"))
with timing("read_csv"):
    pandas.read_csv(f"results/{kind}/trials.csv")

sweep = divco.Sweep(f"results/{kind}")
with timing("load"):
    sweep.best.load()
best = sweep.best
with timing("state_dict"):
    best.state_dict()
with timing("trials"):
    sweep.trials()
