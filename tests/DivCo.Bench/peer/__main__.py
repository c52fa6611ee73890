"""A built-in trial as a careful user of PyTorch would write it: the reference of `divco-bench speed` and `gpu-step`.

Usage: python peer TRIAL cpu|cuda contiguous_format|channels_last, where TRIAL is the JSON of PeerTrial.cs.
Each line of input is a number of steps. The answer is two lines of JSON: the clocks before and after these steps, or
the counters of a null GPU.

The networks are the published ones. They have as many weights as divco's, and get as many rows, all in one call.
Adam is fused, no needless gradient is computed, and the inputs are ready. The losses are read as often as divco's.
"""

import ctypes
import json
import resource
import sys
import time

import torch
from alternating import create_classes, create_modulated
from paired import create_paired
from parts import Trial
from unpaired import create_unpaired

STEPS = {
    "dcgan": create_classes,
    "projection": create_classes,
    "modulatedunet": create_modulated,
    "bicyclegan": create_paired,
    "drit": create_unpaired,
}


def read_clocks() -> str:
    peak = 1024 * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return json.dumps({"seconds": time.perf_counter(), "processor_seconds": time.process_time(), "peak_bytes": peak})


def read_counters() -> str:
    text = ctypes.create_string_buffer(1024)
    ctypes.CDLL("libnullgpu.so").nullgpu_counters(0, text, ctypes.c_size_t(len(text)))
    return text.value.decode()


def main(settings: str, device: str, layout: str) -> None:
    trial = Trial(**json.loads(settings), device=device, layout=getattr(torch, layout))
    torch.set_num_threads(trial.threads)
    torch.manual_seed(0)
    step = STEPS[trial.networks](trial)
    read = read_clocks if device == "cpu" else read_counters
    print("{}", flush=True)
    done = 0
    for line in sys.stdin:
        print(read(), flush=True)
        for _ in range(int(line)):
            losses = step(done)
            done += 1
            if done % trial.report_every == 0:
                for loss in losses:
                    loss.item()
        print(read(), flush=True)


main(*sys.argv[1:])
