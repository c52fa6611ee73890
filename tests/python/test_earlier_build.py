"""Starts this build on the results and the Redis records of an earlier one, and finishes its trials.

If this test fails, an upgrade would cost users their trials. Fix the code, and never replace an archive.
"""

import hashlib
import json
import pathlib
import shutil
import subprocess

import earlier_build
import pytest


def read_hardware_class(sweep, step):
    [folder] = pathlib.Path("results", sweep, "trials/0/checkpoints").glob(f"step-{step:06}-*")
    return json.loads((folder / "manifest.json").read_text())["hardware_class"]


def test_no_archive_was_replaced_or_removed():
    found = {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in earlier_build.FOLDER.glob("*.tar.xz")}
    assert found == earlier_build.list_archives()
    assert "001.tar.xz" in found


@pytest.mark.slow
@pytest.mark.parametrize("archive", earlier_build.list_archives())
@pytest.mark.skipif(not shutil.which("redis-server"), reason="needs redis-server")
def test_trials_end_on_any_machine_and_keep_their_hashes_on_an_equal_one(archive):
    subprocess.check_call(["tar", "--extract", "--no-same-owner", "--file", earlier_build.FOLDER / archive])
    expected = json.loads(pathlib.Path("expected.json").read_text())
    classes = {sweep: read_hardware_class(sweep, earlier_build.INTERRUPTED_AT) for sweep in expected["weights"]}
    has_same_libraries = expected["libraries"] == earlier_build.identify_libraries()

    with earlier_build.run_redis() as redis, earlier_build.serve(redis, "cpu:1"):
        for sweep, weights in expected["weights"].items():
            trial = earlier_build.wait_for_trial(sweep, accepts_decision=True)
            has_waited = trial.get("needs_decision", False)
            if has_waited:
                earlier_build.call("resume", sweep, "--inexact")
                trial = earlier_build.wait_for_trial(sweep)

            assert trial["state"] == "STATE_SUCCEEDED", trial
            assert trial["inexact"] or not has_waited, trial
            has_same_hardware = read_hardware_class(sweep, trial["step"]) == classes[sweep]
            is_comparable = has_same_hardware and (has_same_libraries or sweep == "built-in")
            print(f"{sweep}: {has_waited=}, {is_comparable=}")
            if is_comparable:
                assert (trial["inexact"], trial["checkpoint"]["weights_sha256"]) == (False, weights), sweep
