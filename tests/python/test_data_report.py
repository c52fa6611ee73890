"""Tests the report on the data, and the way on after a bad row."""

import contextlib
import io
import os
import pathlib
import re

import data_steps
import divco
import numpy as np
import PIL.Image
import pytest
import torch
from assertions import assert_mentions
from divco import _program
from divco._child.data.dataset_report import _spread, survey
from divco._child.data.rows import Rows
from torch import nn
from torch.utils.data import ConcatDataset, Subset

SMALL = {"steps": 2, "batch_size": 4, "shards": {"data": 1}, "devices": "cpu:1", "progress": False}


def train_on_images(key="image", has_ranges=False):
    G = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(G.parameters(), 0.1)

    def train_step(batch):
        loss = G(batch[key][..., None]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    loop = divco.Loop(train_step)
    if has_ranges:
        loop.ranges = {key: (-1, 1)}
    return loop


def run(data, module=data_steps.train_filter, **settings):
    """Returns the sweep, and all that the call has shown."""
    torch.manual_seed(0)
    with contextlib.redirect_stderr(io.StringIO()) as shown:
        sweep = divco.run(module, data=data, **(SMALL | settings))
    print(shown.getvalue())
    return sweep, shown.getvalue()


def refuse(kind, function, *arguments, **options):
    with pytest.raises(kind) as caught:
        function(*arguments, **options)
    print(caught.value)
    return str(caught.value)


class TestSurvey:
    def read(self, *datasets, most_rows=100, seconds=600, **options):
        return survey(Rows(divco.Data(*datasets, **options), loaders=0), most_rows, seconds)

    def test_each_kind_of_bad_row_is_found_even_after_a_crash(self):
        clips = data_steps.write_clips("clips", 20)
        for number, text in {0: "noise", 3: "crash", 7: "nan", 11: "0.5", 19: ""}.items():
            pathlib.Path(clips.files[number]).write_text(text)
        found = self.read(Subset(clips, range(19)))
        [noise, crash] = found["unreadable"]["lines"]
        assert_mentions(noise, "example 0 (clips/0000.txt)", "ValueError")
        assert_mentions(crash, "example 3 (clips/0003.txt)", "exit code 3")
        assert found["not_finite"]["lines"] == ["example 7 (clips/0007.txt)"]
        [short] = found["unstackable"]["lines"]
        assert_mentions(short, "0011.txt", "wave [1, 5] instead of wave [1, 8]")
        assert self.read(clips, collate_fn=list)["unstackable"]["count"] == 0

        drawn = self.read(clips, batch_sampler=[[0, 1, 2], [11]])
        assert (drawn["unreadable"]["lines"], drawn["unstackable"]["count"]) == ([noise], 0)

    def test_a_row_that_hangs_only_uses_up_the_time(self):
        clips = data_steps.write_clips("clips", 3)
        pathlib.Path(clips.files[0]).write_text("hang")
        assert self.read(clips, seconds=0.2)["training"]["read"] == 0

    def test_a_sample_is_spread_over_all_rows_and_has_the_values_after_collate_fn(self):
        def halve(rows):
            return {"x": torch.tensor(rows) / 2}

        found = self.read(range(10**8), most_rows=20, collate_fn=halve)["training"]
        [tensor] = found["tensors"]
        assert (found["read"], tensor["type"], tensor["shape"], tensor["min"]) == (20, "float32", [], 0)
        assert 0.45e8 < tensor["max"] < 0.5e8

    def test_repeats_are_found_by_content_whatever_their_names(self):
        training = [{"x": torch.full([2], number), "index": number, "file": f"{number}.png"} for number in range(5)]
        held_out = [{"x": torch.full([2], number), "index": 0, "file": "0.png"} for number in (9, 3)]
        [repeated] = self.read(training, held_out)["repeated"]["lines"]
        assert_mentions(repeated, "validation example 1", "training example 3 (3.png)")

    def test_repeats_with_random_transforms_are_found_by_their_origin(self):
        repeated = ConcatDataset([data_steps.Patches()] * 2)
        assert self.read(Subset(repeated, [0, 1]), Subset(repeated, [5, 6]))["repeated"]["count"] == 1
        assert self.read(data_steps.Patches(), data_steps.Patches())["repeated"]["count"] == 0


@pytest.mark.long
class TestReport:
    def test_only_a_loop_with_ranges_refuses_images_from_to_tensor(self):
        rows = [{"image": image} for image in torch.rand(12, 1, 16, 16)]
        error = refuse(divco.InputError, run, rows, train_on_images, arguments={"has_ranges": True})
        assert_mentions(error, "image * 2 - 1", "ranges = {}")

        sweep, shown = run(divco.Data(rows, validation=rows[-2:]), train_on_images)
        assert sweep.state == "succeeded"
        assert_mentions(
            shown, "12 examples to train on", "image [1, 16, 16] float32 from", "2 validation examples are also"
        )

    def test_all_unreadable_rows_of_a_dataset_are_refused_at_once(self):
        clips = data_steps.write_clips("clips", 40)
        for number in (0, 17, 38):
            pathlib.Path(clips.files[number]).write_text("noise")
        error = refuse(divco.InputError, run, clips)
        assert_mentions(error, "3 examples", "0000.txt", "0017.txt", "0038.txt", "float(text)")

    def test_the_files_that_a_folder_leaves_out_are_shown(self):
        random = np.random.default_rng(0)
        for number in range(12):
            large = PIL.Image.fromarray(random.integers(0, 256, (32, 32, 3), np.uint8))
            small = large.resize((12, 12) if number == 3 else (16, 16))
            for image, file in ((small, f"train_LR/{number:04}x2.png"), (large, f"train_HR/{number:04}.png")):
                pathlib.Path("photos", file).parent.mkdir(parents=True, exist_ok=True)
                image.save(f"photos/{file}")
        os.remove("photos/train_HR/0005.png")
        dataset = {"input": "train_LR/*x2", "target": "train_HR/*"}
        _, shown = run("photos", train_on_images, arguments={"key": "input"}, model={"image_size": 16}, dataset=dataset)
        assert_mentions(shown, "10 pairs", "input [3, 8, 8] float32", "0003x2.png has 12 x 12", "0005x2.png")

    def test_a_dataset_with_its_own_generator_gets_new_crops_and_finds_its_sweep(self):
        first, _ = run(data_steps.Patches())
        again, _ = run(data_steps.Patches(), resume=True)
        assert first.id == again.id
        crops = {start for step in (1, 2) for start in first.best.batch(step)["wave"][:, 0, 0].tolist()}
        assert len(crops) > 4


@pytest.mark.long
class TestMending:
    def test_a_trial_keeps_its_checkpoint_and_goes_on_with_the_mended_file(self):
        """The sample before the training leaves out a sixth of these rows."""
        clips = data_steps.write_clips("clips", 6000)
        settings = {"steps": 50, "batch_size": 120, "checkpoint": {"every": 15}}
        expected, _ = run(clips, results="expected", **settings)

        # The last rows of the sample's order are those that it leaves out.
        drawn = expected.best.batch(20)["wave"][:, 0, 1]
        unseen = list(_spread(len(clips)))[5000:]
        bad = next(index for index in unseen if (drawn == clips[index]["wave"][0, 1]).any())
        file = pathlib.Path(clips.files[bad])
        content = file.read_text()
        file.write_text("noise")
        error = refuse(RuntimeError, run, clips, **settings)
        assert_mentions(error, f"example {bad} ({file})", "ValueError", "fix the data")

        saved = max(pathlib.Path("results").glob("*/trials/0/checkpoints/step-*"))
        assert re.search("step-0+15-", saved.name)
        [trial] = _program.call("get", saved.parts[1], "--results", "results")["status"]["trials"]
        assert trial["checkpoint"]["step"] == 15

        file.write_text(f"{content}.0")  # the same row from other bytes
        sweep, shown = run(clips, **settings)
        assert saved.parts[1] == sweep.id
        assert_mentions(shown, sweep.id, "compared")
        assert expected.best.weights_sha256 == sweep.best.weights_sha256
        assert sweep.id == run(clips, resume=True, **settings)[0].id

        # Another row in the sample is a difference.
        pathlib.Path(clips.files[0]).write_text("7")
        other, shown = run(clips, **settings)
        assert other.id != sweep.id
        assert_mentions(shown, sweep.id, "differs")
