"""Three laws hold for every recipe, every example, and steps that carry state:

1. In a new process, `trial.load()` gives the metric that the trial has reported.
2. Stopping at any step, and continuing on other workers, gives the same weights, samples and metrics.
3. How often a trial is measured doesn't change its hash.
"""

import functools
import json
import os
import pathlib
import re
import subprocess
import sys

import divco
import law_steps
import plain_loop
import pytest
import stand_in
from conftest import KERNEL_VARIABLES
from divco import recipes
from divco._core import tensors
from divco._state import descriptions
from law_steps import CASES, ITERATIONS, STATEFUL, is_iteration
from stand_in import send

STEPS = 6
STOP = 3
KILLED = ["DiffusersAverage", "Pool"]
PACKAGES = ("diffusers", "matplotlib", "PIL")
PATIENCE_SECONDS = 900

LOADING = """
import json, sys, warnings, divco, law_steps

found = {}
for trial in sys.argv[2:]:
    sweep, index = trial.split("/")
    with warnings.catch_warnings():
        warnings.filterwarnings("error", module="__main__")
        step = divco.Sweep(sweep, server=sys.argv[1])[int(index)].load()
    found[step.case] = law_steps.measure(step, step.rows)
print(json.dumps(found))
"""


class TestCases:
    def test_every_recipe_is_one(self):
        kinds = {type(create()[0]).__name__ for create in law_steps.RECIPES.values()}
        assert kinds == set(recipes.__all__) - {"Gan", "Recipe"}

    def test_every_example_is_one(self):
        files = [file for file in law_steps.EXAMPLE_FOLDER.rglob("*") if file.suffix in (".py", ".ipynb")]
        steps = {f"{file.stem}:{name}" for file in files for name in re.findall(r"\bmodule=\W*(\w+)", file.read_text())}
        assert steps == {*law_steps.EXAMPLES, "lightning_gan:Gan"}  # test_lightning.py has that one


def mark(case):
    is_quick = case in STATEFUL | ITERATIONS and case != "DiffusersAverage"
    return pytest.param(case, marks=[] if is_quick else [pytest.mark.long, pytest.mark.needs(*PACKAGES)])


def measure(trial, checkpoint):
    """Returns the metrics of two held-out rows, and the checksums of their samples."""
    worker = trial.worker
    batch = {"indexes": [0, 1], "is_held_out": True, "later": [], "parts": []}
    series = {"count": 2, "seed": 1, "series": 0, "first": 0, "names": None}
    with stand_in.create_files(4) as (weights, optimizer, rows, results):
        entries = {
            "weights": stand_in.write_file(weights, checkpoint[0]),
            "optimizer": stand_in.write_file(optimizer, checkpoint[1]),
        }
        stand_in.begin_sampling(worker, weights, optimizer, entries)
        written = send(worker.sampling.sample, rows_file=rows, results_file=results, batch=batch, **series)
        metrics = stand_in.measure_batch(worker, batch)
        send(worker.end_sampling)
        samples = [tensors.checksum_each(stand_in.read_file(results, row["tensors"])) for row in written]
    return metrics, samples


@pytest.mark.usefixtures("unchecked_rows")
@pytest.mark.parametrize("case", [mark(case) for case in CASES])
def test_every_step_can_be_measured_and_continued(case):
    create = functools.partial(law_steps.create, case)
    last = 4
    shards = 1 if is_iteration(case) else 2  # the stand-in has only one process
    whole = stand_in.Trial(create, shards, workers=shards)
    checkpoints = {step: whole.train(step, audits=[2]).save() for step in range(1, last + 1)}
    expected = whole.hash(), measure(whole, checkpoints[last])
    assert whole.warning is None

    for stop in range(1, last):
        continued = stand_in.Trial(create, shards).load(stop, checkpoints[stop]).train(last)
        assert (continued.hash(), measure(continued, continued.save())) == expected, f"after a stop at step {stop}"

    # A worker may measure an old checkpoint while it trains on.
    measured = stand_in.Trial(create, shards)
    first_results = [measure(measured.train(step), checkpoints[1]) for step in checkpoints]
    assert measured.hash() == expected[0]
    assert first_results == [first_results[0]] * last
    assert first_results[0] != expected[1]

    # Otherwise, load_into would warn of a step that was built alike.
    trained = whole.worker.state.live.describe_attributes()
    assert descriptions.list_differences(descriptions.describe(create()), trained) == []


def train(server, name, cases, steps=STEPS, every=STOP, workers=1):
    """Returns a trial for each case. Only sweeps of one name continue each other."""
    sweep = divco.run(
        module=f"{law_steps.__file__}:create",
        server=server,
        name=name,
        method="grid",
        parameters={"arguments.case": list(cases)},
        seed=0,
        resume=True,
        steps=steps,
        batch_size=8,
        shards={"data": 2},
        checkpoint={"every": every},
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
    assert pictures or trial.parameters["case"] == "with_divco:classifier"
    return json.loads(file.read_text())["state_sha256"], metrics, pictures


def read_reports(trial):
    return [json.loads(line) for line in (find_folder(trial) / "metrics.jsonl").read_text().splitlines()]


def list_measured_steps(trial):
    """Leaves out the start, which only a step with samples measures."""
    return sorted({line["step"] for line in read_reports(trial) if "trace" in line["metrics"]} - {0})


def is_continued(trial):
    return f"step-{STOP:06}" in read_statuses(trial._sweep)[trial.index]["start"]


@functools.cache
def read_statuses(sweep):
    return sweep._get()["status"]["trials"]


@pytest.mark.long
@pytest.mark.needs(*PACKAGES)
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
        train(server, "parts", cases, steps=STOP, every=1)
        return train(server, "parts", cases, workers=2)

    @pytest.fixture(scope="class")
    @classmethod
    def stopped(cls, server, cases, continued):
        """The snapshot of the first part."""
        id = continued[cases[0]].id.partition("/")[0]
        return list_trials(divco.Sweep(f"{id}-before-1", server=server))

    @pytest.fixture(scope="class")
    @classmethod
    def loaded(cls, server, cases, whole):
        """The metrics that a new process computes."""
        trials = [trial.id for trial in whole.values() if trial.state == "succeeded"]
        command = [sys.executable, "-c", LOADING, server, *trials]
        options = {"cwd": pathlib.Path(__file__).parent, "env": os.environ | KERNEL_VARIABLES}
        return json.loads(subprocess.check_output(command, timeout=PATIENCE_SECONDS, **options))

    @pytest.mark.parametrize("case", CASES)
    def test_a_new_process_loads_what_was_measured(self, case, whole, loaded):
        assert loaded[case] == pytest.approx({name: whole[case].metrics[name] for name in loaded[case]}, rel=1e-7)
        assert loaded[case]["trace"] != pytest.approx(read_results(whole[case], STOP)[1]["trace"], rel=1e-7)

    @pytest.mark.filterwarnings("error::UserWarning:test_laws")
    @pytest.mark.parametrize("case", [*STATEFUL, *ITERATIONS, "cycle", "stylegan2"])
    def test_load_into_gives_the_same_to_a_step_of_another_seed(self, case, whole):
        step = law_steps.create(case).eval()
        whole[case].load_into(step)
        rows = plain_loop.construct(lambda: law_steps.create(case)).rows
        found = law_steps.measure(step, rows)
        assert found == pytest.approx({name: whole[case].metrics[name] for name in found}, rel=1e-5)

    @pytest.mark.parametrize("case", CASES)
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
        step = killed.load()
        assert law_steps.measure(step, step.rows)["error"] == pytest.approx(killed.metrics["error"], rel=1e-7)

    @pytest.mark.parametrize("case", CASES)
    def test_measuring_every_step_keeps_the_hash(self, case, whole, stopped):
        assert list_measured_steps(stopped[case]) == list(range(1, STOP + 1))
        assert list_measured_steps(whole[case]) == [STOP, STEPS]
        assert read_results(stopped[case], STOP)[0] == read_results(whole[case], STOP)[0]
