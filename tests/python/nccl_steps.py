"""A loop with loaders, for test_nccl.py."""

import contextlib
import importlib
import os
import pathlib
import signal

import divco
import markers
import torch
from route_steps import find_server


def has_named_buffer():
    """Returns True while this process has a file of NCCL that is still in /dev/shm."""
    for link in pathlib.Path("/proc/self/fd").iterdir():
        with contextlib.suppress(OSError):
            if (target := link.readlink()).match("/dev/shm/nccl-*") and target.exists():
                return True
    return False


def die_while_connecting():
    library = importlib.import_module("divco._child.training.exchange.route_libraries").Nccl
    join = library.join

    def join_and_die(self, invitation):
        join(self, invitation)
        if self._rank == 1 and markers.leave("killed"):
            while not has_named_buffer():
                os.sched_yield()
            os.kill(os.getpid(), signal.SIGKILL)

    library.join = join_and_die


def main(victim="nobody"):
    """`victim` is the process that gets killed: a child while NCCL connects, or the command in the second step."""
    if victim == "child":
        die_while_connecting()
    net = torch.nn.Linear(8, 8)
    optimizer = torch.optim.Adam(net.parameters())

    def train_step(batch, step):
        if victim == "command" and step == 1 and markers.leave("killed"):
            os.kill(find_server(), signal.SIGKILL)
        loss = net(batch["x"]).square().mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    return divco.Loop(train_step, [{"x": torch.randn(8)} for _ in range(16)])
