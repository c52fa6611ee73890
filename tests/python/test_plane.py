"""Tests examples/python/plane.py, and the pictures of points. PythonPlaneTests runs each class; by hand:

PYTHONPATH=$PWD/src/python python tests/python/test_plane.py Plots
"""

import contextlib
import importlib
import io
import math
import pathlib
import re
import sys
import unittest
from unittest import mock

import divco
import numpy
import PIL.Image
import torch
from test_run import InFolder
from torch import nn

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]


class Example(InFolder):
    def setUp(self):
        super().setUp()
        self.addCleanup(setattr, sys, "path", sys.path)
        sys.path = [str(REPOSITORY / "examples/python"), str(REPOSITORY / "docs/scripts"), *sys.path]
        self.plane = importlib.import_module("plane")

    def test_it_trains_each_term_and_ends_with_a_picture(self):
        with contextlib.redirect_stdout(io.StringIO()) as output:
            self.plane.main(steps=4)
        terms = re.findall(r"^(\w+): \d of 8 modes, \d+%", output.getvalue(), re.MULTILINE)
        self.assertCountEqual(terms, ["none", "latent_regression", "mode_seeking", "contra"])
        self.assertTrue(pathlib.Path("plane.png").exists())

    def test_its_figures_have_known_answers(self):
        data = self.plane.draw_mixture(8000, seed=5)[:]
        cases = {
            "the truth": (data["point"], data["label"], 8, 1 - math.exp(-(3**2) / 2)),
            "the wrong class": (data["point"], 1 - data["label"], 0, 0),
            "one point": (torch.tensor([[2.0, 0.0]] * 8000), data["label"], 1, 0.5),
        }
        for name, (points, labels, modes, share) in cases.items():
            with self.subTest(name):
                shares = self.plane.measure_shares(points, labels)
                self.assertEqual(self.plane.count_modes(shares), modes)
                self.assertAlmostEqual(shares.sum().item(), share, delta=0.005)

    def test_in_the_study_a_weight_changes_only_its_own_training(self):
        train = importlib.import_module("plane_study").train
        for term in self.plane.WEIGHTS:
            with self.subTest(term), mock.patch.object(self.plane, "STEPS", 3):
                before = train(term, [(1.0, 1), (0.0, 2)])
                after = train(term, [(1.0, 1), (3.0, 2)])
                self.assertEqual(list(map(torch.equal, before, after)), [True, False])


class Strips(nn.Module):
    """Draws a vertical strip for each class, or ignores the classes. Some of its points are NaN."""

    def __init__(self, reads_label):
        super().__init__()
        self.G = nn.Parameter(torch.ones(()))
        self.reads_label = reads_label

    def load_data(self):
        return [{"point": torch.tensor([row % 2, row / 50]), "label": row % 2} for row in range(51)]

    @divco.update("G")
    def g(self, batch):
        return self.G.square()

    def sample(self, batch):
        points = torch.rand_like(batch["point"])
        if self.reads_label:
            points[:, 0] = 0.2 * points[:, 0] + 0.8 * batch["label"]
        points[0] = math.nan
        return {"point": points}


class Plots(InFolder):
    def draw(self, reads_label, workers=1):
        settings = {"steps": 2, "batch_size": 48, "shards": {"data": 2}, "resources": {"workers": workers}}
        sweep = divco.run(
            step=Strips(reads_label), results=f"on-{workers}", devices=f"cpu:{workers}", progress=False, **settings
        )
        return sweep.best.picture().png

    def list_colours(self, png):
        """Returns the bright colours in each half of the two plots, without the headings."""
        pixels = numpy.array(PIL.Image.open(io.BytesIO(png)).convert("RGB"))
        return [set(map(tuple, half[half.max(2) > 250])) for half in numpy.array_split(pixels, 4, axis=1)]

    def test_samples_have_the_colours_of_their_classes_for_any_workers(self):
        png = self.draw(reads_label=True)
        first, second, *samples = self.list_colours(png)
        self.assertEqual([len(first), len(second), len(first | second)], [1, 1, 2])
        self.assertEqual(samples, [first, second])
        self.assertEqual(png, self.draw(reads_label=True, workers=2))

    def test_unconditional_samples_are_white(self):
        self.assertEqual(self.list_colours(self.draw(reads_label=False))[2:], [{(255, 255, 255)}] * 2)


if __name__ == "__main__":
    unittest.main()
