"""Tests the samples of a step's child, without the program."""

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


class Plain(nn.Module):
    optimizers = {"G": {"lr": 0.1, "ema_decay": 0.5}}
    held_out_sides = (4, 4, 4)

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(nn.Conv2d(3, 3, 1), nn.BatchNorm2d(3), nn.Dropout())
        self.frozen = nn.Conv2d(3, 3, 1).requires_grad_(False)
        self.late = nn.BatchNorm2d(3, affine=False)
        self.scale = 1.0

    def load_data(self):
        def create(sides):
            return [{"image": torch.randn(3, side, side), "label": i, "text": f"{i}"} for i, side in enumerate(sides)]

        return divco.Data(create([4] * 16), validation=create(self.held_out_sides))

    @divco.update("G")
    def g(self, batch):
        images = self.late(batch["image"]) if batch["step"] >= 2 else batch["image"]
        return self.frozen(self.G(images)).square() * self.scale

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
    """Lends the trial's first child to a session with the result of `save`. Yields a function that sends a message."""
    child = trial.children[0]
    weights, frozen = checkpoint
    with stand_in.create_files(3) as (file, rows, results):
        entries = stand_in.write_file(file, weights)
        stand_in.begin_sampling(child.worker, file, None, {"weights": entries, "optimizer": []}, frozen)
        yield Messages(child, rows, results)
        send(child.worker.end_sampling)


class Messages:
    def __init__(self, child, rows, results):
        self.child = child
        self.files = (rows, results)

    def probe(self):
        batch = {"indexes": [0], "is_held_out": True, "later": [], "parts": []}
        return send(
            self.child.worker.sampling.probe_sample, rows_file=self.files[0], batch=batch, count=3, measures=True
        )

    def sample(self, first=0, measured=3, names=None):
        """Returns the first tensor of each held-out row's sample, and the results of measure."""
        batch = {"indexes": [0, 1, 2], "is_held_out": True, "later": [], "parts": []}
        address = {"seed": 1, "series": 0, "first": first}
        rows = send(
            self.child.worker.sampling.sample,
            rows_file=self.files[0],
            results_file=self.files[1],
            batch=batch,
            count=3,
            measured=measured,
            names=names,
            **address,
        )
        samples = [tensors.read(self.files[1], row["tensors"][0]) for row in rows]
        return samples, [row["measures"]["numbers"] for row in rows]


def save(trial):
    return trial.save()[0], trial.worker.state.live.list_frozen()


def probe(sample, **attributes):
    trial = stand_in.Trial(type("Step", (Plain,), {"sample": sample, **attributes}), shards=1)
    with sampling(trial, save(trial)) as messages:
        found = messages.probe()
    return found["inputs"], found["is_random"], found["rows"]


class TestSessions:
    def test_the_probe_counts_how_often_a_sample_passes_through_the_networks(self):
        class Iterating(Plain):
            def sample(self, batch):
                return [Plain.sample(self, batch) for _ in range(7)][-1]

        trial = stand_in.Trial(Iterating, shards=1)
        with sampling(trial, save(trial)) as messages:
            assert messages.probe()["passes"] == 7

    def test_the_training_does_not_depend_on_its_samples(self):
        trial = stand_in.Trial(Meddling).train(1)
        checkpoint = save(trial)
        with sampling(trial.train(3), checkpoint) as messages:
            messages.sample()
        assert trial.train(5).hash() == stand_in.Trial(Meddling).train(5).hash()

    def test_sample_gets_the_needed_names_unless_its_results_are_measured(self):
        class Choosy(Plain):
            def sample(self, batch, names=("image", "other")):
                return {name: torch.full([len(batch["image"])], len(names)) for name in names}

        trial = stand_in.Trial(Choosy, shards=1)
        with sampling(trial, save(trial)) as messages:
            for measured, names, expected in (0, ["other"], 1), (0, None, 2), (1, ["other"], 2):
                samples, _ = messages.sample(measured=measured, names=names)
                assert samples[0] == expected

    def test_samples_come_from_the_averages_of_the_checkpoint_even_after_more_steps(self, monkeypatch):
        monkeypatch.setattr("divco._child.training.state.state.FROZEN_BYTES", 0)
        trial = stand_in.Trial(Plain).train(2)
        weights, frozen = save(trial)
        assert "late.running_mean" in frozen
        with sampling(trial.train(4), (weights, frozen)) as messages:
            samples, _ = messages.sample()

        plain = Plain().eval()
        averages = {name.removesuffix(".average"): one for name, one in weights.items() if name.endswith(".average")}
        assert len(averages) == 4
        plain.load_state_dict(weights | averages, strict=False)
        images = torch.stack([row["image"] for row in trial.worker.dataset.rows._data.validation])
        torch.testing.assert_close(torch.stack(samples), plain.sample({"image": images})["image"])

    def test_random_numbers_depend_only_on_the_batch(self):
        trial = stand_in.Trial(type("Step", (Plain,), {"sample": lambda *_: torch.randn(3) + random.random()}))
        with sampling(trial, save(trial)) as messages:
            first = messages.sample()
            assert first != messages.sample(first=3)
        with sampling(trial.train(2), save(trial)) as messages:
            assert first == messages.sample()

    def test_measure_gets_each_row_as_it_was_even_if_they_cannot_be_collated(self):
        class Measuring(Plain):
            def sample(self, batch):
                return {"image": batch["image"].zero_()}

            def measure(self, batch, sample):
                [text] = batch["text"]
                return {"text": int(text), "side": sample["image"].shape[3], "kept": batch["image"].all()}

        for sides in ((4, 4, 4), (4, 5, 3)):
            trial = stand_in.Trial(type("Step", (Measuring,), {"held_out_sides": sides}))
            with sampling(trial, save(trial)) as messages:
                expected = [{"text": row, "side": side, "kept": 1} for row, side in enumerate(sides)]
                assert messages.sample()[1] == expected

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

            def measure(self, batch, sample):
                return {"error": (batch["image"] - sample["image"]).abs().sum()}

        trial = stand_in.Trial(Packing)
        worker = trial.children[0].worker
        assert describe_rows(worker.dataset.rows)[1] == 20 + 3
        survey = send(worker.dataset.survey_rows, rows=100, seconds=60)
        assert survey["held_out"]["tensors"][0]["max"] == 4
        with sampling(trial, save(trial)) as messages:
            assert messages.probe()["rows"] == 3
            samples, measures = messages.sample()
            assert [sample.mean() for sample in samples] == [0, 2, 4]
            assert measures == [{"error": 0}] * 3

            file = messages.files[1]
            rows = send(
                worker.dataset.read_rows, results_file=file, indexes=[2, 0, 1], is_held_out=True, names=["image"]
            )
            assert [tensors.read(file, row["tensors"][0]).mean() for row in rows] == [4, 0, 2]
        assert list(pathlib.Path().glob("* rows")) == []

    def test_large_frozen_tensors_must_be_those_of_the_training_and_stay_so(self, monkeypatch):
        monkeypatch.setattr("divco._child.training.state.state.FROZEN_BYTES", 0)

        class Merging(Plain):
            def sample(self, batch):
                self.frozen.bias.data += 1
                return batch["image"]

        trial = stand_in.Trial(Merging)
        checkpoint = save(trial)
        with pytest.raises(StepError, match="sample.*frozen.bias"), sampling(trial, checkpoint) as messages:
            messages.sample()
        with pytest.raises(StepError, match="step writes.*frozen.bias"), sampling(trial, checkpoint):
            pass

        weights, frozen = checkpoint
        foreign = (weights, frozen | {"frozen.bias": "another checksum"})
        with pytest.raises(ChangedError, match="frozen.bias"), sampling(stand_in.Trial(Plain), foreign):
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
        with pytest.raises(StepError, match=r"2 rows.*\[3, 5\]"):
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


def measure_rows(measure, reduce=None):
    """Measures twelve rows as a checkpoint does. `measure` gets the step and the row's number."""
    methods = {"measure": lambda step, batch, _: measure(step, batch["label"].item()), "reduce_measures": reduce}
    trial = stand_in.Trial(type("Step", (Remembering,), methods), shards=1)
    with sampling(trial, save(trial)) as messages:
        messages.probe()
        session = trial.worker.sampling
        rows_file, results_file = messages.files
        batch = {"indexes": list(range(12)), "is_held_out": True, "later": [], "parts": []}
        rows = send(
            session.sample,
            rows_file=rows_file,
            results_file=results_file,
            batch=batch,
            count=12,
            measured=12,
            names=[],
            seed=0,
            series=0,
            first=0,
        )
        lengths = [row["measures"]["bytes"] for row in rows]
        metrics = send(session.reduce_measures, file=results_file, lengths=lengths) if reduce else None
        send(session.check_measures, is_thorough=True)
    return metrics


class TestMeasuring:
    @pytest.mark.parametrize("reduce", [None, lambda *_: 0], ids=["means", "reduced"])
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
    def test_results_that_depend_on_earlier_rows_are_refused(self, measure, reduce):
        with pytest.raises(StepError, match="earlier rows.*reduce_measures"):
            measure_rows(measure, reduce)

    def test_random_numbers_caches_and_logs_are_allowed(self):
        def project(step, row):
            if not step.cache:
                step.cache["direction"] = torch.randn(())
            return row * step.cache["direction"] + torch.rand(())

        cases = [
            project,
            lambda step, row: step.cache.setdefault(row, random.random()),
            lambda step, row: step.remember(row)[-1],
            lambda *_: random.Random().random(),
            lambda *_: float("nan"),
        ]
        for measure, reduce in itertools.product(cases, [None, lambda *_: 0]):
            measure_rows(measure, reduce)

    def test_the_reduction_gets_each_result_as_it_was(self):
        def measure(_, row):
            return {"mask": torch.ones(row, 2, dtype=torch.bool), "half": torch.tensor(row).bfloat16(), "sum": row / 7}

        def reduce(step, rows):
            assert [row.pop("text") for row in rows] == [["a" * row] for row in range(12)]
            torch.testing.assert_close(rows, [measure(step, row) for row in range(12)], atol=0, rtol=0)
            return {"count": len(rows), "mean": [row["half"] for row in rows]}

        metrics = measure_rows(lambda step, row: measure(step, row) | {"text": ["a" * row]}, reduce)
        assert metrics == {"count": [12], "mean": list(range(12))}
        with pytest.raises(StepError, match="3 values.*12 rows"):
            measure_rows(measure, lambda *_: torch.ones(3))

    def test_the_reduction_must_not_read_what_measure_has_collected(self):
        with pytest.raises(StepError, match="reduce_measures depends.*step.seen"):
            measure_rows(lambda step, row: step.remember(row)[-1], lambda step, _: sum(step.seen))
