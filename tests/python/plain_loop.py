"""The `for` of a script, around the body of its `divco.Loop`. divco must give the same bits."""

import inspect

import divco
from torch.utils.data import DataLoader, DistributedSampler


def train(main, steps, shards=1, shard=0, seed=0):
    """Returns the Loop of `main` after the script's own `for`. Only the seeds come from divco.

    The body must have the name train_step. A Dataset gets the batches of `stand_in.Trial`: four examples, in order.
    For several shards, call this in each rank of `forked_shards.run_with_gloo`, with a `main` that uses DDP.
    """
    divco.manual_seed(seed)
    loop = main()
    wanted = inspect.signature(loop.train_step).parameters
    step = 0
    epoch = 0
    while step < steps:
        batches = _list_batches(loop.load_data(), epoch, shards, shard)
        for index, batch in enumerate(batches[: steps - step]):
            position = {"step": step, "epoch": epoch, "batch_idx": index, "is_last_batch": index == len(batches) - 1}
            divco.manual_seed(seed, step, module=loop)
            divco.manual_seed(seed, step, shard)
            loop.train_step(batch, **{name: value for name, value in position.items() if name in wanted})
            step += 1
        epoch += 1
    return loop


def _list_batches(data, epoch, shards, shard):
    if isinstance(data, divco.Data):
        data = data.train
    loader = data if isinstance(data, DataLoader) else DataLoader(data, batch_size=4, drop_last=True)
    if isinstance(loader.sampler, DistributedSampler):
        loader.sampler.set_epoch(epoch)
        return list(loader)
    batches = list(loader)
    return batches[shard::shards][: len(batches) // shards]
