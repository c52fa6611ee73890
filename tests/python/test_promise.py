"""Tests what happens when a loop fails, changes or hides state."""

import hashlib
import os
import pathlib
import re
from unittest import mock

import divco
import promised_steps
import pytest
import workspace
from divco._core.errors import StepError
from stand_in import Trial


def run(kind=promised_steps.Fit, **settings):
    defaults = {"steps": 9, "batch_size": 2, "checkpoint": {"every": 3, "keep_last": 3}}
    return divco.run(kind.main, progress=False, **(defaults | settings))


def hash_checkpoint(step):
    [folder] = pathlib.Path("results").glob(f"*/trials/0/checkpoints/step-{step:06}-*")
    return [hashlib.sha256(file.read_bytes()).hexdigest() for file in sorted(folder.glob("*.safetensors"))]


def read_output():
    return "".join(file.read_text() for file in pathlib.Path("results").glob("*/trials/0/logs/*"))


@pytest.fixture(scope="module")
def undisturbed():
    with workspace.enter():
        run()
        return hash_checkpoint(9)


@pytest.mark.long
class TestProofs:
    def test_a_trial_continues_only_with_the_code_that_it_had(self, undisturbed):
        pathlib.Path("raise").touch()
        with pytest.raises(RuntimeError, match="(?s)the disk is gone.*promised_steps.py"):
            run()
        kept = hash_checkpoint(3)
        os.remove("raise")

        pathlib.Path("new-library").touch()
        with pytest.raises(RuntimeError, match="(?s)step 3"):
            run()
        assert kept == hash_checkpoint(3)

        os.remove("new-library")
        run()
        assert hash_checkpoint(9) == undisturbed


@pytest.mark.long
class TestFaults:
    def test_a_crash_and_a_hang_cost_new_children_which_get_no_secrets(self, undisturbed):
        pathlib.Path("crash").touch()
        pathlib.Path("hang").touch()
        variables = {"DIVCO_SERVER_STALL_MINUTES": "0.2", "MLFLOW_TRACKING_TOKEN": "x", "RANK": "3", "HF_TOKEN": "own"}
        with mock.patch.dict(os.environ, variables):
            run()
        assert [name for name in ("crash", "hang") if os.path.exists(name)] == []
        assert hash_checkpoint(9) == undisturbed
        output = read_output()
        assert re.search("(?s)Segmentation fault.*promised_steps.py", output)
        assert "HF_TOKEN" in output
        assert "MLFLOW_TRACKING_TOKEN" not in output
        assert "RANK=0" in output


class TestInexact:
    def test_state_that_no_checkpoint_holds_is_refused_with_the_way_out(self):
        with pytest.raises(StepError, match="(?s)self.calls.*Create it in main"):
            Trial(promised_steps.Counting.main).train(2)

    @pytest.mark.long
    def test_it_trains_with_one_setting(self):
        sweep = run(kind=promised_steps.Counting, exact=False)
        assert sweep.best.step == 9
        assert sweep.best.inexact
