"""A step that breaks the direct route between its all-to-all and its all-gather, for DirectRouteTests."""

import collections
import importlib
import os
import pathlib
import signal
import threading

from four_updates import FourUpdates
from killed_steps import claim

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
        case "kill_server":
            os.kill(find_server(), signal.SIGKILL)
            threading.Event().wait()
        case "freeze_server":
            os.kill(find_server(), signal.SIGSTOP)
            os.kill(os.getpid(), signal.SIGSTOP)


class Struck(FourUpdates):
    """The fault `proof` strikes every child in every proof. The fault `exchange` strikes the last rank, once."""

    goal = sample = measure = None  # they would take most of the time

    def __init__(self, proof="none", exchange="none", uses_gloo=False):
        super().__init__()
        module = importlib.import_module("divco._child.training.direct_route")
        if uses_gloo:
            module._create_nccl = module._create_gloo
        swap_parts = module.Route._swap_parts
        calls = collections.Counter()

        def swap_and_strike(route, sums, widths):
            parts = swap_parts(route, sums, widths)
            is_last = route._membership["rank"] == len(widths) - 1
            if calls[route] == 0:
                strike(proof, parts)
            elif calls[route] == STRUCK_EXCHANGE and is_last and claim(f"struck-{exchange}"):
                sums[0].zero_()  # as if earlier pieces of the total had arrived
                strike(exchange, parts)
            calls[route] += 1
            return parts

        module.Route._swap_parts = swap_and_strike
