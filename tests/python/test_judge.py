"""Tests that built-in tasks and loops have one judge."""

import os
import re
import runpy

import divco
import PIL.Image
import pytest
import torch
from divco import _program
from divco.metrics import PSNR
from minimizer import Minimizer
from torch import nn
from torch.nn import functional as F

pytestmark = [pytest.mark.long, pytest.mark.needs("pandas")]

CLASSES = 4
SIZE = {"image_size": 16}
SHORT = {"steps": 2, "batch_size": 8, "devices": "cpu:1", "progress": False}


def draw_patterns(count, channels):
    random = torch.Generator().manual_seed(count)
    return 0.7 * F.interpolate(torch.randn(count, channels, 4, 4, generator=random), size=16, mode="bilinear").tanh()


def to_levels(images):
    return (127.5 * (images + 1)).round().byte()


def draw_classes(count):
    """Returns noisy patterns and their classes."""
    labels = torch.arange(count) * CLASSES // count  # in the order of a folder
    noise = torch.randn(count, 1, 16, 16, generator=torch.Generator().manual_seed(count))
    images = (draw_patterns(CLASSES, 1)[labels] + 0.1 * noise).clamp(-1, 1)
    return (to_levels(images) - 127.5) / 127.5, labels


def write_classes(folder):
    for split, count in (("train", 120), ("test", 40)):
        for number, (image, label) in enumerate(zip(*draw_classes(count))):
            os.makedirs(f"{folder}/{split}/{label}", exist_ok=True)
            PIL.Image.fromarray(to_levels(image)[0].numpy()).save(f"{folder}/{split}/{label}/{number:03}.png")
    return folder


def write_pairs(folder):
    for split, count in (("train", 24), ("test", 14)):
        for side, images in zip("AB", draw_patterns(2 * count, 3).split(count)):
            os.makedirs(f"{folder}/{split}{side}")
            for number, image in enumerate(images):
                write_image(f"{folder}/{split}{side}/{number}.png", image)
    return folder


def write_image(path, image):
    PIL.Image.fromarray((127.5 * (image + 1)).byte().permute(1, 2, 0).numpy()).save(path)


def evaluate(trial, *options):
    return _program.call("evaluate", trial.id, "--samples=100", "--devices=cpu:1", *options)["figures"]


def create_dataset(count):
    images, labels = draw_classes(count)
    return torch.utils.data.StackDataset(image=images, label=labels)


class Still(Minimizer):
    """A loop that learns nothing that its samples depend on."""

    def __init__(self):
        super().__init__()
        self.G = nn.Parameter(torch.ones(()))

    def compute_loss(self, batch):
        return self.G.square()


class Lookup(Still):
    """Draws the pattern of a class, or with a shift, that of the next one."""

    def __init__(self, shift=0, noise=0.1):
        super().__init__()
        self.shift = shift
        self.noise = noise

    def sample(self, batch):
        mean = draw_patterns(CLASSES, 1)[(batch["label"] + self.shift) % CLASSES]
        return {"image": mean + self.noise * torch.randn_like(mean)}


class Noisy(Lookup):
    """Its training draws random numbers, and its samples depend on its weights."""

    def compute_loss(self, batch):
        return (self.G - batch["image"] - torch.randn(())).square()

    def sample(self, batch):
        return {"image": self.G * super().sample(batch)["image"]}


class Unconditional(Still):
    def sample(self, batch):
        return {"image": torch.rand_like(batch["image"])}


class Exported(Still):
    """Samples with the exported generator of a built-in pix2pix."""

    def __init__(self, folder):
        super().__init__()
        self.generator = runpy.run_path(f"{folder}/generator.py")["load"](folder).requires_grad_(False)

    def sample(self, batch):
        return {"target": self.generator(batch["input"], torch.zeros(len(batch["input"]), 0))}


class Swapping(Still):
    def sample(self, batch):
        return {"a": batch["b"] + torch.rand_like(batch["b"]), "b": batch["a"]}


class TestScores:
    def assert_close(self, one, other):
        assert one.keys() == other.keys()
        for name, value in one.items():
            assert value == pytest.approx(other[name], abs=1e-5 + 1e-3 * abs(value)), name

    def test_a_built_in_generator_gets_the_same_scores_in_a_loop(self):
        settings = {"task": "paired", "evaluation": {"samples": 100}, "metrics": {"psnr": PSNR()}, **SHORT}
        model = {"architecture": "pix2pix", "latent_dim": 0, "width": 4, "image_size": 32}
        built_in = divco.run(data=write_pairs("pairs"), model=model, diversity_loss="none", **settings).best
        built_in.export("exported")
        arguments = {"folder": os.path.abspath("exported")}
        loop = divco.run(Exported.main, data="pairs", arguments=arguments, model={"image_size": 32}, **settings).best

        one, other = (
            {
                name: value
                for name, value in trial.metrics.items()
                if not name.startswith(("loss_", "recent_", "samples_", "train_"))
            }
            for trial in (built_in, loop)
        )
        assert {"image_distance", "fit_gap", "frechet_distance", "l1_error", "psnr"} <= one.keys()
        self.assert_close(one, other)

    def assert_real_images_get_the_same_scores(self, trial, folder, task, model):
        built_in = divco.run(data=folder, task=task, model={"width": 4, **model}, **SHORT).best
        self.assert_close(evaluate(built_in, "--real"), evaluate(trial, "--real"))

    def search_the_shift(self, data, **settings):
        """Checks that the wrong class gets a bad fit, and returns the trial with the right one."""
        search = {"method": "grid", "parameters": {"arguments.shift": [1, 0]}}
        sweep = divco.run(Lookup.main, data=data, **search, **settings, **SHORT)
        best = sweep.best
        assert best.parameters["arguments.shift"] == 0
        assert sweep[0].metrics["fit_gap"] > 1
        assert best.metrics["fit_gap"] < 0.05
        return best

    def test_the_wrong_class_of_a_dataset_gets_a_bad_fit(self):
        training, test = (create_dataset(count) for count in (120, 40))
        self.search_the_shift(divco.Data(training, validation=test))

    def test_so_does_that_of_a_folder_whose_real_images_get_the_same_scores(self):
        model = {"channels": 1, **SIZE}
        best = self.search_the_shift(write_classes("images"), model=model)
        self.assert_real_images_get_the_same_scores(best, "images", "class_conditional", model)

    def test_the_real_images_of_two_domains_get_the_same_scores(self):
        model = {"image_size": 32}
        best = divco.run(Swapping.main, data=write_pairs("images"), task="unpaired", model=model, **SHORT).best
        self.assert_real_images_get_the_same_scores(best, "images", "unpaired", model)


class TestEvaluations:
    @pytest.fixture(autouse=True)
    def datasets(self):
        self.training, self.test = (create_dataset(count) for count in (120, 40))

    def test_fid_ranks_loops_with_a_dataset_on_any_workers_and_leaves_no_trace(self):
        data = divco.Data(self.training, validation=self.test)
        settings = SHORT | {"module": Noisy.main, "steps": 4, "checkpoint": {"every": 2}, "shards": {"data": 2}}
        evaluated = {"evaluation": {"samples": 100}, "goal": "frechet_distance", **settings}
        sweep = divco.run(data=data, method="grid", parameters={"arguments.noise": [0.5, 0.1]}, **evaluated)
        assert sweep.best.parameters["arguments.noise"] == 0.1

        two = divco.run(
            data=data, **evaluated | {"devices": "cpu:2", "resources": {"workers": 2}, "results": "two"}
        ).best
        assert sweep.best.metrics | {"samples_per_s": 0} == two.metrics | {"samples_per_s": 0}
        assert divco.run(data=data, results="plain", **settings).best.weights_sha256 == two.weights_sha256
        figures = evaluate(sweep.best, "--metrics", "frechet_distance", "kernel_distance")
        assert figures == {name: two.metrics[name] for name in ("frechet_distance", "kernel_distance")}

    def test_fid_needs_held_out_rows_and_the_fit_a_condition_and_the_user_is_told(self, capsys):
        settings = {"module": Unconditional.main, "evaluation": {"samples": 100}, **SHORT}
        with pytest.raises(ValueError, match="needs validation examples"):
            divco.run(data=self.training, goal="frechet_distance", **settings)
        capsys.readouterr()

        best = divco.run(data=self.training, **settings).best
        assert re.search("left out evaluation.*validation", _program.call("get", best.id)["reason"])
        figures = evaluate(best, "--against=train", "--metrics=fit_gap")
        assert "fit_gap" not in best.metrics | figures
        assert best.value == best.metrics["realism_gap"]
        assert capsys.readouterr().err.count("fit_gap is left out") == 2

    def test_a_loop_that_ignores_its_noise_collapses(self):
        search = {"method": "grid", "parameters": {"arguments.noise": [0, 0.1]}, "on_collapse": "stop"}
        sweep = divco.run(
            Lookup.main, data=self.training, **SHORT | {"steps": 200, "checkpoint": {"every": 50}}, **search
        )
        collapses = [_program.call("get", sweep[index].id).get("collapse") for index in range(2)]
        assert re.search("mode collapse", collapses[0]["reason"])
        assert collapses[1] is None
