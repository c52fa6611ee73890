"""The reference of `divco-bench gpu`: trains a built-in trial in PyTorch on a GPU.

Usage: python gpu.py TRIAL tf32|bf16 eager|graphed|compiled LAYOUT..., where TRIAL is the JSON of PeerTrial.cs.
Each line of input names a method of Peer and its numbers, such as "train 100". The answer is a line of JSON.
"""

import gc
import json
import os
import sys
from collections import defaultdict
from typing import Any

import torch
import torch._inductor.config
from gpu_training import GpuTraining
from parts import Trial
from torch.profiler import DeviceType, ProfilerActivity, profile


class Peer:
    """One training for each memory layout, until `tune` keeps the fastest."""

    def __init__(self, settings: str, precision: str, way: str, *layouts: str) -> None:
        options = {"device": "cuda", "compiles": way == "compiled", "captures": way != "eager"}
        if options["compiles"]:
            torch._dynamo.config.recompile_limit = 64  # each shape and domain has its own code
            # With PyTorch 2.11, Inductor's own layouts fail an assertion on strides; see create_classes.
            torch._inductor.config.layout_optimization = False
        if options["captures"]:
            torch.cuda.set_stream(torch.cuda.Stream())  # the default stream can't be captured
        self.trainings = {
            layout: GpuTraining(Trial(**json.loads(settings), **options, layout=getattr(torch, layout)), precision)
            for layout in layouts
        }

    def prepare(self) -> dict[str, Any]:
        """Compiles the step and loads the libraries. Other processes may use the GPU meanwhile."""
        # cuDNN would time its kernels on a busy GPU. PyTorch remembers the choices of its deterministic mode apart.
        torch.backends.cudnn.benchmark = False
        torch.backends.cudnn.deterministic = True
        for training in self.trainings.values():
            training.warm_up()
        torch.cuda.empty_cache()
        return {}

    def tune(self) -> dict[str, Any]:
        """Lets cuDNN time its kernels, captures the graphs, and keeps the fastest layout."""
        torch.backends.cudnn.benchmark = True
        torch.backends.cudnn.deterministic = False
        for training in self.trainings.values():
            training.warm_up()
            if training.trial.captures:
                training.capture()
        layout = self._find_layout()
        self.trainings = {layout: self.trainings[layout]}

        # The peak leaves out the other layout, and the workspaces that cuDNN has only tried.
        gc.collect()
        torch.cuda.empty_cache()
        torch.cuda.reset_peak_memory_stats()
        return {"layout": layout}

    def train(self, steps: int) -> dict[str, Any]:
        [training] = self.trainings.values()
        return {"seconds": training.measure(steps), "peak_bytes": torch.cuda.max_memory_reserved()}

    def kernels(self, steps: int) -> list[dict[str, Any]]:
        with profile(activities=[ProfilerActivity.CUDA]) as profiler:
            self.train(steps)
        times = defaultdict(list)
        for event in profiler.events():
            if event.device_type == DeviceType.CUDA and not event.is_user_annotation:
                times[event.name].append(event.time_range.elapsed_us() / 1e6)
        return [{"name": name, "count": len(seconds), "seconds": sum(seconds)} for name, seconds in times.items()]

    def _find_layout(self) -> str:
        if len(self.trainings) == 1:
            return next(iter(self.trainings))

        # A layout's best round counts. Both layouts have the same turns of the contrastive term in each.
        seconds = dict.fromkeys(self.trainings, float("inf"))
        for _ in range(3):
            for layout, training in self.trainings.items():
                training.done = 0
                seconds[layout] = min(seconds[layout], training.measure(max(4, training.trial.contrast_every)))
        return min(seconds, key=seconds.__getitem__)


def main() -> None:
    # Compilers print too, so the answers get standard output to themselves.
    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    peer = Peer(*sys.argv[1:])
    for line in sys.stdin:
        method, *numbers = line.split()
        print(json.dumps(getattr(peer, method)(*map(int, numbers))), file=answers, flush=True)


if __name__ == "__main__":
    main()
