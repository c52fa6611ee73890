"""Tests a loop's own validation. The reference is the same script with its own `for`, on gloo."""

import dataclasses
import functools
import io
import itertools
import json
import os
import pathlib
import random
import re
import signal
import sys

import divco
import markers
import numpy
import plain_loop
import pytest
import torch
import validating_steps
from assertions import assert_equal, assert_mentions
from divco._child.process import user_warnings
from divco._child.training.validation_results import read_results
from divco._core.errors import StepError
from forked_shards import Shard, run_shards, run_with_gloo
from stand_in import Trial
from torch import distributed, nn
from torch.utils.data import DataLoader, DistributedSampler, IterableDataset
from trials import list_trials
from validating_steps import CASES, EPOCH_STEPS, SHARDS, STEPS

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")

QUICK_CASES = ("plateau", "global_best", "persistent_workers", "rank_0_without_ddp")
POINTS = list(torch.arange(48.0).sin().view(12, 4))


@pytest.fixture(autouse=True)
def no_earlier_warnings():
    user_warnings.take()


def select_numbers(validations):
    """Leaves out the pictures and the times of a `validating_steps.Case`."""
    return {
        step: {name: value for name, value in results.items() if name not in ("samples", "seconds")}
        for step, results in validations.items()
    }


def train_on_gloo(case, steps=STEPS):
    """Returns the weights of rank 0, and its metrics by their steps."""
    reference = dataclasses.replace(case, has_ddp=True)

    def train():
        main = functools.partial(validating_steps.create_loop, reference)
        validations = {}
        loop = plain_loop.train(main, steps, SHARDS, distributed.get_rank(), validations=validations)
        return loop.net.state_dict(), validations

    weights, validations = run_with_gloo(SHARDS, train)[0]
    return weights, select_numbers(validations)


def create_loop(validate, data=None, every=None, model=None):
    """Returns a tiny training, whose epoch has three steps by default."""
    model = model or nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(x):
        loss = (model(x) - x.cos()).square().mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    data = DataLoader(POINTS, 4) if data is None else data
    return divco.Loop(train_step, data, validate=validate, validate_every=every)


def open_trial(validate, data=None, every=None, **settings):
    return Trial(lambda: create_loop(validate, data, every), **settings)


def mark(name):
    marks = [] if name in QUICK_CASES else [pytest.mark.long]
    needs = [pytest.mark.needs("torchmetrics")] if CASES[name].has_torchmetrics else []
    return pytest.param(name, marks=marks + needs)


@pytest.mark.filterwarnings("ignore")
class TestShards:
    @pytest.mark.slow
    @pytest.mark.parametrize("name", [mark(name) for name in CASES])
    def test_a_script_keeps_its_weights_and_its_metrics_through_audits_and_a_restart(self, name):
        if CASES[name].has_torchmetrics:
            import torchmetrics  # noqa: F401 - otherwise, each fork would import it

        main = functools.partial(validating_steps.main, name)
        audits = [0, EPOCH_STEPS - 1, EPOCH_STEPS, 2 * EPOCH_STEPS]
        stop = 2 * EPOCH_STEPS + 2

        def start(seat):
            trial = Shard(seat, main).train(stop - 1, audits)
            trial.validate()
            return trial.train(stop, audits).save_all(), trial.validations, trial.warning

        def finish(seat):
            trial = Shard(seat, main).load(stop, checkpoint).train(STEPS, audits=()).compare()
            return trial.worker.step.module.net.state_dict(), trial.validations

        (checkpoint, early, warning), _ = run_shards(SHARDS, start)
        (weights, late), _ = run_shards(SHARDS, finish)
        expected_weights, expected_metrics = train_on_gloo(CASES[name])
        assert select_numbers(early | late) == expected_metrics
        assert_equal(weights, expected_weights)
        assert warning is None
        if CASES[name].steering != "none":
            assert expected_metrics[STEPS]["rate"] < 0.1

    def test_a_scheduler_that_only_rank_0_steps_is_refused(self):
        def train(seat):
            main = functools.partial(validating_steps.create_loop, validating_steps.STEERS_ALONE)
            with pytest.raises(StepError, match="different values.*step a scheduler in all of them"):
                Shard(seat, main).train(STEPS, audits=()).compare()

        run_shards(SHARDS, train)

    def test_only_the_result_of_shard_0_counts(self):
        def train(seat):
            result = {"rank": 0, "images": torch.ones(1, 1, 2, 2)} if seat.shard == 0 else {"rank": 1, "text": "a"}
            trial = Shard(seat, lambda: create_loop(lambda: result, every=1)).train(1, audits=())
            return trial.validations, list(trial.read_pictures()), user_warnings.take()

        assert run_shards(SHARDS, train) == [({1: {"rank": 0}}, ["images"], []), ({1: {}}, [], [])]


class Stream(IterableDataset):
    def __iter__(self):
        return iter(POINTS)


def return_position(step, epoch):
    return {"step": step, "epoch": epoch}


class TestPeriods:
    @pytest.mark.parametrize("data", [POINTS, DataLoader(POINTS, 5)], ids=["Dataset", "DataLoader"])
    def test_each_epoch_ends_with_a_validation(self, data):
        validations = open_trial(return_position, data).train(8).validations
        assert validations == {3: {"step": 3, "epoch": 0}, 6: {"step": 6, "epoch": 1}}

    @pytest.mark.parametrize(
        ("data", "every"),
        [(POINTS, None), (DataLoader(POINTS, 5), None), (DataLoader(POINTS, 5, drop_last=True), None), (POINTS, 7)],
    )
    def test_the_server_learns_which_step_to_audit_for_the_first_validation(self, data, every):
        trial = open_trial(return_position, data, every)
        assert trial.probed["first_validation"] == min(trial.train(8).validations)

    def test_an_audit_refuses_a_validation_that_steers_by_chance(self):
        def main():
            model = nn.Linear(4, 4)
            return create_loop(lambda: model.bias.data.add_(random.SystemRandom().random()).sum(), None, 6, model)

        with pytest.raises(StepError, match=r"train_step\(\) or validate\(\).*exact: false"):
            Trial(main).train(6)

    def test_validate_every_replaces_the_epochs(self):
        trial = open_trial(return_position, every=2).train(7)
        assert {step: metrics["epoch"] for step, metrics in trial.validations.items()} == {2: 0, 4: 1, 6: 1}
        assert trial.validate() == {"step": 7, "epoch": 2}

    def test_data_without_a_length_get_a_number_of_steps(self, monkeypatch):
        monkeypatch.setattr("divco._child.stepping.validation.WITHOUT_EPOCHS", 4)
        assert list(open_trial(return_position, DataLoader(Stream(), 4)).train(9).validations) == [4, 8]

    @pytest.mark.parametrize(
        ("settings", "rule"),
        [
            ({"epochs": 4}, "after each epoch"),
            ({}, "after each epoch"),
            ({"data": DataLoader(Stream(), 4)}, "every 1000 steps"),
        ],
    )
    def test_fewer_than_five_validations_get_advice(self, settings, rule):
        [warning] = open_trial(return_position, **settings).probed["warnings"]
        assert_mentions(warning, "fewer than 5", rule, "validate_every")

    @pytest.mark.parametrize("settings", [{"epochs": 5}, {"data": DataLoader(POINTS, 6)}, {"every": 9}])
    def test_five_or_a_chosen_period_get_none(self, settings):
        assert open_trial(return_position, **settings).probed["warnings"] == []

    def test_a_loop_without_validate_has_none(self):
        trial = open_trial(validate=None)
        assert (trial.opened["validates"], trial.probed["warnings"], trial.train(4).validations) == (False, [], {})


class TestModes:
    def test_the_function_gets_the_modes_of_the_training_and_leaves_them_as_they_were(self):
        model = nn.Sequential(nn.Linear(4, 4), nn.Dropout().eval(), nn.BatchNorm1d(4))

        def validate(step):
            seen = {"is_training": model.training, "has_gradients": torch.is_grad_enabled()}
            model.eval()
            torch.set_grad_enabled(False)
            return seen

        trial = Trial(lambda: create_loop(validate, every=1, model=model))
        for step in (1, 2, 3):
            assert trial.train(step).validations[step] == {"is_training": 1, "has_gradients": 1}
            assert [layer.training for layer in model.modules()] == [True, True, False, True]

    def test_a_layer_that_the_function_freezes_stays_frozen_also_in_a_new_process(self):
        def main():
            model = nn.Sequential(nn.Linear(4, 4), nn.BatchNorm1d(4))
            return create_loop(lambda: model[1].eval() and None, model=model)

        whole = Trial(main).train(4)
        continued = Trial(main).load(4, whole.save()).train(6)
        assert continued.worker.step.module.model[1].num_batches_tracked == 3
        assert continued.hash() == whole.train(6).hash()

    def test_a_layer_that_two_networks_share_keeps_its_mode(self):
        norm = nn.BatchNorm1d(4).eval()
        first = nn.Sequential(nn.Linear(4, 4), norm)
        second = nn.Sequential(norm)
        Trial(lambda: create_loop(lambda: first.eval() and second.eval() and None, model=first)).train(3)
        assert (first.training, second.training, norm.training) == (True, True, False)

    def test_a_layer_that_a_frozen_block_shares_keeps_its_mode(self):
        norm = nn.BatchNorm1d(4)
        frozen = nn.Sequential(norm).eval()
        model = nn.Sequential(nn.Linear(4, 4), norm.train(), frozen)
        Trial(lambda: create_loop(lambda: model.eval() and None, model=model)).train(3)
        assert (model.training, frozen.training, norm.training) == (True, False, True)

    def test_a_layer_hears_that_the_training_goes_on(self):
        class Merging(nn.Linear):
            def train(self, mode=True):
                self.is_merged = not mode
                return super().train(mode)

        model = Merging(4, 4).train()
        trial = Trial(lambda: create_loop(lambda: float(model.eval().is_merged), model=model)).train(3)
        assert (trial.validations, model.is_merged) == ({3: {"val_loss": 1}}, False)


class TestLoaders:
    @pytest.mark.parametrize("is_shared", [False, True])
    def test_a_generator_draws_on_in_each_validation_also_in_a_new_process(self, is_shared):
        def main():
            generator = torch.Generator().manual_seed(1)
            loader = DataLoader(POINTS, 4, shuffle=True, generator=generator if is_shared else None)
            val_loader = DataLoader(range(1000), 1, shuffle=True, generator=generator)

            def validate():
                return {"first": next(iter(val_loader))}

            return create_loop(validate, loader, every=2)

        whole = Trial(main).train(5)
        continued = Trial(main).load(5, whole.save()).train(10)
        assert whole.train(10).hash() == continued.hash()
        assert continued.validations == {step: whole.validations[step] for step in (6, 8, 10)}
        assert len({results["first"] for results in whole.validations.values()}) == 5
        assert whole.warning is None

    def test_the_sampler_of_the_training_has_the_epoch_that_has_just_ended(self):
        def create_loader():
            return DataLoader(POINTS, 6, sampler=DistributedSampler(POINTS, num_replicas=1, rank=0))

        plain = create_loader()
        expected = {}
        for epoch in range(3):
            plain.sampler.set_epoch(epoch)
            expected[2 * (epoch + 1)] = {"val_loss": next(iter(plain.sampler))}
        assert expected[4] != expected[2] != expected[6]

        loader = create_loader()
        trial = Trial(lambda: create_loop(lambda: next(iter(loader.sampler)), loader)).train(6)
        assert trial.validations == expected
        trial.audit()  # rehearses the first step of the next epoch
        assert trial.validate() == expected[6]

    def test_the_cache_of_its_dataset_is_in_no_checkpoint(self):
        def save(has_cache):
            val_loader = DataLoader(validating_steps.Points(first=0, count=8, has_cache=has_cache), 4)
            trial = open_trial(lambda: sum(x.sum() for x in val_loader)).train(5)
            assert trial.warning is None
            return trial.hash()

        assert save(has_cache=True) == save(has_cache=False)

    def test_each_batch_and_each_call_of_a_network_is_a_sign_of_progress(self, monkeypatch):
        reports = []
        monkeypatch.setattr("divco._core.progress._SECONDS_BETWEEN_REPORTS", -1)
        monkeypatch.setattr("divco._core.progress.report", lambda: reports.append(None))

        def count_reports(validate):
            trial = open_trial(validate).train(1)
            reports.clear()
            trial.validate()
            return len(reports)

        assert count_reports(lambda: len(list(DataLoader(POINTS, 1)))) >= len(POINTS)
        assert count_reports(lambda: len(list(map(nn.Tanh(), POINTS)))) >= len(POINTS)


def read(result):
    """Returns the metrics and the pictures of a validation with this result."""
    trial = open_trial(lambda: result, every=1).train(1, audits=())
    return trial.validations[1], trial.read_pictures()


class TestResults:
    def test_each_kind_of_number_is_a_metric_with_its_own_name(self):
        weight = torch.full([1, 1], 2.0, requires_grad=True)
        numbers = [1, 0.1, True, numpy.float32(3), numpy.array([4]), numpy.True_, weight * 1, torch.inf]
        names = ["precision", "val/acc", "loss_g", "train_loss", "lr", 5, "top 1", "step"]
        metrics, pictures = read(dict(zip(names, numbers)) | {"absent": None})
        assert metrics == dict(zip(map(str, names), [1, 0.1, 1, 3, 4, 1, 2, torch.inf]))
        assert (pictures, user_warnings.take()) == ({}, [])

    def test_a_result_without_a_dictionary_is_the_loss_or_the_samples(self):
        assert read(torch.tensor(0.5)) == ({"val_loss": 0.5}, {})
        assert read(None) == ({}, {})
        metrics, pictures = read(torch.rand(2, 3, 8, 8))
        assert (metrics, list(pictures), user_warnings.take()) == ({}, ["samples"], [])

    def test_any_other_value_is_left_out_with_a_warning(self):
        others = {"text": "a", "per_class": torch.ones(3), "maps": torch.ones(2, 5, 4, 4), "nested": {"a": 1}, "z": 1j}
        assert read(others | {"kept": 1}) == ({"kept": 1}, {})
        [warning] = user_warnings.take()
        assert_mentions(warning, *(f"{name} (a " for name in others), "[images, 1 or 3, height, width]")

    def test_a_tuple_gets_the_advice_to_return_a_dictionary(self):
        assert read((0.5, 0.9)) == ({}, {})
        assert_mentions(*user_warnings.take(), "the result of validate, which is a tuple", "return a dictionary")

    def test_one_image_and_those_of_pil_are_pictures_too(self):
        import PIL.Image

        image = torch.randint(50, 100, (3, 64, 70), dtype=torch.uint8)
        drawn = PIL.Image.fromarray(image.permute(1, 2, 0).numpy())
        results = {"one": image, "pil": drawn, "list": [drawn] * 2, "uneven": [drawn, drawn.resize((8, 8))]}
        expected = {"one": image, "pil": image, "list": read(torch.stack([image] * 2))[1]["samples"]}
        assert_equal(read(results)[1], expected)
        assert_mentions(*user_warnings.take(), "uneven", "one size")

    def test_a_picture_without_finite_values_has_no_range(self):
        [picture] = read_results(torch.full((1, 4, 4), torch.nan)).pictures
        assert numpy.isnan([picture["low"], picture["high"]]).all()

    def test_images_form_a_grid_from_their_lowest_to_their_highest_value(self):
        images = torch.tensor([-3.0, -2.0, 2.0]).view(3, 1, 1, 1).repeat(1, 1, 64, 70)
        images[2, 0, 0, :2] = torch.tensor([torch.nan, torch.inf])
        [grid] = read(images)[1]["samples"]
        assert grid.shape == (2 * 64 + 2, 2 * 70 + 2)
        assert [grid[row, column].item() for row, column in [(9, 9), (9, 99), (99, 9), (66, 0)]] == [0, 51, 255, 0]

    def test_bytes_keep_their_values_and_their_channels(self):
        image = torch.randint(50, 100, (1, 3, 64, 64), dtype=torch.uint8)
        pictures = read({"tensor": image, "array": image.numpy()})[1]
        assert_equal(pictures, {"tensor": image[0], "array": image[0]})

    def test_a_picture_has_a_limited_size(self):
        batches = {
            "tiny": torch.rand(1, 1, 8, 4),
            "large": torch.rand(1, 1, 4, 4096),
            "many": torch.rand(99, 1, 64, 64),
        }
        sizes = {name: tuple(grid.shape[1:]) for name, grid in read(batches)[1].items()}
        assert sizes == {"tiny": (64, 32), "large": (1, 1024), "many": (8 * 66 - 2, 8 * 66 - 2)}

    def test_a_ninth_picture_is_left_out_with_a_warning(self):
        assert list(read({str(number): torch.rand(1, 1, 2, 2) for number in range(9)})[1]) == list("01234567")
        assert_mentions(*user_warnings.take(), "first 8")


class TestRefusals:
    @pytest.mark.parametrize(
        ("arguments", "words"),
        [
            ({"validate": lambda batch: None}, ["parameter batch", "own loader", "validate=lambda"]),
            ({"validate": 0.5}, ["validate", "function", "0.5"]),
            ({"validate_every": 5}, ["validate_every", "add validate="]),
            ({"validate": dict.clear, "validate_every": 0}, ["validate_every", "found 0"]),
            ({"validate": dict.clear, "validate_every": 0.5}, ["validate_every", "steps", "0.5"]),
            ({"val_loader": POINTS}, ["val_loader", "validate=", "own loader"]),
            ({"val_check_interval": 5}, ["val_check_interval", "validate_every"]),
            ({"data": divco.Data(POINTS, validation=POINTS)}, ["LightningModule", "validate="]),
        ],
    )
    def test_a_wrong_argument_is_named_with_its_fix(self, arguments, words):
        with pytest.raises((TypeError, ValueError)) as raised:
            divco.Loop(lambda batch: None, **arguments)
        assert_mentions(raised.value, *words)

    @pytest.mark.parametrize("create", [iter, itertools.cycle, lambda loader: (batch for batch in loader)])
    def test_an_iterator_that_outlives_a_validation_is_named(self, create):
        batches = create(DataLoader(POINTS))

        class Trainer:
            def validate(self):
                return next(self.batches)

        trainer = Trainer()
        trainer.batches = batches
        for validate in (lambda: next(batches), trainer.validate):
            with pytest.raises(TypeError, match=r"iterator (self\.)?batches.*Create it inside validate"):
                create_loop(validate)

    def test_files_and_iterators_that_it_does_not_use_are_accepted(self):
        class Trainer:
            def validate(self):
                print(next(self.constant), file=self.log)

        trainer = Trainer()
        vars(trainer).update(constant=itertools.repeat(1), log=sys.stdout, batches=iter(POINTS))
        create_loop(trainer.validate)

    def test_other_parameters_keep_their_defaults(self):
        def validate(split=2, *others, epoch, **options):
            return {"split": split, "epoch": epoch}

        assert open_trial(validate).train(3).validations == {3: {"split": 2, "epoch": 0}}


SETTINGS = {"seed": 0, "steps": STEPS, "shards": {"data": SHARDS}, "goal": {"val_loss": "minimize"}, "progress": False}


def run(case="plateau", kills=(), **settings):
    """Returns the trial of a case. It must have been killed at each of these places."""
    orders = [pathlib.Path(f"kill in {place}") for place in kills]
    for order in orders:
        order.touch()
    trial = divco.run(f"{validating_steps.__file__}:main", arguments={"case": case}, **SETTINGS | settings)[0]
    assert not any(order.exists() for order in orders)
    assert (trial.state, trial.inexact) == ("succeeded", False), trial.reason
    return trial


def find_folder(trial):
    return pathlib.Path("results", trial.id.replace("/", "/trials/"))


def read_curve(trial, name):
    """Returns a metric by its steps. `trial.history()` would need pandas."""
    lines = map(json.loads, (find_folder(trial) / "metrics.jsonl").read_text().splitlines())
    return {line["step"]: line["metrics"][name] for line in lines if name in line["metrics"]}


def assert_as_on_gloo(trial, case):
    weights, validations = train_on_gloo(CASES[case])
    assert_equal(trial.load(at_step=STEPS).net.state_dict(), weights)
    expected = {step: metrics["val_loss"] for step, metrics in validations.items()}
    assert expected.items() <= read_curve(trial, "val_loss").items()
    return expected


@pytest.mark.slow
class TestFirstTrial:
    def test_two_shards_get_the_results_of_gloo_after_a_kill_in_a_step_and_one_in_a_validation(self):
        import PIL.Image

        trial = run(kills=["step 14", "validation 18"], devices="cpu:1")
        expected = assert_as_on_gloo(trial, "plateau")
        assert read_curve(trial, "val_loss") == expected

        pictures = sorted(file.name for file in find_folder(trial).glob("samples/*.png"))
        assert pictures == [f"step-{step:06}.png" for step in expected]
        assert PIL.Image.open(io.BytesIO(trial.picture().png)).width >= 2 * 64


@pytest.mark.long
class TestProgram:
    def test_more_steps_give_the_weights_of_one_run_although_each_end_validates(self, server):
        for steps in (12, 15, 24):
            trial = run(server=server, name="longer", steps=steps, resume=True)
            assert max(read_curve(trial, "val_loss")) == steps
        assert_as_on_gloo(trial, "plateau")

    def test_a_kill_in_the_closing_validation_loses_no_metric(self, server):
        killed = run(server=server, name="killed", steps=15, kills=["validation 15"], resources={"workers": 2})
        _, expected = train_on_gloo(CASES["plateau"], steps=15)
        whole = run(server=server, name="whole", steps=15)
        assert list(read_curve(whole, "val_loss")) == [*expected, 15]
        assert read_curve(killed, "val_loss") == read_curve(whole, "val_loss")
        assert (killed.weights_sha256, killed.value) == (whole.weights_sha256, whole.value)
        assert (find_folder(killed) / "samples/step-000015.png").exists()

    def test_a_global_that_first_changes_just_before_a_checkpoint_is_saved(self, server):
        assert_as_on_gloo(run("global_best", kills=["step 14"], server=server), "global_best")

    def test_further_checkpoints_get_no_validation(self, server):
        trial = run(server=server, steps=12, checkpoint={"every": 4, "keep_last": 9})
        assert list(read_curve(trial, "val_loss")) == [6, 12]
        saved = sorted(int(folder.name.split("-")[1]) for folder in find_folder(trial).glob("checkpoints/step-*"))
        assert saved == [4, 6, 8, 12]


def overshoot(killed_step=None, shift=0):
    """Its weight grows by 1 in each step, and the validation's targets have the mean 5 and the variance 10."""
    weight = nn.Parameter(torch.zeros(()))
    optimizer = torch.optim.SGD([weight], 1.0)

    def train_step(batch, step):
        if step == killed_step and markers.leave("killed"):
            os.kill(os.getpid(), signal.SIGKILL)
        loss = -weight
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return {"loss": loss}

    def validate():
        others = {f"class/{number}": number for number in range(100)}
        return {"loss": (weight - torch.arange(11.0)).square().mean() + shift, "accuracy": 0.5} | others

    return divco.Loop(train_step, DataLoader(range(11), batch_size=3), validate=validate)


def train_without_validation():
    return create_loop(validate=None)


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestGoals:
    GOAL = {"val_loss": "minimize"}

    def test_a_patience_ends_a_trial_at_the_same_step_on_two_workers_and_after_a_kill(self, capsys):
        workers = {"devices": "cpu:2", "shards": {"data": 2}, "resources": {"workers": 2}}
        settings = {"epochs": 20, "early_terminate": {"patience": 2}, "goal": self.GOAL}
        trial = divco.run(overshoot, arguments={"killed_step": 7}, **workers, **settings).best
        assert os.path.exists("killed")

        # An epoch has two steps. The value of step 6 is only a tie.
        history = trial.history()
        assert history["val_loss"].dropna().to_dict() == {2: 19, 4: 11, 6: 11, 8: 19}
        assert (trial.metrics["accuracy"], trial.metrics["class/99"]) == (0.5, 99)
        assert (trial.state, history.index[-1], trial.load(at_step=8).weight.item()) == ("succeeded", 8, 8)
        printed = capsys.readouterr().err
        assert re.search(r"step 8.*val_loss.*early_terminate.patience.*11 at step 4", printed)
        assert re.search("loss from its training and from its validation.*val_loss", printed)

    def test_a_goal_that_the_first_validation_lacks_ends_the_trial_there(self):
        with pytest.raises(RuntimeError, match="(?s)acuracy.*returns accuracy, class/0"):
            divco.run(overshoot, epochs=20, goal={"acuracy": "maximize"}, devices="cpu:1")
        assert [folder.name[:11] for folder in pathlib.Path().glob("results/*/trials/0/checkpoints/step-*")] == [
            "step-000004"
        ]

    def test_a_result_that_ignores_the_seed_shows_no_lead(self):
        search = {"method": "grid", "parameters": {"arguments.shift": [0, 30]}, "goal": self.GOAL}
        sweep = divco.run(overshoot, steps=1, devices="cpu:1", progress=False, **search)
        assert [trial.value for trial in list_trials(sweep)] == [26, 56]
        assert "may be luck" in sweep.verdict

        repeats = sweep.extend(confirm=True).trials().sort_values("rank")[:8]
        assert list(repeats["mean"]) == [26] * 4 + [56] * 4
        assert "ignore its seed" in sweep.verdict

    def test_without_a_validation_the_last_tenth_ranks_a_trial_however_it_has_trained(self):
        settings = {"shards": {"data": 2}, "report_every": 1, "devices": "cpu:2", "progress": False, "resume": True}
        divco.run(train_without_validation, steps=47, **settings)
        trial = divco.run(train_without_validation, steps=50, resources={"workers": 2}, **settings).best
        assert trial.value == pytest.approx(trial.history()["train_loss"].loc[46:50].mean(), abs=5e-13)
