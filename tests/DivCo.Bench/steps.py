"""Times the steps of `divco run`, beside the same code in a PyTorch loop. Prints JSON.

Each side is paused while the other one runs. Our time includes all processes, and the audits, checkpoints, samples and
metrics that fall between the two steps. divco has its default shards.
"""

import argparse
import contextlib
import dataclasses
import importlib
import itertools
import json
import os
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from unittest import mock

import divco
import torch
from divco import models
from divco._program import find_program
from divco.recipes import Classes, Pairs, SuperResolution
from processes import list_descendants
from torch import nn

TURNS = 10
PATIENCE_SECONDS = 600


def create_own():
    """The recipe for super-resolution from 32 to 128 pixels, with EDSR's width and depth and a discriminator."""
    layers = []
    for inputs, outputs in ((3, 64), (64, 128), (128, 256)):
        layers += [nn.utils.spectral_norm(nn.Conv2d(inputs, outputs, 4, 2, 1)), nn.LeakyReLU(0.2)]
    return SuperResolution(models.Upscaler(scale=4, width=64, blocks=16), nn.Sequential(*layers, nn.Conv2d(256, 1, 3)))


def create_residual():
    """The residual GAN on 32 pixels, at width 64."""
    networks = models.ResidualGenerator(10, 32, 3, 64), models.ProjectionDiscriminator(10, 32, 3, 64)
    step = Classes(*networks, 10, adversarial="hinge")
    step.optimizers = {"G": {"ema_decay": 0.999}}  # the peer has no weight decay
    return step


def create_unet():
    """The modulated U-Net on 256 pixels, at width 64."""
    networks = models.ModulatedUNet(256, 3, 3, 64), models.PatchDiscriminator(3, 3, 64)
    return Pairs(*networks, latent_dim=8, adversarial="lsgan")


class Points(nn.Module):
    """Flow matching for points in a plane, with three layers of width 128."""

    def __init__(self):
        super().__init__()
        inner = [layer for _ in range(2) for layer in (nn.Linear(128, 128), nn.SiLU())]
        self.G = nn.Sequential(nn.Linear(3, 128), nn.SiLU(), *inner, nn.Linear(128, 2))

    @divco.update("G")
    def g(self, batch):
        points = batch["point"]
        noise = torch.randn_like(points)
        times = torch.rand(len(points), 1)
        velocity = self.G(torch.cat([noise.lerp(points, times), times], 1))
        return {"flow": (velocity - points + noise).square()}


class Published(nn.Module):
    """The DivCo authors' BicycleGAN at width 16 instead of 64. BICYCLE_GAN names its folder in their repository."""

    def __init__(self):
        super().__init__()
        sys.path.insert(0, os.environ["BICYCLE_GAN"])
        torch.cuda.FloatTensor = torch.FloatTensor  # their code assumes a GPU
        parser = importlib.import_module("options.train_options").TrainOptions()
        parser.print_options = lambda _: None
        command = ["train.py", "--dataroot=none", "--gpu_ids=-1", "--ngf=16", "--ndf=16", "--nef=16"]
        with mock.patch.object(sys, "argv", command), contextlib.redirect_stdout(sys.stderr):
            self.model = importlib.import_module("models").create_model(parser.parse())
        for name in self.model.model_names:
            self.add_module(name, getattr(self.model, f"net{name}"))

    @divco.iteration
    def iterate(self, batch):
        self.model.set_input({"A": batch["input"], "B": batch["target"], "B_paths": None})
        self.model.optimize_parameters()
        return self.model.get_current_losses()


def draw_image(side):
    return 2 * torch.rand(3, side, side) - 1


def draw_pair(input_side, target_side):
    return {"input": draw_image(input_side), "target": draw_image(target_side)}


@dataclasses.dataclass(frozen=True)
class Case:
    """A training. By default, the time between its two `steps` is measured."""

    create: Callable[[], nn.Module]
    batch_size: int
    draw_row: Callable[[int], dict]
    steps: tuple[int, int]
    report_every: int = 1
    checkpoint_every: int = 200


CASES = {
    "own": Case(create_own, 4, lambda _: draw_pair(32, 128), (4, 204)),
    "tiny": Case(Points, 128, lambda _: {"point": torch.randn(2)}, (200, 4200), report_every=50, checkpoint_every=5000),
    "published": Case(Published, 2, lambda _: draw_pair(256, 256), (9, 15)),
    "residual": Case(create_residual, 16, lambda row: {"image": draw_image(32), "label": row % 10}, (17, 31)),
    "unet": Case(create_unet, 1, lambda _: draw_pair(256, 256), (17, 31)),
}


def create_with_data(name):
    case = CASES[name]
    step = case.create()
    rows = [case.draw_row(row) for row in range(16 * case.batch_size)]
    step.load_data = lambda: divco.Data(rows[1:], validation=rows[:1])
    return step


def create_iteration(step):
    """Returns a function that makes a step's updates on a batch, in plain PyTorch."""
    updates = [(step.G, step.g), (step.D, step.d)] if hasattr(step, "D") else [(step.G, step.g)]
    optimizers = {network: torch.optim.Adam(network.parameters(), 2e-4, fused=True) for network, _ in updates}
    weights = getattr(step, "loss_weights", {})
    has_average = "ema_decay" in getattr(step, "optimizers", {}).get("G", {})
    averages = [weight.detach().clone() for weight in step.G.parameters()]

    def iterate(batch):
        for network, method in updates:
            step.requires_grad_(False)
            network.requires_grad_(True).zero_grad()
            sum(weights.get(name, 1) * term.mean() for name, term in method(batch).items()).backward()
            optimizers[network].step()
        if has_average:
            with torch.no_grad():
                torch._foreach_lerp_(averages, list(step.G.parameters()), 0.001)

    return iterate


class Loop:
    """The peer: a loop over a DataLoader without workers."""

    def __init__(self, name):
        step = create_with_data(name)
        rows = step.load_data().train
        loader = torch.utils.data.DataLoader(rows, CASES[name].batch_size, shuffle=True, drop_last=True)
        self.batches = itertools.chain.from_iterable(itertools.repeat(loader))
        self.iterate = step.iterate if hasattr(step, "iterate") else create_iteration(step)

    def train(self, steps):
        """Returns the processor seconds and the elapsed seconds of one step."""
        start = time.process_time()
        began = time.monotonic()
        for batch in itertools.islice(self.batches, steps):
            self.iterate(batch)
        return (time.process_time() - start) / steps, (time.monotonic() - began) / steps


class Run:
    """A `divco run` with all its processes."""

    def __init__(self, name, threads):
        case = CASES[name]
        sweep = {
            "name": "steps",
            "dataset": {"name": "python"},
            "module": f"{os.path.abspath(__file__)}:create_with_data",
            "arguments": {"name": name},
            "steps": 10000,
            "batch_size": case.batch_size,
            "threads": threads,
            "report_every": case.report_every,
            "checkpoint": {"every": case.checkpoint_every},
        }
        command = [find_program(), "run", json.dumps(sweep), "--devices", f"cpu:{threads}"]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL)

    def train(self, until):
        """Trains up to a step. Returns the processor seconds and the elapsed seconds of this turn."""
        start = self.read_seconds()
        began = time.monotonic()
        self.send(signal.SIGCONT)
        self.wait_for(until)
        self.send(signal.SIGSTOP)
        return self.read_seconds() - start, time.monotonic() - began

    def count_steps(self):
        files = pathlib.Path().glob("results/*/trials/0/metrics.jsonl")
        lines = [line for file in files for line in file.read_text().split("\n")[:-1]]
        return max((json.loads(line)["step"] for line in lines[-2:]), default=0)

    def wait_for(self, step):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while self.count_steps() < step:
            if self.process.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"divco didn't reach step {step}")
            time.sleep(0.02)

    def read_seconds(self):
        states = (
            pathlib.Path(f"/proc/{id}/stat").read_text().rpartition(")")[2] for id in list_descendants(self.process.pid)
        )
        return sum(int(ticks) for state in states for ticks in state.split()[11:13]) / os.sysconf("SC_CLK_TCK")

    def send(self, number):
        for id in list_descendants(self.process.pid) if self.process.poll() is None else []:
            os.kill(id, number)


def compare(run, loop, first, last):
    turn = max((last - first) // TURNS, 2)
    peer_turn = max(turn // 6, 2)
    run.train(first)
    loop.train(peer_turn)
    start = run.count_steps()
    turns = [(run.train(until), loop.train(peer_turn)) for until in range(first + turn, last + 1, turn)]
    end = run.count_steps()

    result = {"steps": [start, end]}
    for position, clock in enumerate(["processor", "elapsed"]):
        seconds = sum(ours[position] for ours, _ in turns) / (end - start)
        peer_seconds = statistics.mean(theirs[position] for _, theirs in turns)
        result[clock] = {"seconds": seconds, "peer_seconds": peer_seconds, "ratio": seconds / peer_seconds}
    return result


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=CASES)
    parser.add_argument("--steps", type=int, nargs=2, metavar=("FIRST", "LAST"))
    parser.add_argument("--threads", type=int, default=1)
    parser.add_argument("--defaults", action="store_true", help="let PyTorch choose its own number of threads")
    options = parser.parse_args()
    if not options.defaults:
        torch.set_num_threads(options.threads)

    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        os.environ.update(
            DIVCO_CACHE=f"{folder}/cache", DIVCO_TRUSTED_CODE=f"{folder}/steps", DIVCO_PYTHON=sys.executable
        )
        loop = Loop(options.case)
        run = Run(options.case, options.threads)
        try:
            print(json.dumps(compare(run, loop, *options.steps or CASES[options.case].steps)))
        finally:
            run.send(signal.SIGKILL)
            run.process.wait()


if __name__ == "__main__":
    main()
