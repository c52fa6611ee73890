"""Tests what a run prints without --verbose."""

import pathlib
import re
import subprocess
import sys

import pytest
from divco._program import find_program

STEP = """
import divco, torch

def main(shift=0):
    net = torch.nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.001)
    examples = [{"x": x} for x in torch.arange(4.0)[:, None] / 4]

    def train_step(batch):
        loss = net(batch["x"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return {"loss": loss}

    def validate():
        return {"error": shift + sum(net(example["x"]).square() for example in examples[2:]) / 2}

    return divco.Loop(train_step, examples[:2], validate=validate, validate_every=2)
"""

SWEEP = """{module: "step.py:main", name: shifts, steps: 2, batch_size: 2,
    goal: {error: minimize}, parameters: {arguments.shift: [10, 20]}, resources: {dataloader_workers: 0}}"""


@pytest.mark.slow
def test_a_run_prints_its_progress_the_verdict_the_best_settings_and_the_next_command(monkeypatch):
    monkeypatch.delenv("DIVCO_VERBOSE")
    monkeypatch.setenv("DIVCO_PYTHON", sys.executable)
    pathlib.Path("step.py").write_text(STEP)
    command = [find_program(), "run", SWEEP, "--id", "shifts", "--devices", "cpu:1", "--confirm"]
    ended = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    printed = ended.stdout
    assert ended.returncode == 0, printed

    # The lines about the trials and about a slow start depend on the machine's speed.
    lines = [line for line in printed.splitlines() if not re.match(r"shifts/\d |.*server.*(starting|retrying)", line)]
    expected = [
        r"training shifts on cpu:1; results in results/shifts",
        r"in a browser: http.*",
        r"",
        r"Finished 10 trials of shifts\.",
        r"shift=10 beats the runner-up \(shift=20\) in error, .* \(p = 0.014\)\.",
        r"",
        r"  error \(lower is better\), mean .*",
        r"  1[\d.]+ ± [\d.]+ +shift=10",
        r"  2[\d.]+ ± [\d.]+ +shift=20",
        r"",
        r"Curves: .*divco board",
        r"Details: .*divco get shifts",
        r"Next: .*divco export shifts",
    ]
    assert re.fullmatch("\n".join(expected), "\n".join(lines)), printed
