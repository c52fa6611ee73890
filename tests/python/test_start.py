"""Tests what a call of divco.run does before its first step, with the real program."""

import contextlib
import os
import pathlib
import shutil
import signal
import threading
from unittest import mock

import divco
import markers
import pytest
import torch
from divco import _program
from torch import nn

pytestmark = pytest.mark.long

ROWS = 500


def note(event):
    markers.append("events", f"{event}\n")


def count(event):
    return pathlib.Path("events").read_text().split().count(event)


class Points(torch.utils.data.Dataset):
    def __init__(self, fault):
        self.fault = fault

    def __len__(self):
        return ROWS

    def __getitem__(self, index):
        note("row")
        if self.fault == "rows" and index % 2 == 0:
            raise ValueError("damaged")
        return {"x": torch.randn(4)}


def main(fault=None, width=1):
    note("construction")
    print("constructed")
    G = nn.Sequential(nn.Linear(4, width), nn.BatchNorm1d(width))
    optimizer = torch.optim.SGD(G.parameters(), 0.01)
    if fault == "memory":  # a null GPU doesn't see other processes by itself
        pathlib.Path("0.taken").write_text("60000")
    if fault == "interruption":
        os.kill(int(os.environ["CALLER"]), signal.SIGINT)
        threading.Event().wait()

    def train_step(batch, step):
        print("in step", step)
        loss = G(batch["typo" if fault == "train_step" else "x"]).sin().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, Points(fault))


def run(**settings):
    return divco.run(main, steps=3, batch_size=8, **{"devices": "cpu:1"} | settings)


def list_servers():
    lines = []
    for file in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            lines.append(file.read_text(errors="replace"))
    return [line for line in lines if "serve" in line and os.getcwd() in line]


def test_a_new_call_loads_once_and_a_finished_one_starts_no_server(capsys):
    sweep = run()
    assert count("construction") == 1
    printed = capsys.readouterr().err
    assert (printed.count("constructed"), printed.count("in step 1")) == (1, 1)
    assert not list_servers()

    log = pathlib.Path("results/.divco/logs/silo-0.log")
    log.unlink()
    assert run(resume=True).id == sweep.id
    assert not log.exists()

    shutil.rmtree(f"results/{sweep.id}/trials/0/checkpoints")
    with pytest.raises(Exception, match="checkpoint of trial 0 is gone"):
        run(resume=True)


def test_each_trial_of_a_search_loads_once_and_its_best_model_takes_one_command(monkeypatch):
    sweep = run(parameters={"arguments.width": divco.int_uniform(2, 1000)}, trials=3)
    assert count("construction") == 3

    monkeypatch.setattr(_program, "execute", mock.Mock(wraps=_program.execute))
    best = sweep.best
    assert best.load().G[0].out_features == best.parameters["width"]
    assert _program.execute.call_count == 1

    _program.call("delete", best.id, "--yes", "--results", "results")
    assert sweep.best.id != best.id


@pytest.mark.null_gpu
def test_a_model_loads_once_although_its_check_fills_a_gpu():
    os.environ["NULLGPU_FAULTS"] = os.getcwd()
    run(devices="cuda:0,1", arguments={"fault": "memory"})
    assert count("construction") == 1


def test_a_typo_shows_before_the_training_and_leaves_nothing():
    with pytest.raises(divco.InputError, match="typo"):
        run(arguments={"fault": "train_step"}, results="new/results")
    assert count("row") < ROWS
    assert not os.path.exists("new")
    assert not list_servers()


def test_a_bad_example_is_named_and_the_files_of_the_user_stay():
    os.mkdir("results")
    pathlib.Path("results/notes").touch()
    with pytest.raises(divco.InputError, match=r"example \d*[02468] .*damaged"):
        run(arguments={"fault": "rows"})
    assert os.listdir("results") == ["notes"]


def test_an_interrupted_check_leaves_nothing():
    os.environ["CALLER"] = str(os.getpid())
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            run(arguments={"fault": "interruption"})
    finally:
        signal.signal(signal.SIGINT, before)
    assert not os.path.exists("results")
    assert not list_servers()
