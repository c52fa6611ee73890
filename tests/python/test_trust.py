"""Tests that neither a downloaded sweep file nor copied results run code unasked."""

import os
import pathlib
import re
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
        with pytest.raises((RuntimeError, ValueError), match="--trust-code"):
            copy.resume()
        assert copy.resume(trust_code=True).best.step == 20


EDITED = '"builtins.repr"'
CONFIGURED = """
import json, pathlib, pydoc, flaky_steps

class Step(flaky_steps.Flaky):
    def __init__(self, target):
        super().__init__()
        config = pathlib.Path("config.json")
        self.config = json.loads(config.read_text())
        config.write_text(json.dumps(self.config))
        for name in (target, self.config):
            pydoc.locate(name)("ran")
"""


@pytest.mark.long
@pytest.mark.usefixtures("shared_folder")
class TestAFolderCopiedAlone:
    """The step calls what its argument and its config name. The user has edited the config since."""

    @staticmethod
    def train(**settings):
        search = {"arguments.target": ["builtins.len"], "seed": [1, 2]}
        return divco.run(
            step="model.py:Step", parameters=search, method="random", trials=1, devices="cpu:1", **settings
        )

    @pytest.fixture(scope="class")
    @classmethod
    def original(cls, shared_folder):
        shutil.copy(flaky_steps.__file__, ".")
        pathlib.Path("model.py").write_text(CONFIGURED)
        pathlib.Path("config.json").write_text('"builtins.str"')
        sweep = cls.train(steps=2)
        pathlib.Path("config.json").write_text(EDITED)
        return pathlib.Path("results", sweep.id)

    @pytest.fixture
    def copy(self, original, tmp_path):
        yield shutil.copytree(original, tmp_path / "results" / original.name)
        assert not os.path.exists("ran")
        assert pathlib.Path("config.json").read_text() == EDITED

    def forge(self, file):
        file.write_text(re.sub(r"builtins\.\w+", "os.mkdir", file.read_text()))

    def test_its_author_loads_it_without_a_flag(self, copy):
        assert divco.Sweep(copy)[0].load().config == "builtins.str"
        assert stat.S_IMODE((copy / "reads.json").stat().st_mode) == 0o600

    def test_another_user_exports_it_and_loads_it_with_trust(self, copy, monkeypatch, tmp_path):
        monkeypatch.setenv("DIVCO_STEPS", str(tmp_path / "steps"))
        assert divco.Sweep(copy).export(tmp_path / "exported")
        assert divco.Sweep(copy)[0].load(trust_code=True).config == "builtins.str"

    def test_a_forged_config_is_refused(self, copy):
        self.forge(copy / "reads.json")
        with pytest.raises(RuntimeError, match=r"config\.json.*trust_code"):
            divco.Sweep(copy)[0].load()

    def test_a_server_refuses_a_forged_record(self, copy, monkeypatch):
        self.forge(copy / "decisions.jsonl")
        with monkeypatch.context() as patch:
            patch.chdir(copy.parents[1])
            with workspace.serve("--devices=cpu:1") as server, pytest.raises(Exception, match=r"target.*trust_code"):
                divco.Sweep(copy.name, server=server).extend(1)

    def test_a_repeated_call_refuses_a_trial_that_somebody_has_slipped_in(self, copy):
        record = copy / "decisions.jsonl"
        wanted = r'\1[{"parameters": {"arguments.target": "os.mkdir"}}]'
        forged, count = re.subn(r'(?i)("requested_?trials":)\[\]', wanted, record.read_text())
        assert count
        record.write_text(forged)
        with pytest.raises(Exception, match=r"target.*trust_code"):
            self.train(steps=3, resume=True, results=copy.parent)

    def test_a_server_continues_it(self, copy, monkeypatch):
        with monkeypatch.context() as patch:
            patch.chdir(copy.parents[1])
            with workspace.serve("--devices=cpu:1") as server:
                downloaded = divco.Sweep(copy.name, server=server).extend(1).download("back")
                assert downloaded[1].step == 2
            private = [*pathlib.Path("back").glob("*/.uploads/*"), pathlib.Path("back", copy.name, "reads.json")]
            assert [stat.S_IMODE(file.stat().st_mode) for file in private] == [0o600, 0o600]
