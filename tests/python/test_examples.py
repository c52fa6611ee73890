"""Tests the five methods in examples/python, on a few made-up images in the format of Fashion-MNIST."""

import contextlib
import copy
import functools
import gzip
import importlib.util
import inspect
import pathlib
import random
import runpy
import sys
from unittest import mock

import divco
import forked_shards
import pytest
import torch
from assertions import assert_equal, assert_trained
from stand_in import Trial
from torch import nn
from torch.testing import assert_close

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "examples/python"
SEARCHES = ["divco_classes", "divco_pairs", "divco_domains"]
NAMES = [*SEARCHES, "stylegan2", "flow_matching"]
GOALS = dict.fromkeys(NAMES, "energy_distance") | {"divco_pairs": "energy_score", "flow_matching": "val_loss"}
IMAGES = 240


@pytest.fixture(autouse=True)
def made_up_data(folder, monkeypatch):
    """Has only sneakers and boots, so that each example finds several images of a class to validate on."""
    files = folder / "fashion-mnist"
    files.mkdir()
    pixels = torch.randint(256, [IMAGES * 28 * 28], dtype=torch.uint8).numpy().tobytes()
    (files / "train-images-idx3-ubyte.gz").write_bytes(gzip.compress(bytes(16) + pixels))
    (files / "train-labels-idx1-ubyte.gz").write_bytes(gzip.compress(bytes(8) + bytes([7, 9] * (IMAGES // 2))))
    monkeypatch.setenv("DIVCO_DATA", str(folder))


@functools.cache
def load(name):
    spec = importlib.util.spec_from_file_location(name, EXAMPLES / f"{name}.py")
    sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sys.modules[name])
    return sys.modules[name]


def shrink(name, **arguments):
    return functools.partial(load(name).main, batch_size=4, width=4, **arguments)


def find_generator(loop):
    return loop.G if hasattr(loop, "G") else loop.model


@pytest.mark.usefixtures("no_generators_of_libraries")
class TestTraining:
    @pytest.mark.slow
    @pytest.mark.parametrize("name", NAMES)
    def test_it_trains_and_validates_without_a_warning(self, name):
        """test_laws.py resumes each example."""
        trial = Trial(shrink(name))
        untrained = copy.deepcopy(find_generator(trial.worker.step.module))
        assert trial.probed["warnings"] == []
        trial.train(3, audits=())
        assert_trained(untrained, find_generator(trial.worker.step.module))
        assert GOALS[name] in trial.validate()
        assert trial.read_pictures()

    @pytest.mark.slow
    @pytest.mark.parametrize("name", NAMES)
    def test_two_shards_keep_the_same_weights(self, name):
        main = shrink(name)

        def train(seat):
            return forked_shards.Shard(seat, main).train(2, audits=()).worker.step.module.state_dict()

        assert_equal(*forked_shards.run_shards(2, train))

    @pytest.mark.slow
    @pytest.mark.parametrize("name", SEARCHES)
    def test_each_searched_value_changes_the_generator(self, name):
        def train(**arguments):
            torch.manual_seed(0)
            random.seed(0)
            loop = shrink(name, **arguments)()
            loop.train_step(next(iter(loop.load_data())))
            return nn.utils.parameters_to_vector(loop.G.parameters())

        usual = train()
        assert torch.equal(train(), usual)
        for change in ({"lambda_contra": 0}, {"tau": 0.5}, {"radius": 1}):
            assert not torch.equal(train(**change), usual), change

    @pytest.mark.slow
    @pytest.mark.parametrize("name", NAMES)
    def test_all_tensors_are_created_on_the_device_of_the_batch(self, name):
        """Here, any other tensor lands on the device meta. Adam creates its counters in the first step."""
        loop = shrink(name)()
        batch = next(iter(loop.load_data()))
        if hasattr(loop, "validation_loader"):
            loop.validation_loader = list(loop.validation_loader)  # a DataLoader can't draw its seed on that device
        train_step = functools.partial(loop.train_step, step=0) if name == "stylegan2" else loop.train_step
        train_step(batch)
        with torch.device("meta"):
            train_step(batch)
            results = loop.validate()
        assert all(value.isfinite().all() for value in results.values())


@pytest.mark.long
@pytest.mark.null_gpu
@pytest.mark.parametrize("name", NAMES)
def test_it_trains_and_validates_on_a_gpu(name, monkeypatch):
    # Only one worker of a process can replace these operators.
    monkeypatch.setattr("divco._child.patches.deterministic_operators.register", contextlib.nullcontext)
    trial = Trial(shrink(name), device="cuda").train(2, audits=())
    assert GOALS[name] in trial.validate()
    assert all(weight.is_cuda for weight in trial.worker.step.module.parameters())


class TestFormulas:
    @pytest.mark.parametrize("name", ["divco_domains", "stylegan2"])
    def test_the_energy_distance_notices_a_collapse(self, name):
        energy_distance = load(name).energy_distance
        real, good = torch.randn(2, 1000, 4)
        assert energy_distance(good, real) == pytest.approx(0, abs=0.02)
        assert energy_distance(torch.zeros_like(real), real) > 0.5

    def test_the_energy_distance_for_classes_also_notices_wrong_classes(self):
        energy_distance = load("divco_classes").energy_distance
        labels = torch.arange(1000) % 2
        centres = 3.0 * labels[:, None].expand(-1, 4)
        real, good = centres + torch.randn(2, 1000, 4)
        assert energy_distance(good, real, labels) == pytest.approx(0, abs=0.02)
        assert energy_distance(centres, real, labels) > 0.5
        assert energy_distance(good.roll(1, 0), real, labels) > 5

    def test_styles_switch_once_in_nine_of_ten_examples(self):
        first = torch.zeros(4000, 8, 1)
        switches = load("stylegan2").mix_styles(first, first + 1).diff(dim=1)[:, :, 0]
        assert switches.sum(1).max() == 1
        assert_close(switches.mean(0), torch.full([7], 0.9 / 7), atol=0.03, rtol=0)

    def test_the_path_length_of_a_scaling_is_its_factor(self):
        styles = torch.randn(8, 4, 32 * 32, requires_grad=True)
        lengths = load("stylegan2").measure_path_lengths(3 * styles.view(8, 4, 32, 32), styles)
        assert_close(lengths, torch.full([8], 3.0), atol=0.15, rtol=0)

    def test_a_styled_convolution_equals_one_with_demodulated_weights(self):
        stylegan2 = load("stylegan2")
        layer = stylegan2.StyledConv(3, 5)
        x = torch.randn(1, 3, 4, 4)
        style = torch.randn(1, stylegan2.LATENT_DIM)
        weight = layer.weight * (1 + layer.affine(style))[:, :, None, None]
        weight = weight / weight.square().sum((1, 2, 3), keepdim=True).sqrt()
        assert_close(layer(x, style), stylegan2.activate(torch.conv2d(x, weight, padding=1)))

    def test_the_right_flow_has_no_loss_and_guidance_multiplies_what_the_class_adds(self):
        flow_matching = load("flow_matching")
        ends = torch.tensor([0.3, -0.2, *[0.1] * 9]).view(-1, 1, 1, 1).expand(-1, 1, 28, 28)
        labels = torch.tensor([0, 1])

        def model(points, times, labels):
            return (ends[labels] - points) / (1 - times[:, None, None, None])

        assert flow_matching.flow_loss(model, ends[labels], labels) < 1e-8
        assert_close(flow_matching.generate(model, labels, guidance=3).mean((1, 2, 3)), torch.tensor([0.7, -0.8]))


def run_as_script(name, *arguments):
    with mock.patch.object(sys, "argv", [name, *arguments]):
        runpy.run_path(str(EXAMPLES / f"{name}.py"), run_name="__main__")


@pytest.mark.long
class TestCommands:
    @pytest.mark.parametrize("name", SEARCHES)
    def test_a_search_starts_with_the_defaults_and_then_tries_the_baseline(self, name, folder):
        run_as_script(name, "--steps=1", "--trials=2")
        [results] = folder.glob("results/divco-*")
        sweep = divco.Sweep(results)
        defaults = inspect.signature(load(name).main).parameters
        expected = {key: defaults[key].default for key in ("lambda_contra", "tau", "radius")}
        assert sweep[0].parameters == pytest.approx(expected)
        assert sweep[1].parameters["lambda_contra"] == 0
        assert (folder / f"{name.replace('_', '-')}.png").exists()

    @pytest.mark.parametrize("name", ["stylegan2", "flow_matching"])
    def test_two_shards_train_and_end_with_a_picture(self, name, folder):
        run_as_script(name, "--steps=1", "--shards=2")
        assert (folder / f"{name.replace('_', '-')}.png").exists()
