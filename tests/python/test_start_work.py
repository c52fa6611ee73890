"""Counts the work of a start, which must not grow with the machine, or wait for the program."""

import os
import pathlib
import subprocess
import sys
from unittest import mock

import pytest
from divco import _program
from divco._bundle import sources

FAMILY_SCRIPT = """
import os, subprocess
from unittest import mock
from divco._child.process import forks

with mock.patch("os.listdir", side_effect=AssertionError("it lists all processes")):
    assert forks.list_family(os.getpid()) == [os.getpid()]
with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as loader:
    assert forks.list_family(os.getpid()) == [os.getpid(), loader.pid]
"""

WAITING_PROGRAM = """#!/bin/sh
for _ in $(seq 600); do [ -e imported ] && echo '{}' && exit; sleep 0.1; done
exit 1
"""


def test_a_child_without_loaders_reads_about_no_other_process() -> None:
    variables = os.environ | {"PYTHONPATH": str(pathlib.Path(_program.__file__).parents[1])}
    subprocess.run([sys.executable, "-c", FAMILY_SCRIPT], env=variables, check=True, timeout=60)


def test_only_the_folders_around_a_file_are_searched_for_packages(monkeypatch: pytest.MonkeyPatch) -> None:
    own, installed = (pathlib.Path(name).resolve() for name in ("own", "installed"))
    (installed / "library-1.0.dist-info").mkdir(parents=True)
    own.mkdir()
    monkeypatch.syspath_prepend(own)
    monkeypatch.syspath_prepend(installed)
    with mock.patch("os.listdir", wraps=os.listdir) as listdir:
        assert sources.is_own(own / "train.py")
    listdir.assert_called_once_with(str(own))
    assert not sources.is_own(installed / "library/__init__.py")


def test_the_caller_works_while_the_program_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    program = pathlib.Path("program").resolve()
    program.write_text(WAITING_PROGRAM)
    program.chmod(0o700)
    monkeypatch.setattr(_program, "find_program", lambda: program)
    assert _program.execute("load", meanwhile=pathlib.Path("imported").touch).code == 0
