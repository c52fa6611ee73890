"""Tests fine-tuning with the real program: the two stages of docs/reuse.md, and an edited validation."""

import pathlib
import re
import subprocess
import sys

import divco
import pytest
import torch
from divco import _program
from torch import nn

pytestmark = pytest.mark.long

GUIDE = pathlib.Path(__file__).resolve().parents[2] / "docs/reuse.md"
PATIENCE_SECONDS = 900
RATE = 0.01

# The guide's scripts end with their two sweeps.
REPORT = """
torch.save({"base": base.best.load().model.state_dict(), "tuned": tuned.best.load().model.state_dict()}, "weights.pt")
torch.save([base.id, tuned.id, tuned.best.weights_sha256], "sweeps.pt")
"""


def read_code(heading):
    section = GUIDE.read_text().partition(f"## {heading}\n")[2]
    return re.search(r"^```python\n(.*?)^```", section, re.MULTILINE | re.DOTALL)[1]


def run_script(code):
    """Runs a script of the guide. Returns what it has printed, and the ids of its sweeps with the last hash."""
    pathlib.Path("stages.py").write_text(code + REPORT)
    end = subprocess.run([sys.executable, "stages.py"], capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert end.returncode == 0, end.stdout + end.stderr
    return end.stdout + end.stderr, torch.load("sweeps.pt")


def assert_second_stage_began_at_the_first():
    """Adam moves a weight by about its learning rate in each step, and the second stage has 40 steps of 0.001."""
    weights = torch.load("weights.pt")
    distance = max((weights["tuned"][name] - base).abs().max() for name, base in weights["base"].items())
    assert 0 < distance < 0.06


class TestGuide:
    def test_the_second_stage_starts_from_the_first_and_a_second_run_trains_nothing(self):
        code = read_code("Fine-tuning: your own code")
        output, sweeps = run_script(code)
        assert "from the beginning" in output
        assert_second_stage_began_at_the_first()

        output, again = run_script(code)
        assert again == sweeps
        assert "from the beginning" not in output

    def test_the_weights_travel_to_a_cluster_without_a_file(self, remote_server):
        definitions = read_code("Fine-tuning: your own code").partition("\nbase = ")[0]
        stages = read_code("Two stages on a cluster").replace("https://host:7400", remote_server)
        run_script(definitions + stages)
        assert_second_stage_began_at_the_first()


def create_spoiling_loop(measures_more):
    """Returns a loop whose pretrained weight is perfect, and whose training spoils it."""
    adapter = nn.Linear(2, 2, bias=False)
    nn.init.zeros_(adapter.weight)
    optimizer = torch.optim.Adam(adapter.parameters(), RATE)

    def train_step(batch):
        loss = (adapter.weight - 3).square().sum()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def validate():
        error = {"error": adapter.weight.mean().abs()}
        return error | {"judged": 1.0} if measures_more else error

    examples = [{"x": torch.full([2], float(number))} for number in range(40)]
    return divco.Loop(train_step, examples, validate=validate, validate_every=2)


def create_main(measures_more):
    """Both versions have one name, like a function before and after an edit."""

    def main():
        return create_spoiling_loop(measures_more)

    return main


def run(main, **settings):
    usual = {"batch_size": 2, "steps": 4, "report_every": 1}
    return divco.run(main, goal={"error": "minimize"}, devices="cpu:1", progress=False, **usual | settings)


def read_curve(trial, name):
    """Returns a metric by step. `Trial.history` would need pandas."""
    reports = []
    _program.call("history", trial.id, "--results", "results", on_result=reports.append)
    return {report["step"]: float(report["metrics"][name]) for report in reports if name in report["metrics"]}


def test_an_edited_validation_keeps_the_training_and_only_measures_the_later_steps():
    trial = run(create_main(measures_more=False)).best
    errors = read_curve(trial, "error")
    torch.testing.assert_close(errors, {2: 2 * RATE, 4: 4 * RATE}, atol=1e-4, rtol=0)

    id = trial.id.partition("/")[0]
    again = run(create_main(measures_more=True), resume=id, steps=6).best
    assert f"step 4 of {id}-before-1/0" in again.warning
    assert "from the beginning" not in again.warning
    assert read_curve(again, "error") == errors | {6: pytest.approx(6 * RATE, abs=1e-4)}
    assert read_curve(again, "judged") == {6: 1.0}
