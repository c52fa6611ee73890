"""Runs the cells of tests/gpu.ipynb on null GPUs, and tests what the installation does on other machines."""

import json
import os
import pathlib
import re
import runpy
import subprocess
import sys
import types
import zipfile

import pytest
from assertions import assert_mentions
from divco._program import find_program

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]


def pack_wheel():
    """Returns a wheel with the package and a link to the built program. Compiling a real one takes minutes."""
    name = "divco-0-py3-none-any.whl"
    with zipfile.ZipFile(name, "w") as wheel:
        for file in (REPOSITORY / "src/python/divco").rglob("*.py"):
            wheel.write(file, file.relative_to(REPOSITORY / "src/python"))
        wheel.writestr("divco-0.dist-info/METADATA", "Metadata-Version: 2.1\nName: divco\nVersion: 0\n")
        wheel.writestr("divco-0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("divco-0.dist-info/RECORD", "")
    return os.path.abspath(name)


@pytest.mark.long
@pytest.mark.null_gpu
def test_the_cells_end_with_a_table_although_a_part_fails():
    notebook = json.loads((REPOSITORY / "tests/gpu.ipynb").read_text())
    settings, *cells = ("".join(cell["source"]) for cell in notebook["cells"] if cell["cell_type"] == "code")
    changes = f"WHEEL = {pack_wheel()!r}; OPTIONS.append('--small')"
    subprocess.run([sys.executable, "-m", "venv", "--system-site-packages", "--without-pip", "kernel"], check=True)
    variables = os.environ | {
        "NULLGPU_COUNT": "2",
        "NULLGPU_FAIL": "open_peer:217",
        "PATH": f"{find_program().parent}:{os.environ['PATH']}",
        "PIP_NO_INDEX": "1",
        "PYTHONPATH": "",
        "TMPDIR": os.getcwd(),
    }
    command = [os.path.abspath("kernel/bin/python"), "-c", "\n".join([settings, changes, *cells])]
    end = subprocess.run(
        command, cwd=REPOSITORY / "tests", env=variables, stdout=subprocess.PIPE, text=True, check=True
    )

    table = end.stdout[end.stdout.rindex("| row |") :]
    print(table)
    outcomes = set(re.findall(r"^\| (\w+)\S* \| (passed|skipped|FAILED) ", table, re.MULTILINE))
    passed = {(part, "passed") for part in ["ready", "readme", "hashes", "step", "cublas", "ddp"]}
    assert outcomes == passed | {("route", "FAILED")}, end.stdout
    assert_mentions(table, "NCCL", "killed", "the direct route failed", "exact: false")


def test_the_installation_on_arm_fails_before_it_builds(monkeypatch):
    interface = types.SimpleNamespace(BuildHookInterface=object)
    monkeypatch.setitem(sys.modules, "hatchling.builders.hooks.plugin.interface", interface)
    monkeypatch.setattr("platform.machine", lambda: "aarch64")
    hook = runpy.run_path(REPOSITORY / "src/python/hatch_build.py")["ProgramHook"]()
    with pytest.raises(SystemExit) as raised:
        hook.initialize("standard", {})
    assert_mentions(str(raised.value), "x86-64", "aarch64")


@pytest.mark.slow
@pytest.mark.needs("pip")
def test_install_torch_takes_the_wheel_for_another_python():
    """The stand-in is only for Python 3.13, and has no libraries."""
    subprocess.run([sys.executable, REPOSITORY / "tests/wheel/libtorch_wheel.py", "none", "."], check=True)
    variables = os.environ | {
        "DIVCO_PYTHON": "false",
        "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
        "PIP_FIND_LINKS": os.getcwd(),
        "PIP_NO_INDEX": "1",
        "XDG_DATA_HOME": os.getcwd(),
    }
    end = subprocess.run([find_program(), "install-torch", "--with=pip"], env=variables, capture_output=True, text=True)
    assert pathlib.Path("divco/torch-2.10/installed/torch/version.py").exists(), end.stderr
    assert_mentions(end.stdout + end.stderr, "T4", "B200")
