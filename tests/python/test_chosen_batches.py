"""Compares a loop over a bare Dataset, whose shards take turns, with DDP over an ordinary DataLoader."""

import itertools

import divco
import forked_shards
import pytest
import torch
from shard_steps import separate_ranks
from torch import distributed, nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, StackDataset

LEVELS = torch.randint(256, (20, 1, 32, 32), dtype=torch.uint8, generator=torch.Generator().manual_seed(0))
EXAMPLES = {"image": (LEVELS - 127.5) / 127.5, "label": torch.arange(20) // 5}
SETTINGS = {"steps": 7, "batch_size": 6, "seed": 0, "progress": False}


def main(has_ddp=False):
    model = nn.Sequential(nn.Conv2d(1, 4, 8, 8), nn.BatchNorm2d(4), nn.Dropout(0.2), nn.Flatten(), nn.Linear(64, 4))
    if has_ddp:
        model = nn.parallel.DistributedDataParallel(model)
    optimizer = torch.optim.SGD(model.parameters(), 0.1, momentum=0.5)

    def train_step(batch):
        loss = F.cross_entropy(model(batch["image"]), batch["label"])
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    return divco.Loop(train_step, StackDataset(**EXAMPLES))


def train_with_ddp():
    """Runs in each rank, and returns its weights and buffers."""
    torch.manual_seed(0)
    loop = main(has_ddp=True)
    order = torch.default_generator.clone_state()
    separate_ranks()

    def read_epochs():
        while True:
            with torch.random.fork_rng():
                torch.set_rng_state(order.get_state())
                epoch = list(DataLoader(StackDataset(**EXAMPLES), SETTINGS["batch_size"], shuffle=True, drop_last=True))
                order.set_state(torch.get_rng_state())
            yield from epoch

    for batch in itertools.islice(read_epochs(), SETTINGS["steps"]):
        parts = {name: tensor.chunk(distributed.get_world_size()) for name, tensor in batch.items()}
        loop.train_step({name: part[distributed.get_rank()] for name, part in parts.items()})
    return loop.model.module.state_dict()


class TestAgainstPyTorch:
    @pytest.mark.slow
    def test_three_shards_over_several_epochs(self):
        expected, *_ = forked_shards.run_with_gloo(3, train_with_ddp)
        trial = divco.run(main, **SETTINGS, shards={"data": 3}, devices="cpu:2", resources={"workers": 2})[0]
        found = trial.load(at_step=SETTINGS["steps"]).model.state_dict()
        torch.testing.assert_close(found, expected)  # gloo adds three numbers in another order
