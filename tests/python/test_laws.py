"""Three laws hold for every example, and for loops and LightningModules that carry state:

1. In a new process, `trial.load()` gives the metric that the trial has reported.
2. Stopping at any step, and continuing on other workers, gives the same weights, pictures and metrics.
3. The validation that closes a run doesn't change its hash.
"""

import functools
import json
import os
import pathlib
import runpy
import subprocess
import sys

import divco
import law_steps
import pytest
import stand_in
from conftest import KERNEL_VARIABLES
from divco._state import descriptions
from law_steps import CASES, EVERY, EXAMPLES, STATEFUL
from test_lightning import open_trial
from trials import load_exported

STEPS = 6
STOP = 4
KILLED = ["OwnAverage", "Pool"]
CONTINUED = ["Accumulating", "Pool", "WithTrainer", "own_script"]
"""The cases that the real program continues. The stand-in continues all."""

PATIENCE_SECONDS = 900

LOADING = """
import json, os, sys, warnings, divco, law_steps, torch

# PyTorch keeps its kernels from their first use. The variables would cost each call of divco a process of its own.
torch.conv2d(torch.ones(16, 8, 32, 32), torch.ones(8, 8, 5, 5)) @ torch.ones(28, 28)
for name in sys.argv[3:]:
    del os.environ[name]

found = {}
for case, trial in json.loads(sys.argv[2]).items():
    sweep, index = trial.split("/")
    with warnings.catch_warnings():
        warnings.filterwarnings("error", module="__main__")
        loop = divco.Sweep(sweep, server=sys.argv[1])[int(index)].load()
    found[case] = law_steps.measure(loop)
print(json.dumps(found))
"""


def test_every_example_with_a_loop_is_a_case():
    names = {file.stem for file in law_steps.EXAMPLE_FOLDER.glob("*.py") if "divco.Loop(" in file.read_text()}
    assert names == set(EXAMPLES)


def mark(case):
    return pytest.param(case, marks=[pytest.mark.slow] if case in EXAMPLES else [])


def assert_laws(create_trial, stops, last):
    """Returns the trial that has trained without a stop."""
    whole = create_trial()
    checkpoints = {step: whole.train(step).save() for step in (*stops, last)}
    expected = whole.hash(), whole.validate()
    assert whole.warning is None
    assert create_trial().load(last, checkpoints[last]).validate() == expected[1], "a new process gets other metrics"

    for stop in stops:
        continued = create_trial().load(stop, checkpoints[stop])
        assert continued.validate() != expected[1] or stop > 1, "the metrics don't show the training"
        assert (continued.train(last).hash(), continued.validate()) == expected, f"after a stop at step {stop}"
        assert continued.validations.items() <= whole.validations.items()
    return whole


@pytest.mark.usefixtures("no_generators_of_libraries")
class TestStandIn:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("case", [mark(case) for case in CASES])
    def test_every_loop_can_be_validated_and_continued(self, case):
        main = functools.partial(law_steps.main, case)
        stops = [1, EVERY] if case in EXAMPLES else [1, 2, EVERY]
        whole = assert_laws(lambda: stand_in.Trial(main), stops, last=4)

        # Otherwise, load_export would warn of a loop that was built alike.
        trained = whole.worker.state.live.describe_attributes()
        assert descriptions.list_differences(descriptions.describe(main()), trained) == []

    @pytest.mark.slow
    @pytest.mark.needs("lightning", "torchmetrics")
    @pytest.mark.filterwarnings("ignore")
    @pytest.mark.parametrize("case", ["classifier", "ema", "example"])
    def test_a_lightning_module_can_be_validated_and_continued(self, case):
        import lightning_modules

        example = runpy.run_path(str(law_steps.EXAMPLE_FOLDER / "lightning_gan.py"))
        cases = lightning_modules.CASES | {"example": (example["Gan"], example["Circle"]())}

        # The first two cases end their epoch with step 5.
        assert_laws(lambda: open_trial(*cases[case]), stops=[1, 4, 5], last=6)


def train(server, name, cases, steps=STEPS, every=EVERY, workers=1):
    """Returns a trial for each case. Only sweeps of one name continue each other."""
    sweep = divco.run(
        f"{law_steps.__file__}:main",
        server=server,
        name=name,
        method="grid",
        parameters={"arguments.case": list(cases)},
        seed=0,
        resume=True,
        steps=steps,
        goal={"trace": "minimize"},
        shards={"data": 2},
        checkpoint={"every": every, "keep_best": 0},
        report_every=1,
        resources={"workers": workers},
        progress=False,
    )
    return list_trials(sweep)


def list_trials(sweep):
    trials = [divco.Trial(sweep, status) for status in read_statuses(sweep)]
    return {trial.parameters["case"]: trial for trial in trials}


def find_folder(trial):
    return pathlib.Path("results", trial.id.replace("/", "/trials/"))


def read_results(trial, step):
    """Returns the hash of a step's whole state, its metrics and its pictures."""
    assert (trial.state, trial.inexact) == ("succeeded", False), trial.reason
    [file] = find_folder(trial).glob(f"checkpoints/step-{step:06}-*/manifest.json")
    reports = [line["metrics"] for line in read_reports(trial) if line["step"] == step]
    metrics = {name: value for report in reports for name, value in report.items() if name != "samples_per_s"}
    pictures = [picture.read_bytes() for picture in find_folder(trial).glob(f"samples/*{step:06}*.png")]
    assert "trace" in metrics
    assert pictures or trial.parameters["case"] in STATEFUL
    return json.loads(file.read_text())["state_sha256"], metrics, pictures


def read_reports(trial):
    return [json.loads(line) for line in (find_folder(trial) / "metrics.jsonl").read_text().splitlines()]


def list_validated_steps(trial):
    return sorted({line["step"] for line in read_reports(trial) if "trace" in line["metrics"]})


def is_continued(trial):
    return f"step-{STOP:06}" in read_statuses(trial._sweep)[trial.index]["start"]


@functools.cache
def read_statuses(sweep):
    return sweep._get()["status"]["trials"]


@pytest.mark.long
class TestProgram:
    """Each fixture has a trial for each case that the selected tests have."""

    @pytest.fixture(scope="class")
    @classmethod
    def cases(cls, request):
        return sorted({item.callspec.params["case"] for item in request.session.items if item.cls is cls})

    @pytest.fixture(scope="class")
    @classmethod
    def whole(cls, server, cases):
        return train(server, "whole", cases)

    @pytest.fixture(scope="class")
    @classmethod
    def continued(cls, server, cases):
        chosen = [case for case in cases if case in CONTINUED]
        train(server, "parts", chosen, steps=STOP, every=1)
        return train(server, "parts", chosen, workers=2)

    @pytest.fixture(scope="class")
    @classmethod
    def stopped(cls, server, continued):
        """The snapshot of the first part."""
        id = next(iter(continued.values())).id.partition("/")[0]
        return list_trials(divco.Sweep(f"{id}-before-1", server=server))

    @pytest.fixture(scope="class")
    @classmethod
    def loaded(cls, server, cases, whole):
        """The metrics that a new process computes."""
        trials = {case: trial.id for case, trial in whole.items() if trial.state == "succeeded"}
        command = [sys.executable, "-c", LOADING, server, json.dumps(trials), *KERNEL_VARIABLES]
        options = {"cwd": pathlib.Path(__file__).parent, "env": os.environ | KERNEL_VARIABLES}
        return json.loads(subprocess.check_output(command, timeout=PATIENCE_SECONDS, **options))

    @pytest.mark.parametrize("case", CASES)
    def test_a_new_process_loads_what_was_measured(self, case, whole, loaded):
        assert loaded[case] == pytest.approx({name: whole[case].metrics[name] for name in loaded[case]}, rel=1e-7)
        assert loaded[case]["trace"] != pytest.approx(read_results(whole[case], EVERY)[1]["trace"], rel=1e-7)

    @pytest.mark.filterwarnings("error::UserWarning:test_laws")
    @pytest.mark.parametrize("case", [*STATEFUL, "stylegan2"])
    def test_an_export_gives_the_same_to_a_loop_of_another_seed(self, case, whole):
        loop = law_steps.main(case).eval()
        load_exported(whole[case], loop)
        found = law_steps.measure(loop)
        assert found == pytest.approx({name: whole[case].metrics[name] for name in found}, rel=1e-5)

    @pytest.mark.parametrize("case", CONTINUED)
    def test_two_workers_continue_with_the_results_of_one(self, case, whole, continued):
        assert is_continued(continued[case]), continued[case].warning
        assert read_results(continued[case], STEPS) == read_results(whole[case], STEPS)

    @pytest.mark.parametrize("case", KILLED)
    def test_a_kill_changes_nothing(self, case, server, whole):
        order = pathlib.Path(f"kill-{case}")
        order.touch()
        killed = train(server, "killed", [case], every=1)[case]
        assert not order.exists()
        assert read_results(killed, STEPS) == read_results(whole[case], STEPS)
        assert law_steps.measure(killed.load())["error"] == pytest.approx(killed.metrics["error"], rel=1e-7)

    @pytest.mark.parametrize("case", CONTINUED)
    def test_only_the_period_and_the_end_of_a_run_validate(self, case, whole, stopped):
        assert list_validated_steps(stopped[case]) == [EVERY, STOP]
        assert list_validated_steps(whole[case]) == [EVERY, STEPS]
