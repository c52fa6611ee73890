"""Trains one model as a plain script, for measure.py: without_divco.py COUNT MODEL.

With several GPUs, the process is rank 0 of DDP. It does all of DDP's work on the host, but calls no NCCL.
"""

import os
import sys

import meter
import models
import plan
import torch
from torch import distributed, nn
from torch.distributed.algorithms.ddp_comm_hooks.debugging_hooks import noop_hook
from torch.testing._internal.distributed.fake_pg import FakeStore

STEPS_WITH_VALUES = 2
"""DDP reads the order of its buckets back from the GPU."""


def wrap_in_ddp(network):
    wrapped = nn.parallel.DistributedDataParallel(network.cuda(), init_sync=False)
    wrapped.register_comm_hook(None, noop_hook)
    return wrapped


def train_loop(model, gpus):
    train_step, loader = models.LOOPS[model](wrap=nn.Module.cuda if gpus == 1 else wrap_in_ddp)
    for step, batch in zip(range(plan.GPU_STEPS), loader):
        if step == STEPS_WITH_VALUES:
            meter.compute_values(False)
        losses = train_step(batch.cuda(non_blocking=True), step)
        if (step + 1) % plan.REPORT_EVERY == 0:
            torch.stack(list(losses.values())).tolist()


def fit(gpus):
    import lightning
    from lightning.pytorch import loggers, strategies
    from lightning.pytorch.plugins.environments import TorchElasticEnvironment

    class DropValues(lightning.Callback):
        def on_train_batch_start(self, trainer, *_):
            if trainer.global_step == STEPS_WITH_VALUES:
                meter.compute_values(False)

    strategy = "auto"
    if gpus > 1:
        environment = TorchElasticEnvironment()
        strategy = strategies.DDPStrategy(cluster_environment=environment, ddp_comm_hook=noop_hook, init_sync=False)
    trainer = lightning.Trainer(
        max_steps=plan.GPU_STEPS,
        devices=gpus,
        strategy=strategy,
        callbacks=DropValues(),
        logger=loggers.CSVLogger("."),
        log_every_n_steps=plan.REPORT_EVERY,
        enable_checkpointing=False,
        enable_model_summary=False,
        enable_progress_bar=False,
    )
    trainer.fit(models.create_lightning_module())


def train_on_gpus(count, model):
    gpus = int(count)
    meter.compute_values(gpus > 1)
    torch.autograd.set_multithreading_enabled(False)  # as in divco
    if gpus > 1:
        os.environ.update(RANK="0", LOCAL_RANK="0", GROUP_RANK="0", WORLD_SIZE=count, LOCAL_WORLD_SIZE=count)
        distributed.init_process_group("fake", rank=0, world_size=gpus, store=FakeStore())
    if model == "lightning":
        fit(gpus)
    else:
        train_loop(model, gpus)


if __name__ == "__main__":
    train_on_gpus(*sys.argv[1:])
