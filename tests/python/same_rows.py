"""Runs a training script whose samplers then shuffle as divco does with the seed 0: same_rows.py SCRIPT"""

import os
import runpy
import sys

import torch
from step_peer import choose_rows


def shuffle(count, *, generator):
    """DistributedSampler and Accelerate's sampler seed their generator with the epoch, plus the script's seed 0."""
    epoch = generator.initial_seed()
    return choose_rows(seed=0, step=epoch, count=count, batch_size=count)


if __name__ == "__main__":
    del sys.argv[0]
    script = sys.argv[0]
    sys.path[0] = os.path.dirname(script)
    torch.randperm = shuffle
    runpy.run_path(script, run_name="__main__")
