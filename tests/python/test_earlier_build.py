"""Starts this build on the results and the Redis records of an earlier one, and finishes its trials.

If this test fails, an upgrade would cost users their trials. Only renew its files if you mean to change the weights.
"""

import json
import pathlib
import shutil
import subprocess

import earlier_build
import pytest


def read_hardware_class(sweep, step):
    [folder] = pathlib.Path("results", sweep, "trials/0/checkpoints").glob(f"step-{step:06}-*")
    return json.loads((folder / "manifest.json").read_text())["hardware_class"]


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("redis-server"), reason="needs redis-server")
def test_trials_end_with_their_hashes_unless_the_hardware_or_pytorch_differs():
    subprocess.check_call(["tar", "--extract", "--no-same-owner", "--file", earlier_build.ARCHIVE])
    expected = json.loads(pathlib.Path("expected.json").read_text())
    classes = {sweep: read_hardware_class(sweep, earlier_build.INTERRUPTED_AT) for sweep in expected["weights"]}
    has_same_pytorch = expected["pytorch"] == earlier_build.identify_pytorch()

    with earlier_build.run_redis() as redis, earlier_build.serve(redis, "cpu:1"):
        for sweep, weights in expected["weights"].items():
            trial = earlier_build.wait_for_trial(sweep, accepts_decision=True)
            has_waited = trial.get("needs_decision", False)
            if has_waited:
                earlier_build.call("resume", sweep, "--inexact")
                trial = earlier_build.wait_for_trial(sweep)

            assert trial["state"] == "STATE_SUCCEEDED", trial
            assert trial["inexact"] == has_waited, trial
            has_same_hardware = read_hardware_class(sweep, trial["step"]) == classes[sweep]
            is_comparable = has_same_hardware and (has_same_pytorch or sweep == "built-in")
            print(f"{sweep}: {has_waited=}, {is_comparable=}")
            if is_comparable:
                assert (has_waited, trial["checkpoint"]["weights_sha256"]) == (False, weights), sweep
