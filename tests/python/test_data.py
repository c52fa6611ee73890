"""Trains loops on a Dataset and on pairs of two sizes: on this machine, and sent to a server."""

import pathlib

import divco
import pytest
import torch
from divco import _program
from PIL import Image
from torch import nn

pytestmark = pytest.mark.long


def main(layer):
    """Can only bring its loss to 0 if input and target are aligned."""
    G = getattr(nn, layer)(1, 1, 3, stride=3, bias=False)
    nn.init.zeros_(G.weight)
    optimizer = torch.optim.SGD(G.parameters(), 1.0)

    def train_step(batch):
        loss = (G(batch["input"]) - batch["target"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def sample(batch):
        return {"target": G(batch["input"])}

    def validate(batch, sample):
        return {"error": (sample["target"] - batch["target"]).square().mean()}

    return divco.Loop(train_step, validate=validate, sample=sample)


def enlarge(small, axes):
    for axis in range(-axes, 0):
        small = small.repeat_interleave(3, axis)
    return small


class TestData:
    def check(self, server, source, layer):
        settings = dict(data=source, arguments={"layer": layer}, goal={"error": "minimize"}, progress=False)
        settings |= dict(steps=100, report_every=10, batch_size=4, shards={"data": 2})
        here = divco.run(main, results="here", devices="cpu:2", resources={"workers": 2}, **settings)
        sent = divco.run(main, server=server, **settings)
        assert divco.run(main, server=server, resume=True, **settings).id == sent.id

        [one] = _program.call("get", here.id, "--results", "here")["status"]["trials"]
        sweep = _program.call("get", sent.id, "--server", server)
        [other] = sweep["status"]["trials"]
        if isinstance(source, str):
            assert "@sha256:" in sweep["spec"]["trial"]["dataset"]["path"]
        assert one["checkpoint"]["weights_sha256"] == other["checkpoint"]["weights_sha256"]
        assert one["checkpoint"]["metrics"]["train_loss"] < 1e-4
        assert other["checkpoint"]["metrics"]["error"] < 1e-4

    def test_dataset(self, remote_server):
        small = torch.randn(20, 1, 8)
        self.check(
            remote_server, torch.utils.data.StackDataset(input=small, target=enlarge(small, 1)), "ConvTranspose1d"
        )

    def test_pairs_of_two_sizes(self, remote_server):
        for number, split in enumerate(["train"] * 5 + ["test"]):
            small = torch.randint(256, (12 + number, 14), dtype=torch.uint8)
            for side, image in (("A", small), ("B", enlarge(small, 2))):
                folder = pathlib.Path("photos", split + side)
                folder.mkdir(parents=True, exist_ok=True)
                Image.fromarray(image.numpy()).save(folder / f"{number}.png")
        self.check(remote_server, "photos", "ConvTranspose2d")
