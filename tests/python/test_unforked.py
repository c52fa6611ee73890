"""Tests a Dataset that survives no fork, and the warnings about slow rows and breakpoints."""

import os
import pdb
import queue
import subprocess
import sys
import threading

import divco
import pytest
import torch
from assertions import assert_mentions
from divco._child.data.examples import Reader, Task
from divco._child.process import breakpoints, slow_reads
from stand_in import Trial
from torch.utils.data import DataLoader, Dataset

COUNT = 12


class TestWarnings:
    def test_only_a_row_that_takes_ten_seconds_is_named_while_it_loads(self, capfd):
        watch = slow_reads.Watch()
        printed = {}

        class Slow(list):
            def __getitem__(self, index):
                for _ in range(15 if index == 2 else 9):
                    watch.look()
                printed[index] = capfd.readouterr().err
                return torch.zeros(())

        Reader(DataLoader(Slow(range(4)))).read_here(Task(range(4)))
        assert [row for row, text in printed.items() if text] == [2]
        assert printed[2].split() == "divco alert: has waited more than 10 s for example 2".split()

    def test_a_breakpoint_names_its_line_and_its_step_once(self, monkeypatch, capfd):
        monkeypatch.setattr(sys, "breakpointhook", sys.breakpointhook)
        monkeypatch.setattr(pdb, "set_trace", pdb.set_trace)
        monkeypatch.delenv("PYTHONBREAKPOINT", raising=False)
        breakpoints.install()
        for completed in (232, 233):
            breakpoints.note_step(completed)
            breakpoint()
        [line] = capfd.readouterr().err.strip().splitlines()
        assert_mentions(line, f"test_unforked.py:{sys._getframe().f_lineno - 2}", "trial.replay(233)")


class Frames(Dataset):
    """Like cv2.VideoCapture, it decodes in a thread."""

    def __init__(self):
        self.requests = queue.Queue()
        self.frames = queue.Queue()
        threading.Thread(target=self.decode, daemon=True).start()

    def decode(self):
        while True:
            self.frames.put(torch.full([4], self.requests.get() / COUNT))

    def __len__(self):
        return COUNT

    def __getitem__(self, index):
        self.requests.put(index)
        return {"x": self.frames.get()}


def train_on_frames(workers=0):
    net = torch.nn.Linear(4, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.1)

    def train_step(batch, step):
        if step == 2:
            breakpoint()
        loss = net(batch["x"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, DataLoader(Frames(), 4, shuffle=True, num_workers=workers))


def test_a_loader_without_workers_never_forks(monkeypatch):
    monkeypatch.setattr(os, "fork", lambda: pytest.fail("it forks"))
    Trial(train_on_frames).train(2)


@pytest.mark.long
class TestTheProgram:
    def test_a_decoder_with_a_thread_trains_and_a_breakpoint_stops_in_the_replay(self, capfd, monkeypatch):
        trial = divco.run(train_on_frames, steps=7, devices="cpu:1")[0]
        assert "trial.replay(3)" in capfd.readouterr().err

        stops = []
        monkeypatch.setattr(sys, "breakpointhook", lambda: stops.append(sys._getframe(1).f_locals["step"]))
        trial.replay(3)
        assert stops == [2]

    def test_with_a_loader_it_is_named_while_it_hangs(self):
        settings = {"module": f"{__file__}:train_on_frames", "steps": 7, "arguments": {"workers": 1}}
        script = f"import divco; divco.run(**{settings!r}, devices='cpu:1')"
        with subprocess.Popen([sys.executable, "-c", script], stderr=subprocess.PIPE, text=True) as process:
            warning = next((line for line in process.stderr if "has waited" in line), "")
            process.kill()
        assert_mentions(warning, "10 s", "example", "num_workers=0")
