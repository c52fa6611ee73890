"""Measures the processor time of a step in `divco run`, beside the same networks in eager PyTorch. Prints JSON.

    PYTHONPATH=src/python python tests/DivCo.Bench/steps.py own
    PYTHONPATH=src/python python tests/DivCo.Bench/steps.py residual|unet [ROUNDS]

Each side has one thread and its own defaults, and is paused while the other one runs.
`own` measures two whole intervals of 200 steps between checkpoints, with their audits, samples and metrics.
"""

import contextlib
import json
import os
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
import time

import divco
import torch
from divco import models
from divco._program import find_program
from divco.recipes import Classes, Pairs, SuperResolution
from processes import list_descendants
from torch import nn

STEPS = 8
WARM_UP = 3
INTERVAL = 200  # steps between two checkpoints
TURN = 20  # divco's steps between two measurements of PyTorch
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
    step.optimizers = {"G": {"average": 0.999}}  # the peer has no weight decay
    return step


def create_unet():
    """The modulated U-Net on 256 pixels, at width 64."""
    networks = models.ModulatedUNet(256, 3, 3, 64), models.PatchDiscriminator(3, 3, 64)
    return Pairs(*networks, latent_dim=8, adversarial="lsgan")


def draw_image(side):
    return 2 * torch.rand(3, side, side) - 1


def draw_pair(input_side, target_side):
    return {"input": draw_image(input_side), "target": draw_image(target_side)}


CASES = {
    "own": (create_own, 4, lambda _: draw_pair(32, 128)),
    "residual": (create_residual, 16, lambda row: {"image": draw_image(32), "label": row % 10}),
    "unet": (create_unet, 1, lambda _: draw_pair(256, 256)),
}


def create_with_data(case):
    create, _, draw_row = CASES[case]
    step = create()
    step.load_data = lambda: divco.Data([draw_row(row) for row in range(63)], held_out=[draw_row(63)])
    return step


def prepare(case):
    """Returns the trial's fields, and a function that makes the same step in PyTorch."""
    create, batch_size, draw_row = CASES[case]
    step = create()
    batch = torch.utils.data.default_collate([draw_row(row) for row in range(batch_size)])
    optimizers = {network: torch.optim.Adam(network.parameters(), 2e-4, fused=True) for network in (step.G, step.D)}
    has_average = "average" in getattr(step, "optimizers", {}).get("G", {})
    averages = [weight.detach().clone() for weight in step.G.parameters()]

    def train():
        for network, method in ((step.G, step.g), (step.D, step.d)):
            step.requires_grad_(False)
            network.requires_grad_(True).zero_grad()
            sum(step.weights.get(name, 1) * term.mean() for name, term in method(batch).items()).backward()
            optimizers[network].step()
        if has_average:
            with torch.no_grad():
                torch._foreach_lerp_(averages, list(step.G.parameters()), 0.001)

    target = f"{os.path.abspath(__file__)}:create_with_data"
    return [f"step={target}", f"arguments.case={case}", f"batch_size={batch_size}"], train


def measure_eager(train, steps):
    start = time.process_time()
    for _ in range(steps):
        train()
    return (time.process_time() - start) / steps


class Run:
    """A `divco run` with all its processes."""

    def __init__(self, fields):
        common = ["shards.data=1", "steps=10000", "report_every=1", "metric.name=loss_g"]
        changes = [f"--set={field}" for field in [*fields, *common]]
        sweep = "{name: steps, dataset: {name: python}}"
        command = [find_program(), "run", sweep, "--devices", "cpu:1", *changes]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL)

    def measure(self, steps):
        self.send(signal.SIGCONT)
        first = self.wait_for(self.count_steps() + 1)
        start = self.read_seconds()
        last = self.wait_for(first + steps)
        seconds = self.read_seconds() - start
        self.send(signal.SIGSTOP)
        return seconds / (last - first)

    def train(self, until):
        """Trains up to a step. Returns the step that it has reached, its processor seconds, and its elapsed seconds."""
        start = self.read_seconds()
        began = time.monotonic()
        self.send(signal.SIGCONT)
        reached = self.wait_for(until)
        self.send(signal.SIGSTOP)
        return reached, self.read_seconds() - start, time.monotonic() - began

    def count_steps(self):
        files = pathlib.Path().glob("results/*/trials/0/metrics.jsonl")
        lines = [line for file in files for line in file.read_text().split("\n")[:-1]]
        return max((json.loads(line)["step"] for line in lines[-2:]), default=0)

    def wait_for(self, step):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while (reached := self.count_steps()) < step:
            if self.process.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"divco didn't reach step {step}")
            time.sleep(0.02)
        return reached

    def read_seconds(self):
        states = (
            pathlib.Path(f"/proc/{id}/stat").read_text().rpartition(")")[2] for id in list_descendants(self.process.pid)
        )
        return sum(int(ticks) for state in states for ticks in state.split()[11:13]) / os.sysconf("SC_CLK_TCK")

    def send(self, number):
        for id in list_descendants(self.process.pid) if self.process.poll() is None else []:
            os.kill(id, number)


def compare_steps(run, train, rounds):
    ours, theirs = zip(*[(run.measure(STEPS), measure_eager(train, STEPS)) for _ in range(rounds)])
    ratio = statistics.median(one / other for one, other in zip(ours, theirs))
    return {"step_seconds": ours, "pytorch_step_seconds": theirs, "ratio": ratio}


def compare_interval(run, train):
    """Measures as many steps as lie between two checkpoints, so that they include exactly one."""
    first = run.count_steps()
    ours = elapsed = 0
    theirs = []
    for until in range(first + TURN, first + INTERVAL + 1, TURN):
        last, seconds, wall_seconds = run.train(until)
        ours += seconds
        elapsed += wall_seconds
        theirs.append(measure_eager(train, WARM_UP))
    count = last - first
    eager = statistics.mean(theirs)
    times = {"step_seconds": ours / count, "elapsed_step_seconds": elapsed / count, "pytorch_step_seconds": eager}
    return {"steps": [first, last], **times, "ratio": ours / count / eager}


def main(name, rounds=3):
    torch.set_num_threads(1)
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        os.environ.update(DIVCO_CACHE=f"{folder}/cache", DIVCO_STEPS=f"{folder}/steps", DIVCO_PYTHON=sys.executable)
        fields, train = prepare(name)
        every = INTERVAL if name == "own" else 10000
        run = Run([*fields, f"checkpoint.every={every}"])
        try:
            run.measure(WARM_UP)
            measure_eager(train, WARM_UP)
            if name == "own":
                for _ in range(2):  # the first interval has the audits of steps 8 to 128
                    print(json.dumps(compare_interval(run, train)), flush=True)
            else:
                print(json.dumps(compare_steps(run, train, rounds)))
        finally:
            run.send(signal.SIGKILL)
            run.process.wait()


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
