"""A Dataset may keep files and pools open. DataLoader workers then read what one process would read."""

import functools
import gc
import gzip
import io
import multiprocessing
import os
import pathlib
import signal
import sqlite3
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

import numpy as np
import pytest
import torch
from divco._child.data.examples import Reader, Task, read_apart
from divco._child.process import forks, signals
from divco._child.process.generators import Generators
from divco._core.errors import StepError
from fed_steps import create_main, run_trial, select, shorten
from torch import nn
from torch.utils.data import DataLoader, Dataset, Subset

pytestmark = [
    pytest.mark.usefixtures("no_generators_of_libraries"),
    pytest.mark.filterwarnings("ignore:This DataLoader will create", "ignore:.*multi-threaded.*fork"),
]

FORKING = multiprocessing.get_context("fork")
COUNT = 64
SIZE = 3000
VALUES = np.random.default_rng(0).integers(256, size=(COUNT, SIZE), dtype="uint8")


@pytest.fixture(scope="module", autouse=True)
def frozen_imports():
    """As in a child. Otherwise, each loader would search all of PyTorch's objects for pools."""
    gc.freeze()
    yield
    gc.unfreeze()


class Records(Dataset):
    def __init__(self, read, count=COUNT):
        self.read = read
        self.count = count

    def __len__(self):
        return self.count

    def __getitem__(self, index):
        return {"x": torch.frombuffer(bytearray(self.read(index)), dtype=torch.uint8)}


def read_at_offsets(file):
    def read(index):
        file.seek(index * SIZE)
        return file.read(SIZE)

    return Records(read)


def open_plain(mode="rb", buffering=-1):
    VALUES.tofile("rows")
    return read_at_offsets(open("rows", mode, buffering))


def open_deleted():
    file = tempfile.TemporaryFile(dir=".")
    for row in VALUES:  # the last rows stay in the buffer
        file.write(row)
    return read_at_offsets(file)


def open_gzip():
    pathlib.Path("rows").write_bytes(gzip.compress(VALUES.tobytes()))
    return read_at_offsets(gzip.open("rows"))


def open_zip():
    with zipfile.ZipFile("rows", "w") as new:
        for index, row in enumerate(VALUES):
            new.writestr(str(index), row.tobytes())
    archive = zipfile.ZipFile("rows")
    return Records(lambda index: archive.read(str(index)))


def open_tar():
    with tarfile.open("rows", "w") as new:
        for index, row in enumerate(VALUES):
            member = tarfile.TarInfo(str(index))
            member.size = SIZE
            new.addfile(member, io.BytesIO(row))
    archive = tarfile.open("rows")
    return Records(lambda index: archive.extractfile(str(index)).read())


def open_sqlite():
    with sqlite3.connect("rows") as base:
        base.execute("pragma cache_size = 1")
        base.execute("create table records (number, content)")
        base.executemany("insert into records values (?, ?)", enumerate(map(bytes, VALUES)))
    return Records(lambda index: base.execute("select content from records where number = ?", [index]).fetchone()[0])


def open_memory_map():
    np.save("rows.npy", VALUES)
    return Records(np.load("rows.npy", mmap_mode="r").__getitem__)


def open_hdf5():
    import h5py

    with h5py.File("rows", "w") as new:
        new.create_dataset("x", data=VALUES, chunks=(2, SIZE), compression="gzip")
    return Records(h5py.File("rows")["x"].__getitem__)


def open_lmdb(lock=False):
    import lmdb

    base = lmdb.open(os.path.abspath("rows"), lock=lock)
    with base.begin(write=True) as writing:
        for index, row in enumerate(VALUES):
            writing.put(bytes([index]), row.tobytes())

    def read(index):
        with base.begin() as reading:
            return reading.get(bytes([index]))

    return Records(read)


def open_hugging_face():
    import datasets

    def pad(rows):
        return {"x": nn.utils.rnn.pad_sequence(list(map(torch.tensor, rows["x"])), batch_first=True)}

    datasets.Dataset.from_dict({"x": [row[: 2 + row[0] % 9] for row in VALUES]}).save_to_disk("rows")
    return datasets.load_from_disk("rows").with_transform(pad)


class Padded(Dataset):
    def __len__(self):
        return 2 * COUNT

    def __getitems__(self, indexes):
        assert 1 not in indexes, "damaged"
        return [{"x": torch.full([max(indexes)], index)} for index in indexes]


def compare_with_data_loader(dataset, counts):
    batches = torch.randint(COUNT, (12, 4)).tolist()
    expected = list(map(shorten, DataLoader(dataset, batch_sampler=batches)))
    for workers in counts:
        main = create_main(functools.partial(DataLoader, dataset, batch_sampler=batches, num_workers=workers))
        assert select(run_trial(main, len(batches), is_exact=False)[0], "batch") == expected


def read_batch(dataset, indexes, workers=0):
    return read_apart(Reader(DataLoader(dataset, num_workers=workers)), Generators.find(), [Task(indexes)])[0]


def run_in_fork(function):
    receiving, sending = FORKING.Pipe()
    process = FORKING.Process(target=lambda: sending.send(function()))
    with forks.separating_files():
        process.start()
    sending.close()
    result = receiving.recv()
    process.join()
    return result


def with_package(source, name):
    return pytest.param(source, marks=[pytest.mark.long, pytest.mark.needs(name)])


class TestSources:
    @pytest.mark.parametrize(
        "open_source",
        [
            open_plain,
            open_zip,
            open_memory_map,
            with_package(open_hdf5, "h5py"),
            with_package(open_lmdb, "lmdb"),
            with_package(open_hugging_face, "datasets"),
        ],
    )
    def test_any_number_of_loaders_reads_what_a_data_loader_reads(self, open_source):
        compare_with_data_loader(open_source(), counts=(4, 0))

    @pytest.mark.variants("slow")
    @pytest.mark.parametrize(
        "open_source", [open_deleted, open_gzip, open_tar, open_sqlite, lambda: open_plain("r+b", 0)]
    )
    def test_other_open_files(self, open_source):
        compare_with_data_loader(open_source(), counts=[3])

    @pytest.mark.parametrize("mode", ["rb", "r+b", "a+b"])
    def test_a_fork_starts_at_its_parents_position_and_never_moves_it(self, mode):
        pathlib.Path("rows").write_text("abcd")
        with open("rows", mode, buffering=0) as file:
            file.seek(1)
            assert run_in_fork(file.read) == file.read() == b"bcd"

    @pytest.mark.long
    @pytest.mark.needs("lmdb")
    def test_lmdb_with_its_lock_gets_the_fix(self):
        with pytest.raises(StepError, match="lock=False"):
            read_batch(open_lmdb(lock=True), [0] * 200, workers=1)

    def test_forks_do_not_overwrite_a_log(self):
        with open("log", "wb", buffering=0) as log:
            run_in_fork(lambda: log.write(b"a"))
            log.write(b"b")
        assert pathlib.Path("log").read_text() == "ab"

    def test_a_dataset_can_read_whole_batches_also_below_a_subset(self):
        compare_with_data_loader(Subset(Padded(), range(2, 2 + COUNT)), counts=[0])
        with pytest.raises(StepError, match="^example 1 of.*damaged"):
            read_batch(Padded(), [3, 1, 2])


def get_row(index):
    return VALUES[index]


SCRIPT_WITH_POOLS = """
import collections, multiprocessing, divco, torch

Pair = collections.namedtuple("Pair", "x y")

def prepare(number):
    global factor
    factor = number

def scale(number):
    return Pair(number, factor * number)

def scale_all(method, numbers):
    with multiprocessing.get_context(method).Pool(1, prepare, [2.0]) as pool:
        return pool.map(scale, numbers)

class Scaled(torch.utils.data.Dataset):
    def __len__(self):
        return 4

    def __getitem__(self, index):
        return {"pair": scale_all("fork", [index])[0]}

def main():
    for method in ["spawn"] + ["fork"] * 5:
        assert scale_all(method, [3]) == [(3, 6)]
    net = torch.nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)

    def train_step(batch):
        loss = net(batch["pair"].y.float()[:, None]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, Scaled())

if __name__ == "__main__":
    divco.run(main, steps=2, batch_size=2, shards={"data": 1}, devices="cpu:1", progress=False)
"""


class TestProcesses:
    @pytest.mark.long
    def test_pools_call_the_functions_of_a_script(self):
        pathlib.Path("script.py").write_text(SCRIPT_WITH_POOLS)
        subprocess.run([sys.executable, "script.py"], check=True)

    @pytest.mark.slow
    @pytest.mark.parametrize(
        "create", [FORKING.Pool, ThreadPoolExecutor, lambda count: ProcessPoolExecutor(count, FORKING)]
    )
    def test_rows_can_use_a_pool_that_the_dataset_keeps(self, create):
        with create(1) as pool:
            compare_with_data_loader(Records(lambda index: next(iter(pool.map(get_row, [index])))), counts=(0, 2))

    def test_only_our_own_processes_survive_a_signal(self):
        def signal_all():
            signal.raise_signal(signal.SIGTERM)
            forked = FORKING.Process(target=signal.raise_signal, args=[signal.SIGTERM])
            forked.start()
            forked.join()
            return forked.exitcode, subprocess.call(["sh", "-c", "kill $$"])

        def run_child():
            signals.ignore_here()
            in_worker = read_batch(Records(lambda _: [-code for code in signal_all()]), [0], workers=1)
            return *(-in_worker["x"][0].long()).tolist(), *signal_all()

        assert run_in_fork(run_child) == (-signal.SIGTERM,) * 4
