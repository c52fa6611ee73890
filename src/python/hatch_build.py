"""Adds the program divco and .NET to the wheel. Needs the .NET SDK."""

import pathlib
import subprocess

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class ProgramHook(BuildHookInterface):
    def initialize(self, version, build_data):
        if version == "editable":  # the package then uses the program that `dotnet build` writes
            return
        repository = pathlib.Path(self.root).resolve().parents[1]
        program = repository / "artifacts" / "wheel-program"
        subprocess.run([repository / "deploy" / "release" / "pack", "--folder", program], check=True)
        build_data["force_include"][str(program)] = "divco/program"
        build_data.update(pure_python=False, tag="py3-none-manylinux_2_34_x86_64")
