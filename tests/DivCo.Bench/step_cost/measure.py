"""Measures what divco adds to the steps of a loop, beside the plain script or DDP. Prints tables in Markdown.

It needs no GPU, but a DIVCO_TEST_CUDA_PYTHON that has Lightning.
../README.md explains the figures.
"""

import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile

import plan
from estimate import MESSAGE, WAIT, Timeline
from meter import FOLDER

HERE = pathlib.Path(__file__).resolve().parent
REPOSITORY = HERE.parents[2]
PARTS = ("one-gpu", "four-gpus", "checkpoint")
GPU_MILLISECONDS = (10, 50, 200)
TIME_LIMIT_SECONDS = 1800

# With several shards, the servers also compare their messages.
MESSAGE_SECONDS = {1: 0.00015, 4: 0.0003}


@dataclasses.dataclass(frozen=True)
class Bench:
    """The checkout that is measured, and an empty folder to work in."""

    checkout: pathlib.Path
    scratch: pathlib.Path

    def train_on_gpus(self, script, *arguments):
        """Returns the folder with the measurements."""
        library = self.scratch / "libtimeline.so"
        if not library.exists():
            subprocess.run(["cc", "-O2", "-shared", "-fPIC", HERE / "timeline.c", "-o", library], check=True)
        preload = ["sh", "-c", f'LD_PRELOAD={library}:$LD_PRELOAD exec "$@"', "sh"]
        python = os.environ["DIVCO_TEST_CUDA_PYTHON"]
        return self._train([REPOSITORY / "tests/null-gpu/run", *preload, python, HERE / script, *arguments])

    def _train(self, command):
        folder = tempfile.mkdtemp(dir=self.scratch)
        paths = [str(self.checkout / "src/python"), os.environ.get("PYTHONPATH")]
        variables = os.environ | {
            FOLDER: folder,
            "PYTHONPATH": os.pathsep.join(filter(None, paths)),
            "NULLGPU_COUNT": "4",
            "NULLGPU_SM": "80",
            "NULLGPU_LOG": folder,
        }
        ended = subprocess.run(
            list(map(str, command)),
            cwd=folder,
            env=variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIME_LIMIT_SECONDS,
            check=False,
        )
        if ended.returncode:
            sys.exit(f"a training has failed:\n{ended.stdout}")
        pathlib.Path(folder, "output.txt").write_text(ended.stdout)
        return pathlib.Path(folder)


@contextlib.contextmanager
def on_one_core():
    """Shards that run side by side slow each other down, but DDP's only rank has no neighbors."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(cores)})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


@on_one_core()
def measure_gpus(bench, gpus, rounds):
    ours = [bench.train_on_gpus("with_divco.py", "gpus", gpus) for _ in range(rounds)]
    reference = "script" if gpus == 1 else "DDP"
    header = [f"{gpus} GPUs" if gpus > 1 else "1 GPU", "waits", f"waits, {reference}", "messages"]
    header += ["host time, ms", f"host time, {reference}", "ratio"]
    header += [f"estimated ratio at {milliseconds} ms" for milliseconds in GPU_MILLISECONDS]
    rows = []
    for model, title in plan.MODELS.items():
        theirs = [bench.train_on_gpus("without_divco.py", gpus, model) for _ in range(rounds)]
        plain = find_fastest(theirs, model, shard=0)
        shards = [find_fastest(ours, model, shard) for shard in range(gpus)]
        figures = zip(*(compare(shard, plain, MESSAGE_SECONDS[gpus]) for shard in shards))
        rows.append([title, *(f"{statistics.mean(figure):.2f}" for figure in figures)])
    print_table(header, rows)


def find_fastest(folders, model, shard):
    """Returns the window with the least processor time. Other work on the machine only adds to that time."""
    windows = []
    for folder in folders:
        path = folder / f"{model}-{shard}.timeline"
        if not path.exists():
            sys.exit(f"shard {shard} of {model} has left no timeline:\n{(folder / 'output.txt').read_text()}")
        windows += Timeline.read_windows(path)
    return min(windows, key=lambda window: window.host_seconds)


def compare(shard, plain, message_seconds):
    """Returns the figures of one shard, in the order of the table."""
    figures = [shard.count(WAIT), plain.count(WAIT), shard.count(MESSAGE)]
    figures += [1000 * shard.host_seconds, 1000 * plain.host_seconds, shard.host_seconds / plain.host_seconds]
    for milliseconds in GPU_MILLISECONDS:
        ours, theirs = (side.estimate(milliseconds / 1000, message_seconds) for side in (shard, plain))
        figures.append(ours / theirs)
    return figures


def measure_checkpoint(bench, width):
    folder = bench.train_on_gpus("with_divco.py", "large", width)
    weights = read(folder, "weights")
    state_bytes = 3 * 4 * weights  # with Adam's two moments
    rows = []
    for title, steps in plan.PAUSES.items():
        before = read(folder, steps.start)
        counts = {name: total - before[name] for name, total in read(folder, steps.stop).items()}
        downloads = (counts["down_pinned"] + counts["down_pageable"]) / state_bytes
        uploads = (counts["up_pinned"] + counts["up_pageable"]) / state_bytes
        figures = [counts["process_seconds"], counts["wall_seconds"], downloads, uploads]
        rows.append([title, *(f"{figure:.2f}" for figure in figures)])
    header = [f"{weights / 1e6:.0f} million weights", "processor time of the child, s", "elapsed time, s"]
    print_table([*header, "downloads of the state", "uploads"], rows)


def read(folder, name):
    return json.loads((folder / f"{name}.json").read_text())


def print_table(header, rows):
    alignments = ["---"] + ["--:"] * (len(header) - 1)
    for cells in [header, alignments, *rows]:
        print(f"| {' | '.join(cells)} |")
    print(flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", nargs="?", default=REPOSITORY, type=pathlib.Path, help="a clone that is built")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--width", type=int, default=1184, help="of the checkpoint's GPT; a multiple of 32")
    parser.add_argument("--rounds", type=int, default=2, help="how often each side trains on the GPUs")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="step-cost-") as scratch:
        bench = Bench(options.checkout.resolve(), pathlib.Path(scratch))
        if "one-gpu" in options.only:
            measure_gpus(bench, gpus=1, rounds=options.rounds)
        if "four-gpus" in options.only:
            measure_gpus(bench, gpus=4, rounds=options.rounds)
        if "checkpoint" in options.only:
            measure_checkpoint(bench, options.width)


if __name__ == "__main__":
    main()
