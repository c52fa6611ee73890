"""Measures both kinds of memory of a large step on GPUs, for test_host_memory.py and tests/gpu.

Usage: memory_meter.py GPUS FOLDER, such as 0,1,2,3 and an empty folder. It prints a subject and a result in each line.
"""

import contextlib
import ctypes
import dataclasses
import functools
import importlib
import os
import pathlib
import sys
import threading

import divco
import torch
from divco._child.process import forks
from divco._child.training.exchange.direct_route import Route
from torch import nn

WIDTH = 2048
LAYERS = 16
WEIGHTS = LAYERS * WIDTH**2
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


class Layers(nn.Module):
    """On a null GPU, it computes no values, so the GPU's memory takes none of the host's."""

    def __init__(self, width=WIDTH):
        super().__init__()
        self.width = width
        self.net = nn.Sequential(*(nn.Linear(width, width, bias=False) for _ in range(LAYERS)))

    def to(self, device):
        if hasattr(ctypes.CDLL(None), "nullgpu_set"):
            drop_values()
        return super().to(device)

    def load_data(self):
        return [{"x": torch.randn(self.width)} for _ in range(16)]


class Large(Layers):
    @divco.update("net")
    def fit(self, batch):
        return self.net(batch["x"]).square()

    def sample(self, batch):
        pathlib.Path(f"{os.getpid()}.gpu").write_text(str(torch.cuda.max_memory_allocated()))
        return {"y": self.net(batch["x"])}

    def measure(self, batch, sample):
        return {"size": sample["y"].abs().mean()}


class LargeIteration(Layers):
    def __init__(self, width=WIDTH):
        super().__init__(width)
        self.wrap()
        self.optimizer = torch.optim.Adam(self.parameters(), fused=True)

    def wrap(self):
        pass

    @divco.iteration
    def fit(self, batch):
        loss = self.net(batch["x"]).square().mean()
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        rank = torch.distributed.get_rank()
        free, total = torch.cuda.mem_get_info()
        pathlib.Path(f"{rank}.reserved").write_text(str(torch.cuda.max_memory_reserved()))
        pathlib.Path(f"{rank}.nccl").write_text(str(total - free - torch.cuda.memory_reserved()))
        return loss


@functools.cache
def find_scale(width):
    return width**-0.5


class ExaminedIteration(LargeIteration):
    """Its cache makes each shard repeat the audited steps alone, for which it keeps their sums on the host."""

    @divco.iteration
    def fit(self, batch):
        return super().fit({"x": batch["x"] * find_scale(self.width)})


class SplitIteration(LargeIteration):
    def wrap(self):
        for module in [*self.net, self.net]:
            importlib.import_module("torch.distributed.fsdp").fully_shard(module)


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


def train(gpus, width=WIDTH, steps=2, module=Large, resources=None, **settings):
    """Trains with Adam and an EMA, and with a worker on each GPU. Returns the samples of `watching`."""
    usual = {"batch_size": 2 * len(gpus), "shards": {"data": len(gpus)}, "optimizer": {"ema_decay": 0.99}}
    with watching() as samples:
        divco.run(
            module=module,
            arguments={"width": width},
            steps=steps,
            devices=f"cuda:{','.join(map(str, gpus))}",
            resources={"workers": len(gpus), "dataloader_workers": 1} | (resources or {}),
            progress=False,
            **usual | settings,
        )
    return samples


def train_shards(gpus, shards, module=ExaminedIteration):
    """Trains an iteration with Adam. The GPU is fullest in the fourth step, which is the first without an audit."""
    return train(gpus, steps=4, module=module, batch_size=2 * shards, shards={"data": shards}, optimizer={})


def find_peak(samples):
    return max(usage.total for usage in samples)


def main(gpus):
    fixed = find_peak(train(gpus, width=8))
    host = find_peak(train(gpus))
    gpu = max(int(file.read_text()) for file in pathlib.Path().glob("*.gpu"))
    print(f"workers, weights\t{len(gpus)}, {WEIGHTS:,} with Adam and an EMA")
    print(f"host memory\t{(host - fixed) / WEIGHTS:.1f} bytes for each weight, and {fixed >> 20} MiB for any model")
    print(f"GPU memory\t{gpu / WEIGHTS:.1f} bytes for each weight on each GPU; the state and a gradient have 20")


if __name__ == "__main__":
    os.chdir(sys.argv[2])
    main(sys.argv[1].split(","))
