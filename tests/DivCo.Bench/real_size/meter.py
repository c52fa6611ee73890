"""Connects a case with meter.cpp. Both `divco run` and the eager loop create their step here."""

import ctypes
import functools
import os

import torch
from cases import CASES


def create_step(name):
    """Returns the step of a case. Its weights have no values, because the GPU won't compute any."""
    case = CASES[name]
    with torch.device("meta"):
        step = case.create()
    step.to_empty(device="cpu")
    first = next(iter(list_marks(step)))
    update = getattr(step, first)

    @functools.wraps(update)
    def begin_step(batch):
        number = int(batch["step"])
        load_meter().meter_begin_step(number, number in case.measured)
        return update(batch)

    def move(device):
        # Until now, the GPU needed values to pass its test.
        ctypes.CDLL(None).nullgpu_set(b"values", b"none")
        load_meter().meter_open(os.environb[b"METER_LOG"])
        return torch.nn.Module.to(step, device)

    setattr(step, first, begin_step)
    step.to = move
    step.load_data = lambda: [case.draw_row() for _ in range(2 * case.rows)]
    return step


def list_marks(step):
    """Returns the arguments of `divco.update` and `divco.after`, by the names of their methods."""
    return {name: method.divco_method for name, method in vars(type(step)).items() if hasattr(method, "divco_method")}


def load_meter():
    return ctypes.CDLL(os.environ["METER_LIBRARY"])
