"""The versions for a bug report, and whether divco accepts the GPU."""

import platform

from gpu_checks.row import Failure, Row
from gpu_checks.workspace import Workspace


def check_devices(workspace: Workspace) -> str:
    machine = workspace.machine
    if blockers := machine.devices["blockers"]:
        raise Failure("; ".join(blockers))
    version = workspace.run("version", workspace.settings.divco, "--version").read_output().strip()
    query = [f"--id={machine.gpu['id']}", "--query-gpu=driver_version", "--format=csv,noheader"]
    driver = workspace.run("driver", "nvidia-smi", *query).read_output().strip()
    facts = [
        f"divco {version}",
        f"libtorch {machine.devices['libtorch']['version']}",
        machine.describe_gpus(),
        f"driver {driver}",
        f"Linux {platform.release()}",
        f"{machine.devices['cpu']['threads']} threads of {machine.devices['cpu']['model']}",
    ]
    return "; ".join(facts)


def check_python(workspace: Workspace) -> str:
    workspace.require_pytorch()
    versions = workspace.finish(workspace.start_script("versions", "print_versions.py")).read_json()
    return "; ".join(f"{name} {version}" for name, version in versions.items())


ROWS = [Row("ready/devices", check_devices, is_short=True), Row("ready/python", check_python, is_short=True)]
