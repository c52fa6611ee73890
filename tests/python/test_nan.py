"""Plants faults in loops, and tests what the real program says about them."""

import pathlib
import random
import re

import divco
import faulty_steps as cases
import PIL.Image
import pytest
from assertions import assert_mentions
from divco._client.weights import read_file
from trials import list_trials

SMALL = {"steps": cases.LAST_STEP, "batch_size": 8, "checkpoint": {"every": 4}}
BAD_NAME = f"example {cases.BAD_ROW} (clip{cases.BAD_ROW}.wav)"


def train(*faults, **settings):
    """Returns a trial for each fault, from one sweep. A sound step keeps that sweep from failing."""
    names = [fault.__name__ for fault in (cases.Base, *faults)]
    search = {"parameters": {"arguments.fault": names}, "method": "grid", "goal": "recent_loss"}
    sweep = divco.run(f"{cases.__file__}:create", progress=False, **search, **(SMALL | settings))
    assert_finite_checkpoints()
    trials = {trial.parameters["fault"]: trial for trial in list_trials(sweep)}
    assert trials["Base"].state == "succeeded"
    return {fault: trials[fault.__name__] for fault in faults}


def assert_finite_checkpoints():
    """Only the table of `NanInTable` is created with a NaN."""
    files = list(pathlib.Path("results").rglob("*.safetensors"))
    assert files
    for file in files:
        assert all(tensor.isfinite().all() for name, tensor in read_file(file).items() if "table" not in name), file


def assert_bad_row(trial, case, name):
    assert trial.diverged
    step = int(re.search(r"Step (\d+) left", trial.reason)[1])
    assert name in trial.batch(step).names
    assert_mentions(trial.reason, cases.find_line(case), f"The cause is {name}")


@pytest.mark.slow
class TestBlankFile:
    def test_a_blank_image_of_a_folder_is_named_by_its_file_on_two_workers(self):
        files = [pathlib.Path(f"images/class{number // 12}/{number:02}.png") for number in range(48)]
        for file in files:
            file.parent.mkdir(parents=True, exist_ok=True)
            PIL.Image.frombytes("RGB", (32, 32), random.Random(str(file)).randbytes(3 * 32 * 32)).save(file)
        PIL.Image.new("RGB", (32, 32)).save(files[13])
        settings = SMALL | {"shards": {"data": 2}}
        workers = {"devices": "cpu:2", "resources": {"workers": 2}}
        with pytest.raises(RuntimeError) as raised:
            divco.run(cases.train_on_folder, progress=False, **workers, **settings)
        assert_mentions(raised.value, cases.find_line(cases.train_on_folder), "example 13 (class1/13.png)")


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestExplanations:
    """Has one fault for each kind of explanation. test_examination.py traces many more to their lines."""

    @pytest.fixture(scope="class")
    @classmethod
    def trials(cls, shared_folder):
        rows = [cases.SilentClip, cases.HalfOverflow, cases.DroppedWords]
        return train(*rows, cases.HighRate, cases.OverflowingRate, cases.SpoiledTeacher, cases.BufferOnly)

    @pytest.mark.parametrize("case", [cases.SilentClip, cases.HalfOverflow])
    def test_a_bad_row_is_named_by_step_line_and_row(self, trials, case):
        assert_bad_row(trials[case], case, BAD_NAME)

    def test_an_overflow_of_fp16_is_named_as_such(self, trials):
        assert "bf" in trials[cases.HalfOverflow].reason

    def test_an_unlucky_row_is_not_blamed(self, trials):
        reason = trials[cases.DroppedWords].reason
        assert_mentions(reason, cases.find_line(cases.DroppedWords), "No example is to blame", "random numbers")

    def test_other_faults_are_named_by_step_and_line_and_get_their_own_cures(self, trials):
        faults = (cases.HighRate, cases.OverflowingRate, cases.SpoiledTeacher, cases.BufferOnly)
        assert [trials[case].state for case in faults] == ["failed"] * 4
        rate, overflowing, teacher, buffer = (trials[case].reason for case in faults)
        assert_mentions(rate, "Step 2 ", cases.find_line(cases.HighRate), "1e+25")
        assert_mentions(overflowing, "Step 1 ", "overflowed", "1e+38")
        assert_mentions(teacher, "Step 7 ", "teacher.weight", cases.find_line(cases.SpoiledTeacher))
        assert_mentions(buffer, "level", cases.find_line(cases.BufferOnly))
        assert "lower" not in teacher
