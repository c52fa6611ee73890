"""Loops for the direct route. One can break it between its all-to-all and its all-gather, for DirectRouteTests."""

import collections
import contextlib
import importlib
import os
import pathlib
import signal
import threading

import divco
import torch
from killed_steps import PATIENCE_SECONDS, claim

STRUCK_EXCHANGE = 4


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
        case "kill_server":
            os.kill(find_server(), signal.SIGKILL)
            threading.Event().wait()
        case "freeze_server":
            os.kill(find_server(), signal.SIGSTOP)
            os.kill(os.getpid(), signal.SIGSTOP)


def join_route_threads():
    for thread in threading.enumerate():
        if thread.name.startswith("route"):
            thread.join(PATIENCE_SECONDS)
            assert not thread.is_alive()


def plant_faults(proof, exchange):
    """The fault `proof` strikes every child in every proof. The fault `exchange` strikes the last rank, once."""
    module = importlib.import_module("divco._child.training.exchange.direct_route")
    swapping = module.Route._swapping
    calls = collections.Counter()
    is_last = torch.distributed.get_rank() == torch.distributed.get_world_size() - 1

    @contextlib.contextmanager
    def swap_and_strike(route, sums):
        with swapping(route, sums) as parts:
            yield parts
        if calls[route] == 0:
            strike(proof, parts)
        elif calls[route] == STRUCK_EXCHANGE and is_last and claim(f"struck-{exchange}"):
            strike(exchange, parts)
        calls[route] += 1

    module.Route._swapping = swap_and_strike


def create_loop(E, G, optimizer, leaves_route=False):
    def train_step(batch, step):
        if leaves_route and step == 1:
            join_route_threads()
        loss = (G(E(batch["image"])) - batch["image"]).square().mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    return divco.Loop(train_step)


def main(proof=None, exchange=None, leaves_route=False):
    """One backward pass has the collectives of SyncBatchNorm and of the gradients' mean. The buffers travel too.

    With `leaves_route`, the second step fails unless all threads of the route end.
    """
    if proof or exchange:
        plant_faults(proof, exchange)
    E = torch.nn.Sequential(torch.nn.Conv2d(1, 2, 1), torch.nn.SyncBatchNorm(2))
    G = torch.nn.Conv2d(2, 1, 3, padding=1)
    return create_loop(E, G, torch.optim.Adam([*E.parameters(), *G.parameters()]), leaves_route)


def split():
    """Each version of FSDP splits one of its networks. The second one gathers and sums in bf16."""
    fsdp = importlib.import_module("torch.distributed.fsdp")
    E = fsdp.FullyShardedDataParallel(torch.nn.Conv2d(1, 2, 1), use_orig_params=True)
    G = torch.nn.Conv2d(2, 1, 3, padding=1)
    fsdp.fully_shard(G, mp_policy=fsdp.MixedPrecisionPolicy(torch.bfloat16, output_dtype=torch.float32))
    return create_loop(E, G, torch.optim.Adam([*E.parameters(), *G.parameters()], foreach=False))
