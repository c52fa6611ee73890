"""Tests steps whose libraries choose kernels by the clock."""

import importlib
import os
import pathlib
import sys
import time
import types

import divco
import pytest
import torch
from assertions import assert_mentions
from divco._child.process import remarks
from divco._core.errors import StepError
from stand_in import Trial
from torch import nn

pytestmark = pytest.mark.usefixtures("unchecked_rows")

LIBRARY = """
import functools, logging, os, time, timeit
from time import perf_counter

@functools.cache
def choose():
    {timing}
    return {choice}
"""


class Step(nn.Module):
    def __init__(self, choose=None):
        super().__init__()
        self.G = nn.Linear(2, 2)
        self.choose = choose or importlib.import_module("tuned_kernels").choose

    def load_data(self):
        return [{"x": torch.tensor([row, 1.0])} for row in range(16)]

    @divco.update("G")
    def fit(self, batch):
        return self.G(batch["x"]).square() * self.choose()


@pytest.fixture
def install(monkeypatch):
    def write(timing, choice="1"):
        folder = pathlib.Path("site-packages").absolute()
        folder.mkdir()
        (folder / "tuned_kernels.py").write_text(LIBRARY.format(timing=timing, choice=choice))
        monkeypatch.syspath_prepend(folder)
        monkeypatch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)

    yield write
    sys.modules.pop("tuned_kernels", None)


@pytest.mark.parametrize("timing", ["time.time_ns()", "perf_counter()", "timeit.timeit(int, number=1)"])
def test_the_probe_names_a_library_that_reads_a_clock(install, timing):
    install(timing)
    assert Trial(Step).probed["clock_readers"] == ["tuned_kernels"]
    assert sys.modules["tuned_kernels"].perf_counter is time.perf_counter


def test_logs_and_own_timers_cost_no_second_process(install):
    install("logging.getLogger('kernels').warning('chosen')")
    assert Trial(Step).probed["clock_readers"] == []
    assert Trial(lambda: Step(lambda: time.time() > 0)).probed["clock_readers"] == []


def test_a_triton_with_other_internals_costs_only_the_check(monkeypatch):
    class Autotuner:
        pass

    monkeypatch.setitem(sys.modules, "triton.runtime.autotuner", types.SimpleNamespace(Autotuner=Autotuner))
    added = []
    monkeypatch.setattr(remarks, "add", added.append)
    tuner = Autotuner()
    tuner.cache = {"shape": "configuration"}
    Trial(lambda: Step(lambda: 1)).train(1)
    assert_mentions("".join(added), "can't check", "triton.autotune", "base_fn")


@pytest.mark.long
def test_one_worker_refuses_a_choice_that_differs_between_processes(install):
    install("perf_counter()", choice="os.getpid()")
    with pytest.raises(RuntimeError) as raised:
        divco.run(step=Step, steps=2, batch_size=4, devices="cpu:1")
    assert_mentions(str(raised.value), "fit", "tuned_kernels", "triton.autotune", "exact: false")


@pytest.mark.long
def test_a_library_may_read_a_clock_for_other_reasons(install):
    install("perf_counter()")
    assert divco.run(step=Step, steps=2, batch_size=4, devices="cpu:1").best.weights_sha256


@pytest.mark.long
@pytest.mark.null_gpu
@pytest.mark.needs("triton")
class TestTriton:
    """Triton comes with PyTorch for CUDA. Its own tuner chooses here, among stand-ins for kernels."""

    @pytest.fixture
    def kernel(self):
        import triton

        def attend():
            pass

        attend.arg_names = []
        attend.run = lambda block, **_: block
        durations = iter([1.0, 2.0, float("inf")] * 2)
        configs = [triton.Config({"block": block}) for block in (1, 2, 0)]
        tuner = triton.autotune(configs, key=[], do_bench=lambda *_, **__: [next(durations)] * 3)(attend)
        yield tuner
        tuner.cache.clear()

    def create_trial(self, choose, **settings):
        return Trial(lambda: Step(choose), **settings)

    def test_a_choice_that_changes_bits_is_refused_even_if_it_always_wins(self, kernel):
        with pytest.raises(StepError) as raised:
            self.create_trial(kernel.run)
        assert_mentions(str(raised.value), "triton.autotune", "attend", "del kernel.configs[1:]", "exact: false")

    def test_one_configuration_trains(self, kernel):
        del kernel.configs[1:]
        self.create_trial(kernel.run).train(1)

    def test_an_inexact_trial_trains(self, kernel):
        self.create_trial(kernel.run, is_exact=False).train(1)

    def test_a_choice_without_effect_keeps_the_fastest(self, kernel):
        self.create_trial(lambda: kernel.run() > 0).train(1)
        assert kernel.run() == 1
