"""NVIDIA's memory checker finds nothing in the kernels of a tiny built-in training."""

import functools
import re
import shutil
from collections.abc import Callable

from gpu_checks import sweeps
from gpu_checks.parts import hashes
from gpu_checks.row import Failure, Json, Row, Skip
from gpu_checks.settings import REPOSITORY
from gpu_checks.workspace import Workspace

# libtorch and divco try some calls that may fail, so an error of the API isn't a fault.
SANITIZER = ["compute-sanitizer", "--target-processes=all", "--tool=memcheck", "--report-api-errors=no"]
MARK = "========="
SHOWN_LINES = 15


def describe_classes(_: Workspace) -> Json:
    return {"dataset": {"name": "modes"}, "model": {"width": 4}, "batch_size": 2}


def describe_domains(workspace: Workspace) -> Json:
    """These networks have the layers that those for classes lack, such as instance norm and reflection padding."""
    return hashes.create_pairs(workspace, "unpaired", 32) | {"model": {"width": 4}, "batch_size": 1}


def read_allocator_settings() -> dict[str, str]:
    """Without these variables, divco restarts itself with them, and the sanitizer doesn't work across that."""
    lines = (REPOSITORY / "src/DivCo.Platform/malloc.env").read_text().split()
    return dict(line.split("=") for line in lines)


def check(describe: Callable[[Workspace], Json], workspace: Workspace) -> str:
    if not shutil.which(SANITIZER[0]):
        raise Skip("compute-sanitizer is not installed; it's part of the CUDA toolkit")
    trial = describe(workspace) | {"steps": 2, "negatives": 2, "contrast_every": 1}
    file = sweeps.write_sweep(workspace, "tiny", trial)
    command = sweeps.create_run_command(workspace, file)
    process = workspace.start("sanitizer", *SANITIZER, *command, **read_allocator_settings())
    workspace.wait(process)

    text = process.read_output() + process.read_errors()
    if "Device not supported" in text:
        raise Skip("compute-sanitizer doesn't support this GPU or this kind of virtual machine")
    counts = [int(count) for count in re.findall(r"ERROR SUMMARY: (\d+) error", text)]
    if any(counts):
        findings = [line for line in text.splitlines() if line.startswith(MARK)]
        raise Failure("\n".join([f"memcheck has found {sum(counts)} errors", *findings[:SHOWN_LINES]]))
    sweeps.require_success(sweeps.read_status(process, file.stem)["trials"][0])
    if not counts:
        raise process.explain("has printed no summary")
    return "memcheck finds no error in two steps and a checkpoint"


ROWS = [
    Row("sanitizer/classes", functools.partial(check, describe_classes)),
    Row("sanitizer/domains", functools.partial(check, describe_domains)),
]
