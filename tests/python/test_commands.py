"""Tests the command lines that the client gives the program, which doesn't run here."""

import inspect
import os
import pathlib

import divco
import pytest
import stand_in
from assertions import assert_mentions
from divco import _program, metrics
from divco._core.errors import StepError
from torch import nn

STATUS = {"id": "old/3", "state": "STATE_SUCCEEDED", "reason": "", "step": 8, "metrics": {}, "parameters": {}}
SERVER = "cluster:7000"

ARGUMENTS = [
    ({"module": "train.py:main"}, ["--set", 'module="train.py:main"']),
    ({"arguments": {"width": 0}}, ["--set", 'arguments={"width": 0}']),
    ({"metrics": {"sharp": metrics.PSNR()}}, ["--set", 'metrics.sharp="divco.metrics:PSNR"']),
    ({"parameters": {"seed": [0, 1]}}, ["--set", 'parameters={"seed": [0, 1]}']),
    ({"trials": 5}, ["--set", "limits.max_trials=5"]),
    ({"trials": 0}, ["--set", "limits.max_trials=0"]),
    ({"goal": "psnr"}, ["--set", 'goal=["psnr"]']),
    ({"goal": {"edges": "minimize"}}, ["--set", 'goal={"edges": "minimize"}']),
    ({"name": "cats"}, ["--set", 'name="cats"']),
    ({"name": ""}, ["--set", 'name=""']),
    ({"id": "first"}, ["--id", "first"]),
    ({"resume": True}, ["--resume"]),
    ({"resume": False}, ["--no-resume"]),
    ({"resume": "faces"}, ["--resume-id", "faces"]),
    ({"resume": None}, []),
    ({"inexact": True}, ["--inexact"]),
    ({"trust_code": True}, ["--trust-code"]),
    ({"optimizer": {"lr": 0.5}}, ["--set", 'optimizer={"lr": 0.5}']),
    ({"seed": 0}, ["--set", "seed=0"]),
    ({"exact": False}, ["--set", "exact=false"]),
    ({"evaluation": None}, ["--set", "evaluation=null"]),
]
"""Arguments of divco.run, and the words that they add to its command."""

READERS = {
    "generate": ("generate", []),
    "evaluate": ("evaluate", []),
    "export": ("export", ["exported"]),
    "load": ("load", []),
    "state_dict": ("export", []),
}
"""The methods of a trial that read one state, with their commands and their positional arguments."""


class Called(Exception):
    """Ends a call where it would start the program. Its arguments are the program's."""


@pytest.fixture(autouse=True)
def no_program(monkeypatch):
    def execute(*words, **_):
        raise Called(*map(str, words))

    replace_program(monkeypatch, execute)


@pytest.fixture
def sweep(folder):
    (folder / "results/old").mkdir(parents=True)
    (folder / "results/old/spec.yaml").touch()
    return divco.Sweep("results/old", devices="cpu:2")


@pytest.fixture
def trial(sweep):
    """It still trains, so its methods don't ask first whether its id has got another result."""
    return divco.Trial(sweep, STATUS | {"state": "STATE_RUNNING"})


def replace_program(monkeypatch, execute):
    for module in ("divco._program", "divco._client.sweep"):
        monkeypatch.setattr(f"{module}.execute", execute)


def find_command(function, /, *positional, **keywords):
    with pytest.raises(Called) as called:
        function(*positional, **keywords)
    return list(called.value.args)


def read_option(words, name):
    return words[words.index(name) + 1]


def assert_adds(words, plain, added):
    """Checks that a command is the plain one, with some words at one place."""
    assert words in [plain[:place] + added + plain[place:] for place in range(len(plain) + 1)]


def list_methods(owner, parameter):
    functions = inspect.getmembers(owner, inspect.isfunction)
    return {name for name, one in functions if name[0] != "_" and parameter in inspect.signature(one).parameters}


class TestRun:
    def test_each_argument_has_a_case(self):
        parameters = inspect.signature(divco.run).parameters.values()
        keywords = {one.name for one in parameters if one.kind == one.KEYWORD_ONLY}
        tested_below = {"data", "spec", "results", "devices", "server", "wait", "progress", "callback"}
        packed = {"trainer"}  # it travels in the step's bundle: see test_lightning.py
        assert keywords - {name for given, _ in ARGUMENTS for name in given} == tested_below | packed

    @pytest.mark.parametrize("server", [None, SERVER])
    @pytest.mark.parametrize(("given", "added"), ARGUMENTS, ids=[" ".join(added) for _, added in ARGUMENTS])
    def test_an_argument_adds_its_words_and_no_others(self, given, added, server):
        plain = find_command(divco.run, spec={}, server=server)
        assert_adds(find_command(divco.run, spec={}, server=server, **given), plain, added)

    def test_the_defaults_leave_all_decisions_to_the_program(self, folder):
        assert find_command(divco.run, spec={"steps": 0}) == ["run", '{"steps": 0}', "--results", f"{folder}/results"]
        assert find_command(divco.run, data=".", server=SERVER) == ["submit", str(folder), "--server", SERVER]

    def test_the_folder_and_the_devices_arrive(self, folder):
        words = find_command(divco.run, spec={}, results="other", devices="cpu:3")
        assert (read_option(words, "--results"), read_option(words, "--devices")) == (f"{folder}/other", "cpu:3")

    @pytest.mark.parametrize(("wait", "expected"), [(True, ["submit", "watch"]), (False, ["submit"])])
    def test_it_only_follows_a_cluster_if_it_waits(self, wait, expected, monkeypatch):
        commands = []

        def execute(command, *_, **__):
            commands.append(command)
            return _program.Answer(result={"id": "new"})

        replace_program(monkeypatch, execute)
        assert divco.run(spec={}, server=SERVER, wait=wait).id == "new"
        assert commands == expected

    @pytest.mark.parametrize("server", [None, SERVER])
    @pytest.mark.parametrize("progress", [True, False])
    def test_only_the_progress_can_be_hidden(self, progress, server, monkeypatch, capsys):
        def execute(*_, on_notice=lambda _: None, **__):
            on_notice(divco.Message("progress", "step 1"))
            on_notice(divco.Message("warning", "few images"))
            return _program.Answer(result={"id": "new"})

        replace_program(monkeypatch, execute)
        divco.run(spec={}, server=server, progress=progress)
        shown = capsys.readouterr().err
        assert ("step 1" in shown, "few images" in shown) == (progress, True)


def main():
    raise AssertionError("only a worker calls main")


class TestSources:
    def test_main_is_the_first_argument_and_its_file_names_the_sweep(self):
        words = find_command(divco.run, main)
        assert words == find_command(divco.run, module=main)
        assert words[:2] == ["run", '{"name": "test-commands"}']
        assert read_option(words, "--set").startswith('module="main@sha256:')

    def test_a_sweep_file_can_come_with_main(self, folder):
        pathlib.Path("sweep.yaml").touch()
        words = find_command(divco.run, "train.py:main", spec="sweep.yaml")
        assert words[:4] == ["run", str(folder / "sweep.yaml"), "--set", 'module="train.py:main"']

    def test_a_trial_trains_on_in_its_own_results_folder(self, folder):
        sweep = divco.Sweep._of_started(folder / "elsewhere/search", None, None, progress=False)
        status = {"id": "search/3", "state": "STATE_SUCCEEDED", "reason": "", "step": 2}
        trial = divco.Trial(sweep, status | {"metrics": {}, "parameters": {}})
        words = find_command(divco.run, spec=trial, steps=8)
        assert words[:4] == ["run", "search/3@last", "--set", "steps=8"]
        assert read_option(words, "--results") == str(folder / "elsewhere")

    def test_data_from_python_travel_with_main(self):
        plain, first, second = (find_command(divco.run, main, data=data) for data in (None, [1, 2], [1, 3]))
        assert plain[1] == first[1]
        assert len({read_option(words, "--set") for words in (plain, first, second)}) == 3

    @pytest.mark.parametrize(
        ("given", "words"),
        [
            ({}, ["main", "data=", "spec="]),
            ({"module": "photos"}, ["module: ", "'photos'", "data="]),
            ({"module": pathlib.Path("sweep.yaml")}, ["module: ", "sweep.yaml", "spec="]),
            ({"module": {"steps": 2}}, ["module: ", "'steps'", "spec="]),
            ({"module": divco.Data([1, 2])}, ["module: ", "data="]),
            ({"data": "photos", "spec": {}}, ["data= and spec=", "dataset"]),
            ({"data": "sweep.yaml"}, ["data: ", "the file sweep.yaml", "spec="]),
            ({"module": main, "data": {"steps": 2}}, ["data: ", "dictionary", "validate"]),
            ({"data": {"steps": 2}}, ["data: ", "dictionary", "spec="]),
            ({"module": "train.py"}, ["module: ", "train.py:main"]),
            ({"spec": [1, 2]}, ["spec: ", "[1, 2]"]),
            ({"spec": "photos"}, ["spec: ", "the folder photos", "data="]),
            ({"data": [1, 2]}, ["data: ", "built-in", "[1, 2]", "main"]),
        ],
    )
    def test_a_source_in_the_wrong_place_is_refused_with_the_right_one(self, given, words):
        os.mkdir("photos")
        pathlib.Path("sweep.yaml").touch()
        with pytest.raises(TypeError) as refusal:
            divco.run(**given)
        assert_mentions(refusal.value, *words)

    @pytest.mark.parametrize("module", [nn.Linear(1, 1), nn.Linear], ids=["instance", "class"])
    def test_a_plain_module_is_refused_before_the_program_starts(self, module):
        with pytest.raises(divco.InputError) as refusal:
            divco.run(module, data=[1, 2])
        assert_mentions(refusal.value, "torch.nn.Module Linear", "divco.Loop", "LightningModule")

    def test_a_worker_refuses_a_main_that_returns_a_plain_module(self):
        with pytest.raises(StepError, match="torch.nn.Module Linear.*divco.Loop"):
            stand_in.Trial(lambda: nn.Linear(1, 1))


class TestSweep:
    @pytest.mark.parametrize(
        ("method", "given", "added"),
        [
            ("resume", {"inexact": True}, ["--inexact"]),
            ("resume", {"trust_code": True}, ["--trust-code"]),
            ("extend", {"trials": 2}, ["--trials", "2"]),
            ("extend", {"hours": 0}, ["--set", "limits.max_hours=0"]),
            ("extend", {"steps": 9, "hours": 2}, ["--set", "steps=9", "--set", "limits.max_hours=2"]),
            ("extend", {"epochs": 3}, ["--set", "epochs=3"]),
            ("extend", {"confirm": True}, ["--confirm"]),
            ("extend", {"trials": 1, "inexact": True}, ["--trials", "1", "--inexact"]),
            ("extend", {"trust_code": True}, ["--trust-code"]),
        ],
    )
    def test_an_argument_adds_its_words_and_no_others(self, method, given, added, sweep):
        plain = [method, "old", "--devices", "cpu:2", "--results", os.path.abspath("results")]
        assert_adds(find_command(getattr(sweep, method), **given), plain, added)

    def test_trial_0_is_a_trial(self, sweep):
        assert find_command(lambda: sweep[0])[:2] == ["get", "old/0"]


class TestTrial:
    def test_each_method_with_a_step_has_a_case(self):
        assert list_methods(divco.Trial, "at_step") == {*READERS, "batch", "replay"}

    @pytest.mark.parametrize("method", READERS)
    @pytest.mark.parametrize(
        ("at_step", "address"), [(None, "old/3"), (0, "old/3@0"), (7, "old/3@7"), ("best", "old/3@best")]
    )
    def test_a_method_reads_the_step_that_it_is_given(self, method, at_step, address, trial):
        command, positional = READERS[method]
        assert find_command(getattr(trial, method), *positional, at_step=at_step)[:2] == [command, address]

    @pytest.mark.parametrize("at_step", [None, 7])
    def test_load_imports_while_the_program_runs(self, at_step, trial, monkeypatch):
        def execute(*_, meanwhile, **__):
            raise Called(meanwhile().__name__)

        replace_program(monkeypatch, execute)
        assert find_command(trial.load, at_step=at_step) == ["load_step"]

    def test_a_finished_one_asks_for_the_weights_that_it_reports(self, sweep, monkeypatch):
        def execute(*words, weights, **_):
            raise Called(*words[:2], weights)

        replace_program(monkeypatch, execute)
        trial = divco.Trial(sweep, STATUS | {"checkpoint": {"weights_sha256": "earlier"}})
        assert find_command(trial.load) == ["load", "old/3", "earlier"]

    @pytest.mark.parametrize("method", ["batch", "replay"])
    @pytest.mark.parametrize("at_step", [0, 7])
    def test_the_program_judges_the_step_of_a_batch_or_a_replay(self, method, at_step, trial):
        assert find_command(getattr(trial, method), at_step)[:3] == [method, "old/3", str(at_step)]

    @pytest.mark.parametrize("method", [*READERS, "batch", "replay"])
    def test_a_permission_is_only_given_on_request(self, method, trial):
        _, positional = READERS.get(method, (method, []))

        def find_permissions(**given):
            words = find_command(getattr(trial, method), *positional, at_step=1, **given)
            return [word for word in words if word in ("--inexact", "--trust-code")]

        assert find_permissions() == []
        assert find_permissions(inexact=True) == ["--inexact"]
        assert find_permissions(trust_code=True) == ["--trust-code"]

    @pytest.mark.parametrize(("method", "name"), [("generate", "condition"), ("evaluate", "seed")])
    @pytest.mark.parametrize("value", [0, 0.0, ""])
    def test_an_option_may_be_zero_or_empty(self, method, name, value, trial):
        assert read_option(find_command(getattr(trial, method), **{name: value}), f"--{name}") == str(value)

    def test_zero_is_a_value_and_null_is_none(self, sweep):
        assert divco.Trial(sweep, STATUS | {"value": 0}).value == 0
        assert divco.Trial(sweep, STATUS | {"value": None}).value is None
