"""Tests what happens when a step fails, changes or hides state."""

import hashlib
import os
import pathlib
import re
from unittest import mock

import divco
import promised_steps
import pytest
from divco._core.errors import StepError
from stand_in import Trial
from test_start_from import read, start

STEPS = pathlib.Path(__file__).resolve().with_name("promised_steps.py")


def run(results="results", module="Fit", **settings):
    defaults = {"steps": 9, "batch_size": 4, "shards": {"data": 2}, "checkpoint": {"every": 3, "keep_last": 3}}
    return divco.run(module=f"{STEPS}:{module}", results=results, progress=False, **(defaults | settings))


def hash_checkpoint(results, step):
    [folder] = pathlib.Path(results).glob(f"*/trials/0/checkpoints/step-{step:06}-*")
    return [hashlib.sha256(file.read_bytes()).hexdigest() for file in sorted(folder.glob("*.safetensors"))]


def read_output(results):
    return "".join(file.read_text() for file in pathlib.Path(results).glob("*/trials/0/logs/*"))


@pytest.mark.long
class TestProofs:
    def test_a_trial_continues_only_with_the_code_that_it_had(self):
        run("whole")
        pathlib.Path("raise").touch()
        with pytest.raises(RuntimeError, match="(?s)the disk is gone.*promised_steps.py"):
            run()
        kept = hash_checkpoint("results", 3)
        os.remove("raise")

        pathlib.Path("new-library").touch()
        with pytest.raises(RuntimeError, match="(?s)step 3.*update g.*start_from: .*/0@3"):
            run()
        assert kept == hash_checkpoint("results", 3)

        os.remove("new-library")
        run()
        assert hash_checkpoint("whole", 9) == hash_checkpoint("results", 9)


class TestSources:
    @pytest.mark.long
    def test_a_trial_from_a_checkpoint_has_the_weights_of_the_whole_one(self):
        whole = run()
        expected = self.read_weights(whole, 9)
        found = self.read_weights(run(start_from=f"{whole.id}/0@3"), 9)
        assert all(expected[name].equal(found[name]) for name in expected)

    def test_it_may_change_its_rate(self):
        source = Trial(promised_steps.Fit).train(3)
        slower, _ = start(source, promised_steps.Fit, is_fork=False, arguments={"rate": 1e-9})
        found = read(slower.train(4))
        assert max((weight - found[name]).abs().max() for name, weight in read(source).items()) < 1e-6

    @staticmethod
    def read_weights(sweep, step):
        from safetensors.torch import load_file

        [file] = pathlib.Path("results", sweep.id).glob(f"trials/0/checkpoints/step-{step:06}-*/weights.safetensors")
        return load_file(file)


@pytest.mark.long
class TestFaults:
    def test_a_crash_and_a_hang_cost_new_children_which_get_no_secrets(self):
        run("whole")
        pathlib.Path("crash").touch()
        pathlib.Path("hang").touch()
        variables = {"DIVCO_SERVER_STALL_MINUTES": "0.2", "MLFLOW_TRACKING_TOKEN": "x", "RANK": "3", "HF_TOKEN": "own"}
        with mock.patch.dict(os.environ, variables):
            run()
        assert [name for name in ("crash", "hang") if os.path.exists(name)] == []
        assert hash_checkpoint("whole", 9) == hash_checkpoint("results", 9)
        output = read_output("results")
        assert re.search("(?s)Segmentation fault.*promised_steps.py", output)
        assert "HF_TOKEN" in output
        assert not re.search(r"MLFLOW_TRACKING_TOKEN|\bRANK", output)


class TestInexact:
    def test_state_that_several_shards_change_is_refused_with_the_way_out(self):
        with pytest.raises(StepError, match="(?s)self.calls.*exact: false"):
            Trial(promised_steps.Fit, arguments={"counts": True}).train(2, audits=[0, 1])

    @pytest.mark.long
    def test_it_trains_with_one_setting(self):
        sweep = run(arguments={"counts": True}, exact=False, resources={"workers": 2})
        assert sweep.best.step == 9
        assert sweep.best.inexact

    @pytest.mark.long
    def test_initial_weights_without_a_seed_are_named(self):
        with pytest.raises(RuntimeError, match="different initial weights"):
            run(module="Unseeded", resources={"workers": 2})
