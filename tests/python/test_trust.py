"""Tests that neither copied results nor the files around them run code unasked."""

import importlib
import os
import pathlib
import re
import shutil
import stat
import sys
from unittest import mock

import divco
import pytest
import workspace
from divco._bundle import packing
from divco._core.errors import StepError
from observed_project import Project, write_step
from trials import load_exported

PAYLOAD = "raise SystemError('the file of a stranger has run')"
IMPORT = "__import__('tabna' + 'nny')"


class TestImports:
    """The step imports a standard module that the packing doesn't see, and a stranger has a file of that name."""

    @pytest.fixture
    def project(self, folder):
        (folder / "above").mkdir()
        return Project(folder / "above")

    def pack(self, project, statement):
        project.write(
            "model.py",
            write_step("pass", f"{statement}; G.value = open('c.txt').read()"),
        )
        project.write("c.txt", "data")
        return project.pack()

    def plant(self, project):
        project.write("tabnanny.py", PAYLOAD)

    def test_a_guessed_project_needs_trust(self, project):
        packed = self.pack(project, IMPORT)
        project.move()
        self.plant(project)
        os.chdir(project.folder)
        project.refusals = {".": "this folder needs trust"}
        with pytest.raises(StepError, match="needs trust"):
            project.open(packed)

    def test_a_project_in_its_place_needs_no_trust(self, project):
        project.refusals = {".": "this folder needs trust"}
        assert project.open(self.pack(project, IMPORT)).attribute == "data"

    @pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a folder to another user")
    @pytest.mark.parametrize("is_known", [False, True])
    def test_the_old_place_only_supplies_modules_while_it_has_its_owner(self, project, is_known):
        os.chown(project.folder, 54321 if is_known else 0, -1)
        packed = self.pack(project, IMPORT)
        os.chown(project.folder, 54321, -1)
        self.plant(project)
        with pytest.raises(SystemError if is_known else FileNotFoundError):
            project.open(packed)

    @pytest.mark.parametrize("step", ["{folder}/elsewhere/named.py:main", "installed:main"])
    def test_packing_imports_nothing_from_a_working_folder_that_lacks_the_step(self, step, folder, monkeypatch):
        for file in ("elsewhere/named.py", "site-packages/installed.py"):
            (folder / file).parent.mkdir()
            (folder / file).write_text("import tabnanny\ndef main(): pass")
        monkeypatch.syspath_prepend(folder / "site-packages")
        (folder / "download").mkdir()
        (folder / "download/tabnanny.py").write_text(PAYLOAD)
        os.chdir("download")
        with mock.patch.dict(sys.modules):
            packing.pack(packing.Request(step.format(folder=folder)))


def test_each_promise_of_the_page_on_security_names_tests_that_exist():
    root = pathlib.Path(__file__).parents[2]
    promises = (root / "SECURITY.md").read_text().partition("## What divco protects")[2].partition("\n## ")[0]
    files = [file for pattern in ("*/*.cs", "*/*/*.cs", "python/*.py") for file in root.glob(f"tests/{pattern}")]
    for promise in promises.split("\n* ")[1:]:
        tests = re.findall(r"`(\w+Tests|test_\w+)\.(\w+_\w+)`", promise)
        assert tests, promise
        for stem, name in tests:
            assert any(f" {name}(" in file.read_text() for file in files if file.stem == stem), name


COUNTING = """
import os, threading, divco, torch

def main(hangs_at=None):
    net = torch.nn.Linear(4, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    count = 0

    def train_step(batch, step):
        nonlocal count
        if step == hangs_at and not os.path.exists("hung"):
            os.mkdir("hung")
            threading.Event().wait()
        loss = net(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        count += 1
        return loss

    return divco.Loop(train_step, torch.utils.data.DataLoader(torch.eye(4), 2))
"""


@pytest.fixture
def counting(folder):
    pathlib.Path("counting.py").write_text(COUNTING)


@pytest.mark.long
@pytest.mark.usefixtures("counting")
def test_a_copy_of_a_running_sweep_only_continues_with_trust(monkeypatch):
    with workspace.serve("--devices=cpu:1") as server:
        sweep = divco.run("counting.py:main", arguments={"hangs_at": 15}, steps=20, server=server, wait=False)
        workspace.wait_until("the step hangs", lambda: os.path.exists("hung"))
        workspace.kill_marked(os.environ[workspace.MARK])
    [bundle] = pathlib.Path("results/.uploads").glob("*.bundle")
    assert stat.S_IMODE(bundle.stat().st_mode) == 0o600

    shutil.copytree("results", "other/results")
    monkeypatch.chdir("other")
    monkeypatch.setenv("DIVCO_TRUSTED_CODE", os.path.abspath("steps"))
    with workspace.serve("--devices=cpu:1") as server:
        copy = divco.Sweep(sweep.id, server=server, progress=False)
        assert copy.wait().state == "stopped"
        with pytest.raises((RuntimeError, ValueError), match="--trust-code"):
            copy.resume()
        assert copy.resume(trust_code=True).best.step == 20


@pytest.mark.long
@pytest.mark.usefixtures("counting")
@pytest.mark.own_process  # a process trusts all that it has signed
def test_the_state_of_a_stranger_is_only_decoded_with_trust(monkeypatch):
    """The user trusts the same code and arguments, but hasn't trained this sweep."""

    def train(**settings):
        return divco.run(**{"module": "counting.py:main", "steps": 2, "devices": "cpu:1"} | settings)

    theirs = train()
    assert theirs.best.load().count == 2
    shutil.rmtree("steps/trusted")

    with pytest.raises(Exception, match="state of .*trust_code"):
        theirs.best.load()
    monkeypatch.syspath_prepend(".")
    loop = importlib.import_module("counting").main()
    with pytest.warns(UserWarning, match="only the weights.*trust_code"):
        load_exported(theirs.best, loop)
    assert loop.count == 0

    with pytest.raises(Exception, match="state of .*trust_code"):
        train(steps=3, resume=True)
    longer = train(steps=3, resume=True, trust_code=True)
    load_exported(longer.best, loop)
    assert loop.count == 3


EDITED = '"builtins.repr"'
CONFIGURED = """
import json, pathlib, pydoc, counting

def main(target):
    loop = counting.main()
    config = pathlib.Path("config.json")
    loop.net.config = json.loads(config.read_text())
    config.write_text(json.dumps(loop.net.config))
    for name in (target, loop.net.config):
        pydoc.locate(name)("ran")
    return loop
"""


@pytest.mark.long
@pytest.mark.usefixtures("shared_folder")
class TestAFolderCopiedAlone:
    """The step calls what its argument and its config name. The user has edited the config since."""

    @staticmethod
    def train(**settings):
        search = {"arguments.target": ["builtins.len"], "seed": [1, 2]}
        return divco.run("model.py:main", parameters=search, method="random", trials=1, devices="cpu:1", **settings)

    @pytest.fixture(scope="class")
    @classmethod
    def original(cls, shared_folder):
        pathlib.Path("counting.py").write_text(COUNTING)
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
        assert divco.Sweep(copy)[0].load().net.config == "builtins.str"
        assert stat.S_IMODE((copy / "reads.json").stat().st_mode) == 0o600

    def test_another_user_exports_it_and_loads_it_with_trust(self, copy, monkeypatch, tmp_path):
        monkeypatch.setenv("DIVCO_TRUSTED_CODE", str(tmp_path / "steps"))
        assert divco.Sweep(copy).export(tmp_path / "exported")
        assert divco.Sweep(copy)[0].load(trust_code=True).net.config == "builtins.str"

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

    def test_a_server_continues_it(self, copy, monkeypatch):
        with monkeypatch.context() as patch:
            patch.chdir(copy.parents[1])
            with workspace.serve("--devices=cpu:1") as server:
                downloaded = divco.Sweep(copy.name, server=server).extend(1).download("back")
                assert downloaded[1].step == 2
            private = [*pathlib.Path("back").glob("*/.uploads/*"), pathlib.Path("back", copy.name, "reads.json")]
            assert [stat.S_IMODE(file.stat().st_mode) for file in private] == [0o600, 0o600]
