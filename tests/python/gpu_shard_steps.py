"""Loops for null GPUs."""

import ctypes
import importlib
import os
import pathlib

import divco
import torch
from shard_steps import Single
from torch import distributed, nn
from torch.nn.parallel import DistributedDataParallel
from trainers import Trainer

WIDTH = 128
MATRIX_BYTES = 4 * WIDTH**2


class OnLocalRank(Single):
    """Only its step sends tensors to the GPU with that number."""

    def prepare(self):
        self.local_rank = int(os.environ["LOCAL_RANK"])
        torch.cuda.set_device(self.local_rank)
        torch.accelerator.set_device_index(self.local_rank)
        self.G = DistributedDataParallel(self.G, device_ids=[self.local_rank], output_device=self.local_rank)

    def compute_loss(self, rows):
        distributed.barrier(device_ids=[self.local_rank])
        noise = torch.randn(3, device=f"cuda:{self.local_rank}")
        return super().compute_loss(rows.cuda(self.local_rank) + noise)


def write_counters(folder, moment):
    if distributed.get_rank() == 0:
        gpu = torch.cuda.get_device_properties().uuid.bytes[0] % 16
        text = ctypes.create_string_buffer(1024)
        ctypes.CDLL(None).nullgpu_counters(gpu, text, ctypes.c_size_t(len(text)))
        pathlib.Path(folder, f"{moment}.json").write_bytes(text.value)


class Counted(Trainer):
    """It writes down the counters of its GPU. Each of its four matrices fills a bucket."""

    def __init__(self, folder, wrapper=None):
        super().__init__()
        importlib.import_module("divco._child.training.loop.gradient_mean")._BUCKET_BYTES = MATRIX_BYTES
        self.folder = folder
        self.net = nn.Sequential(nn.Linear(2, WIDTH), *(nn.Linear(WIDTH, WIDTH) for _ in range(4)))
        if wrapper == "fsdp":
            for module in [*self.net, self.net]:
                importlib.import_module("torch.distributed.fsdp").fully_shard(module)
        if wrapper == "ddp":
            self.net = DistributedDataParallel(self.net, device_ids=[0], bucket_cap_mb=MATRIX_BYTES / 2**20)
        self.optimizer = torch.optim.Adam(self.parameters(), fused=True)

    def load_data(self):
        return [{"x": torch.randn(2)} for _ in range(128)]

    def train_step(self, batch, step):
        write_counters(self.folder, f"start-{step}")
        rows = batch["x"].clone().requires_grad_()
        rows.register_hook(lambda _: write_counters(self.folder, f"pass-{step}"))
        loss = self.net(rows).square().mean()
        self.optimizer.zero_grad()
        loss.backward()
        nn.utils.clip_grad_norm_(self.parameters(), 1)
        self.optimizer.step()
        return loss


def create_validating_loop(folder):
    """Its state has six matrices, a scheduler that each validation steers, and a variable."""
    net = nn.Sequential(nn.Linear(WIDTH, WIDTH, bias=False), nn.Linear(WIDTH, WIDTH, bias=False))
    optimizer = torch.optim.Adam(net.parameters(), fused=True)
    scheduler = torch.optim.lr_scheduler.StepLR(optimizer, 1)
    validations = 0

    def train_step(batch, step):
        write_counters(folder, f"start-{step}")
        loss = net(batch.expand(-1, WIDTH)).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def validate():
        nonlocal validations
        validations += 1
        scheduler.step()
        return {"validations": validations}

    return divco.Loop(train_step, list(torch.randn(128, 1)), validate=validate, validate_every=6)
