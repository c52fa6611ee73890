"""Loops for the direct route. `Struck` breaks it between its all-to-all and its all-gather."""

import collections
import contextlib
import importlib
import os
import pathlib
import signal
import threading

import markers
import torch
from grey_gan import Gan
from killed_steps import PATIENCE_SECONDS
from trainers import Trainer

STRUCK_EXCHANGE = 8


def find_server():
    process = os.getpid()
    while pathlib.Path(f"/proc/{process}/exe").resolve().name != "divco":
        process = int(pathlib.Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[1])
    return process


def strike(fault, parts):
    match fault:
        case "bits":
            parts[0], parts[-1] = parts[-1], parts[0]  # the right sum in the wrong order
        case "error":
            raise RuntimeError("the cable is loose")
        case "stall":
            threading.Event().wait()
        case "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        case "freeze":
            os.kill(os.getpid(), signal.SIGSTOP)
        case "freeze_server":
            os.kill(find_server(), signal.SIGSTOP)
            os.kill(os.getpid(), signal.SIGSTOP)


def join_route_threads():
    for thread in threading.enumerate():
        if thread.name.startswith("route"):
            thread.join(PATIENCE_SECONDS)
            assert not thread.is_alive()


class Struck(Gan):
    """The fault `proof` strikes every child in every proof. The fault `exchange` strikes the last rank, once.

    With `leaves_route`, the second step fails unless all threads of the route end.
    """

    validate = validate_every = None

    def __init__(self, proof="none", exchange="none", leaves_route=False):
        super().__init__()
        self.leaves_route = leaves_route
        module = importlib.import_module("divco._child.training.exchange.direct_route")
        swapping = module.Route._swapping
        calls = collections.Counter()

        @contextlib.contextmanager
        def swap_and_strike(route, piece):
            with swapping(route, piece) as received:
                parts = list(received)
                yield parts
            is_last = route._rank == route._size - 1
            if calls[route] == 0:
                strike(proof, parts)
            elif calls[route] == STRUCK_EXCHANGE and is_last and markers.leave(f"struck-{exchange}"):
                piece.zero_()  # as if earlier pieces of the total had arrived
                strike(exchange, parts)
            calls[route] += 1

        module.Route._swapping = swap_and_strike

    def train_step(self, batch, step):
        if self.leaves_route and step == 1:
            join_route_threads()
        return super().train_step(batch, step)


class Normalized(Trainer):
    """One backward pass has the collectives of SyncBatchNorm and of the gradients' mean. The buffers travel too."""

    load_data = Gan.load_data

    def __init__(self):
        super().__init__()
        self.E = torch.nn.Sequential(torch.nn.Conv2d(1, 2, 1), torch.nn.SyncBatchNorm(2), torch.nn.Dropout(0.2))
        self.G = torch.nn.Conv2d(2, 1, 3, padding=1)
        self.optimizer = torch.optim.Adam(self.parameters())

    def train_step(self, batch):
        loss = (self.G(self.E(batch["image"])) - batch["image"]).square().mean()
        self.optimizer.zero_grad()
        loss.backward()
        self.optimizer.step()
        return loss


class Split(Normalized):
    """Each version of FSDP splits one of its networks. The second one gathers and sums in bf16."""

    def __init__(self):
        super().__init__()
        fsdp = importlib.import_module("torch.distributed.fsdp")
        self.E = fsdp.FullyShardedDataParallel(self.E[:1], use_orig_params=True)
        fsdp.fully_shard(self.G, mp_policy=fsdp.MixedPrecisionPolicy(torch.bfloat16, output_dtype=torch.float32))
        self.optimizer = torch.optim.Adam(self.parameters(), foreach=False)
