"""Tests that a bad example is named, and the way on after it."""

import contextlib
import io
import pathlib
import re

import data_steps
import divco
import pytest
import torch
from assertions import assert_mentions
from divco import _program

SMALL = {"steps": 2, "batch_size": 4, "shards": {"data": 1}, "devices": "cpu:1", "progress": False}


def run(data, **settings):
    """Returns the sweep, and all that the call has shown."""
    torch.manual_seed(0)
    with contextlib.redirect_stderr(io.StringIO()) as shown:
        sweep = divco.run(data_steps.train_filter, data=data, **(SMALL | settings))
    print(shown.getvalue())
    return sweep, shown.getvalue()


def refuse(kind, function, *arguments, **options):
    with pytest.raises(kind) as caught:
        function(*arguments, **options)
    print(caught.value)
    return str(caught.value)


@pytest.mark.long
class TestCheck:
    def test_an_unreadable_example_that_the_check_reads_is_refused(self):
        clips = data_steps.write_clips("clips", 40)
        pathlib.Path(clips.files[0]).write_text("noise")
        assert_mentions(refuse(divco.InputError, run, clips), "example 0", "0000.txt", "float(text)")

    def test_a_dataset_with_its_own_generator_gets_new_crops_and_finds_its_sweep(self):
        first, _ = run(data_steps.Patches())
        again, _ = run(data_steps.Patches(), resume=True)
        assert first.id == again.id
        crops = {start for step in (1, 2) for start in first.best.batch(step)["wave"][:, 0, 0].tolist()}
        assert len(crops) > 4


@pytest.mark.long
class TestMending:
    def test_a_trial_keeps_its_checkpoint_and_goes_on_with_the_mended_file(self):
        clips = data_steps.write_clips("clips", 6000)
        settings = {"steps": 50, "batch_size": 120, "checkpoint": {"every": 15}}
        expected, _ = run(clips, results="expected", **settings)

        # The check before the training reads too few examples to meet this one.
        bad = int(expected.best.batch(20).names[0].split()[1])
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
        assert_mentions(refuse(divco.InputError, run, clips, **settings), saved.parts[1], "resume=True")
        sweep, _ = run(clips, resume=True, **settings)
        assert saved.parts[1] == sweep.id
        assert expected.best.weights_sha256 == sweep.best.weights_sha256
        assert sweep.id == run(clips, resume=True, **settings)[0].id

        # Another example among those that the check reads is a difference.
        pathlib.Path(clips.files[0]).write_text("7")
        other, shown = run(clips, **settings)
        assert other.id != sweep.id
        assert_mentions(shown, sweep.id, "differs")
