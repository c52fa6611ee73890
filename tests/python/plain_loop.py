"""The `for` of a script, around the body of its `divco.Loop`. It calls nothing of divco, which must give its bits."""

import inspect
import itertools
import random

import numpy
import torch
from torch.utils.data import DataLoader, DistributedSampler


def seed_all(seed):
    random.seed(seed)
    numpy.random.seed(seed)
    torch.manual_seed(seed)


def to_loader(data):
    """Gives a Dataset the batches that it has in a `stand_in.Trial`: four examples, in order."""
    return data if isinstance(data, DataLoader) else DataLoader(data, batch_size=4, drop_last=True)


def train(main, steps, shards=1, shard=0, seed=0, validations=None):
    """Returns the Loop of `main` after the script's own `for`.

    The body must have the name train_step. For several shards, call this in each rank of
    `forked_shards.run_with_gloo`, with a `main` that uses DDP. Without a DistributedSampler, the ranks take turns.

    Args:
        validations: A dictionary that gets the result of each validation, by the number of completed steps.
    """
    seed_all(seed)
    loop = main()
    data = loop.load_data()
    loader = to_loader(getattr(data, "train", data))
    is_split = isinstance(loader.sampler, DistributedSampler)
    turns = 1 if is_split else shards
    validations = {} if validations is None else validations
    has_validation = hasattr(loop, "validate")

    step = 0
    for epoch in itertools.count():
        if step == steps:
            return loop
        if is_split:
            loader.sampler.set_epoch(epoch)
        count = len(loader) // turns
        for index, batch in enumerate(itertools.islice(loader, shard % turns, None, turns)):
            if index == count:
                continue
            position = {"step": step, "epoch": epoch, "batch_idx": index, "is_last_batch": index == count - 1}
            loop.train_step(batch, **_select(loop.train_step, position))
            step += 1
            if has_validation and loop.validate_every and step % loop.validate_every == 0:
                validations[step] = _validate(loop, {"step": step, "epoch": epoch})
            if step == steps and index < count - 1:
                return loop
        if has_validation and not loop.validate_every:
            validations[step] = _validate(loop, {"step": step, "epoch": epoch})


def _validate(loop, position):
    modes = {layer: layer.training for layer in loop.modules()}
    result = loop.validate(**_select(loop.validate, position))
    switched = [network for network in loop.children() if network.training != modes[network]]
    for layer in [layer for network in switched for layer in network.modules() if layer in modes]:
        layer.training = modes[layer]
    return result


def _select(function, position):
    wanted = inspect.signature(function).parameters
    return {name: value for name, value in position.items() if name in wanted}
