"""Starts this build on the results and the Redis records of an earlier one, and finishes its trials.

If this test fails, an upgrade would cost users their trials. Only renew its files if you mean to change the weights.
"""

import json
import pathlib
import shutil
import subprocess

import earlier_build
import pytest
import torch


def read_file(sweep, step, name):
    [folder] = pathlib.Path("results", sweep, "trials/0/checkpoints").glob(f"step-{step:06}-*")
    return json.loads((folder / name).read_text())


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("redis-server"), reason="needs redis-server")
def test_trials_end_with_their_hashes_unless_the_hardware_or_pytorch_differs():
    subprocess.check_call(["tar", "--extract", "--no-same-owner", "--file", earlier_build.ARCHIVE])
    hashes = json.loads(pathlib.Path("hashes.json").read_text())
    step = earlier_build.INTERRUPTED_AT
    classes = {sweep: read_file(sweep, step, "manifest.json")["hardware_class"] for sweep in hashes}
    has_other_pytorch = read_file("iteration", step, "step.json")["versions"]["torch"] != torch.__version__

    with earlier_build.run_redis() as redis, earlier_build.serve(redis, "cpu:1"):
        for sweep, weights in hashes.items():
            trial = earlier_build.wait_for_trial(sweep, accepts_decision=True)
            has_waited = trial.get("needs_decision", False)
            if has_waited:
                earlier_build.call("resume", sweep, "--inexact")
                trial = earlier_build.wait_for_trial(sweep)

            assert trial["state"] == "STATE_SUCCEEDED", trial
            assert bool(trial.get("inexact")) == has_waited, trial
            if has_waited:
                hardware = read_file(sweep, trial["step"], "manifest.json")["hardware_class"]
                assert hardware != classes[sweep] or (has_other_pytorch and sweep != "built-in"), sweep
            else:
                assert trial["checkpoint"]["weights_sha256"] == weights, sweep
