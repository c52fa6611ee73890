"""Times the batches of a stream in divco's child beside those of PyTorch's DataLoader, and a resume. Prints JSON.

PYTHONPATH=src/python python tests/DivCo.Bench/streams.py

Needs an idle machine and Pillow. Both sides decode JPEG files from tar files, with the same loader and no training.
The child's code runs in this process, and gets the requests that a server would send.
"""

import argparse
import contextlib
import gc
import io
import itertools
import json
import random
import statistics
import tarfile
import tempfile
import time

import divco
import numpy
import PIL.Image
import torch
from divco._child.data import stream_layout
from divco._child.data.stream_batches import StreamBatches
from divco._child.data.streams import Conditions
from divco._child.process.device import Device
from torch.utils.data import DataLoader, IterableDataset

AHEAD = 3
"""The batches that the server plans after the present one."""

WARM_UP = 130
"""A child keeps up to 128 recent batches. Only after these does it need no new memory, as in most of a training."""

FILES = 16
FILE_EXAMPLES = 64


class Photos(IterableDataset):
    """Draws its files for ever, and crops at random."""

    def __init__(self, paths, size):
        self.paths = paths
        self.size = size

    def __iter__(self):
        while True:
            with tarfile.open(random.choice(self.paths)) as archive:
                for member in archive:
                    yield {"image": self.decode(archive.extractfile(member)), "name": member.name}

    def decode(self, file):
        photo = PIL.Image.open(file)
        left = random.randrange(photo.width - photo.height)
        square = photo.resize((self.size, self.size), box=(left, 0, left + photo.height, photo.height))
        return torch.from_numpy(numpy.array(square)).permute(2, 0, 1) / 127.5 - 1


def write_tars(folder, size):
    generator = numpy.random.default_rng(0)
    paths = [f"{folder}/{file}.tar" for file in range(FILES)]
    for file, path in enumerate(paths):
        with tarfile.open(path, "w") as archive:
            for row in range(FILE_EXAMPLES):
                noise = PIL.Image.fromarray(generator.integers(0, 256, (24, 32, 3), dtype=numpy.uint8))
                content = io.BytesIO()
                noise.resize((2 * size, 3 * size // 2)).save(content, "JPEG")
                member = tarfile.TarInfo(f"{file}-{row}.jpg")
                member.size = content.tell()
                archive.addfile(member, io.BytesIO(content.getvalue()))
    return paths


def read_like_a_trial(layout, first):
    with contextlib.closing(StreamBatches(layout, seed=0)) as batches:
        for number in itertools.count(first):
            batches.plan(range(number, number + 1 + AHEAD))
            yield batches.read(number, Device("cpu"))


def time_batches(batches, skipped, count):
    """Returns the seconds for `count` batches, after `skipped` others."""
    iterator = iter(batches)
    for _ in range(skipped):
        next(iterator)
    start = time.perf_counter()
    for _ in range(count):
        next(iterator)
    return time.perf_counter() - start


def lay_out(loader, restart=None):
    """A trial forks if its DataLoader does."""
    return stream_layout.take_apart(divco.Data(loader, restart=restart), Conditions(may_fork=loader.num_workers > 0))[1]


def compare(loader, options):
    start = time.perf_counter()
    layout = lay_out(loader)
    opening = time.perf_counter() - start

    examples = options.batches * options.batch_size
    theirs, ours = [], []
    their_batches = iter(loader)
    prefetched = AHEAD + 2 * loader.num_workers + 1  # each side reads ahead while the other is timed
    with contextlib.closing(read_like_a_trial(layout, 0)) as our_batches:
        time_batches(our_batches, WARM_UP, 0)
        for _ in range(options.rounds):
            theirs.append(examples / time_batches(their_batches, prefetched, options.batches))
            ours.append(examples / time_batches(our_batches, prefetched, options.batches))
    del their_batches
    ratios = [own / other for own, other in zip(ours, theirs)]

    # Both trials continue in the middle between two restarts.
    step = options.resume_step + options.restart // 2
    restarting = lay_out(loader, options.restart)
    return {
        "num_workers": loader.num_workers,
        "examples_per_s": {"divco": round(statistics.median(ours)), "DataLoader": round(statistics.median(theirs))},
        "ratio": {
            "median": round(statistics.median(ratios), 3),
            "range": [round(min(ratios), 3), round(max(ratios), 3)],
        },
        "seconds_to_open": round(opening, 2),
        "resumed_step": step,
        "seconds_to_resume": round(time_batches(read_like_a_trial(layout, step), 0, 1), 2),
        "seconds_to_resume_with_restart": round(time_batches(read_like_a_trial(restarting, step), 0, 1), 2),
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, nargs="+", default=[0, 2])
    parser.add_argument("--size", type=int, default=128, help="pixels on each side of an example")
    parser.add_argument("--batch-size", type=int, default=32)
    parser.add_argument("--batches", type=int, default=30, help="in each round")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--resume-step", type=int, default=400, help="a multiple of --restart")
    parser.add_argument("--restart", type=int, default=50)
    options = parser.parse_args()

    torch.set_num_threads(1)
    gc.freeze()  # as in a child
    with tempfile.TemporaryDirectory() as folder:
        photos = Photos(write_tars(folder, options.size), options.size)
        for workers in options.workers:
            print(json.dumps(compare(DataLoader(photos, options.batch_size, num_workers=workers), options)), flush=True)


if __name__ == "__main__":
    main()
