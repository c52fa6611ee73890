"""Takes the measurements inside a training process, and saves them in the folder that `FOLDER` names."""

import ctypes
import json
import os
import pathlib
import sys

from plan import TIMELINE

FOLDER = "STEP_COST_FOLDER"


def record_step(name, step):
    """Adds the start of a step to the timeline of this shard."""
    if not TIMELINE.start <= step <= TIMELINE.stop:
        return
    native = ctypes.CDLL(None)
    if step == TIMELINE.start:
        native.timeline_start()
        native.nullgpu_set(b"trace", b"1")
    native.timeline_add(ord("S"))
    if step == TIMELINE.stop:
        native.nullgpu_set(b"trace", b"0")
        native.timeline_save(os.fsencode(_locate(f"{name}-{os.environ.get('RANK', 0)}.timeline")))


def record_counters(name):
    """Saves the totals of the first null GPU, which include this process's clocks."""
    text = ctypes.create_string_buffer(1024)
    ctypes.CDLL(None).nullgpu_counters(0, text, ctypes.c_size_t(len(text)))
    save(name, json.loads(text.value))


def save(name, value):
    """An audit repeats steps. Its last call is the real step, and overwrites what the others have saved."""
    _locate(f"{name}.json").write_text(json.dumps(value))


def compute_values(computes):
    """Turns the null GPU's arithmetic on or off. It runs on the host, so it would count as the host's time."""
    ctypes.CDLL(None).nullgpu_set(b"values", b"all" if computes else b"none")


def drop_values_in_child():
    """Turns the arithmetic off from the server's next message on, except while the child tests its route."""
    channel = sys.modules["divco._child.process.channel"]
    call = channel.call

    def call_without_values(child, name, *fields):
        if name != "poll_route":
            compute_values(name.endswith("_route"))
        return call(child, name, *fields)

    channel.call = call_without_values


def _locate(file):
    return pathlib.Path(os.environ[FOLDER], file)
