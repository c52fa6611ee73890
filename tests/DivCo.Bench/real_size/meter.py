"""Connects a case with meter.cpp. Both `divco run` and the eager loop create their step here."""

import ctypes
import functools
import importlib
import os
import pkgutil

import divco
import torch
from cases import CASES

FIRST_GPU = "a0"  # the start of its UUID


class Iteration(torch.nn.Module):
    """The loop of eager.py, for a case with one update in bf16."""

    def __init__(self, step):
        super().__init__()
        self.inner = step
        [self.update] = list_marks(step)
        [(network, self.settings)] = step.optimizers.items()
        self.weights = list(step.get_submodule(network).parameters())
        self.optimizer = torch.optim.AdamW(self.weights, fused=True)
        averages = [torch.empty_like(weight) for weight in self.weights if "ema_decay" in self.settings]
        self.averages = torch.nn.ParameterList(averages).requires_grad_(False)

    @divco.iteration
    def run(self, batch):
        with torch.autocast("cuda", torch.bfloat16):
            loss = getattr(self.inner, self.update)(batch)
        loss.backward()
        torch.nn.utils.clip_grad_norm_(self.weights, self.settings["max_grad_norm"])
        self.optimizer.step()
        self.optimizer.zero_grad()
        if self.averages:
            with torch.no_grad():
                torch._foreach_lerp_(list(self.averages), self.weights, 1 - self.settings["ema_decay"])
        return loss


def create_step(name, gpus=1, iterates=False):
    """Returns the step of a case. Its weights have no values, because the GPU won't compute any."""
    case = CASES[name]
    with torch.device("meta"):
        step = case.create()
    step.to_empty(device="cpu")
    if iterates:
        step = Iteration(step)
    first = next(iter(list_marks(step)))
    update = getattr(step, first)

    @functools.wraps(update)
    def begin_step(batch):
        number = int(batch["step"])
        load_meter().meter_begin_step(number, number in case.measured)
        return update(batch)

    def move(device):
        # Until now, the GPU needed values to pass its test.
        set_values(b"none")
        if str(torch.cuda.get_device_properties().uuid).startswith(FIRST_GPU):
            load_meter().meter_open(os.environb[b"METER_LOG"])
        if gpus > 1:
            watch_messages()
        if iterates:
            watch_collectives()
        return torch.nn.Module.to(step, device)

    setattr(step, first, begin_step)
    step.to = move
    step.load_data = lambda: [case.draw_row() for _ in range(2 * gpus * case.rows)]
    return step


def watch_messages():
    """Logs the server's messages, and gives the GPU values for the proof of the direct route."""
    channel = importlib.import_module("divco._child.process.channel")
    call = channel.call

    def log_and_call(child, name, *fields):
        load_meter().meter_log_message(name.encode())
        if name != "poll_route":
            set_values(b"all" if name.endswith("_route") else b"none")
        return call(child, name, *fields)

    channel.call = log_and_call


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
    watch("exchange.direct_route.Route.queue_sum", lambda sums: f"sum {sums[0].nbytes}")
    watch("iterations.gradient_mean._Bucket.assign", lambda _: "assign")


def set_values(kind):
    ctypes.CDLL(None).nullgpu_set(b"values", kind)


def list_marks(step):
    """Returns the arguments of `divco.update` and `divco.after`, by the names of their methods."""
    return {name: method.divco_method for name, method in vars(type(step)).items() if hasattr(method, "divco_method")}


def load_meter():
    return ctypes.CDLL(os.environ["METER_LIBRARY"])
