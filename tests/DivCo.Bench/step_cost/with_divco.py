"""Trains with divco, for measure.py: with_divco.py gpus COUNT | large WIDTH."""

import sys

import divco
import meter
import models
import plan


def create_gpu_loop(model):
    meter.drop_values_in_child()
    if model == "lightning":
        return models.create_lightning_module()
    return divco.Loop(*models.LOOPS[model](wrap=lambda network: network))


def create_large_loop(width):
    meter.drop_values_in_child()
    return divco.Loop(*models.create_large_loop(width))


def train_on_gpus(count):
    gpus = int(count)
    divco.run(
        create_gpu_loop,
        parameters={"model": list(plan.MODELS)},
        method="grid",
        goal="recent_loss",
        steps=plan.GPU_STEPS,
        checkpoint={"every": plan.GPU_STEPS},
        shards={"data": gpus},
        resources={"workers": gpus},
        devices=f"cuda:{','.join(map(str, range(gpus)))}",
    )


def train_large(width):
    divco.run(
        create_large_loop,
        arguments={"width": int(width)},
        steps=plan.LARGE_STEPS,
        checkpoint={"every": plan.CHECKPOINT_STEP},
        devices="cuda:0",
    )


if __name__ == "__main__":
    kind, *arguments = sys.argv[1:]
    {"gpus": train_on_gpus, "large": train_large}[kind](*arguments)
