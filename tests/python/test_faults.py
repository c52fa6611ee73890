"""Keeps the seeded faults of tests/faults.toml up to date. The command tests/faults tries them."""

import pathlib
import runpy

import pytest


def test_each_fault_matches_its_file_once_and_names_existing_tests():
    pytest.importorskip("tomllib", reason="tests/faults needs Python 3.11")
    command = runpy.run_path(str(pathlib.Path(__file__).parents[1] / "faults"))
    problems = [f"{fault.name}: {problem}" for fault in command["read_faults"]() if (problem := fault.find_problem())]
    assert problems == []
