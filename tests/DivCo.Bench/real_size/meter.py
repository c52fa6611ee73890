"""Connects a case with meter.cpp. Both `divco run` and the eager loop create their loop here."""

import ctypes
import importlib
import os
import pkgutil

import divco
import torch
from cases import CASES

FIRST_GPU = "a0"  # the start of its UUID


class MeteredLoop(divco.Loop):
    """Starts the meter when it moves to its GPU."""

    def to(self, device):
        set_values(b"none")  # until now, the GPU needed values to pass its test
        if str(torch.cuda.get_device_properties().uuid).startswith(FIRST_GPU):
            load_meter().meter_open(os.environb[b"METER_LOG"])
        if int(os.environ.get("WORLD_SIZE", 1)) > 1:
            keep_values_for_route()
            watch_collectives()
        return super().to(device)


def create_loop(name, gpus=1):
    """Returns the loop of a case. Its weights have no values, because the GPU won't compute any."""
    case = CASES[name]
    with torch.device("meta"):
        trainer = case.create()
    trainer.to_empty(device="cpu")
    trainer.prepare()

    def train_step(batch, step):
        load_meter().meter_begin_step(step, step in case.measured)
        return trainer.train_step(batch)

    return MeteredLoop(train_step, [case.draw_row() for _ in range(2 * gpus * case.rows)])


def keep_values_for_route():
    """Gives the GPU values for the proof of the direct route."""
    channel = importlib.import_module("divco._child.process.channel")
    call = channel.call

    def switch_and_call(child, name, *fields):
        if name != "poll_route":
            set_values(b"all" if name.endswith("_route") else b"none")
        return call(child, name, *fields)

    channel.call = switch_and_call


def watch_collectives():
    """Logs each announcement to the server, the start and the end of each sum, and each wait for a bucket."""

    def watch(method, describe):
        owner, _, name = f"divco._child.training.{method}".rpartition(".")
        original = pkgutil.resolve_name(f"{owner}.{name}")

        def log_and_call(self, *arguments):
            load_meter().meter_log_message(describe(*arguments).encode())
            original(self, *arguments)
            load_meter().meter_log_message(b"end")

        setattr(pkgutil.resolve_name(owner), name, log_and_call)

    watch("exchange.link.Link._call", lambda kind, *_: f"announce {kind}")
    watch("exchange.direct_route.Route.queue_sum", lambda vector: f"sum {vector.nbytes}")
    watch("loop.gradient_mean._Bucket.assign", lambda _: "assign")


def set_values(kind):
    ctypes.CDLL(None).nullgpu_set(b"values", kind)


def load_meter():
    return ctypes.CDLL(os.environ["METER_LIBRARY"])
