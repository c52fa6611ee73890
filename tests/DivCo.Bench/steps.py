"""Times the steps of `divco run`, beside the same code in a PyTorch loop. Prints JSON.

Each side is paused while the other one runs. Our time includes all processes, and the audits, checkpoints and
validations that fall between the two steps.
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
from divco._program import find_program
from processes import list_descendants
from torch import nn
from torch.nn import functional as F

TURNS = 10
PATIENCE_SECONDS = 600


def descend(optimizer, loss):
    optimizer.zero_grad()
    loss.backward(inputs=optimizer.param_groups[0]["params"])
    optimizer.step()


class Residual(nn.Sequential):
    def forward(self, x):
        return x + super().forward(x)


class SuperResolution(nn.Module):
    """From 32 to 128 pixels, with EDSR's width and depth and a discriminator."""

    def __init__(self):
        super().__init__()

        def conv(inputs=64, outputs=64):
            return nn.Conv2d(inputs, outputs, 3, padding=1)

        blocks = [Residual(conv(), nn.ReLU(), conv()) for _ in range(16)]
        doublings = [nn.Sequential(conv(outputs=256), nn.PixelShuffle(2)) for _ in range(2)]
        self.G = nn.Sequential(conv(inputs=3), Residual(*blocks, conv()), *doublings, conv(outputs=3))
        layers = []
        for inputs, outputs in ((3, 64), (64, 128), (128, 256)):
            layers += [nn.utils.spectral_norm(nn.Conv2d(inputs, outputs, 4, 2, 1)), nn.LeakyReLU(0.2)]
        self.D = nn.Sequential(*layers, nn.Conv2d(256, 1, 3))
        self.for_g = torch.optim.Adam(self.G.parameters(), 2e-4, fused=True)
        self.for_d = torch.optim.Adam(self.D.parameters(), 2e-4, fused=True)

    def train_step(self, batch):
        fake = self.G(batch["input"])
        loss = F.l1_loss(fake, batch["target"]) + 0.01 * F.softplus(-self.D(fake)).mean()
        descend(self.for_g, loss)
        real_logits, fake_logits = self.D(torch.cat([batch["target"], fake.detach()])).chunk(2)
        descend(self.for_d, (F.softplus(-real_logits) + F.softplus(fake_logits)).mean())
        return loss

    @torch.no_grad()
    def validate(self):
        return self.G(draw_image(32)[None])


class Points(nn.Module):
    """Flow matching for points in a plane, with three layers of width 128."""

    def __init__(self):
        super().__init__()
        inner = [layer for _ in range(2) for layer in (nn.Linear(128, 128), nn.SiLU())]
        self.G = nn.Sequential(nn.Linear(3, 128), nn.SiLU(), *inner, nn.Linear(128, 2))
        self.optimizer = torch.optim.Adam(self.G.parameters(), 2e-4, fused=True)

    def train_step(self, batch):
        points = batch["point"]
        noise = torch.randn_like(points)
        times = torch.rand(len(points), 1)
        velocity = self.G(torch.cat([noise.lerp(points, times), times], 1))
        loss = F.mse_loss(velocity, points - noise)
        descend(self.optimizer, loss)
        return loss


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

    def train_step(self, batch):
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
    "own": Case(SuperResolution, 4, lambda _: draw_pair(32, 128), (4, 204)),
    "tiny": Case(Points, 128, lambda _: {"point": torch.randn(2)}, (200, 4200), report_every=50, checkpoint_every=5000),
    "published": Case(Published, 2, lambda _: draw_pair(256, 256), (9, 15)),
}


def create_loop(name):
    case = CASES[name]
    trainer = case.create()
    rows = [case.draw_row(row) for row in range(16 * case.batch_size)]
    loader = torch.utils.data.DataLoader(rows, case.batch_size, shuffle=True, drop_last=True)
    if hasattr(trainer, "validate"):
        return divco.Loop(trainer.train_step, loader, validate=trainer.validate, validate_every=case.checkpoint_every)
    return divco.Loop(trainer.train_step, loader)


class PlainLoop:
    """The peer: a loop over a DataLoader without workers."""

    def __init__(self, name):
        loop = create_loop(name)
        self.batches = itertools.chain.from_iterable(itertools.repeat(loop.load_data()))
        self.train_step = loop.train_step

    def train(self, steps):
        """Returns the processor seconds and the elapsed seconds of one step."""
        start = time.process_time()
        began = time.monotonic()
        for batch in itertools.islice(self.batches, steps):
            self.train_step(batch)
        return (time.process_time() - start) / steps, (time.monotonic() - began) / steps


class Run:
    """A `divco run` with all its processes."""

    def __init__(self, name, threads):
        case = CASES[name]
        sweep = {
            "name": "steps",
            "module": f"{os.path.abspath(__file__)}:create_loop",
            "arguments": {"name": name},
            "steps": 10000,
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
        loop = PlainLoop(options.case)
        run = Run(options.case, options.threads)
        try:
            print(json.dumps(compare(run, loop, *options.steps or CASES[options.case].steps)))
        finally:
            run.send(signal.SIGKILL)
            run.process.wait()


if __name__ == "__main__":
    main()
