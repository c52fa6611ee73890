"""Tests that an iteration with several shards either has the result of DDP, or is refused with its line."""

import inspect
import os
import pathlib
import subprocess
import sys

import deferred_steps as steps
import divco
import pytest
import torch
from conftest import KERNEL_VARIABLES
from deferred_steps import STEPS, Gan, Late
from divco._core.errors import StepError
from stand_in import Trial, send
from workspace import PATIENCE_SECONDS

pytestmark = pytest.mark.usefixtures("unchecked_rows")


def find_line(case):
    """Returns the start of a case's refusal."""
    lines = enumerate(inspect.getsource(steps).splitlines(), 1)
    marked = [number for number, line in lines if line.endswith(f"# refused: {case.__name__}")]
    if not marked:
        source, first = inspect.getsourcelines(case)
        marked = [first + len(source) - 1]
    return rf"^\S*deferred_steps.py:{marked[0]}: run "


def assert_refused(trial, case, message):
    """The next step must be refused, and leave the state as it is."""
    before = trial.hash()
    with pytest.raises(StepError, match=f"{find_line(case)}.*{message}.*shards.data: 1"):
        trial.train(trial.step + 1)
    assert trial.hash() == before


class TestAccepted:
    @pytest.mark.slow
    def test_all_have_the_weights_and_buffers_of_ddp(self):
        variables = os.environ | KERNEL_VARIABLES
        subprocess.run([sys.executable, steps.__file__], env=variables, check=True, timeout=PATIENCE_SECONDS)
        found = {create.__name__: Trial(create).train(STEPS).save()[0] for create in steps.ACCEPTED}
        torch.testing.assert_close(found, torch.load("ddp.pt"), rtol=0, atol=0)

    @pytest.mark.parametrize("create", steps.ACCEPTED)
    def test_audits_a_checkpoint_and_a_second_worker_change_no_bit(self, create):
        first = Trial(create).train(2)
        second = Trial(create, workers=2).load(2, first.save()).train(STEPS, audits=[2])
        assert second.hash() == first.train(STEPS).hash()
        assert second.remark is None

    def test_compiled_networks_train_without_compiling_again(self):
        class Compiled(Gan):
            def prepare(self):
                self.G.forward = torch.compile(self.G.forward, backend="eager", fullgraph=True)
                self.backward_d = torch.compile(self.backward_d, backend="eager")

        trial = Trial(Compiled).train(2)
        with torch.compiler.set_stance("fail_on_recompile"):
            trial.train(4)
        trial.audit()
        torch.testing.assert_close(trial.save()[0], Trial(Gan).train(4).save()[0], rtol=0, atol=0)

    def test_functions_beyond_a_graph_break_keep_their_results(self):
        @torch.compiler.disable(recursive=False)
        def compute(x):
            return [x.add(2), x.mul(2), x.sin(), x.cos()]

        class Breaks(Gan):
            def run(self, batch):
                found = torch.compile(lambda x: compute(-x), backend="eager")(batch["x"])
                torch.testing.assert_close(found, compute(-batch["x"]))

        Trial(Breaks)

    def test_the_curves_have_the_rates_and_norms_of_the_steps_that_ran(self):
        [record] = Trial(steps.Schedules).train(1).records
        assert record["rates"] == pytest.approx({"G": 0.004, "D": 0.05})
        records = Trial(steps.StepsInTurns).train(3).records
        assert [sorted(one["norms"]) for one in records] == [["G"], ["G"], ["D", "G"]]

    def test_a_skip_keeps_the_weights_moves_the_schedule_and_is_explained(self):
        class Spoiled(steps.Schedules):
            def backward_d(self, batch):
                super().backward_d({"x": batch["x"].log()} if batch["step"] == 1 else batch)

        trial = Trial(Spoiled).train(1)
        before, _ = trial.save()
        fields = {"step": 1, "update": "run", "shard": 0, "batch": trial.find_batch(0), "redraw": 0, "seconds": 60}
        assert "log" in str(send(trial.worker.checks.examine, **fields)["fault"])
        torch.testing.assert_close(trial.train(2, audits=[1]).save()[0], before, rtol=0, atol=0)
        assert trial.train(3).records[-1]["rates"] == Trial(steps.Schedules).train(3).records[-1]["rates"]


class TestRefused:
    @pytest.mark.parametrize(("habit", "message"), steps.REFUSED, ids=[habit.__name__ for habit, _ in steps.REFUSED])
    def test_a_habit_that_begins_later_is_named_without_an_audit(self, habit, message):
        assert_refused(Trial(lambda: Late(habit)).train(2), habit, message)

    @pytest.mark.parametrize(
        ("create", "message"),
        [
            (steps.Accumulates, "an earlier iteration's gradient.*batch_size"),
            (steps.ForgetsToZero, "an earlier iteration's gradient.*zero_grad"),
            (steps.StepsInOneShard, "if or when the optimizer of D steps"),
            (steps.DropsInOneShard, "whether D has gradients"),
            (steps.WaitsForAPlateau, "the rates and schedulers that it leaves"),
            (steps.Thaws, "D.bias, which was frozen"),
        ],
    )
    def test_new_workers_refuse_it_too(self, create, message):
        trial = Trial(create).train(2)
        assert_refused(trial, create, message)
        assert_refused(Trial(create, workers=2).load(2, trial.save()), create, message)

    def test_the_audit_finds_what_the_guards_miss(self):
        with pytest.raises(StepError, match=f"{find_line(steps.ReadsThroughNumPy)}gives D.weight"):
            Trial(steps.ReadsThroughNumPy).audit()

    def test_a_method_after_the_iteration_gets_no_gradients_either(self):
        class StepsAfterwards(Gan):
            def run(self, batch):
                self.backward_g(batch)

            @divco.after("run")
            def finish(self, step):
                self.g.step()

        with pytest.raises(StepError, match=r"test_deferred.py:\d+: .*the gradient of G"):
            Trial(StepsAfterwards)

    @pytest.mark.long
    @pytest.mark.parametrize("habit", [steps.clipping, steps.a_rate_from_the_rows])
    def test_the_program_keeps_its_last_checkpoint_after_a_refusal(self, habit, server):
        name = habit.__name__.replace("_", "-")
        settings = {"steps": 120, "batch_size": 8, "shards": {"data": 2}, "resources": {"workers": 2}}
        with pytest.raises(RuntimeError, match=find_line(habit).removeprefix("^")):
            divco.run(step=Late(habit, 100), name=name, server=server, checkpoint={"every": 70}, **settings)
        assert list(pathlib.Path("results").glob(f"{name}*/trials/0/checkpoints/step-000070-*"))
