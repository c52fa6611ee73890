"""Tests that no loop beats one that draws exactly as the data do."""

import contextlib
import gzip
import io
import os
import pathlib
import re

import divco
import pytest
import torch
from test_judge import SHORT, Still, write_image
from torch.nn import functional as F
from torch.utils.data import StackDataset

pytestmark = [pytest.mark.long, pytest.mark.needs("pandas")]

ROWS = 320
KINDS = ["truth", "one_answer", "ignoring"]
"""These flaws show if a loop's random numbers or conditions get lost. TrueDistributionTests has those of the images."""


def read_garments():
    """Returns test images of Fashion-MNIST as [2000, 3, 32, 32] in [-1, 1], and their classes."""

    def read(name, header):
        folder = pathlib.Path(os.environ.get("DIVCO_DATA", "/usr/share/datasets"), "fashion-mnist")
        content = gzip.decompress((folder / f"t10k-{name}-ubyte.gz").read_bytes())
        return torch.frombuffer(bytearray(content[header:]), dtype=torch.uint8)

    grey = F.pad(read("images-idx3", 16).view(-1, 1, 28, 28)[:2000] / 127.5, (2, 2, 2, 2)) - 1
    return grey.expand(-1, 3, -1, -1), read("labels-idx1", 8)[:2000].long()


def paint(grey, styles):
    """Gives garments a colour and a badge, by styles [rows, 5]. The brightest channel of a pixel keeps its value."""
    colour = (torch.tensor([1.0, 0, -1]) + 0.8 * styles[:, :3]).sigmoid()[:, :, None, None]
    axis = torch.arange(32.0)
    x, y = (16 + 3 * styles[:, 3:]).T[:, :, None, None, None]
    badge = torch.exp(-((axis - x) ** 2 + (axis[:, None] - y) ** 2) / 12)
    shares = torch.lerp(colour, 1 - colour, badge)
    return (grey + 1) * shares / shares.amax(1, keepdim=True) - 1


class Formula(Still):
    """A generator for pairs, of one of the KINDS."""

    def __init__(self, kind="truth"):
        super().__init__()
        self.kind = kind
        self.unseen, self.labels = (tensor[2 * ROWS :].clone() for tensor in read_garments())

    def sample(self, batch):
        return {"target": self.colour(batch["input"])}

    def follow(self, grey):
        return self.unseen[torch.randint(len(self.unseen), grey.shape[:1])] if self.kind == "ignoring" else grey

    def colour(self, grey):
        styles = torch.randn(len(grey), 5)
        if self.kind == "one_answer":
            seeds = (1000 * (grey + 1).sum((1, 2, 3))).long().tolist()
            styles = torch.stack([torch.randn(5, generator=torch.Generator().manual_seed(seed)) for seed in seeds])
        return paint(self.follow(grey.clone()), styles)


class ClassFormula(Formula):
    def sample(self, batch):
        matches = (batch["label"][:, None] == self.labels).float()
        rows = matches.argmax(1) if self.kind == "one_answer" else matches.multinomial(1)[:, 0]
        return {"image": self.colour(self.unseen[rows])}


class DomainFormula(Formula):
    def sample(self, batch):
        grey = batch["b"].amax(1, keepdim=True).repeat(1, 3, 1, 1)
        return {"b": self.colour(batch["a"]), "a": self.follow(grey)}


class TestTrueDistribution:
    @pytest.fixture(autouse=True)
    def garments(self):
        self.grey, self.labels = (tensor[:ROWS].clone() for tensor in read_garments())
        self.painted = paint(self.grey, torch.randn(ROWS, 5, generator=torch.Generator().manual_seed(1)))

    def judge_all(self, formula, **tensors):
        search = {"method": "grid", "parameters": {"arguments.kind": KINDS}}
        sweep = divco.run(formula.main, data=StackDataset(**tensors), **search, **SHORT)
        table = sweep.trials().set_index("params.kind")
        print(formula.__name__, table.filter(regex="image_distance|_gap|spread").round(3).to_string(), sep="\n")
        return table.rename(columns=lambda name: name.removeprefix("metrics."))

    def assert_unbeaten(self, table):
        truth = table.loc["truth"]
        assert table["value"].min() > truth["value"] - truth["image_distance_error"]
        assert table["value"]["one_answer"] > truth["value"]

    def test_pairs(self):
        table = self.judge_all(Formula, input=self.grey, target=self.painted)
        truth = table.loc["truth"]
        for kind, other in table.drop("truth").iterrows():
            errors = truth["image_distance_error"] + other["image_distance_error"]
            assert other["value"] > truth["value"] + errors, kind
        assert truth["spread_ratio"] == pytest.approx(1, abs=0.08)

    def test_classes(self):
        self.assert_unbeaten(self.judge_all(ClassFormula, image=self.painted, label=self.labels))

    def test_two_domains(self):
        others = read_garments()[0][ROWS : 2 * ROWS].clone()
        self.assert_unbeaten(self.judge_all(DomainFormula, a=others, b=self.painted))

    def test_real_images_of_other_inputs_lose_to_a_briefly_trained_generator_without_variety(self):
        for row, pair in enumerate(torch.cat([self.grey, self.painted], 3)):
            folder = "pairs/test" if row < 100 else "pairs/train"
            os.makedirs(folder, exist_ok=True)
            write_image(f"{folder}/{row}.png", pair)
        settings = SHORT | {"task": "paired", "evaluation": None}
        model = {"width": 8, "image_size": 32}
        with contextlib.redirect_stderr(io.StringIO()) as warnings:
            trained = divco.run(data="pairs", diversity_loss="none", model=model, **settings | {"steps": 500}).best
        settings |= {"arguments": {"kind": "ignoring"}, "model": {"image_size": 32}}
        ignoring = divco.run(Formula.main, data="pairs", **settings).best
        print("trained", trained.metrics, "ignoring", ignoring.metrics)
        assert ignoring.metrics["realism_gap"] < trained.metrics["realism_gap"]
        assert ignoring.value > trained.value + 2 * ignoring.metrics["image_distance_error"]
        assert re.search("spread_ratio .*diversity_loss: divco", warnings.getvalue())
