"""Times the steps of a small training over JPEG files, as a trial and as a plain script. Prints JSON.

python tests/DivCo.Bench/loaders.py

Needs an idle machine, Pillow, and divco. Both sides run the same `main`, whose steps write their times into a file.
"""

import argparse
import itertools
import json
import pathlib
import random
import statistics
import tempfile
import time

import divco
import numpy
import PIL.Image
import torch
from torch import nn
from torch.utils.data import DataLoader, Dataset

FILES = 1024
SIZE = 64
BATCH_SIZE = 32

WARM_UP = 130
"""Until then, a trial has many audits, and needs new memory for its recent batches."""


class Photos(Dataset):
    def __init__(self, folder):
        self.paths = sorted(pathlib.Path(folder).glob("*.jpg"))

    def __len__(self):
        return len(self.paths)

    def __getitem__(self, index):
        photo = PIL.Image.open(self.paths[index])
        left = random.randrange(photo.width - photo.height)
        square = photo.resize((SIZE, SIZE), box=(left, 0, left + photo.height, photo.height))
        return torch.from_numpy(numpy.array(square)).permute(2, 0, 1) / 127.5 - 1


def write_photos(folder):
    generator = numpy.random.default_rng(0)
    for number in range(FILES):
        noise = PIL.Image.fromarray(generator.integers(0, 256, (24, 32, 3), dtype=numpy.uint8))
        noise.resize((256, 192)).save(f"{folder}/{number}.jpg")


def main(folder, workers, log):
    loader = DataLoader(Photos(folder), BATCH_SIZE, shuffle=True, num_workers=workers)
    model = nn.Sequential(nn.Conv2d(3, 16, 4, 2, 1), nn.ReLU(), nn.ConvTranspose2d(16, 3, 4, 2, 1))
    optimizer = torch.optim.Adam(model.parameters())

    def train_step(images, step):
        with open(log, "a") as file:
            print(step, time.perf_counter(), file=file)
        loss = (model(images) - images).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, loader)


def run_script(steps, **arguments):
    loop = main(**arguments)
    batches = itertools.chain.from_iterable(itertools.repeat(loop.load_data()))
    for step, batch in zip(range(steps), batches):
        loop.train_step(batch, step)


def run_trial(steps, **arguments):
    with tempfile.TemporaryDirectory() as results:
        divco.run(main, steps=steps, arguments=arguments, devices="cpu:1", results=results, progress=False)


def time_steps(run, steps, **arguments):
    """Returns the mean milliseconds of a step. The last call of each step is the real one."""
    with tempfile.NamedTemporaryFile("r") as log:
        run(WARM_UP + steps + 2, log=log.name, **arguments)
        times = {int(step): float(moment) for step, moment in map(str.split, log)}
    return 1000 * (times[WARM_UP + steps] - times[WARM_UP]) / steps


def compare(folder, workers, steps, rounds):
    pairs = [
        [time_steps(run, steps, folder=folder, workers=workers) for run in (run_script, run_trial)]
        for _ in range(rounds)
    ]
    ratios = [round(trial / script, 3) for script, trial in pairs]
    script_ms = round(statistics.median(script for script, _ in pairs), 1)
    return {"num_workers": workers, "script_ms": script_ms, "ratio": statistics.median(ratios), "ratios": ratios}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, nargs="+", default=[0, 2])
    parser.add_argument("--steps", type=int, default=300, help="in each round")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()

    torch.set_num_threads(1)
    with tempfile.TemporaryDirectory() as photos:
        write_photos(photos)
        for count in options.workers:
            print(json.dumps(compare(photos, count, options.steps, options.rounds)), flush=True)
