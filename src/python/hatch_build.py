"""Adds the program divco and .NET to the wheel. Needs the .NET SDK."""

import contextlib
import os
import pathlib
import platform
import subprocess
import time

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

_PROGRESS_SECONDS = 20


class ProgramHook(BuildHookInterface):
    def initialize(self, version, build_data):
        if version == "editable":  # the package then uses the program that `dotnet build` writes
            return
        if (platform.system(), platform.machine()) != ("Linux", "x86_64"):
            raise SystemExit(
                f"divco needs Linux on x86-64, but this is {platform.system()} on {platform.machine()}. "
                "It can't work on Arm, such as a GH200, a DGX Spark or a Mac; on Windows, use WSL 2"
            )
        repository = pathlib.Path(self.root).resolve().parents[1]
        program = repository / "artifacts" / "wheel-program"
        _compile([repository / "deploy" / "release" / "pack", "--folder", program])
        build_data["force_include"][str(program)] = "divco/program"
        build_data.update(pure_python=False, tag="py3-none-manylinux_2_34_x86_64")


def _compile(command):
    start = time.monotonic()
    with subprocess.Popen(command, env={"DIVCO_PRECOMPILE": "quick", **os.environ}) as process:
        while process.returncode is None:
            _show(f"divco: compiling the program, which takes a few minutes; {time.monotonic() - start:.0f} s so far")
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(_PROGRESS_SECONDS)
    if process.returncode:
        raise SystemExit("divco can't be compiled; the lines above say why")


def _show(line):
    """pip hides the output of a build, so this writes to the terminal if there is one."""
    try:
        with open("/dev/tty", "w") as terminal:
            print(f"\r\033[K  {line} ", end="", file=terminal)
    except OSError:
        print(line, flush=True)
