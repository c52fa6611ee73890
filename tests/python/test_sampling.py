"""Tests the samples and the validation of a loop's child, without the program."""

import contextlib
import itertools
import pathlib
import random

import divco
import pytest
import stand_in
import torch
from divco._child.data.observing import describe_rows
from divco._core import tensors
from divco._core.errors import ChangedError, StepError
from stand_in import send
from torch import nn
from trainers import Trainer


class Plain(Trainer):
    reduce_measures = None
    held_out_sides = (4, 4, 4)

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(nn.Conv2d(3, 3, 1), nn.BatchNorm2d(3), nn.Dropout())
        self.frozen = nn.Conv2d(3, 3, 1).requires_grad_(False)
        self.late = nn.BatchNorm2d(3, affine=False)
        self.scale = 1.0
        self.optimizer = torch.optim.Adam(self.G.parameters(), 0.1)

    def create_loop(self):
        loop = super().create_loop()
        loop.reduce_measures = self.reduce_measures
        return loop

    def load_data(self):
        def create(sides):
            return [{"image": torch.randn(3, side, side), "label": i, "text": f"{i}"} for i, side in enumerate(sides)]

        return divco.Data(create([4] * 16), validation=create(self.held_out_sides))

    def train_step(self, batch, step):
        images = self.late(batch["image"]) if step >= 2 else batch["image"]
        loss = self.frozen(self.G(images)).square().mean() * self.scale
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss

    def sample(self, batch):
        return {"image": self.G(self.late(batch["image"]))}


class Meddling(Plain):
    """Its sample changes all that a careless one could."""

    def sample(self, batch):
        self.scale = 7.0
        self.G.train()
        self.G(batch["image"].float())
        self.G[1].running_var = torch.zeros(3)
        self.G[0].weight.mul_(2)
        self.G.double().requires_grad_(False)
        return {"noise": torch.randn(len(batch["image"])) + random.random()}


@contextlib.contextmanager
def sampling(trial, checkpoint):
    """Lends the trial's worker to a session with the result of `save`. Yields a function that sends a message."""
    weights, frozen = checkpoint
    with stand_in.create_files(3) as (file, rows, results):
        entries = stand_in.write_file(file, weights)
        stand_in.begin_sampling(trial.worker, file, None, {"weights": entries, "optimizer": []}, frozen)
        yield Messages(trial.worker, rows, results)
        send(trial.worker.end_sampling)


class Messages:
    def __init__(self, worker, rows, results):
        self.worker = worker
        self.files = (rows, results)

    def probe(self):
        batch = {"indexes": [0], "is_held_out": True, "later": [], "parts": []}
        return send(self.worker.sampling.probe_sample, rows_file=self.files[0], batch=batch, count=3, measures=True)

    def sample(self, first=0, names=None):
        """Returns the first tensor of each held-out row's sample."""
        batch = {"indexes": [0, 1, 2], "is_held_out": True, "later": [], "parts": []}
        address = {"seed": 1, "series": 0, "first": first}
        rows = send(
            self.worker.sampling.sample,
            rows_file=self.files[0],
            results_file=self.files[1],
            batch=batch,
            count=3,
            names=names,
            **address,
        )
        return [tensors.read(self.files[1], row["tensors"][0]) for row in rows]

    def measure(self, indexes=(0, 1, 2), number=0):
        """Returns the answer for a batch of held-out rows."""
        batch = {"indexes": indexes, "is_held_out": True, "later": [], "parts": []}
        return send(self.worker.sampling.measure_batch, rows_file=-1, batch=batch, seed=0, number=number)


def save(trial):
    return trial.save()[0], trial.worker.state.live.list_frozen()


def probe(sample, **attributes):
    trial = stand_in.Trial(type("Step", (Plain,), {"sample": sample, **attributes}).main)
    with sampling(trial, save(trial)) as messages:
        found = messages.probe()
    return found["inputs"], found["is_random"], found["rows"]


class TestSessions:
    def test_the_probe_counts_how_often_a_sample_passes_through_the_networks(self):
        class Iterating(Plain):
            def sample(self, batch):
                return [Plain.sample(self, batch) for _ in range(7)][-1]

        trial = stand_in.Trial(Iterating.main)
        with sampling(trial, save(trial)) as messages:
            assert messages.probe()["passes"] == 7

    def test_the_training_does_not_depend_on_its_samples(self):
        trial = stand_in.Trial(Meddling.main).train(1)
        checkpoint = save(trial)
        with sampling(trial.train(3), checkpoint) as messages:
            messages.sample()
        assert trial.train(5).hash() == stand_in.Trial(Meddling.main).train(5).hash()

    def test_sample_gets_the_needed_names(self):
        class Choosy(Plain):
            def sample(self, batch, names=("image", "other")):
                return {name: torch.full([len(batch["image"])], len(names)) for name in names}

        trial = stand_in.Trial(Choosy.main)
        with sampling(trial, save(trial)) as messages:
            assert messages.sample(names=["other"])[0] == 1
            assert messages.sample(names=None)[0] == 2

    def test_samples_come_from_the_weights_of_the_checkpoint_even_after_more_steps(self, monkeypatch):
        monkeypatch.setattr("divco._child.training.state.state.FROZEN_BYTES", 0)
        trial = stand_in.Trial(Plain.main).train(2)
        weights, frozen = save(trial)
        assert "late.running_mean" in frozen
        with sampling(trial.train(4), (weights, frozen)) as messages:
            samples = messages.sample()

        plain = Plain().eval()
        plain.load_state_dict(weights, strict=False)
        images = torch.stack([row["image"] for row in trial.worker.dataset.rows._data.validation])
        torch.testing.assert_close(torch.stack(samples), plain.sample({"image": images})["image"])

    def test_random_numbers_depend_only_on_the_batch(self):
        trial = stand_in.Trial(type("Step", (Plain,), {"sample": lambda *_: torch.randn(3) + random.random()}).main)
        with sampling(trial, save(trial)) as messages:
            first = messages.sample()
            assert first != messages.sample(first=3)
        with sampling(trial.train(2), save(trial)) as messages:
            assert first == messages.sample()

    @pytest.mark.parametrize("sampler_rows", [None, 2, 5])
    def test_a_collate_fn_only_gets_whole_batches(self, sampler_rows):
        """This one changes its rows, and packs them into a form that only the step can split."""
        whole = sampler_rows or stand_in.ROWS

        def pack(rows):
            if len(rows) != whole:
                pathlib.Path(f"{len(rows)} rows").touch()  # checks run in other processes, and forgive errors
            images = [row.pop("image").mul_(2) for row in rows]
            return {"image": torch.stack(images), "packed": torch.cat([image.flatten() for image in images])}

        class Images(torch.utils.data.Dataset):
            def __init__(self, count):
                self.count = count

            def __len__(self):
                return self.count

            def __getitem__(self, index):
                return {"image": torch.full((3, 4, 4), float(index))}

        class Packing(Plain):
            def load_data(self):
                sampler = sampler_rows and torch.utils.data.BatchSampler(range(20), sampler_rows, drop_last=True)
                return divco.Data(Images(20), validation=Images(3), collate_fn=pack, batch_sampler=sampler)

            def sample(self, batch):
                return {"image": batch["packed"].view_as(batch["image"])}

            def validate(self, batch, sample):
                return {"error": (batch["image"] - sample["image"]).abs().sum()}

        trial = stand_in.Trial(Packing.main)
        worker = trial.worker
        assert describe_rows(worker.dataset.rows)[1] == 20 + 3
        survey = send(worker.dataset.survey_rows, rows=100, seconds=60)
        assert survey["held_out"]["tensors"][0]["max"] == 4
        with sampling(trial, save(trial)) as messages:
            probed = messages.probe()
            assert (probed["rows"], probed["measure"]["rows"]) == (3, whole)
            samples = messages.sample()
            assert [sample.mean() for sample in samples] == [0, 2, 4]

            file = messages.files[1]
            rows = send(
                worker.dataset.read_rows, results_file=file, indexes=[2, 0, 1], is_held_out=True, names=["image"]
            )
            assert [tensors.read(file, row["tensors"][0]).mean() for row in rows] == [4, 0, 2]
            assert list(pathlib.Path().glob("* rows")) == []

            # As in a DataLoader, the last batch for measure is shorter: copies would count in its mean.
            assert messages.measure([2])["numbers"] == {"error": 0}
            assert pathlib.Path("1 rows").exists()

    def test_large_frozen_tensors_must_be_those_of_the_training_and_stay_so(self, monkeypatch):
        monkeypatch.setattr("divco._child.training.state.state.FROZEN_BYTES", 0)

        class Merging(Plain):
            def sample(self, batch):
                self.frozen.bias.data += 1
                return batch["image"]

        trial = stand_in.Trial(Merging.main)
        checkpoint = save(trial)
        with pytest.raises(StepError, match="sample.*frozen.bias"), sampling(trial, checkpoint) as messages:
            messages.sample()
        with pytest.raises(ChangedError, match="frozen.bias"), sampling(trial, checkpoint):
            pass

        weights, frozen = checkpoint
        foreign = (weights, frozen | {"frozen.bias": "another checksum"})
        with pytest.raises(ChangedError, match="frozen.bias"), sampling(stand_in.Trial(Plain.main), foreign):
            pass

    def test_the_probe_finds_the_inputs_and_the_size_of_a_batch(self):
        def use_all(image, **_):
            return image

        def draw(_, batch):
            return torch.randn_like(batch["image"]) + batch.get("label").view(-1, 1, 1, 1)

        assert probe(Plain.sample) == (["image"], False, 3)
        assert probe(draw) == (["label"], True, 3)
        assert probe(lambda _, batch: use_all(**batch)) == (["image", "label", "text"], False, 3)
        assert probe(lambda _, batch: batch["image"].new_ones(len(batch["label"]))) == ([], False, 3)
        assert probe(lambda *_: torch.tensor([random.random()])) == ([], True, 1)
        assert probe(Plain.sample, held_out_sides=(9, 9, 9)) == (["image"], False, 1)
        with pytest.raises(StepError, match=r"2 examples.*\[3, 5\]"):
            probe(lambda *_: torch.zeros(3, 5))
        with pytest.raises(StepError, match="words.*tensor"):
            probe(lambda _, batch: {"words": None})
        assert probe(lambda _, batch: {"words": batch["text"]}) == (["text"], False, 3)


class Remembering(Plain):
    held_out_sides = (4,) * 12

    def __init__(self):
        super().__init__()
        self.seen = []
        self.cache = {}
        self.counter = itertools.count()
        self.register_buffer("calls", torch.zeros(()))

    def remember(self, value):
        self.seen.append(float(value))
        return torch.tensor(self.seen)


@contextlib.contextmanager
def measuring(**attributes):
    """Yields the messages of a session whose trainer has these methods, and twelve held-out rows."""
    trial = stand_in.Trial(type("Step", (Remembering,), attributes).main)
    with sampling(trial, save(trial)) as messages:
        yield messages


def measure_rows(measure, reduce=None):
    """Measures twelve batches of one row, as a checkpoint does. `measure` gets the step and the row's number."""
    with measuring(
        validate=lambda step, batch: measure(step, int(batch["label"][0])), reduce_measures=reduce
    ) as messages:
        messages.probe()
        for row in range(12):
            messages.measure([row], number=row)
        session = messages.worker.sampling
        metrics = send(session.reduce_measures)["numbers"] if reduce else None
        send(session.check_measures, is_thorough=True)
    return metrics


class TestMeasuring:
    def test_measure_gets_a_whole_batch_and_costs_no_sample(self):
        def measure(_, batch, batch_idx, step):
            return {"rows": len(batch["text"]), "label": batch["label"], "batch_idx": batch_idx, "step": step}

        with measuring(validate=measure, sample=lambda *_: 1 / 0) as messages:
            expected = {"rows": 3, "label": 4, "batch_idx": 5, "step": 0}
            assert messages.measure([1, 2, 9], number=5)["numbers"] == expected

    @pytest.mark.parametrize(("sides", "rows"), [((4, 4, 4), 3), ((4, 5, 3), 1)])
    def test_measure_gets_the_rows_as_they_were_even_if_they_cannot_be_collated(self, sides, rows):
        def sample(_, batch):
            return {"image": batch["image"].zero_()}

        def measure(_, batch, sample):
            return {"rows": len(sample["image"]), "side": sample["image"].shape[3], "kept": batch["image"].all()}

        with measuring(sample=sample, validate=measure, held_out_sides=sides) as messages:
            assert messages.measure()["numbers"] == {"rows": rows, "side": 4, "kept": 1}

    def test_a_value_for_each_row_shows_which_one_is_not_finite(self):
        def measure(_, batch):
            values = 1 / (batch["label"] - 7)
            return {"each": values, "mean": values.mean(), "good": batch["label"]}

        with measuring(validate=measure) as messages:
            assert messages.measure([5, 6, 7, 8])["bad_places"] == {"each": 2}

    def test_an_unknown_parameter_is_named(self):
        with pytest.raises(StepError, match="samples.*sample, batch_idx, step"):
            with measuring(validate=lambda _, batch, samples: 0):
                pass

    @pytest.mark.parametrize(
        "measure",
        [
            pytest.param(lambda step, row: step.remember(row != 9).mean(), id="a mean whose first rows are equal"),
            pytest.param(lambda step, row: step.remember(-row).max(), id="a maximum that the first row has"),
            pytest.param(
                lambda step, row: step.remember(row == 5 or row == 11).max(), id="a maximum that the last row has"
            ),
            pytest.param(lambda step, row: step.remember(row)[-2:].sum(), id="the row before"),
            pytest.param(lambda step, _: step.remember(random.random()).mean(), id="a random mean"),
            pytest.param(lambda step, _: step.calls.add_(1), id="a buffer"),
            pytest.param(lambda step, _: next(step.counter), id="a counter that can't be rewound"),
        ],
    )
    def test_means_that_depend_on_earlier_batches_are_refused(self, measure):
        with pytest.raises(StepError, match="earlier batches.*reduce_measures"):
            measure_rows(measure)

    def test_random_numbers_caches_and_logs_are_allowed(self):
        def project(step, row):
            if not step.cache:
                step.cache["direction"] = torch.randn(())
            return row * step.cache["direction"] + torch.rand(())

        measure_rows(project)
        measure_rows(lambda step, row: step.cache.setdefault(row, random.random()))
        measure_rows(lambda step, row: step.remember(row)[-1])
        measure_rows(lambda *_: random.Random().random())
        measure_rows(lambda *_: float("nan"))

    def test_the_reduction_gets_each_result_as_it_was(self):
        def reduce(_, results):
            assert results == [range(row) if row else None for row in range(12)]
            return {"count": len(results)}

        assert measure_rows(lambda _, row: range(row) if row else None, reduce) == {"count": 12}
        with pytest.raises(StepError, match="3 values.*one number"):
            measure_rows(lambda *_: None, lambda *_: torch.ones(3))

    def test_a_step_that_reduces_may_collect_and_sees_each_batch_once(self):
        def measure(step, batch):
            step.seen += batch["label"].tolist()
            step.calls += 1

        def reduce(step, _):
            return {"sum": sum(step.seen), "rows": len(step.seen), "calls": step.calls}

        with measuring(validate=measure, reduce_measures=reduce) as messages:
            messages.probe()
            for _ in range(2):
                messages.measure([1, 2, 3], number=0)
                messages.measure([4], number=1)
                metrics = send(messages.worker.sampling.reduce_measures)["numbers"]
                assert metrics == {"sum": 10, "rows": 4, "calls": 2}
