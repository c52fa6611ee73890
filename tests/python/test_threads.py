"""Tests that a loop with `threads` computes the bits of PyTorch with as many threads, on any cores."""

import os
import pathlib
import signal

import divco
import markers
import plain_loop
import pytest
import torch
from stand_in import Trial
from torch import nn
from torch.utils.data import DataLoader

THREADS = 3


def wide():
    """Large enough for the kernels of ATen, oneDNN and MKL to divide their sums."""
    loader = DataLoader(list(torch.randn(16, 3, 32, 32)), batch_size=8)
    model = nn.Sequential(nn.Conv2d(3, 16, 3), nn.BatchNorm2d(16), nn.GELU(), nn.Flatten(), nn.Linear(16 * 30 * 30, 8))
    nn.init.orthogonal_(model[-1].weight)
    optimizer = torch.optim.Adam(model.parameters())

    def train_step(images, step):
        if step == 5 and markers.take("kill"):
            os.kill(os.getpid(), signal.SIGKILL)
        loss = model(images).square().mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    return divco.Loop(train_step, loader)


def has_weights(loop, weights):
    return all(weight.equal(weights[name]) for name, weight in loop.named_parameters())


def test_the_weights_are_those_of_a_loop_with_as_many_threads():
    weights, _ = Trial(wide, threads=THREADS).train(3).save()
    for threads in (1, THREADS):
        torch.set_num_threads(threads)
        assert has_weights(plain_loop.train(wide, 3), weights) == (threads == THREADS)


@pytest.mark.slow
def test_a_new_worker_continues_with_the_same_hash():
    alone = Trial(wide, threads=THREADS).train(1)
    continued = Trial(wide, threads=THREADS).load(alone.step, alone.save())
    assert alone.audit() == continued.prove()
    assert alone.train(3).hash() == continued.train(3).hash()


@pytest.mark.long
class TestProgram:
    def train_plainly(self, steps):
        torch.set_num_threads(THREADS)
        loop = plain_loop.train(wide, steps)
        torch.set_num_threads(1)
        return loop

    def test_one_core_and_a_kill_give_the_weights_of_pytorch(self, monkeypatch, request):
        early, last = self.train_plainly(3), self.train_plainly(8)
        cores = os.sched_getaffinity(0)
        request.addfinalizer(lambda: os.sched_setaffinity(0, cores))
        os.sched_setaffinity(0, [min(cores)])
        monkeypatch.setenv("OMP_DYNAMIC", "true")
        monkeypatch.setenv("OMP_THREAD_LIMIT", "1")
        pathlib.Path("kill").touch()

        settings = {"steps": 8, "seed": 0, "checkpoint": {"every": 4}, "progress": False}
        trial = divco.run(wide, threads=THREADS, devices=f"cpu:{THREADS}", **settings).best
        assert not os.path.exists("kill")
        assert has_weights(last, trial.load().state_dict())
        assert has_weights(early, trial.load(at_step=3).state_dict())
        assert torch.get_num_threads() == 1

    def test_a_call_with_the_defaults_names_idle_cores_but_no_sweep_with_other_shards(self, capsys):
        settings = {"module": wide, "steps": 1, "devices": "cpu:2"}
        sharded = divco.run(shards={"data": 2}, **settings)
        assert "threads=" not in capsys.readouterr().err
        divco.run(**settings)
        shown = capsys.readouterr().err
        assert shown.count("threads=2") == 1
        assert sharded.id not in shown
