"""Tests that neither a downloaded sweep file nor copied results run code unasked."""

import os
import pathlib
import shutil
import stat

import divco
import flaky_steps
import pytest
import workspace
from divco import _program
from divco._bundle import packing, trust
from divco._core.errors import StepError


class TestSweepFiles:
    @pytest.mark.parametrize(
        "step",
        [
            "os:mkdir",
            "torch:os.mkdir",
            "torch.hub:load",
            "torch.nn:Linear",
            "pytest.__main__:main",
            "flaky_steps:os.mkdir",
            f"{flaky_steps.__file__}:pathlib.Path",
            f"{pytest.__file__}:main",
        ],
    )
    def test_a_library_is_not_called(self, step):
        with pytest.raises(StepError, match="--trust-code"):
            packing.pack(packing.Request(step, is_trusted=False))

    @pytest.mark.parametrize(
        ("step", "is_step"),
        [("flaky_steps:misbehave", True), ("divco.recipes:Pairs", True), ("torch.nn:Flatten", False)],
    )
    def test_own_code_and_the_steps_of_libraries_are_allowed(self, step, is_step):
        trust.check_target(step, step.partition(":")[0], is_step)

    @pytest.mark.long
    def test_the_name_of_the_file_does_not_matter(self):
        trial = '{step: "os:mkdir", arguments: {path: ran}, dataset: {name: modes}}'
        file = pathlib.Path("spec (1).yaml")
        file.write_text(f"apiVersion: divco/v1\nkind: Sweep\nmetadata: {{name: gift}}\nspec: {{trial: {trial}}}\n")
        assert "--trust-code" in str(_program.execute("validate", file).result)
        assert not os.path.exists("ran")


@pytest.mark.long
def test_a_copy_of_a_running_sweep_only_continues_with_trust(monkeypatch):
    fault = "g hang 1 15"
    with workspace.serve("--devices=cpu:1") as server:
        step = f"{flaky_steps.__file__}:Flaky"
        sweep = divco.run(step=step, arguments={"fault": fault}, steps=20, server=server, wait=False)
        workspace.wait_until("the step hangs", lambda: os.path.exists(f"{fault} at 15, 0"))
        workspace.kill_marked(os.environ[workspace.MARK])
    [bundle] = pathlib.Path("results/.uploads").glob("*.bundle")
    assert stat.S_IMODE(bundle.stat().st_mode) == 0o600

    shutil.copytree("results", "other/results")
    monkeypatch.chdir("other")
    monkeypatch.setenv("DIVCO_STEPS", os.path.abspath("steps"))
    with workspace.serve("--devices=cpu:1") as server:
        copy = divco.Sweep(sweep.id, server=server, progress=False)
        assert copy.wait().state == "stopped"
        with pytest.raises(RuntimeError, match="copied results"):
            copy.resume().wait()

        _program.call("submit", f"results/{sweep.id}/spec.yaml", "--id", sweep.id, "--trust-code", "--server", server)
        assert copy.resume().wait().best.step == 20
