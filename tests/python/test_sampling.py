"""Tests the samples of a step's child, without the program. PythonSamplingTests runs each class; by hand:

PYTHONPATH=src/python python tests/python/test_sampling.py Sessions
"""

import contextlib
import random
import unittest

import divco
import stand_in
import torch
from divco._child import tensors
from divco._child.errors import ChangedError, StepError
from torch import nn


class Plain(nn.Module):
    optimizers = {"G": {"lr": 0.1, "average": 0.5}}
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

        return divco.Data(create([4] * 16), held_out=create(self.held_out_sides))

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
    entries = stand_in.place([tensors.describe(*named) for named in weights.items()])
    with stand_in.create_files(3) as (file, rows, results):
        for entry in entries:
            tensors.write(file, entry["offset"], weights[entry["name"]])
        child.send("begin_sampling", file, entries=entries, frozen=frozen, step=0)
        yield Messages(child, rows, results)
        child.send("end_sampling")


class Messages:
    def __init__(self, child, rows, results):
        self.child = child
        self.files = (rows, results)

    def probe(self):
        batch = {"rows": [0], "is_held_out": True}
        return self.child.send("probe_sample", self.files[0], batch=batch, count=3, measures=True)

    def sample(self, first=0, measured=3, names=None):
        """Returns the first tensor of each held-out row's sample, and the results of measure."""
        batch = {"rows": [0, 1, 2], "is_held_out": True, "later": []}
        address = {"seed": 1, "series": 0, "first": first}
        rows = self.child.send("sample", *self.files, batch=batch, count=3, measured=measured, names=names, **address)
        return [tensors.read(self.files[1], row["tensors"][0]) for row in rows], [row["measures"] for row in rows]


def save(trial):
    return trial.save()[0], trial.children[0].worker.state.list_frozen()


def probe(sample, **attributes):
    trial = stand_in.Trial(type("Step", (Plain,), {"sample": sample, **attributes}), shards=1)
    with sampling(trial, save(trial)) as messages:
        found = messages.probe()
    return found["inputs"], found["is_random"], found["rows"]


class Sessions(unittest.TestCase):
    def test_the_probe_counts_how_often_a_sample_passes_through_the_networks(self):
        class Iterating(Plain):
            def sample(self, batch):
                return [Plain.sample(self, batch) for _ in range(7)][-1]

        trial = stand_in.Trial(Iterating, shards=1)
        with sampling(trial, save(trial)) as messages:
            self.assertEqual(7, messages.probe()["passes"])

    def test_the_training_does_not_depend_on_its_samples(self):
        trial = stand_in.Trial(Meddling).train(1)
        checkpoint = save(trial)
        with sampling(trial.train(3), checkpoint) as messages:
            messages.sample()
        self.assertEqual(trial.train(5).hash(), stand_in.Trial(Meddling).train(5).hash())

    def test_sample_gets_the_needed_names_unless_its_results_are_measured(self):
        class Choosy(Plain):
            def sample(self, batch, names=("image", "other")):
                return {name: torch.full([len(batch["image"])], len(names)) for name in names}

        trial = stand_in.Trial(Choosy, shards=1)
        with sampling(trial, save(trial)) as messages:
            for measured, names, expected in (0, ["other"], 1), (0, None, 2), (1, ["other"], 2):
                samples, _ = messages.sample(measured=measured, names=names)
                self.assertEqual(samples[0], expected)

    def test_samples_come_from_the_averages_of_the_checkpoint_even_after_more_steps(self):
        trial = stand_in.Trial(Plain).train(2)
        weights, frozen = save(trial)
        self.assertIn("late.running_mean", frozen)
        with sampling(trial.train(4), (weights, frozen)) as messages:
            samples, _ = messages.sample()

        plain = Plain().eval()
        averages = {name.removesuffix(".average"): one for name, one in weights.items() if name.endswith(".average")}
        self.assertEqual(len(averages), 4)
        plain.load_state_dict(weights | averages, strict=False)
        images = torch.stack([row["image"] for row in trial.children[0].worker.rows._data.held_out])
        torch.testing.assert_close(torch.stack(samples), plain.sample({"image": images})["image"])

    def test_random_numbers_depend_only_on_the_batch(self):
        trial = stand_in.Trial(type("Step", (Plain,), {"sample": lambda *_: torch.randn(3) + random.random()}))
        with sampling(trial, save(trial)) as messages:
            first = messages.sample()
            self.assertNotEqual(first, messages.sample(first=3))
        with sampling(trial.train(2), save(trial)) as messages:
            self.assertEqual(first, messages.sample())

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
                self.assertEqual(messages.sample()[1], expected)

    def test_frozen_tensors_must_be_those_of_the_training_and_stay_so(self):
        class Merging(Plain):
            def sample(self, batch):
                self.frozen.bias.data += 1
                return batch["image"]

        trial = stand_in.Trial(Merging)
        checkpoint = save(trial)
        with self.assertRaisesRegex(StepError, "sample.*frozen.bias"), sampling(trial, checkpoint) as messages:
            messages.sample()
        with self.assertRaisesRegex(ChangedError, "frozen.bias"), sampling(trial, checkpoint):
            pass

    def test_the_probe_finds_the_inputs_and_the_size_of_a_batch(self):
        def use_all(image, **_):
            return image

        def draw(_, batch):
            return torch.randn_like(batch["image"]) + batch.get("label").view(-1, 1, 1, 1)

        self.assertEqual(probe(Plain.sample), (["image"], False, 3))
        self.assertEqual(probe(draw), (["label"], True, 3))
        self.assertEqual(probe(lambda _, batch: use_all(**batch)), (["image", "label", "text"], False, 3))
        self.assertEqual(probe(lambda _, batch: batch["image"].new_ones(len(batch["label"]))), ([], False, 3))
        self.assertEqual(probe(lambda *_: torch.tensor([random.random()])), ([], True, 1))
        self.assertEqual(probe(Plain.sample, held_out_sides=(9, 9, 9)), (["image"], False, 1))
        self.assertRaisesRegex(StepError, r"2 rows.*\[3, 5\]", probe, lambda *_: torch.zeros(3, 5))
        self.assertRaisesRegex(StepError, "words.*tensor", probe, lambda _, batch: {"words": batch["text"]})


if __name__ == "__main__":
    unittest.main()
