"""Tests dataloader_workers: 0 against loaders, and the warnings about slow rows and breakpoints."""

import contextlib
import gc
import os
import pdb
import queue
import random
import subprocess
import sys
import threading

import divco
import numpy as np
import pytest
import torch
from assertions import assert_mentions
from divco._child.data import batch_sampler
from divco._child.data.observing import describe_rows
from divco._child.data.rows import Request, Rows, checksum_batch
from divco._child.handlers.dataset import OwnDataset
from divco._child.process import breakpoints, slow_reads
from divco._child.process.device import Device
from divco._core.errors import StepError
from torch.utils.data import DataLoader, Dataset, DistributedSampler

HOST = Device("cpu")
COUNT = 12
PATIENCE_SECONDS = 120


@pytest.fixture(scope="module", autouse=True)
def frozen_imports():
    """As in a child. Otherwise, each loader would search all of PyTorch's objects for pools."""
    gc.freeze()
    yield
    gc.unfreeze()


class Noisy(Dataset):
    def __init__(self):
        self.epoch = None

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __len__(self):
        return COUNT

    def __getitem__(self, index):
        return {"x": torch.tensor([index, self.epoch, random.random()])}


class Lazy:
    """Draws each batch when it's asked for it, looks at the Dataset's epoch, and counts its batches."""

    def __init__(self, dataset):
        self.dataset = dataset
        self.own = np.random.default_rng()
        self.given = 0

    def __iter__(self):
        for _ in range(5):
            self.given += 1
            drawn = [random.randrange(COUNT), int(self.own.integers(COUNT)), int(torch.randint(COUNT, ()))]
            yield [*drawn, self.given % COUNT, self.dataset.epoch]


class Shuffled(Noisy):
    """From one epoch on, each call of set_epoch changes the order that the earlier ones have left."""

    def __init__(self, start):
        self.start = start
        self.order = list(range(COUNT))

    def set_epoch(self, epoch):
        if epoch >= self.start:
            self.order.append(self.order.pop(0))

    def __getitem__(self, index):
        return {"x": torch.tensor(self.order[index])}


class Cached(Dataset):
    def __init__(self, caches_noise):
        self.caches_noise = caches_noise
        self.cache = {}

    def __len__(self):
        return COUNT

    def __getitem__(self, index):
        if index not in self.cache:
            self.cache[index] = torch.rand(()) if self.caches_noise else torch.ones(())
        return {"x": self.cache[index] if self.caches_noise else self.cache[index] * torch.rand(())}


@contextlib.contextmanager
def open_data(data, may_fork):
    with contextlib.ExitStack() as stack:
        if not may_fork:
            stack.enter_context(pytest.MonkeyPatch.context()).setattr(os, "fork", lambda: pytest.fail("it forks"))
        rows = Rows(data, int(may_fork), may_fork)
        stack.callback(rows.loaders.close)
        dataset = OwnDataset(rows, 7, HOST)
        if dataset.sampler:
            stack.callback(dataset.sampler.close)
        yield dataset


def read_row(rows, epoch):
    request = Request(((1, 0),), epoch=epoch)
    rows.loaders.forget(request)
    return rows.loaders.get(request, HOST)["x"]


def observe(dataset):
    """Returns what the checks find, and the batches of a training that returns to earlier steps."""
    rows = dataset.rows
    seen = [rows.fingerprint(is_exact=True), describe_rows(rows)]
    for number in [*range(13), 1]:
        [batch] = dataset.list_batches(first=number, count=1)
        seen += [batch, checksum_batch(dataset.read(batch)), checksum_batch(read_row(rows, epoch=0))]
    if not rows.may_fork:
        rows.audit(dataset.to_request(batch))
    return seen


class TestWithoutForks:
    @pytest.mark.parametrize(
        "create",
        [
            lambda train: divco.Data(train, batch_sampler=Lazy(train)),
            lambda train: DataLoader(train, 3, shuffle=True),
            lambda train: DataLoader(train, 2, sampler=DistributedSampler(train, num_replicas=2, rank=0)),
        ],
    )
    def test_it_reads_what_loaders_read(self, create, monkeypatch):
        monkeypatch.setattr(batch_sampler, "_PAGE_BATCHES", 2)
        monkeypatch.setattr(batch_sampler, "_KEPT_PAGES", 2)
        with open_data(create(Noisy()), may_fork=True) as dataset:
            expected = observe(dataset)
        with open_data(create(Noisy()), may_fork=False) as dataset:
            assert observe(dataset) == expected

    def test_a_sampler_takes_no_random_numbers_from_the_step(self):
        with open_data(DataLoader(Noisy(), 3, shuffle=True), may_fork=False) as dataset:
            torch.manual_seed(5)
            dataset.sampler.count_epochs(9)
            assert torch.rand(()) == torch.rand((), generator=torch.Generator().manual_seed(5))

    def test_a_step_that_holds_its_dataset_only_sees_the_first_epoch(self):
        step = torch.nn.Module()
        step.train_set = Noisy()
        with open_data(step.train_set, may_fork=False) as dataset:
            dataset.rows.fingerprint(is_exact=True)
            dataset.rows.hide_epochs_from(step)
            assert [(read_row(dataset.rows, epoch)[0, 1], step.train_set.epoch) for epoch in (3, 4)] == [(3, 0), (4, 0)]

    def test_epochs_without_a_way_back_are_refused_before_the_training(self):
        with open_data(Shuffled(start=1), may_fork=False) as dataset, pytest.raises(StepError) as refusal:
            dataset.rows.fingerprint(is_exact=True)
        assert_mentions(refusal.value, "epoch 1", "set_epoch(0)", "dataloader_workers")

    def test_or_when_they_come(self):
        with open_data(Shuffled(start=4), may_fork=False) as dataset:
            dataset.rows.fingerprint(is_exact=True)
            assert [read_row(dataset.rows, epoch) for epoch in (3, 0, 5)] == [1, 1, 3]
            for _ in range(2):
                with pytest.raises(StepError, match=r"epoch 5, set_epoch\(4\)"):
                    read_row(dataset.rows, 4)

    def test_only_a_cache_of_random_rows_is_refused(self):
        with open_data(Cached(caches_noise=False), may_fork=False) as dataset:
            dataset.rows.fingerprint(is_exact=True)
        with open_data(Cached(caches_noise=True), may_fork=False) as dataset, pytest.raises(StepError, match="cache"):
            dataset.rows.fingerprint(is_exact=True)

    def test_a_sampler_that_cannot_be_copied_is_named(self):
        with pytest.raises(StepError, match="generator can't be copied"):
            Rows(divco.Data(range(4), batch_sampler=([row] for row in range(4))), 0, may_fork=False)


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

        Rows(Slow(range(4)), 0, may_fork=False).loaders.get(Request(tuple((row, 0) for row in range(4))), HOST)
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


def train_on_frames():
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

    return divco.Loop(train_step, DataLoader(Frames(), 4, shuffle=True, num_workers=0))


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
        settings = {"module": f"{__file__}:train_on_frames", "steps": 7, "resources": {"dataloader_workers": 1}}
        script = f"import divco; divco.run(**{settings!r}, devices='cpu:1')"
        with subprocess.Popen([sys.executable, "-c", script], stderr=subprocess.PIPE, text=True) as process:
            warning = next((line for line in process.stderr if "has waited" in line), "")
            process.kill()
        assert_mentions(warning, "10 s", "example", "dataloader_workers")
