"""Tests how sweeps rank and stop loops that validate themselves. LoopSweepTests has the rules."""

import collections
import json
import os
import pathlib
import signal

import divco
import markers
import pytest
import torch
from assertions import assert_mentions
from torch.utils.data import DataLoader

NAMES = ["precision", "frechet_distance", "image_distance", "loss_g", "val/acc", "mean/iou", "a,b", "step", "epoch"]


def main(shift=0, every=4, logs_all=False):
    """The validation's error is lowest at step 8, as if the model then overfitted."""
    model = torch.nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), 0.01)

    def train_step(batch):
        loss = model(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return {"loss": loss, "lr/g": 0.5} | ({f"part {index}": loss for index in range(100)} if logs_all else {})

    def validate(step):
        error = shift + 0.1 + abs(step - 8) / 10
        if logs_all:
            return dict.fromkeys(NAMES, error) | {"sample_variance": 0, "copied_share": 1}
        return {"error": error, "loss": error}

    loader = DataLoader(torch.linspace(0, 1, 64).view(16, 4), 4)
    return divco.Loop(train_step, loader, validate=validate, validate_every=every)


def main_without_loss(lr=0.1):
    model = torch.nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), lr)

    def train_step(batch):
        model(batch).square().mean().backward()
        optimizer.step()
        optimizer.zero_grad()

    return divco.Loop(train_step, DataLoader(torch.ones(8, 4), 4))


def run(**settings):
    return divco.run(main, **{"steps": 24, "devices": "cpu:1", "goal": {"error": "minimize"}} | settings)


def read_curve(trial, name):
    file = pathlib.Path("results", trial.id.replace("/", "/trials/"), "metrics.jsonl")
    lines = map(json.loads, file.read_text().splitlines())
    return [(line["step"], line["metrics"][name]) for line in lines if name in line["metrics"]]


def list_saved(trial):
    folders = pathlib.Path("results", trial.id.replace("/", "/trials/"), "checkpoints").glob("step-*")
    return sorted(int(folder.name.split("-")[1]) for folder in folders)


@pytest.mark.slow
def test_any_name_ranks_the_checkpoints_of_the_validations():
    sweep = run(steps=120, arguments={"logs_all": True}, goal={"precision": "minimize"}, checkpoint={"every": 118})
    trial = sweep.best
    assert (trial.state, trial.warning, trial.value) == ("succeeded", "", pytest.approx(0.1))
    assert trial.metrics.keys() >= {*NAMES, "loss", "lr/g", "part 99"}
    assert [step for step, _ in read_curve(trial, "precision")] == list(range(4, 121, 4))
    assert list_saved(trial) == [8, 118, 120]
    assert trial.best_step == 8
    best, last, eighth = (trial.state_dict(at_step=at)["model.bias"] for at in (None, "last", 8))
    assert best.equal(eighth)
    assert not best.equal(last)


def main_with_many_validations(killed_step=None):
    """Its error is lowest at step 100. The file calls has the number of each call of its step."""
    model = torch.nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), 0.01)

    def train_step(batch, step):
        markers.append("calls", f"{step} ")
        if step == killed_step and markers.take("kill"):
            os.kill(os.getpid(), signal.SIGKILL)
        loss = model(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def validate(step):
        return {"error": abs(step - 100) if step <= 10 or step % 50 == 0 else 500}

    return divco.Loop(train_step, DataLoader(torch.randn(16, 4), 4), validate=validate, validate_every=2)


@pytest.mark.slow
def test_late_validations_only_get_the_checkpoints_that_can_count():
    def train(name, **settings):
        shared = {"steps": 300, "devices": "cpu:1", "goal": {"error": "minimize"}, "id": name}
        return divco.run(main_with_many_validations, **shared | settings).best

    pathlib.Path("kill").touch()
    killed = train("killed", arguments={"killed_step": 140})
    assert not pathlib.Path("kill").exists()
    calls = collections.Counter(map(int, pathlib.Path("calls").read_text().split()))
    assert (calls[120], calls[200], calls[220]) == (2, 2, 1)  # repeated after the kill, audited, and neither

    patient = train("patient", early_terminate={"patience": 60})
    assert (killed.step, killed.best_step, list_saved(killed)) == (300, 100, [100, 298, 300])
    assert (patient.step, patient.best_step, list_saved(patient)) == (220, 100, [100, 200, 220])
    for name in ("error", "mean/train_loss"):
        assert [step for step, _ in read_curve(killed, name)] == list(range(2, 301, 2))
        assert read_curve(killed, name)[:110] == read_curve(patient, name)
    assert killed.state_dict()["model.bias"].equal(patient.state_dict()["model.bias"])


@pytest.mark.slow
def test_a_search_with_a_validation_is_refused_without_a_goal():
    with pytest.raises(ValueError, match="goal") as refusal:
        run(parameters={"shift": [0, 1]}, goal=None)
    assert_mentions(str(refusal.value), "validation", 'goal={"val_loss": "minimize"}')
    assert not list(pathlib.Path("results").glob("*/trials"))


@pytest.mark.long
class TestSearches:
    @pytest.mark.needs("pandas", "pyarrow")
    def test_the_tables_have_a_column_for_any_name(self):
        import pandas

        sweep = run(arguments={"logs_all": True}, goal={"loss_g": "minimize"})
        assert sweep.best.history()["step"].dropna().idxmin() == 8
        table = pandas.read_parquet(f"results/{sweep.id}/history.parquet").set_index("step")
        assert table["metrics.step"].idxmin() == table["a,b"].idxmin() == 8

    @pytest.mark.parametrize(("wrong", "right"), [("eror", "error"), ("loss", "val_loss")])
    def test_a_wrong_goal_fails_the_first_trial_and_a_corrected_one_goes_on(self, wrong, right):
        search = {"parameters": {"shift": [1, 0]}, "method": "grid", "limits": {"max_concurrent": 1}}
        with pytest.raises(RuntimeError) as failure:
            run(**search, goal={"recent_loss": "minimize", wrong: "minimize"})
        assert_mentions(str(failure.value), wrong, right, "resume=True")
        assert [folder.name for folder in pathlib.Path("results").glob("*/trials/*/checkpoints/*")] == [
            "step-000004-e1"
        ]

        sweep = run(**search, goal={right: "minimize"}, resume=True)
        assert (sweep.best.index, sweep.best.value) == (1, pytest.approx(0.1))
        assert [step for step, _ in read_curve(sweep[0], right)] == [4, 8, 12, 16, 20, 24]
        assert len(list(pathlib.Path("results").glob("*-before-1"))) == 1

    def test_the_patience_counts_validations(self):
        trial = run(early_terminate={"patience": 2}, checkpoint={"every": 3}).best
        assert (trial.state, trial.step) == ("succeeded", 16)
        assert (trial.best_step, trial.value) == (8, pytest.approx(0.1))
        assert_mentions(trial.reason, "error", "2 validations", "step 8")

    def test_asha_compares_trials_that_validate_at_different_steps(self):
        search = {"parameters": {"every": [7, 11, 13]}, "method": "grid", "limits": {"max_concurrent": 1}}
        sweep = run(**search, steps=2000, early_terminate={"type": "asha", "min_steps": 12})

        # The error grows with the step. The first trial has no rival, and the last one falls behind it at step 108.
        assert [sweep[index].state for index in range(3)] == ["succeeded", "stopped", "stopped"]
        assert sweep[2].step >= 108

    def test_a_single_training_without_a_goal_counts_with_its_end(self, server):
        trial = run(server=server, devices=None, goal=None).best
        assert (trial.value, trial.best_step) == (trial.metrics["recent_loss"], None)

    def test_a_single_training_needs_no_loss(self):
        sweep = divco.run(main_without_loss, steps=2, devices="cpu:1")
        assert (sweep.state, sweep.best.value) == ("succeeded", None)
        assert sweep.best.state_dict().keys() == {"model.weight", "model.bias"}

    def test_a_server_only_gets_a_search_without_a_goal_if_the_loop_returns_its_loss(self, server):
        with pytest.raises(ValueError, match="no number"):
            divco.run(main_without_loss, steps=2, parameters={"lr": [0.1, 0.2]}, server=server)

    def test_the_last_step_stops_competing_when_an_extension_trains_on(self):
        sweep = run(steps=7)
        assert (sweep.best.best_step, sweep.best.value) == (7, pytest.approx(0.2))
        trial = sweep.extend(steps=22).best
        assert (trial.step, trial.best_step, list_saved(trial)) == (22, 8, [8, 16, 20, 22])
        assert trial.weights_sha256 == run(steps=22, name="whole").best.weights_sha256
