"""Compares the batches of a child's loaders with those of a DataLoader without workers."""

import contextlib
import dataclasses
import gc
import gzip
import io
import multiprocessing
import multiprocessing.connection
import os
import pathlib
import random
import signal
import sqlite3
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

import divco
import numpy as np
import pytest
import stand_in
import torch
from assertions import assert_mentions
from divco._child.data.loaders import Loaders
from divco._child.data.rows import Request, Rows, checksum_batch
from divco._child.handlers.dataset import OwnDataset
from divco._child.process import forks, signals
from divco._child.process.device import Device
from divco._core.errors import StepError
from forked_shards import Shard, run_shards
from torch import nn
from torch.utils.data import BatchSampler, ConcatDataset, DataLoader, Dataset, DistributedSampler, Subset

HOST = Device("cpu")
FORKING = multiprocessing.get_context("fork")
PATIENCE_SECONDS = 120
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


def to_request(indexes, epoch=0):
    return Request(tuple((index, epoch) for index in indexes), epoch=epoch)


@contextlib.contextmanager
def open_rows(data, loaders=0):
    rows = Rows(data, loaders)
    with contextlib.closing(rows.loaders):
        yield rows


def read_all(rows, requests):
    rows.loaders.plan(requests)
    return [checksum_batch(rows.loaders.get(request, HOST)) for request in requests]


def compare_with_data_loader(dataset, counts):
    batches = torch.randint(COUNT, (24, 4)).tolist()
    found = []
    for loaders in counts:
        with open_rows(dataset, loaders) as rows:
            found.append(read_all(rows, list(map(to_request, batches))))
            rows.audit(to_request(batches[0]))
    expected = list(map(checksum_batch, DataLoader(dataset, batch_sampler=batches)))
    assert found == [expected] * len(counts)


def refuse(data):
    with pytest.raises(StepError) as refusal, open_rows(data) as rows:
        rows.fingerprint(is_exact=True)
    return refusal.value


def run_in_fork(function):
    with contextlib.closing(Loaders(lambda _: function(), 1)) as process:
        return process.get("the test", HOST)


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
        compare_with_data_loader(open_source(), counts=(8, 0, 1))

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
        with open_rows(open_lmdb(lock=True), loaders=1) as rows, pytest.raises(StepError, match="lock=False"):
            read_all(rows, [to_request([0] * 200)])

    def test_forks_do_not_overwrite_a_log(self):
        with open("log", "wb", buffering=0) as log:
            run_in_fork(lambda: log.write(b"a"))
            log.write(b"b")
        assert pathlib.Path("log").read_text() == "ab"

    def test_a_dataset_can_read_whole_batches_also_below_a_subset(self):
        compare_with_data_loader(Subset(Padded(), range(2, 2 + COUNT)), counts=[0])
        with open_rows(Padded()) as rows, pytest.raises(StepError, match="^example 1 of.*damaged"):
            read_all(rows, [to_request([3, 1, 2])])

    def test_the_random_numbers_of_a_subsets_row_do_not_depend_on_its_batch(self):
        with open_rows(Subset(Records(lambda _: random.randbytes(8)), range(9))) as rows:
            one, other = (rows.loaders.get(to_request(batch), HOST)["x"] for batch in ([1, 2], [2, 3]))
        assert one[1].equal(other[0])

    @pytest.mark.parametrize(
        ("data", "words"),
        [
            ({"images": Padded(), "videos": Padded()}, ["dict of 2", "ConcatDataset", "batch_sampler"]),
            ((Padded(), Padded()), ["tuple of 2", "validate"]),
            (Records(bytes, 3 * 10**9), ["3,000,000,000", "100,000,000"]),
            (Records(bytes, 10**30), ["100,000,000"]),
            (iter([]), ["list_iterator", "__getitem__", "IterableDataset"]),
        ],
    )
    def test_refusals(self, data, words):
        assert_mentions(refuse(data), *words)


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
            return *run_in_fork(signal_all), *signal_all()

        assert run_in_fork(run_child) == (-signal.SIGTERM,) * 4

    def test_the_processes_of_a_loader_end_with_it(self, monkeypatch):
        """A loader that finds its connection closed ends by itself, and its processes are then nobody's."""
        reading, writing = os.pipe()
        loaders = Loaders(lambda _: subprocess.Popen(["sleep", "1000"], stdout=writing).pid, 1)
        loaders.get("the test", HOST)
        os.close(writing)
        [loader] = loaders._loaders
        kill = forks.kill

        def kill_late(process):
            if loader.connection.fileno() < 0:
                os.waitid(os.P_PID, process, os.WEXITED | os.WNOWAIT)
            return kill(process)

        monkeypatch.setattr(forks, "kill", kill_late)
        loaders.close()
        with open(reading) as pipe:
            assert multiprocessing.connection.wait([pipe], PATIENCE_SECONDS)


class Curriculum(Dataset):
    """Its rows show every call of set_epoch so far."""

    def __init__(self):
        self.calls = []

    def set_epoch(self, epoch):
        self.calls.append(epoch)

    def __len__(self):
        return 8

    def __getitem__(self, index):
        return {"x": torch.ones(1), "row": f"{index} after {self.calls}"}


class Growing(Curriculum):
    def __len__(self):
        return 2 + len(self.calls)


class TestEpochs:
    @pytest.mark.parametrize("loaders", [0, 3])
    def test_a_row_sees_the_calls_of_a_loop_whatever_was_read_before(self, loaders):
        base = Curriculum()
        train = ConcatDataset([Subset(base, [0, 1]), Subset(base, [2, 3])])
        with open_rows(train, loaders) as rows:
            for epoch in (0, 3, 1, 2):
                rows.loaders.plan(to_request([2], epoch + ahead) for ahead in range(5))
                assert rows.loaders.get(to_request([0]), HOST)["row"] == ["0 after [0]"]
                assert rows.loaders.get(to_request([2], epoch), HOST)["row"] == [f"2 after {list(range(epoch + 1))}"]
            rows.audit(to_request([2], 2))

    def test_a_changing_length_needs_a_sampler(self):
        with open_rows(Growing()) as rows, pytest.raises(StepError, match="from 3 to 4.*batch_sampler"):
            read_all(rows, [to_request([0], 1)])


class Budget:
    """Has no length, yields NumPy's numbers, reuses its list, and carries rows over into the next epoch."""

    def __init__(self, _):
        self.batch = []

    def __iter__(self):
        for index in np.arange(8):
            self.batch.append(index)
            if sum(self.batch) > 10:
                yield self.batch
                self.batch.clear()


class Generated:
    def __init__(self, generate):
        self.generate = generate

    def __iter__(self):
        return iter(self.generate())


def fit(data, width=1):
    net = nn.Linear(width, 1)
    optimizer = torch.optim.SGD(net.parameters(), 1 / 16)

    def train_step(batch, epoch):
        loss = net(batch["x"].float()).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return {"loss": loss, "at": epoch}

    return divco.Loop(train_step, data)


@contextlib.contextmanager
def open_sampled(train, sampler, seed=0):
    with open_rows(divco.Data(train, batch_sampler=sampler)) as rows:
        dataset = OwnDataset(rows, seed, HOST)
        with contextlib.closing(dataset.sampler):
            yield dataset


def list_batches(dataset, first, count):
    return stand_in.send(dataset.list_batches, first=first, count=count)


class TestSamplers:
    @pytest.mark.parametrize(
        "create",
        [
            Budget,
            lambda _: BatchSampler(DistributedSampler(range(8), num_replicas=1, rank=0), 3, drop_last=False),
            lambda train: BatchSampler(torch.utils.data.SequentialSampler(train), 2, drop_last=False),
            lambda _: [[(1, (16, 0.5)), (2, (16, 0.5))], ["3-32-32"]],
        ],
    )
    def test_a_new_worker_continues_with_the_batches_of_a_loop(self, create):
        train = Growing()
        sampler = create(train)
        expected = []
        for epoch in range(4):
            train.set_epoch(epoch)
            if isinstance(getattr(sampler, "sampler", None), DistributedSampler):
                sampler.sampler.set_epoch(epoch)
            expected += [batch["row"] for batch in DataLoader(train, batch_sampler=sampler)]

        train = Growing()
        with open_sampled(train, create(train)) as dataset:
            found = [dataset.read(batch)["row"] for batch in list_batches(dataset, 3, len(expected) - 3)]
            assert found == expected[3:]
            assert [dataset.sampler.count_epochs(len(expected) - left) for left in (1, 0)] == [3, 4]

    def test_an_endless_random_sampler_depends_only_on_the_seed_and_the_number(self):
        def draw(seed, numbers):
            own = np.random.default_rng()
            sampler = Generated(lambda: iter(lambda: [own.integers(10**6), random.randrange(10**6)], None))
            with open_sampled(range(10**6), sampler, seed) as dataset:
                return {number: list_batches(dataset, number, 1) for number in numbers}

        assert draw(1, [9000, 70]) == draw(1, [70, 9000]) != draw(2, [70, 9000])

    def test_a_repeated_row_gets_new_random_numbers(self):
        with open_sampled(Records(lambda _: random.randbytes(8)), [[5, 5], [5]]) as dataset:
            rows = torch.cat([dataset.read(batch)["x"] for batch in list_batches(dataset, 0, 3)])
        assert len(rows.unique(dim=0)) == 5

    def test_checks_get_the_samplers_keys_if_those_are_no_numbers(self):
        with open_sampled(Records(lambda key: bytes(key[1])), [[(0, 3)], [(1, 5)]]) as dataset:
            assert dataset.rows.loaders.get(to_request([7]), HOST)["x"].shape == (1, 5)

    def test_a_loop_counts_its_epochs_even_within_a_step(self):
        def train(seat):
            shard = Shard(seat, lambda: fit(divco.Data(Curriculum(), batch_sampler=[[0], [1, 2], [3]]))).train(5)
            return [record["curves"]["at"] for record in shard.records]

        assert run_shards(2, train) == [[0, 0, 1, 2, 2]] * 2

    @pytest.mark.parametrize(
        ("sampler", "words"),
        [
            (range(8), ["BatchSampler(sampler"]),
            ([], ["epoch 0"]),
            ([[1], []], ["1 to 65536 examples"]),
            ([[{"video": 1}]], ["dict", "tuples"]),
            (Generated(lambda: 1 / 0), ["ZeroDivisionError", "test_loaders.py"]),
            (Generated(lambda: [np.random.default_rng().permutation(COUNT)]), ["two processes", "seed"]),
        ],
    )
    def test_refusals(self, sampler, words):
        assert_mentions(refuse(divco.Data(Records(get_row), batch_sampler=sampler)), "batch_sampler", *words)

    def test_a_generator_lasts_for_one_epoch(self):
        with open_sampled(range(4), iter([[0], [1]])) as dataset:
            assert dataset.sampler.count_epochs(2) == 1
            with pytest.raises(StepError, match="epoch 1.*__iter__"):
                list_batches(dataset, 2, 1)

    def test_a_collate_fn_that_counts_is_named_instead_of_the_sampler(self):
        calls = [0]

        def collate(rows):
            calls[0] += 1
            return torch.tensor(rows) * (calls[0] > 16)

        rows = Rows(DataLoader(range(COUNT), 8, collate_fn=collate), loaders=0, may_fork=False)
        with pytest.raises(StepError, match="more than its index.*changes calls"):
            rows.fingerprint(is_exact=True)

    def test_a_sampler_that_changes_the_rows_is_refused(self):
        sizes = [1]

        def generate():
            for size in (2, 1):
                sizes[0] = size
                yield [0, 1]

        data = divco.Data(Records(lambda _: bytes(sizes[0])), batch_sampler=Generated(generate))
        assert_mentions(refuse(data), "changes the examples", "(number, size)")


@dataclasses.dataclass
class Boxes:
    corners: object


class Peeking(list):
    """Only its odd rows draw, and they leave the generator as it was."""

    def __getitem__(self, row):
        with torch.random.fork_rng(devices=[]):
            return torch.rand(()) if row % 2 else torch.zeros(())


@pytest.mark.parametrize("wrap", [lambda rows: rows, lambda rows: torch.utils.data.Subset(rows, range(4))])
def test_the_random_numbers_of_a_row_never_depend_on_its_batch(wrap):
    rows = Rows(wrap(Peeking(range(4))), loaders=0)
    together = rows.loaders.get(to_request([0, 1, 3]), HOST)["image"].tolist()
    assert together == [rows.loaders.get(to_request([row]), HOST)["image"].item() for row in (0, 1, 3)]
    assert together[1] != together[2]


class TestAudits:
    def test_objects_in_a_batch_count_by_their_content(self):
        def collate(_):
            return {"captions": np.array(["a cat"], dtype=object), "boxes": Boxes(os.getpid())}

        with open_rows(divco.Data(range(4), collate_fn=collate)) as rows:
            with pytest.raises(StepError, match="values of boxes for example 1, example 2"):
                rows.audit(to_request([1, 2]))

    @staticmethod
    def create_unsteady():
        """The first check doesn't read row 9."""
        return Records(lambda index: os.urandom(16) if index == 9 else bytes(16))

    def test_a_row_that_another_process_reads_differently_is_named(self):
        trial = stand_in.Trial(lambda: fit(self.create_unsteady(), width=16)).train(2)
        with pytest.raises(StepError, match="of x for example 9 of.*exact: false"):
            trial.train(3)

    def test_the_process_that_a_gpu_keeps_finds_it_too(self, monkeypatch):
        with open_rows(self.create_unsteady()) as rows:
            rows.keep_witness()
            monkeypatch.setattr(forks, "fork", lambda: pytest.fail("CUDA may have started"))
            rows.audit(to_request([7, 8]))
            with pytest.raises(StepError, match="for example 9 of"):
                rows.audit(to_request([8, 9]))
