"""Tests that an exception, a crash or a hang in the user's code costs no run. RetryLimitTests has the rule."""

import os
import pathlib
import signal
import subprocess
import sys
from unittest import mock

import divco
import flaky_steps
import pytest
import stand_in
import workspace
from assertions import assert_mentions
from divco._child.data.examples import Reader, Task, read_apart
from divco._child.process import interruption
from divco._child.process.generators import Generators
from divco._child.worker import Worker
from torch.utils.data import DataLoader
from trials import list_trials

STEP = f"{flaky_steps.__file__}:main"
SETTINGS = {"steps": 30, "batch_size": 8, "checkpoint": {"every": 10}, "goal": "recent_loss", "progress": False}
ROW = f"example {flaky_steps.BAD_ROW}"

PASSING_FAULTS = {
    1: [
        *("d raise 2 15", "d lack 1 15", "g raise 1 15 20", "after raise 1 13 15 17", "g kill 1 5 7 25"),
        *("row raise 1 0", "row kill 1 0", "validate raise 1 20 30", "validate kill 1 20 30"),
    ],
    2: [
        *("d raise 2 15", "d lack 1 15", "after raise 1 15", "g kill 1 25"),
        *("row raise 1 0", "validate raise 1 20 30", "validate kill 1 20"),
    ],
}
"""The faults for each number of workers. With two, each failure costs two children, so they get fewer repetitions."""


def fail(function, *arguments):
    """Returns the error that the server would get."""
    with pytest.raises((Exception, interruption.Interruption)) as caught:
        function(*arguments)
    return Worker().explain(caught.value)


class TestChild:
    @pytest.fixture(autouse=True)
    def interrupt_hangs(self):
        """Plays a server without patience."""
        child = os.getpid()

        def hang():
            while True:
                os.kill(child, signal.SIGURG)

        handler = signal.signal(signal.SIGURG, interruption._interrupt)
        with mock.patch.object(flaky_steps, "threading") as threading:
            threading.Event().wait = hang
            yield
        signal.signal(signal.SIGURG, handler)

    @pytest.mark.parametrize(("fault", "kind"), [("raise", "raised"), ("hang", "interrupted")])
    def test_a_failed_step_names_its_line(self, fault, kind):
        trial = stand_in.Trial(lambda: flaky_steps.main(f"d {fault} 1 2")).train(2)
        error = fail(trial.train, 3)
        assert error.kind == kind
        assert_mentions(str(error), "flaky_steps.py", "misbehave")

    @pytest.mark.parametrize(("fault", "is_temporary"), [("raise", True), ("slip", False)])
    def test_an_exception_has_its_step_and_only_an_os_error_is_temporary(self, fault, is_temporary):
        trial = stand_in.Trial(lambda: flaky_steps.main(f"d {fault} 1 2")).train(2)
        error = fail(trial.train, 3)
        assert str(error).startswith("step 3: ")
        assert error.is_temporary == is_temporary

    def test_an_experiment_that_fails_with_a_moved_weight_is_undone(self):
        trial = stand_in.Trial(lambda: flaky_steps.main("d raise 1 2")).train(2)
        before = trial.hash()
        assert "Stale file handle" in trial.examine(seconds=None)["blocker"]
        assert trial.hash() == before

    @pytest.mark.parametrize(("fault", "kind"), [("raise", "raised"), ("kill", "interrupted")])
    def test_a_failed_loader_names_its_row(self, fault, kind):
        pathlib.Path(f"row {fault} 1 0 is due").touch()
        reader = Reader(DataLoader(flaky_steps.Points(f"row {fault} 1 0"), num_workers=1))
        error = fail(read_apart, reader, Generators.find(), [Task(range(32))])
        assert error.kind == kind
        assert ROW in str(error)


@pytest.mark.long
class TestProgram:
    def train(self, *faults, workers=1):
        """Returns an undisturbed trial, and one for each fault."""
        sweep = divco.run(
            STEP,
            shards={"data": workers},
            method="grid",
            parameters={"arguments.fault": ["nowhere raise 0", *faults]},
            devices="cpu:4",
            resources={"workers": workers},
            limits={"max_concurrent": 4, "max_failed": 4},
            **SETTINGS | {"goal": {"error": "minimize"}},
        )
        assert [fault for fault in faults if not list(pathlib.Path().glob(f"{fault} at *"))] == []
        trials = list_trials(sweep)
        assert len(trials) == 1 + len(faults)
        return trials

    @pytest.mark.parametrize("workers", PASSING_FAULTS)
    def test_passing_faults_end_with_the_undisturbed_result(self, workers):
        trials = self.train(*PASSING_FAULTS[workers], workers=workers)
        assert {(one.weights_sha256, one.value) for one in trials} == {(trials[0].weights_sha256, trials[0].value)}

    def test_a_hanging_row_is_named(self):
        with mock.patch.dict(os.environ, DIVCO_SERVER_STALL_MINUTES="0.2"):
            whole, hung = self.train("row hang 1 0")
        assert hung.weights_sha256 == whole.weights_sha256
        assert_mentions(hung.warning, ROW, "hung")

    def test_lasting_faults_keep_what_they_can(self):
        faults = ["validate raise 99 30", "validate raise 99 20", "d raise 99 15", "after raise 99 15", "d raise 99 0"]
        whole, unmeasured, validating, early, after, first = self.train(*faults)

        assert (unmeasured.weights_sha256, unmeasured.best_step) == (whole.weights_sha256, 20)
        assert "error" not in unmeasured.metrics
        assert_mentions(unmeasured.reason, "step 30", "Stale file handle")
        for trial in (validating, early, after):
            assert_mentions(trial.reason, "3 times", "Stale file handle", "flaky_steps.py")
            newest = max(pathlib.Path("results").glob(f"*/trials/{trial.id[-1]}/checkpoints/step-*"))
            assert newest.name.startswith("step-000010")
        assert "Stale file handle" in first.reason
        assert "3 times" not in first.reason

    @pytest.mark.parametrize("faults", [["d slip 99 15"], ["d slip 99 15", "nowhere slip 0"]])
    def test_a_mistake_is_tried_once_and_shown_once(self, faults, capsys):
        raised = ""
        try:
            divco.run(STEP, method="grid", parameters={"fault": faults}, devices="cpu:1", **SETTINGS)
        except RuntimeError as error:
            raised = str(error)
        shown = capsys.readouterr().err + raised
        assert_mentions(shown, "step 16: ValueError: a slip", "flaky_steps.py")
        assert shown.count("Traceback") == 1
        assert len(list(pathlib.Path().glob("d slip * at *"))) == 1

    def test_ctrl_c_ends_a_run_whose_child_is_frozen(self):
        settings = SETTINGS | {"module": STEP, "devices": "cpu:1", "arguments": {"fault": "g freeze 1 15"}}
        script = f"import divco, signal; signal.signal(2, signal.default_int_handler); divco.run(**{settings})"
        run = subprocess.Popen([sys.executable, "-c", script], env=os.environ | {"DIVCO_SERVER_STALL_MINUTES": "600"})
        workspace.wait_until("the child freezes", lambda: list(pathlib.Path().glob("* at 15, 0")))
        run.send_signal(signal.SIGINT)
        workspace.wait_for_exit(run)
        [table] = pathlib.Path("results").glob("*/trials.csv")
        assert "stopped" in table.read_text()
