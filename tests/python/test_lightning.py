"""Compares the training of unchanged LightningModules with `Trainer.fit`. Importing Lightning takes seconds."""

import collections
import copy
import itertools
import os
import pathlib
import runpy
import warnings
from unittest import mock

import divco
import pytest
import stand_in
import torch
from assertions import assert_equal, assert_mentions
from divco import _program
from divco._bundle import bundle, digests
from divco._child.process import user_warnings
from divco._child.training.optimizers import AVERAGE
from divco._client.modules import pack_step
from divco._core import progress
from divco._core.errors import StepError
from divco._core.fixed_data import FixedData
from divco._lightning import logs
from divco._lightning.fit import Fit
from divco._lightning.step import Length, adapt
from divco._state.found import StoredValues
from forked_shards import Shard, run_shards, run_with_gloo
from stand_in import send
from torch import nn
from torch.utils.data import DataLoader, Dataset, DistributedSampler, Subset, WeightedRandomSampler

EPOCHS = 3
BATCHES = {1: 5, 2: 3}
"""The length of an epoch, by the number of shards."""

EXAMPLE = pathlib.Path(__file__).resolve().parents[2] / "examples/python/lightning_gan.py"
SLOW_CASES = ["accumulating", "bf16", "ema", "own_average", "growing", "streams", "persistent", "swapping"]
CASES = ["gan", "classifier", "hooks", "combined", *(pytest.param(case, marks=pytest.mark.slow) for case in SLOW_CASES)]


def with_lightning(test):
    marks = [
        pytest.mark.needs("lightning", "torchmetrics"),
        pytest.mark.filterwarnings("ignore"),
        pytest.mark.usefixtures("no_generators_of_libraries"),
    ]
    for mark in marks:
        test = mark(test)
    return test


@pytest.fixture
def modules():
    import lightning_modules

    return lightning_modules


def main():
    """A script, which has no use for a Trainer."""
    return divco.Loop(lambda batch: None)


def open_trial(create, datamodule=None, trainer=None, data=None, seat=None, epochs=EPOCHS):
    """Returns a trial, or one of its shards. Like a worker, it gets its own copy of all objects."""
    source = stand_in.imitate_bundle(create)
    source.data = data
    source.fit = copy.deepcopy(Fit(None, datamodule, trainer or {}))
    return Shard(seat, source, epochs=epochs) if seat else stand_in.Trial(source, shards=1, epochs=epochs)


def list_curves(trial):
    curves = collections.defaultdict(list)
    for record in trial.records:
        for name, value in record["curves"].items():
            curves[name].append(value)
    return dict(curves)


def describe(module, curves, validations):
    calls = getattr(module, "calls", None)
    return {"weights": dict(module.state_dict()), "calls": calls, "curves": curves, "validations": validations}


def describe_trial(trial):
    return describe(trial.worker.step.module.module, list_curves(trial), trial.validations)


def read_weights(checkpoint):
    """Returns the module's tensors as `load()` and exports choose them."""
    weights = checkpoint[0]
    names = [name for name in weights if not name.endswith(AVERAGE)]
    return {name.removeprefix("module."): weights.get(name + AVERAGE, weights[name]) for name in names}


def validate_with_lightning(modules, case, weights):
    """Returns the metrics of `Trainer.validate` for some weights, without any callback."""
    create, datamodule, keywords = modules.CASES[case]

    class Loaded(create):
        def on_validation_start(self):
            self.load_state_dict(weights)

    trainer = modules.L.Trainer(accelerator="cpu", logger=False, precision=keywords.get("precision"))
    outputs = trainer.validate(Loaded(), datamodule=copy.deepcopy(datamodule), verbose=False)
    return {name: value for output in outputs for name, value in output.items()}


def assert_like_lightning(found, expected):
    """Lightning logs no batch whose gradient it accumulates."""
    assert_equal(found["weights"], expected["weights"])
    assert found["calls"] == expected["calls"]
    assert found["validations"] == expected["validations"]
    assert found["curves"].keys() == {"loss_training_step", *expected["curves"]}
    for name, values in expected["curves"].items():
        remaining = iter(found["curves"][name])
        assert all(value in remaining for value in values), name
        assert found["curves"][name][-1] == values[-1]


class TestArguments:
    """These need no Lightning."""

    @pytest.mark.parametrize(
        ("trainer", "words"),
        [
            ({"devices": 2, "max_epochs": 3}, ["devices=2", "shards=", "max_epochs=3", "epochs="]),
            ({"strategy": "fsdp"}, ["strategy='fsdp'", "ddp_find_unused_parameters_true"]),
            ({"logger": True}, ["logger=True", "callback="]),
            ({"val_check_interval": "00:01:00:00"}, ["val_check_interval", "batches"]),
            ({"gradient_clip_value": 1}, ["did you mean gradient_clip_val"]),
            ({"plugins": []}, ["plugins", "accumulate_grad_batches"]),
            (object(), ["found a object", "dictionary"]),
        ],
    )
    def test_what_divco_cannot_follow_is_refused_by_name(self, trainer, words):
        with pytest.raises(divco.InputError) as refusal:
            divco.run(main, trainer=trainer)
        assert_mentions(refusal.value, *words)

    def test_they_travel_with_the_step_and_tell_two_sweeps_apart(self):
        values = [pack_step(main, None, {"gradient_clip_val": limit}) for limit in (1, 2)]
        opened = [bundle.load((digests.find_store() / f"{one.rpartition(':')[2]}.zip").open("rb")) for one in values]
        identities = [one._archive.read(bundle.DESCRIPTION) for one in opened]
        assert identities[0] != identities[1]
        with opened[0]._file, opened[1]._file:
            assert type(opened[1].create({})) is divco.Loop
        assert opened[1].fit.trainer == {"gradient_clip_val": 2}

    def test_a_loop_does_not_ignore_them(self):
        with pytest.raises(StepError, match="trainer= needs a LightningModule"):
            open_trial(main, trainer={"precision": "bf16-mixed"})


@pytest.mark.slow
@with_lightning
def test_only_a_training_warns_of_a_missing_validation_loader(modules):
    data = divco.Data(DataLoader(modules.create_examples(8, seed=0), batch_size=4))
    with pytest.warns(UserWarning, match="no `val_dataloader`"):
        open_trial(modules.Classifier, data=data)
    with warnings.catch_warnings():
        warnings.filterwarnings("error", ".*val_dataloader")
        adapt(modules.Classifier(), None, None, Length(steps=1, epochs=None), "cpu")


class Augmented(Dataset):
    def __init__(self):
        self.transforms = [nn.Dropout(0.1)]
        self.size = 4
        self.file = None

    def __len__(self):
        return 8

    def __getitem__(self, index):
        self.file = self.file or object()
        return self.transforms[0](torch.ones(self.size))


class TestFixedData:
    """These need no Lightning."""

    @pytest.mark.parametrize("name", ["Augmented.size", "Dropout.p", "WeightedRandomSampler.num_samples"])
    def test_an_assignment_within_the_loader_is_named(self, name):
        dataset = Augmented()
        loader = DataLoader(Subset(dataset, range(4)), sampler=WeightedRandomSampler([1] * 4, 4))
        kind, attribute = name.split(".")
        [part] = [one for one in (dataset, dataset.transforms[0], loader.sampler) if type(one).__name__ == kind]
        with pytest.raises(StepError) as refusal, FixedData(loader).checking("on_train_start"):
            setattr(part, attribute, 1)
        assert_mentions(refusal.value, "on_train_start", name, "set_epoch")

    def test_a_hook_may_read_examples_and_call_set_epoch(self):
        class Growing(Augmented):
            def set_epoch(self, epoch):
                self.size = epoch

        loader = DataLoader(Augmented() + Growing())
        with FixedData(loader).checking("on_train_start"):
            list(loader)
            loader.dataset.datasets[1].set_epoch(2)


@with_lightning
class TestLikeTrainerFit:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("case", CASES)
    def test_on_one_device_and_after_a_restart(self, modules, case):
        expected = describe(*modules.fit(*modules.CASES[case], max_epochs=EPOCHS))
        steps = EPOCHS * BATCHES[1]
        trial = open_trial(*modules.CASES[case]).train(7, audits=[0, 4, 5])
        checkpoint = trial.save()
        trial.train(steps, audits=[steps - 1])
        assert_like_lightning(describe_trial(trial), expected)
        assert (trial.warning, trial.probed["warnings"]) == (None, [])
        state = StoredValues.parse(checkpoint[1], checkpoint[1].get).nodes
        assert [name for name in state if name.endswith((".cache", ".read"))] == []  # those of the validation's data
        resumed = open_trial(*modules.CASES[case]).load(7, checkpoint).train(steps)
        assert resumed.hash() == trial.hash()
        assert resumed.validations == {step: one for step, one in trial.validations.items() if step > 7}

    @pytest.mark.slow
    @pytest.mark.parametrize("case", ["gan", "accumulating", "ema", "combined", "streams"])
    def test_with_ddp_and_after_a_restart(self, modules, case):
        steps = EPOCHS * BATCHES[2]

        def train(seat):
            shard = open_trial(*modules.CASES[case], seat=seat).train(4, audits=[0, 2])
            checkpoint = shard.save_all()
            shard.train(steps)
            assert shard.warning is None
            return describe_trial(shard), checkpoint, shard.save_all()

        def resume(seat):
            return open_trial(*modules.CASES[case], seat=seat).load(4, checkpoint).train(steps).save_all()

        (found, checkpoint, last), (other, *_) = run_shards(2, train)
        expected, _ = run_with_gloo(2, lambda: describe(*modules.fit(*modules.CASES[case], max_epochs=EPOCHS)))
        assert_like_lightning(found, expected)
        assert list(other["curves"]) == ["loss_training_step"]  # the server would average any other one
        assert_equal(run_shards(2, resume)[0], last)

    @pytest.mark.slow
    def test_each_rank_returns_to_the_seed_of_seed_everything(self, modules):
        class Seeded(modules.Gan):
            def __init__(self):
                modules.L.seed_everything(3)
                super().__init__()

            def setup(self, stage):
                pass

        found, _ = run_shards(2, lambda seat: describe_trial(open_trial(Seeded, seat=seat).train(EPOCHS * BATCHES[2])))
        expected, _ = run_with_gloo(2, lambda: describe(*modules.fit(Seeded, None, {}, max_epochs=EPOCHS)))
        assert_equal(found["weights"], expected["weights"])

    @pytest.mark.parametrize("case", ["gan", "accumulating", "hooks"])
    def test_a_span_unpacks_the_logged_sums_once_and_trains_what_single_steps_do(self, modules, case):
        steps = EPOCHS * BATCHES[1]
        single = open_trial(*modules.CASES[case]).train(steps, audits=())
        spanned = open_trial(*modules.CASES[case])
        spans = 0
        with stand_in.create_files(1) as [file], mock.patch.object(logs, "unpack", wraps=logs.unpack) as unpack:
            while len(spanned.records) < steps:
                spanned.records += spanned.run_span(steps, file)
                spanned.step = len(spanned.records)
                spans += 1
        assert (spanned.records, spanned.hash()) == (single.records, single.hash())
        assert unpack.call_count == 2 * spans < steps

    def test_steps_become_max_steps_and_may_end_within_an_epoch(self, modules):
        class FourBatches(modules.Points):
            def train_dataloader(self):
                return DataLoader(self.train_set, batch_size=10)

        arguments = (
            modules.Classifier,
            FourBatches(),
            {"accumulate_grad_batches": 2, "callbacks": [modules.Average()]},
        )
        expected = describe(*modules.fit(*arguments, max_steps=stand_in.STEPS // 2))
        trial = open_trial(*arguments, epochs=None).train(stand_in.STEPS)
        assert_like_lightning(describe_trial(trial), expected)

    def test_max_steps_counts_the_last_batch_of_an_epoch_as_a_step_of_the_optimizer(self, modules):
        trial = open_trial(*modules.CASES["accumulating"], epochs=None)
        assert stand_in.STEPS == 2 * BATCHES[1]
        assert trial.worker.step.module.trainer.max_steps == 2 * 3

    def test_the_curve_of_the_loss_is_not_divided_by_the_accumulation(self, modules):
        curves = list_curves(open_trial(*modules.CASES["accumulating"]).train(2))
        assert curves["loss_training_step"] == curves["train_loss_step"]

    def test_the_example(self, modules):
        example = runpy.run_path(str(EXAMPLE))
        points = torch.randn(12, 2)

        class Gan(example["Gan"]):
            def train_dataloader(self):
                return DataLoader(points, batch_size=4)

            val_dataloader = train_dataloader

        expected = describe(*modules.fit(Gan, None, {}, max_epochs=EPOCHS))
        trial = open_trial(Gan).train(EPOCHS * 3)
        assert_like_lightning(describe_trial(trial), expected)
        assert list(trial.records[0]["norms"]) == ["module.generator", "module.discriminator"]

    def test_pytorch_lightning_with_loaders(self, modules):
        import pytorch_lightning

        class Old(pytorch_lightning.LightningModule):
            def __init__(self):
                super().__init__()
                self.layer = nn.Linear(4, 1)

            def training_step(self, batch):
                self.logger.log_metrics({"direct": self.global_step})
                return self.layer(batch[0]).square().mean()

            def validation_step(self, batch):
                self.log("size", self.layer(batch[0]).abs().mean())

            def configure_optimizers(self):
                return torch.optim.Adam(self.parameters())

        loaders = [DataLoader(modules.create_examples(20, seed), batch_size=4) for seed in (1, 2)]
        divco.manual_seed(0)
        expected = Old()
        trainer = pytorch_lightning.Trainer(accelerator="cpu", max_epochs=EPOCHS, enable_checkpointing=False)
        trainer.fit(expected, *loaders)
        trial = open_trial(Old, data=divco.Data(loaders[0], validation=loaders[1])).train(15)
        assert_equal(trial.worker.step.module.module.state_dict(), expected.state_dict())
        assert trial.validations[15] == {"size": trainer.callback_metrics["size"].item()}
        assert list_curves(trial)["direct"] == list(range(15))


@with_lightning
class TestClosingValidation:
    @pytest.mark.slow
    @pytest.mark.parametrize("case", ["classifier", "ema", "hooks"])
    def test_it_is_that_of_trainer_validate_and_leaves_no_trace(self, modules, case):
        trial = open_trial(*modules.CASES[case]).train(7)
        before = trial.hash()
        found = trial.validate()
        assert trial.hash() == before
        assert found == validate_with_lightning(modules, case, read_weights(trial.read_state()))
        assert trial.train(10).hash() == open_trial(*modules.CASES[case]).train(10).hash()

    @pytest.mark.slow
    @pytest.mark.parametrize("case", ["classifier", "combined"])
    def test_two_shards_get_the_metrics_of_ddp(self, modules, case):
        create, datamodule, keywords = modules.CASES[case]
        every_step = keywords | {"val_check_interval": 1}
        expected, _ = run_with_gloo(2, lambda: modules.fit(create, datamodule, every_step, max_epochs=EPOCHS)[2])
        found, _ = run_shards(2, lambda seat: open_trial(*modules.CASES[case], seat=seat).train(1).validate())
        assert found == expected[1]

    @pytest.mark.parametrize("interval", [3, 5])
    def test_teardown_follows_the_last_validation(self, modules, capsys, interval):
        class Closing(modules.Scored):
            def on_validation_end(self):
                print("validated")

            def teardown(self, stage):
                print("closed")

        trial = open_trial(Closing, modules.Points(), {"val_check_interval": interval}, epochs=1).train(4, audits=())
        capsys.readouterr()
        trial.validate()  # as after a stop
        if 5 not in trial.train(5, audits=()).validations:
            trial.validate()
        assert capsys.readouterr().out.split() == ["validated", "validated", "closed"]


@with_lightning
class TestAverages:
    def train(self, modules, callback):
        """Returns a trial after its first validation, and the warning that its checkpoint gets."""
        user_warnings.take()
        trial = open_trial(modules.Scored, modules.Points(), {"callbacks": [callback]}).train(5)
        warning = send(trial.worker.state.list_state)["warning"]
        assert user_warnings.take() == ([warning] if warning else [])
        return trial, warning

    def test_a_checkpoint_has_the_weights_that_were_validated(self, modules):
        for callback in (modules.EMAWeightAveraging(decay=0.7), modules.SwappingAndSaving()):
            trial, warning = self.train(modules, callback)
            weights = read_weights(trial.read_state())
            assert validate_with_lightning(modules, "swapping", weights) == trial.validations[5]
            assert not weights["network.weight"].equal(trial.worker.step.module.module.network.weight)
            assert warning is None

    def test_weights_that_no_checkpoint_has_are_named(self, modules):
        class Aside(modules.Swapping):
            def on_save_checkpoint(self, trainer, module, checkpoint):
                checkpoint["ema"] = self.other

        late = modules.EMAWeightAveraging(decay=0.7, update_starting_at_epoch=0)
        for callback in (modules.Swapping(), Aside(), late):
            assert_mentions(self.train(modules, callback)[1], "other weights", "load()", "on_save_checkpoint")

    def test_the_hook_of_another_callback_is_never_called(self, modules):
        class Uploading(modules.L.Callback):
            def on_save_checkpoint(self, *_):
                raise AssertionError

        trial, warning = self.train(modules, Uploading())
        assert (list(trial.read_state()[0]), warning) == (["module.network.weight", "module.network.bias"], None)

    def test_a_hook_that_changes_the_module_is_refused(self, modules):
        class Overwriting(modules.Swapping):
            def on_save_checkpoint(self, trainer, module, checkpoint):
                module.load_state_dict(self.other)

        with pytest.raises(StepError, match="Overwriting.on_save_checkpoint changes"):
            self.train(modules, Overwriting())


@with_lightning
class TestValidation:
    def test_a_module_may_turn_it_off(self, modules):
        for members in ({"validation_step": None}, {"val_dataloader": lambda _: []}):
            create = type("Changed", (modules.Gan,), {"validation_step": lambda *_: None} | members)
            trial = open_trial(create).train(5)
            assert (trial.opened["validates"], trial.validations) == (False, {})

    def test_a_loader_with_its_own_generator_gives_the_same_examples_after_a_restart(self, modules):
        class Shuffled(modules.Points):
            def val_dataloader(self):
                return DataLoader(self.val_set, batch_size=4, shuffle=True, generator=torch.Generator())

        arguments = (modules.Scored, Shuffled(), {"limit_val_batches": 1})
        whole = open_trial(*arguments).train(6)
        resumed = open_trial(*arguments).load(6, whole.save()).train(10)
        assert resumed.validations[10] == whole.train(10).validations[10]

    @pytest.mark.slow
    def test_it_reports_progress_without_waiting_for_shards_with_other_batches(self, modules, monkeypatch):
        monkeypatch.setattr(progress, "_SECONDS_BETWEEN_REPORTS", -1)

        class Uneven(modules.Points):
            def train_dataloader(self):
                return DataLoader(self.train_set, batch_size=8, sampler=DistributedSampler(self.train_set))

            def val_dataloader(self):
                return DataLoader(Subset(self.val_set, range(12 + 8 * self.trainer.global_rank)), batch_size=4)

        def train(seat):
            events = []
            announce = seat.announce
            seat.announce = lambda call: (events.append(call["name"].split()[0]), announce(call))
            shard = open_trial(modules.Classifier, Uneven(), {"use_distributed_sampler": False}, seat=seat)
            progress.listen(lambda: events.append("progress"))  # only in this fork
            shard.train(BATCHES[2], audits=())
            return events.count("progress"), list(itertools.pairwise(events)).count(("progress", "barrier"))

        first, second = run_shards(2, train)
        assert 3 <= first[0] < second[0]
        assert (first[1], second[1]) == (1, 1)  # Lightning joins the metrics after the last batch


@with_lightning
def test_the_metrics_of_a_validation_cover_all_shards_without_sync_dist():
    import lightning

    class Logs(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.layer = nn.Linear(1, 1)

        def training_step(self, x):
            return self.layer(x).square().mean()

        def validation_step(self, x):
            for reduction in ("mean", "sum", "max"):
                self.log(reduction, getattr(x, reduction)(), reduce_fx=reduction)

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), 0.1)

    def validate(seat):
        data = divco.Data(DataLoader(torch.ones(4, 1), 2), validation=DataLoader(torch.arange(6.0)[:, None], 2))
        return open_trial(Logs, data=data, seat=seat).train(1).records[0]["validation"]

    assert run_shards(2, validate)[0] == pytest.approx({"mean": 2.5, "sum": 15, "max": 5})


@with_lightning
class TestRefusals:
    def refuse(self, modules, *words, steps=0, trainer=None, **members):
        with pytest.raises(StepError) as refusal:
            open_trial(type("Changed", (modules.Gan,), members), trainer=trainer).train(steps)
        assert_mentions(refusal.value, *words)

    def test_callbacks_that_do_a_job_of_divco(self, modules):
        callbacks = modules.L.pytorch.callbacks
        given = [callbacks.EarlyStopping("g"), callbacks.LearningRateMonitor()]
        self.refuse(modules, "EarlyStopping", "patience", "LearningRateMonitor", trainer={"callbacks": given})
        self.refuse(modules, "ModelCheckpoint", configure_callbacks=lambda _: callbacks.ModelCheckpoint())

    def test_a_logger_for_pictures_unless_it_is_a_dummy(self, modules):
        def on_train_epoch_end(self):
            self.logger.experiment.add_image("fake", torch.zeros(3, 2, 2))

        self.refuse(modules, "Changed.on_train_epoch_end", "dummy", on_train_epoch_end=on_train_epoch_end)
        create = type("Changed", (modules.Gan,), {"on_train_epoch_end": on_train_epoch_end})
        trial = open_trial(create, trainer={"logger": "dummy"})
        assert trial.train(6, audits=[4]).warning is None

    def test_arguments_for_an_instance(self, modules):
        digest = pack_step(modules.Gan(), None).rpartition(":")[2]
        with (digests.find_store() / f"{digest}.zip").open("rb") as file, pytest.raises(StepError) as refusal:
            bundle.load(file).create({"lr": 1})
        assert_mentions(refusal.value, "arguments.lr", "instance")

    def test_data_that_divco_cannot_read(self, modules):
        loader = DataLoader(torch.zeros(8, 4))
        self.refuse(modules, "one DataLoader", "dict", train_dataloader=lambda _: {"a": loader, "b": loader})
        self.refuse(modules, "dataloader_iter", training_step=lambda self, dataloader_iter: None)
        with pytest.raises(StepError, match="Classifier has no DataLoader"):
            open_trial(modules.Classifier)
        with pytest.raises(StepError, match="TensorDataset; give it DataLoader"):
            open_trial(modules.Classifier, data=modules.create_examples(8, seed=0))

    @pytest.mark.slow
    def test_a_hook_that_chooses_other_batches(self, modules):
        def reload(self, stage):
            self.trainer.reload_dataloaders_every_n_epochs = 1

        def shorten(self):
            self.trainer.fit_loop.max_epochs = 1

        def forget_loader(self):
            self.trainer.fit_loop._combined_loader = None

        def double(self):
            dataset = self.trainer.train_dataloader.dataset
            dataset.tensors = tuple(2 * tensor for tensor in dataset.tensors)

        self.refuse(modules, "reload_dataloaders_every_n_epochs", "set_epoch", setup=reload)
        self.refuse(modules, "max_epochs", "epochs=", on_fit_start=shorten)
        self.refuse(modules, "new train_dataloader", steps=6, on_train_epoch_end=forget_loader)
        for hook in ("on_fit_start", "on_train_start", "on_train_epoch_start", "on_train_epoch_end"):
            self.refuse(modules, hook, "TensorDataset.tensors", steps=5, **{hook: double})

    @pytest.mark.parametrize("hook", ["on_train_epoch_start", "on_validation_start"])
    def test_a_hook_that_changes_a_list_in_the_dataset_unless_its_sweep_is_stored(self, modules, hook):
        def reverse(self):
            if self.current_epoch == 1:
                self.trainer.train_dataloader.dataset.indices.reverse()

        rows = Subset(modules.create_examples(20, seed=0), list(range(20)))
        source = stand_in.imitate_bundle(type("Changed", (modules.Classifier,), {hook: reverse}))
        source.data = divco.Data(DataLoader(rows, 4), validation=DataLoader(modules.create_examples(4, seed=1), 4))
        source.fit = Fit(None, None, {"val_check_interval": 2})
        with pytest.raises(StepError, match=r"changes Subset\.indices"):
            stand_in.Trial(source, epochs=EPOCHS).train(9, audits=())
        source.rules = 1
        assert stand_in.Trial(source, epochs=EPOCHS).train(9, audits=()).step == 9

    def test_a_hook_that_changes_a_dictionary_in_the_dataset(self, modules):
        def raise_noise(self):
            self.trainer.train_dataloader.dataset.options["noise"] = self.current_epoch

        rows = modules.create_examples(20, seed=0)
        rows.options = {"noise": 0}
        source = stand_in.imitate_bundle(type("Changed", (modules.Classifier,), {"on_train_epoch_start": raise_noise}))
        source.data = divco.Data(DataLoader(rows, 4), validation=DataLoader(modules.create_examples(4, seed=1), 4))
        source.fit = Fit(None, None, {})
        with pytest.raises(StepError, match=r"changes TensorDataset\.options\.noise"):
            stand_in.Trial(source, epochs=EPOCHS).train(9, audits=())

    def test_a_loader_that_reads_what_on_fit_start_sets(self, modules):
        members = {
            "setup": lambda self, stage: setattr(self, "size", 4),
            "on_fit_start": lambda self: setattr(self, "size", 8),
            "train_dataloader": lambda self: DataLoader(modules.create_examples(16, seed=1), self.size),
        }
        self.refuse(modules, "self.size", "on_fit_start", "setup", **members)

    def test_callbacks_get_the_exception_of_a_step(self, modules, capsys):
        callback = modules.L.pytorch.callbacks.LambdaCallback(on_exception=lambda *given: print(repr(given[-1])))
        create = type("Changed", (modules.Gan,), {"on_train_epoch_end": lambda _: 1 / 0})
        with pytest.raises(ZeroDivisionError):
            open_trial(create, trainer={"callbacks": [callback]}).train(5)
        assert capsys.readouterr().out.count("ZeroDivisionError") == 1

    def test_a_module_that_ends_its_epoch_or_its_training(self, modules):
        self.refuse(modules, "returns -1", on_train_batch_start=lambda *_: -1)
        self.refuse(
            modules, "should_stop", steps=6, on_train_epoch_end=lambda one: vars(one.trainer).update(should_stop=1)
        )


def read_history(trial):
    """Returns each metric's values after the start. Unlike `trial.history`, it needs no pandas."""
    reports = []
    _program.call("history", trial.id, on_result=reports.append)
    history = collections.defaultdict(dict)
    for report in reports:
        for name, value in report["metrics"].items():
            history[name][report["step"]] = value
    return {name: [value for step, value in sorted(values.items()) if step > 0] for name, values in history.items()}


@with_lightning
@pytest.mark.slow
class TestProgram:
    def test_a_killed_trial_has_the_weights_and_the_metrics_of_ddp(self, modules):
        callbacks = [modules.Average(), modules.Killing(os.path.abspath("kill"), batch=4)]
        keywords = {"callbacks": callbacks, "gradient_clip_val": 0.3}
        expected, _ = run_with_gloo(
            2, lambda: describe(*modules.fit(modules.Classifier, modules.Points(), keywords, max_epochs=EPOCHS))
        )

        os.mkdir("kill")
        settings = {"seed": 0, "shards": {"data": 2}, "report_every": 1, "goal": {"val/loss": "minimize"}}
        trial = divco.run(
            modules.Classifier, data=modules.Points(), trainer=keywords, epochs=EPOCHS, devices="cpu:1", **settings
        )[0]
        assert not os.path.exists("kill")
        assert not trial.inexact
        history = read_history(trial)
        assert history["train_loss_step"] == expected["curves"]["train_loss_step"]
        for name in ("val/loss", "val/largest", "val/BinaryAUROC"):
            assert history[name] == [metrics[name] for metrics in expected["validations"].values()]

        with warnings.catch_warnings():
            warnings.filterwarnings("error", module=__name__)
            module = trial.load(at_step=EPOCHS * BATCHES[2])
        assert (type(module).__name__, module._trainer) == ("Classifier", None)
        assert module.batches == EPOCHS * BATCHES[2]
        assert_equal(dict(module.state_dict()), expected["weights"])

    def test_load_and_the_weights_alone_are_the_validated_average(self, modules):
        callbacks = [modules.EMAWeightAveraging(decay=0.7)]
        settings = {"seed": 0, "steps": 7, "devices": "cpu:1", "goal": {"val_loss": "minimize"}}
        trial = divco.run(modules.Scored, data=modules.Points(), trainer={"callbacks": callbacks}, **settings)[0]
        for step, value in zip([5, 7], read_history(trial)["val_loss"], strict=True):
            weights = trial.state_dict(at_step=step)
            assert_equal(weights, dict(trial.load(at_step=step).state_dict()))
            assert validate_with_lightning(modules, "swapping", weights) == {"loss": value}

    def test_all_ways_to_the_weights_refuse_if_others_were_validated(self, modules):
        trainer = {"callbacks": [modules.Swapping()]}
        trial = divco.run(modules.Scored, data=modules.Points(), trainer=trainer, epochs=1, devices="cpu:1")[0]
        for read in (trial.load, trial.state_dict, lambda **options: trial.export("exported", **options)):
            with pytest.raises(divco.InputError, match="validates other weights.*inexact=True"):
                read()
            with pytest.warns(UserWarning, match="validates other weights"):
                read(inexact=True)
        assert "validates other weights" in pathlib.Path("exported/README.md").read_text()
