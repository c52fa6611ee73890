"""Tests which of the files that a step reads are its own."""

import pathlib
import subprocess

import pytest
import torch
from divco._bundle import environment, reads


def extend_list(file):
    file.write_text(file.read_text() + "more")


def write_back(file):
    file.write_text(file.read_text())


def list_with_program(file):
    subprocess.run(f"seq 3 > {file}", shell=True, check=True)
    file.read_text()


def extend_tensors(file):
    torch.save(torch.ones(len(file.read_bytes())), file)


@pytest.mark.parametrize(
    ("use", "is_own"), [(extend_list, True), (list_with_program, True), (extend_tensors, True), (write_back, False)]
)
def test_a_file_that_the_step_changes_is_no_input(use, is_own):
    file = pathlib.Path("cache")
    file.write_text("first")
    watched = reads.Reads(str(pathlib.Path.cwd()))
    watched._began -= 2  # file times are coarser than the clock
    with watched.watch():
        use(file)
    [read] = [one for one in watched.list_all() if one["name"] == "cache"]
    assert (read["digest"] == reads.WRITTEN) == is_own


def test_a_small_number_is_no_password():
    assert not environment.is_secret("SECOND_PASS_START", "3")
    assert environment.is_secret("DB_PASS", "271828")
