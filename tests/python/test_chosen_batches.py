"""Compares loops whose batches the real program chooses with plain PyTorch, and tests the settings that they refuse."""

import divco
import forked_shards
import numpy as np
import pytest
import torch
from assertions import assert_equal
from torch import distributed, nn
from torch.nn import functional as F
from torch.utils.data import StackDataset

EPOCH_ORDER = 2
"""The stream of random numbers that shuffles the examples."""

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


def philox(c0, c1, c2, c3, seed):
    """Returns the four words of Philox4x32-10 for each counter (Salmon et al., SC 2011)."""
    c0, c1, c2, c3 = (np.asarray(word, dtype=np.uint64) for word in np.broadcast_arrays(c0, c1, c2, c3))
    k0 = seed % 2**32
    k1 = seed >> 32
    for _ in range(10):
        p0 = c0 * 0xD2511F53
        p1 = c2 * 0xCD9E8D57
        c0 = (p1 >> 32) ^ c1 ^ k0
        c1 = p1 % 2**32
        c2 = (p0 >> 32) ^ c3 ^ k1
        c3 = p0 % 2**32
        k0 = (k0 + 0x9E3779B9) % 2**32
        k1 = (k1 + 0xBB67AE85) % 2**32
    return np.stack([c0, c1, c2, c3], 1)


def choose_rows(seed, step, count, batch_size):
    epoch, batch = divmod(step, count // batch_size)
    words = philox(0, EPOCH_ORDER << 24, np.arange(count), epoch, seed)
    order = np.argsort(words[:, 1] << 32 | words[:, 0], kind="stable")
    return torch.from_numpy(order[batch * batch_size : (batch + 1) * batch_size])


def train_with_ddp():
    """Runs in each rank, and returns its weights and buffers."""
    rank = distributed.get_rank()
    divco.manual_seed(0)
    loop = main(has_ddp=True)
    for step in range(SETTINGS["steps"]):
        rows = choose_rows(0, step, len(LEVELS), SETTINGS["batch_size"]).chunk(distributed.get_world_size())[rank]
        divco.manual_seed(0, step, rank)
        loop.train_step({name: tensor[rows] for name, tensor in EXAMPLES.items()})
    return loop.model.module.state_dict()


class TestAgainstPyTorch:
    def compare(self, shards):
        """Returns the state of a trial on two workers, and that of DDP's rank 0."""
        expected, *_ = forked_shards.run_with_gloo(shards, train_with_ddp)
        placement = {"shards": {"data": shards}, "devices": "cpu:2", "resources": {"workers": 2}}
        trial = divco.run(main, **SETTINGS, **placement)[0]
        return trial.load(at_step=SETTINGS["steps"]).model.state_dict(), expected

    @pytest.mark.slow
    def test_three_shards_over_several_epochs(self):
        found, expected = self.compare(3)
        torch.testing.assert_close(found, expected)  # gloo adds three numbers in another order

    @pytest.mark.long
    def test_two_shards_over_several_epochs(self):
        assert_equal(*self.compare(2))
