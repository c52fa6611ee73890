"""Tests the last line of tests/run, which CI services and people in a hurry read."""

import json
import pathlib
import subprocess
import sys

import pytest

RESULTS = pathlib.Path(__file__).parents[1] / "results.py"


@pytest.mark.parametrize(
    ("left_out", "line"),
    [
        ([], "1 passed, 0 failed, 0 skipped"),
        (["Python", "Ruff"], "1 passed, 0 failed, 2 skipped; NOT RUN: Python, Ruff"),
    ],
)
def test_the_last_line_names_what_has_not_run(folder, left_out, line):
    record = {"tests": [{"name": "one", "outcome": "passed"}], "end": True, "sources": "hash"}
    (folder / "0-tests.jsonl").write_text(json.dumps(record) + "\n")
    for name in left_out:
        subprocess.check_call([sys.executable, RESULTS, "skip", folder / f"{name}.jsonl", name, "it's missing"])

    output = subprocess.check_output([sys.executable, RESULTS, "count", folder, "hash"], text=True)

    assert output.splitlines()[-1] == line
