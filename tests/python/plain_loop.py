"""The `for` of a script, around the body of its `divco.Loop`. divco must give the same bits."""

import inspect
import random

import divco
import numpy
import torch
from torch.utils.data import DataLoader, DistributedSampler


def train(main, steps, shards=1, shard=0, seed=0, validations=None):
    """Returns the Loop of `main` after the script's own `for`. Only the seeds come from divco.

    The body must have the name train_step. A Dataset gets the batches of `stand_in.Trial`: four examples, in order.
    For several shards, call this in each rank of `forked_shards.run_with_gloo`, with a `main` that uses DDP.

    Args:
        validations: A dictionary that gets the result of each validation, by the number of completed steps.
    """
    divco.manual_seed(seed)
    loop = main()
    validations = {} if validations is None else validations
    step = 0
    epoch = 0
    while step < steps:
        batches = _list_batches(loop.load_data(), epoch, shards, shard)
        for index, batch in enumerate(batches[: steps - step]):
            position = {"step": step, "epoch": epoch, "batch_idx": index, "is_last_batch": index == len(batches) - 1}
            divco.manual_seed(seed, step, module=loop)
            divco.manual_seed(seed, step, shard)
            loop.train_step(batch, **_select(loop.train_step, position))
            step += 1
            is_due = step % loop.validate_every == 0 if loop.validate_every else position["is_last_batch"]
            if is_due and hasattr(loop, "validate"):
                validations[step] = _validate(loop, shard, {"step": step, "epoch": epoch})
        epoch += 1
    return loop


def _validate(loop, shard, position):
    modes = {layer: layer.training for layer in loop.modules()}
    random.seed(shard)
    numpy.random.seed(shard)
    torch.manual_seed(shard)
    result = loop.validate(**_select(loop.validate, position))
    for layer, mode in modes.items():
        layer.training = mode
    return result


def _select(function, position):
    wanted = inspect.signature(function).parameters
    return {name: value for name, value in position.items() if name in wanted}


def _list_batches(data, epoch, shards, shard):
    if isinstance(data, divco.Data):
        data = data.train
    loader = data if isinstance(data, DataLoader) else DataLoader(data, batch_size=4, drop_last=True)
    if isinstance(loader.sampler, DistributedSampler):
        loader.sampler.set_epoch(epoch)
        return list(loader)
    batches = list(loader)
    return batches[shard::shards][: len(batches) // shards]
