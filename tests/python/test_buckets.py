"""Trains with the real program on buckets of two image sizes, which come from an open file."""

import os
import pathlib
import random
import signal

import divco
import markers
import pytest
import torch
from assertions import assert_mentions
from torch import nn

pytestmark = pytest.mark.long

COUNT = 20
BAD_ROW = 15


class Images(torch.utils.data.Dataset):
    def __init__(self):
        self.file = open("pixels", "rb", buffering=0)

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __len__(self):
        return COUNT

    def __getitem__(self, index):
        height, width = (16, 16) if index < 12 else (16, 24)
        self.file.seek(10 * index)
        image = torch.tensor(list(self.file.read(height * width))).view(1, height, width) / 255
        if (index, self.epoch) == (BAD_ROW, 1) and os.path.exists("spoiled"):
            image[0, 0, 0] = torch.nan
        return {"input": image + 0.1 * torch.randn_like(image), "target": image, "epoch": self.epoch}


class Buckets:
    """Seven batches in each epoch. Each order builds on the one before."""

    def __init__(self):
        self.rows = {3: list(range(12)), 4: list(range(12, COUNT))}
        self.chance = random.Random()

    def __iter__(self):
        batches = [[0]]
        for size, rows in self.rows.items():
            self.chance.shuffle(rows)
            batches += [rows[start : start + size] for start in range(0, len(rows), size)]
        random.shuffle(batches)
        return iter(batches)


def main():
    G = nn.Conv2d(1, 1, 3, padding=1)
    optimizer = torch.optim.Adam(G.parameters(), 0.01)
    scheduler = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)
    images = Images()
    train = torch.utils.data.Subset(images, range(COUNT))

    def train_step(batch, step, is_last_batch):
        if step == 9 and markers.take("kill"):
            os.kill(os.getpid(), signal.SIGKILL)
        loss = (G(batch["input"]) - batch["target"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        if is_last_batch:
            scheduler.step()
        return loss

    @torch.no_grad()
    def validate():
        image = torch.rand(1, 1, 16, 16)
        return {"error": (G(image) - image).square().mean()}

    return divco.Loop(train_step, divco.Data(train, batch_sampler=Buckets()), validate=validate, validate_every=6)


def run(results, workers=1, **settings):
    return divco.run(
        main,
        steps=12,
        shards={"data": 4},
        devices=f"cpu:{workers}",
        resources={"workers": workers, "dataloader_workers": 1},
        results=results,
        progress=False,
        **settings,
    ).best


class TestBuckets:
    @pytest.fixture(scope="class")
    @classmethod
    def alone(cls, shared_folder):
        pathlib.Path("pixels").write_bytes(random.Random(0).randbytes(1000))
        return run("alone")

    def test_more_workers_and_a_kill_change_nothing(self, alone):
        pathlib.Path("kill").touch()
        trial = run("killed", workers=3)
        assert not os.path.exists("kill")
        assert (trial.weights_sha256, trial.metrics["error"]) == (alone.weights_sha256, alone.metrics["error"])

    def test_a_step_can_have_two_epochs(self, alone):
        batch = alone.batch(2)
        assert [int(shard["epoch"][0]) for shard in batch.shards] == [0, 0, 0, 1]
        assert len(batch["epoch"]) == len(batch.names)
        assert alone.replay(7).is_exact

    def test_the_row_with_a_nan_is_named(self, alone):
        pathlib.Path("spoiled").touch()
        try:
            with pytest.raises(RuntimeError, match=f"The cause is example {BAD_ROW}:"):
                run("results-spoiled", workers=2)
        finally:
            os.remove("spoiled")

    def test_a_search_of_the_batch_size_is_refused(self, alone):
        with pytest.raises(divco.InputError) as refusal:
            run("searched", parameters={"batch_size": [4, 8]})
        assert_mentions(refusal.value, "parameters.batch_size", "batch_sampler")
