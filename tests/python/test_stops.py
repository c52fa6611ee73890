"""Tests that a stop starts no validation, and changes no result."""

import pathlib
import time
import traceback

import divco
import markers
import pytest
import torch
import workspace
from divco._child.process import spans
from stand_in import Trial

VALIDATE_EVERY = 20


def main(folder="", waits_in=""):
    """Notes its validations in a file. Waits once, at the call that `waits_in` names, for a stop."""
    model = torch.nn.Linear(2, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.01)

    def note(call):
        markers.append(f"{folder}/calls", f"{call}\n")
        if call == waits_in and read_calls(folder).count(call) == 1:
            wait_for_stop()

    def train_step(batch, step):
        if waits_in == f"step {step}":
            note(waits_in)
        loss = model(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def validate(step):
        note(f"validation {step}")
        return {"error": 0.5 if step % VALIDATE_EVERY else 1 + step}

    return divco.Loop(train_step, list(torch.ones(128, 2)), validate=validate, validate_every=VALIDATE_EVERY)


def wait_for_stop():
    """Waits until the server asks this child to end the request that it's working on."""
    frames = (frame for frame, _ in traceback.walk_stack(None))
    span_file = next(frame.f_locals["span_file"] for frame in frames if "span_file" in frame.f_locals)
    while not spans.must_end(span_file):
        time.sleep(0.05)


def read_calls(folder):
    file = pathlib.Path(folder, "calls")
    return file.read_text().splitlines() if file.exists() else []


def test_a_stop_skips_the_repetition_of_an_audit(folder):
    trial = Trial(main, arguments={"folder": str(folder)}).train(VALIDATE_EVERY - 1, audits=[])
    result = trial.request_audit(may_train=True, stops=True)
    assert (result["record"], read_calls(folder)) == (None, ["validation 20"])
    assert result["proof"] == trial.prove()


@pytest.mark.long
@pytest.mark.parametrize(("waits_in", "saved"), [("step 25", 26), ("validation 20", 19)])
def test_a_stop_measures_nothing_and_the_best_checkpoint_stays(server, folder, waits_in, saved):
    settings = {"steps": 60, "batch_size": 2, "goal": {"error": "minimize"}, "name": f"stop-{saved}"}
    arguments = {"folder": str(folder), "waits_in": waits_in}
    sweep = divco.run(main, arguments=arguments, server=server, wait=False, **settings)
    workspace.wait_until("the trial waits", lambda: waits_in in read_calls(folder))
    before = read_calls(folder)

    assert sweep.stop()[0].step == saved
    assert read_calls(folder) == before
    best = sweep.resume().best
    assert (best.step, best.best_step, best.value) == (60, 20, 21)
