"""Measures both kinds of memory of a large loop on GPUs, for test_host_memory.py and tests/gpu.

Usage: memory_meter.py GPUS FOLDER, such as 0,1,2,3 and an empty folder. It prints a subject and a result in each line.
"""

import contextlib
import copy
import ctypes
import dataclasses
import functools
import importlib
import os
import pathlib
import signal
import sys
import threading

import divco
import markers
import torch
from divco._child.process import forks
from divco._child.training.exchange.direct_route import Route
from torch import nn
from trainers import Trainer

WIDTH = 2048
LAYERS = 16
WEIGHTS = LAYERS * WIDTH**2
SPLIT_WIDTH = 1024
SPLIT_LAYERS = 80
PERIOD = 0.2


def drop_values():
    """Lets the null GPU compute values only for the proof of the direct route."""
    change = ctypes.CDLL(None).nullgpu_set
    prove = Route._prove

    def prove_with_values(*arguments):
        change(b"values", b"all")
        prove(*arguments)
        change(b"values", b"none")

    Route._prove = prove_with_values
    change(b"values", b"none")


class LoopWithoutValues(divco.Loop):
    """On a null GPU, it computes no values, so the GPU's memory takes none of the host's."""

    def to(self, device):
        if hasattr(ctypes.CDLL(None), "nullgpu_set"):
            drop_values()
        return super().to(device)


class Large(Trainer):
    """Trains with Adam. Each shard writes down the most memory that PyTorch has had on its GPU."""

    def __init__(self, width=WIDTH):
        super().__init__()
        self.width = width
        self.net = nn.Sequential(*(nn.Linear(width, width, bias=False) for _ in range(LAYERS)))
        self.optimizer = torch.optim.Adam(self.net.parameters(), fused=True)

    def create_loop(self):
        rows = [{"x": torch.randn(self.width)} for _ in range(16)]
        every = 1000 if self.validate else None
        return LoopWithoutValues(self.train_step, rows, validate=self.validate, validate_every=every)

    def train_step(self, batch):
        loss = self.net(batch["x"]).square().mean()
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        pathlib.Path(f"{torch.distributed.get_rank()}.gpu").write_text(str(torch.cuda.max_memory_reserved()))
        return loss


class Averaged(Large):
    """It also moves an average, and validates that."""

    def __init__(self, width=WIDTH):
        super().__init__(width)
        self.average = copy.deepcopy(self.net).requires_grad_(False)

    def train_step(self, batch):
        loss = super().train_step(batch)
        for average, weight in zip(self.average.parameters(), self.net.parameters()):
            average.lerp_(weight.detach(), 0.01)
        return loss

    @torch.no_grad()
    def validate(self):
        return {"size": self.average(torch.ones(self.width, device="cuda")).abs().mean()}


@functools.cache
def find_scale(width):
    return width**-0.5


class Examined(Large):
    """Its cache makes each shard repeat the audited steps alone, for which it keeps their sums on the host."""

    def train_step(self, batch):
        return super().train_step({"x": batch["x"] * find_scale(self.width)})


def create_split_loop(has_frozen_base):
    """FSDP splits its layers. Its second validation kills a shard, if there's a folder "kill"."""
    fully_shard = importlib.import_module("torch.distributed.fsdp").fully_shard
    with torch.device("meta"):
        net = nn.Sequential(*(nn.Linear(SPLIT_WIDTH, SPLIT_WIDTH, bias=False) for _ in range(SPLIT_LAYERS)))
    net[1:].requires_grad_(not has_frozen_base)
    for layer in [*net, net]:
        fully_shard(layer)
    net.to_empty(device="cuda")
    for weight in net.parameters():
        nn.init.zeros_(weight)
    optimizer = torch.optim.Adam([weight for weight in net.parameters() if weight.requires_grad], fused=True)

    def train_step(batch):
        loss = net(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    @torch.no_grad()
    def validate(step):
        size = net(torch.ones(2, SPLIT_WIDTH, device="cuda")).abs().mean()
        if step == 4 and torch.distributed.get_rank() == 7 and markers.take("kill"):
            os.kill(os.getpid(), signal.SIGKILL)
        return {"size": size, "validated_step": step}

    return LoopWithoutValues(train_step, list(torch.ones(256, SPLIT_WIDTH)), validate=validate, validate_every=2)


@dataclasses.dataclass
class Usage:
    """The bytes of all processes below this one: their files in memory, and the heaps of children and of the rest."""

    files: int = 0
    children: int = 0
    others: int = 0

    @property
    def total(self):
        return self.files + self.children + self.others


def read_usage():
    processes = [pathlib.Path(f"/proc/{process}") for process in forks.list_family(os.getpid())[1:]]
    files = {}
    for process in processes:
        with contextlib.suppress(OSError):
            files |= list_memory_files(process)
    usage = Usage(sum(files.values()))
    for process in processes:
        with contextlib.suppress(OSError, IndexError):
            heap = 1024 * int((process / "smaps_rollup").read_text().split("Pss_Anon:")[1].split()[0])
            if (process / "comm").read_text().strip() == "divco-child":
                usage.children += heap
            else:
                usage.others += heap
    return usage


def list_memory_files(process):
    sizes = {}
    for link in (process / "fd").iterdir():
        with contextlib.suppress(OSError):
            if os.readlink(link).startswith(("/memfd:", "/dev/shm/")):
                status = link.stat()
                sizes[status.st_dev, status.st_ino] = 512 * status.st_blocks
    return sizes


@contextlib.contextmanager
def watching():
    """Yields a list that gets a `Usage` in each period of the block."""
    samples = []
    has_ended = threading.Event()

    def watch():
        while not has_ended.wait(PERIOD):
            samples.append(read_usage())

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield samples
    finally:
        has_ended.set()
        thread.join()


def train(gpus, kind=Averaged, shards=None, width=WIDTH, steps=4, resources=None):
    """Trains with a worker on each GPU, and by default with as many shards. Returns the samples of `watching`.

    The GPU is fullest in the fourth step, which is the first without an audit.
    """
    shards = shards or len(gpus)
    with watching() as samples:
        divco.run(
            kind.main,
            arguments={"width": width},
            steps=steps,
            batch_size=2 * shards,
            shards={"data": shards},
            devices=f"cuda:{','.join(map(str, gpus))}",
            resources={"workers": len(gpus), "dataloader_workers": 1} | (resources or {}),
            progress=False,
        )
    return samples


def read_gpu_peaks():
    """Returns the bytes of each shard in the last training."""
    return [int(file.read_text()) for file in pathlib.Path().glob("*.gpu")]


def find_peak(samples):
    return max(usage.total for usage in samples)


def main(gpus):
    fixed = find_peak(train(gpus, width=8))
    host = find_peak(train(gpus))
    gpu = max(read_gpu_peaks())
    print(f"workers, weights\t{len(gpus)}, {WEIGHTS:,} with Adam and an EMA")
    print(f"host memory\t{(host - fixed) / WEIGHTS:.1f} bytes for each weight, and {fixed >> 20} MiB for any model")
    print(f"GPU memory\t{gpu / WEIGHTS:.1f} bytes for each weight on each GPU; the state and a gradient have 20")


if __name__ == "__main__":
    os.chdir(sys.argv[2])
    main(sys.argv[1].split(","))
