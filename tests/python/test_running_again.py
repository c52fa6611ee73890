"""Tests what a call does if it finds an earlier sweep, with the real program. SameCallTests has all rules."""

import contextlib
import io
import pathlib
import re
import shutil

import divco
import numpy as np
import PIL.Image
import pytest
import torch
from assertions import assert_mentions
from divco import _program

pytestmark = pytest.mark.long

STEP = """
import pathlib

import divco
import torch
from torch import nn


def main(config=None, lr=0.01):
    G = nn.Linear(2, 2)
    optimizer = torch.optim.Adam(G.parameters(), lr)
    root = config and config["roots"][0]
    count = int(pathlib.Path(root, "count.txt").read_text()) if root else 16
    rows = [{"x": torch.tensor([1.0, number / 16])} for number in range(count)]
    # more setup

    def fit(batch, step):
        # more training
        assert step != -1
        loss = ((G(batch["x"]) - batch["x"]).square()).mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def validate():
        return {"error": 1 * (G(rows[0]["x"]) - rows[0]["x"]).abs().mean()}

    return divco.Loop(fit, rows, validate=validate)
"""
DOUBLE_ERROR = ("1 * (", "2 * (")
OTHER_LOSS = ("square()", "abs()")
FAILURE = ("!= -1", "!= 6")
BUILT_IN = {"module": None, "goal": None, "model": {"width": 2}}


def write_step(*changes):
    text = STEP
    for old, new in changes:
        assert old in text
        text = text.replace(old, new)
    pathlib.Path("model.py").write_text(text)


def list_files(folder):
    """Leaves out the logs, to which a worker may still add its last line."""
    return [file for file in pathlib.Path(folder).rglob("*") if file.is_file() and file.parent.name != "logs"]


def find_id(name):
    [folder] = pathlib.Path("results").glob(f"{name}-*")
    return folder.name


def run(**settings):
    """Returns the sweep, and all that the call has shown."""
    usual = {"module": "model.py:main", "steps": 8, "batch_size": 4, "shards": {"data": 1}, "report_every": 1}
    usual |= {"goal": {"error": "minimize"}, "checkpoint": {"every": 4}}
    usual |= {"devices": None if "server" in settings else "cpu:1"}
    with contextlib.redirect_stderr(io.StringIO()) as shown:
        sweep = divco.run(**usual | settings)
    print(shown.getvalue())
    return sweep, shown.getvalue()


class TestHere:
    def test_pairs_with_metrics_of_an_earlier_version_only_go_on_after_they_are_measured_again(self):
        spec = {"task": "paired", "dataset": {"name": "fills"}}
        call = {**BUILT_IN, "spec": spec, "diversity_loss": "none", "steps": 2}
        call |= {"parameters": {"lambda_l1": divco.uniform(1, 10)}, "trials": 1}
        first, _ = run(**call)
        value = first.best.value
        for file in pathlib.Path("results", first.id).glob("*.json*"):
            file.write_text(re.sub(r'("metrics_version": ?)\d+', r"\g<1>12", file.read_text()))

        with pytest.raises(RuntimeError, match=f"--resume-id {first.id}"):
            first.extend(trials=1)
        kept, shown = run(**call, resume=first.id)
        assert_mentions(shown, "metrics", f"{first.id}-before-1")
        assert (kept.best.value, kept.best.changed_at) == (value, [2])

    def test_a_changed_validate_leaves_old_metrics_as_they_are_and_resume_false_trains_anew(self):
        write_step()
        first, _ = run(steps=10)
        write_step(DOUBLE_ERROR)
        second, shown = run(steps=10, resume=first.id)
        assert second.id == first.id
        assert_mentions(shown, f"{first.id}-before-1")
        old, kept = divco.Sweep(f"results/{first.id}-before-1").best, second.best
        assert (kept.weights_sha256, kept.changed_at, kept.inexact) == (old.weights_sha256, [10], False)
        assert kept.value == old.value
        assert_mentions(kept.warning, "step 10", "metrics", "earlier code")
        assert old.changed_at == []
        with pytest.raises(LookupError, match=old.id):
            kept.export("before", at_step=6)

        again, shown = run(steps=10, resume=True)
        assert again.id == second.id
        assert_mentions(shown, second.id, "compared", "examples")
        anew = run(steps=10, resume=False)[0].best
        assert (anew.changed_at, anew.value) == ([], pytest.approx(2 * old.value))

    def test_a_requeued_job_finishes_its_stored_code_and_a_new_job_trains_the_edit(self, monkeypatch):
        write_step()
        monkeypatch.setenv("SLURM_JOB_ID", "1")
        with monkeypatch.context() as patch, contextlib.suppress(RuntimeError):
            patch.setenv("DIVCO_SERVER_STOP_AFTER_STEP", "4")
            run(resume=True)
        id = find_id("model")

        pathlib.Path("model.py").write_text("half of an edit")
        monkeypatch.setenv("SLURM_RESTART_COUNT", "1")
        requeued, shown = run(resume=True)
        assert (requeued.id, requeued.best.step, requeued.best.changed_at) == (id, 8, [])
        assert_mentions(shown, "requeued", id)

        write_step(OTHER_LOSS)
        monkeypatch.setenv("SLURM_JOB_ID", "2")
        monkeypatch.delenv("SLURM_RESTART_COUNT")
        assert run(resume=True)[0].best.weights_sha256 != requeued.best.weights_sha256

    def test_an_edit_after_an_interruption_trains_anew_and_one_line_offers_the_old_sweep(self, monkeypatch):
        write_step()
        with monkeypatch.context() as patch, contextlib.suppress(RuntimeError):
            patch.setenv("DIVCO_SERVER_STOP_AFTER_STEP", "4")
            run()
        old = find_id("model")

        write_step(OTHER_LOSS)
        edited, shown = run()
        assert (edited.id, edited.best.step, edited.best.changed_at) == (f"{old}-2", 8, [])
        [notice] = [line for line in shown.splitlines() if "resume" in line]
        assert_mentions(notice, f"anew as {edited.id}", "model.py", f"divco resume {old}.", f'resume="{old}"')

    def test_a_finished_result_only_returns_on_request(self):
        """Nothing observes a file that only `validate` opens."""
        write_step(("1 * (", "float(open('factor.txt').read()) * ("))
        pathlib.Path("factor.txt").write_text("1")
        first, _ = run()
        pathlib.Path("factor.txt").write_text("100")
        second, shown = run()
        assert second.best.value == pytest.approx(100 * first.best.value)
        assert_mentions(shown, second.id, f'resume="{first.id}"')
        assert run(resume=first.id)[0].id == first.id

    def test_a_dated_folder_is_no_difference_on_any_cpu(self, folder, monkeypatch):
        write_step()
        monkeypatch.setenv("DIVCO_CPU_INSTRUCTIONS", "avx2")
        first, _ = run(arguments={"config": {"roots": [None], "output": str(folder / "10-00")}})
        monkeypatch.delenv("DIVCO_CPU_INSTRUCTIONS")
        second, _ = run(arguments={"config": {"roots": [None], "output": str(folder / "11-30")}}, resume=True)
        assert second.id == first.id

    def test_data_are_read_from_their_new_place(self, folder):
        write_step()
        pathlib.Path("job1").mkdir()
        pathlib.Path("job1/count.txt").write_text("16")
        search = {"parameters": {"lr": divco.uniform(0.01, 0.1)}, "trials": 1, "resume": True}
        first, _ = run(arguments={"config": {"roots": (str(folder / "job1"),)}}, **search)
        shutil.move("job1", "job2")
        second, shown = run(arguments={"config": {"roots": (str(folder / "job2"),)}}, **search)
        assert second.id == first.id
        assert_mentions(shown, "job2", "config.roots.0")
        added = second.extend(1)[1]
        assert (added.state, added.changed_at) == ("succeeded", [])
        assert float(added.load().validate()["error"]) == pytest.approx(added.value)


class TestOnServer:
    def test_each_fold_has_its_own_weights_and_a_restarted_loop_repeats_no_work(self, server):
        def train(fold):
            others = [row for row in range(16) if row % 4 != fold]  # whole batches, so that each row is trained on
            data = torch.utils.data.Subset(rows, others)
            return run(data=data, server=server, name="folds", resume=True)[0]

        rows = [{"x": torch.tensor([1.0, number / 16])} for number in range(16)]
        write_step(("fit, rows,", "fit, None,"), ("!= -1", "!= 6 or not pathlib.Path('fail').exists()"))
        first = train(0)
        pathlib.Path("fail").touch()
        with pytest.raises(RuntimeError, match="AssertionError"):
            train(1)
        pathlib.Path("fail").unlink()

        again, second = train(0), train(1)
        assert (again.id, second.id) == (first.id, f"{first.id}-2")
        assert second.best.weights_sha256 != first.best.weights_sha256
        assert second.best.changed_at == []

    def test_an_id_has_the_newest_state_and_the_earlier_one_stands_alone(self, server):
        call = {"server": server, "name": "faces", "id": "faces", "resume": True}
        write_step()
        earlier = run(**call)[0].best
        short = earlier.weights_sha256
        before = {file.relative_to("results/faces"): file.read_bytes() for file in list_files("results/faces")}
        longer, _ = run(**call, steps=12)
        assert (longer.id, longer.best.step, divco.Sweep("results/faces").best.step) == ("faces", 12, 12)
        snapshot = pathlib.Path("results/faces-before-1")
        assert {file.relative_to(snapshot): file.read_bytes() for file in list_files(snapshot)} == before
        with pytest.raises(RuntimeError, match="step 12.*faces-before-1"):
            earlier.load()

        write_step(OTHER_LOSS)
        with pytest.raises(divco.InputError, match="(?s)model.py.*another id.*divco delete faces"):
            run(**call, steps=12)
        _program.call("delete", "faces", "--yes", "--server", server)
        assert divco.Sweep(snapshot.name, server=server).best.weights_sha256 == short
        divco.Sweep(snapshot.name, server=server).best.export("exported")
        assert run(**call)[0].best.weights_sha256 != short

        write_step()
        assert run(**call | {"id": None})[0].id not in ("faces", snapshot.name)

    def test_a_search_goes_on_after_a_fix_and_with_more_steps(self, server):
        search = {"server": server, "name": "fixed", "parameters": {"lr": [0.1, 0.01]}, "method": "grid"}
        search["limits"] = {"max_concurrent": 1, "max_failed": 0}
        write_step(FAILURE)
        with pytest.raises(RuntimeError, match="AssertionError"):
            run(**search)

        write_step()
        with pytest.raises(divco.InputError, match="(?s)model.py.*divco resume.*--resume-id.*remove resume=True"):
            run(**search, resume=True)
        fixed, _ = run(**search, resume=find_id("fixed"))
        [change] = fixed[0].changed_at
        assert 4 <= change <= 6
        assert fixed[1].changed_at == []
        longer = run(**search, resume=True, steps=12)[0][0]
        assert longer.changed_at == [change]

        equal = run(server=server, name="fixed", arguments={"lr": 0.1}, steps=12)[0][0]
        assert equal.weights_sha256 == longer.weights_sha256

    def test_a_failed_proof_offers_to_go_on_as_inexact(self, server):
        call = {"server": server, "name": "other"}
        write_step()
        first, _ = run(**call)
        weights = first.best.weights_sha256
        write_step(OTHER_LOSS)
        with pytest.raises(RuntimeError, match="other values.*inexact=True.*resume=False"):
            run(**call, steps=12, resume=first.id)
        assert divco.Sweep(f"{first.id}-before-1", server=server).best.weights_sha256 == weights
        kept = run(**call, steps=12, resume=first.id, inexact=True)[0].best
        assert (kept.step, kept.changed_at, kept.inexact) == (12, [8], True)

    def test_a_checkpoint_does_not_silently_undo_an_edited_constant(self, server):
        def write_scale(scale):
            buffer = f"G.register_buffer('scale', torch.tensor({scale}))"
            write_step(("# more setup", buffer), ("square()", "square() * G.scale"))

        write_scale(1.0)
        first, _ = run(server=server, name="constant")
        write_scale(2.0)
        with pytest.raises(RuntimeError, match="tensor G.scale.*resume=False"):
            run(server=server, name="constant", steps=12, resume=first.id)

    def test_a_config_that_a_loop_finds_is_a_difference(self, server):
        write_step(("# more setup", "texts = [one.read_text() for one in pathlib.Path().glob('*.conf')]"))
        first, _ = run(server=server, name="loop")
        pathlib.Path("late.conf").write_text("1")
        second, shown = run(server=server, name="loop")
        assert_mentions(shown, second.id, first.id, "late.conf")

    def test_a_trial_goes_on_after_its_state_has_become_data(self, server):
        def write_counting_step(empty):
            write_step(
                ("# more setup", "seen = torch.distributions.Normal(0, 1)"),  # its private attributes count as caches
                ("return loss", f"seen._all = vars(seen).get('_all', {empty}) + [1]\n        return loss"),
                ("square()", "square() * (1 + len(vars(seen).get('_all', ())) // 3)"),
            )

        call = {"server": server, "name": "declared"}
        write_counting_step('__import__("collections").UserList()')
        with pytest.raises(RuntimeError, match="seen"):
            run(**call)

        # The checkpoint lacks the counter, so it can't be continued exactly.
        write_counting_step("[]")
        kept = run(**call, resume=find_id("declared"), inexact=True)[0].best
        assert (kept.step, kept.changed_at, kept.inexact) == (8, [3], True)

    def test_a_built_in_task_follows_its_folder_and_notices_one_image(self, server):
        def draw(path, shade):
            pathlib.Path(path).parent.mkdir(parents=True, exist_ok=True)
            PIL.Image.fromarray(np.full((32, 32), shade, np.uint8)).save(path)

        for number, name in enumerate(["cats", "dogs", "owls"] * 4):
            draw(f"here/photos/{name}/{number}.png", 20 * number)
        call = {**BUILT_IN, "task": "class_conditional", "negatives": 2, "server": server, "steps": 2}
        first, _ = run(data="here/photos", **call)
        weights = first.best.weights_sha256
        shutil.move("here", "there")
        assert run(data="there/photos", **call, resume=True)[0].id == first.id

        draw("there/photos/cats/0.png", 9)
        with pytest.raises(RuntimeError, match="training images.*inexact=True"):
            run(data="there/photos", **call, resume=first.id)
        kept = run(data="there/photos", **call, resume=first.id, inexact=True)[0].best
        assert (kept.weights_sha256, kept.changed_at, kept.inexact) == (weights, [2], True)

        # With more images, a tenth would be set aside. Half of these equal one that the weights have seen.
        for number in range(88):
            draw(f"there/photos/cats/more-{number}.png", number if number % 2 else 60)
        with pytest.raises(RuntimeError, match="(?s)dataset.validation.*has trained on.*another id"):
            run(data="there/photos", **call, resume=first.id, inexact=True)
