"""A loop gets the batches of an IterableDataset, wherever it starts. PyTorch's DataLoader is the reference."""

import contextlib
import copy
import gc
import io
import itertools
import os
import random
import signal
import tarfile
import threading

import divco
import numpy as np
import pytest
import stand_in
import torch
from assertions import assert_equal, assert_mentions
from divco._child.data import stream_batches, stream_layout
from divco._child.data.rows import Rows
from divco._child.data.stream_batches import StreamBatches
from divco._child.data.streams import Conditions
from divco._child.handlers.stream_dataset import StreamDataset
from divco._child.process import user_warnings
from divco._child.process.device import Device
from divco._child.training.seeds import noting_unseeded
from divco._core import progress
from divco._core.batch import create_batch
from divco._core.errors import RowError, StepError
from forked_shards import Shard, run_shards
from torch import distributed, nn
from torch.utils.data import ChainDataset, DataLoader, IterableDataset, default_collate, get_worker_info

HOST = Device("cpu")

pytestmark = pytest.mark.filterwarnings("ignore:This DataLoader will create", "ignore:.*multi-threaded.*fork")


@pytest.fixture(scope="module", autouse=True)
def frozen_imports():
    """As in a child. Otherwise, each loader would search all of PyTorch's objects for pools."""
    gc.freeze()
    yield
    gc.unfreeze()


@pytest.fixture(autouse=True)
def few_kept_examples(monkeypatch):
    monkeypatch.setattr(stream_layout, "_KEPT_ROWS", 16)
    monkeypatch.setattr(stream_layout, "_COMPARED_ROWS", 4)
    yield
    user_warnings.take()


class Generated(IterableDataset):
    """Yields what a function does with the stream."""

    epoch = 0

    def __init__(self, generate, **attributes):
        self.generate = generate
        vars(self).update(attributes)

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __iter__(self):
        return iter(self.generate(self))


def split_by_worker(values):
    info = get_worker_info()
    return values[info.id :: info.num_workers] if info else values


def read_files(stream):
    """The files differ in their lengths, so one worker ends before the other."""
    files = random.Random(stream.epoch).sample(range(1, 6), 5)
    return (100 * file + row for file in split_by_worker(files) for row in range(file))


def draw(_):
    return (random.getrandbits(30) + torch.randint(9, ()).item() for _ in itertools.count())


@contextlib.contextmanager
def open_stream(source, seed=0, may_fork=False, **conditions):
    indexed, layout = stream_layout.take_apart(source, Conditions(may_fork=may_fork, **conditions))
    dataset = StreamDataset(Rows(indexed, 0, may_fork=False), seed, HOST, StreamBatches(layout, seed))
    try:
        yield dataset
    finally:
        dataset.batches.close()


def read(dataset, numbers):
    return [create_batch(dataset.read(dataset.list_batches(first=number, count=1)[0])) for number in numbers]


def read_lists(source, numbers, **conditions):
    with open_stream(source, **conditions) as dataset:
        return [batch.tolist() for batch in read(dataset, numbers)]


def refuse(source, **conditions):
    with pytest.raises(StepError) as refusal:
        read_lists(source, range(3), **conditions)
    return str(refusal.value)


class TestOrder:
    @pytest.mark.parametrize(("workers", "may_fork"), [(0, False), (2, True)])
    def test_batches_and_epochs_are_those_of_the_loader(self, workers, may_fork):
        loader = DataLoader(Generated(read_files), 2, num_workers=workers)
        with open_stream(loader, may_fork=may_fork) as dataset:
            found = [(dataset.count_epochs(number), read(dataset, [number])[0].tolist()) for number in range(18)]
        expected = []
        for epoch in range(3):
            loader.dataset.set_epoch(epoch)
            expected += [(epoch, batch.tolist()) for batch in loader]
        assert found == expected[:18]

    @pytest.mark.parametrize("restart", [None, 3])
    def test_a_batch_depends_only_on_the_seed_and_its_number(self, restart, monkeypatch):
        monkeypatch.setattr(stream_batches, "_RECENT_BATCHES", 1)
        data = divco.Data(Generated(draw), restart=restart)
        in_order = read_lists(data, range(8), batch_rows=2)
        assert len({row for batch in in_order for row in batch}) == 16
        numbers = [7, 1, 4, 3]
        assert read_lists(data, numbers, batch_rows=2, may_fork=True) == [in_order[number] for number in numbers]
        assert read_lists(data, [7], batch_rows=2, seed=1) != in_order[7:]

    def test_a_stream_keeps_its_memory_from_pass_to_pass(self):
        def count_passes(stream):
            stream.passes += 1
            return [stream.passes] * 2

        stream = Generated(count_passes, passes=0)
        assert read_lists(stream, [5, 0, 2]) == [[3], [1], [2]]
        assert stream.passes == 0

    def test_a_stream_without_a_copy_is_read_in_a_fork(self):
        stream = Generated(lambda own: own.rest, rest=(number for number in itertools.count()), lock=threading.Lock())
        assert read_lists(stream, [3, 1]) == [[3], [1]]

    def test_a_long_way_to_a_batch_counts_as_progress(self, monkeypatch):
        signs = []
        monkeypatch.setattr(progress, "_listeners", {})
        progress.listen(lambda: signs.append(None))
        assert read_lists(Generated(lambda _: itertools.count()), [200]) == [[200]]
        assert len(signs) == 200 // 32

    def test_the_length_of_an_epoch_is_counted_if_the_trial_needs_it(self):
        def find_length(generate):
            loader = DataLoader(Generated(generate), 1000)
            return stream_layout.take_apart(loader, Conditions(needs_length=True, may_fork=False))[1].length

        assert find_length(lambda _: range(2500)) == 3
        assert find_length(lambda _: itertools.count()) is None

    @pytest.mark.parametrize(("counts", "words"), [((9,), ["more", "epoch 0"]), ((3, 2, 3), ["2", "epoch 1"])])
    def test_each_pass_must_have_that_length(self, counts, words):
        sized = type("Sized", (Generated,), {"__len__": lambda _: 3})
        loader = DataLoader(sized(lambda stream: range(counts[stream.epoch % len(counts)])), 1)
        assert len(read_lists(loader, range(6))) == 6
        with pytest.raises(StepError) as error:
            read_lists(loader, range(6), needs_length=True)
        assert_mentions(str(error.value), "len(loader) = 3", *words)


def toss(generator):
    return [row for row in range(40) if generator.random() < 0.5]


def toss_with_global_seed(_):
    random.seed(42)
    return (row for row in range(40) if random.random() < 0.5)


def stride(stream):
    random.seed(stream.epoch)
    rows = (row for first in range(0, 24, 6) for row in random.sample(range(first, first + 6), 6))
    return itertools.islice(rows, stream.rank, None, stream.world_size)


class TestSeeds:
    def test_a_global_seed_in_the_stream_holds_for_all_its_batches(self):
        expected = toss(random.Random(42))
        assert read_lists(Generated(toss_with_global_seed), range(len(expected)), seed=1) == [[row] for row in expected]

    def test_ranks_that_seed_alike_share_no_example(self):
        found = read_lists(Generated(stride, rank=0, world_size=2), range(12), shards=2, batch_rows=2)
        assert sorted(itertools.chain(*found)) == list(range(24))

    @pytest.mark.parametrize("create", [random.Random, np.random.default_rng, np.random.RandomState])
    def test_a_generator_keeps_its_seed_whatever_the_training_draws_from_it(self, create):
        with noting_unseeded():
            stream = Generated(lambda own: toss(own.generator), generator=copy.deepcopy(create(42)))
        reference = create(42)
        expected = toss(reference) + toss(reference)
        found = []
        with open_stream(stream, seed=1) as dataset:
            for number in range(len(expected)):
                stream.generator.random()
                found += read(dataset, [number])[0].tolist()
        assert found == expected

    @pytest.mark.parametrize("create", [random.Random, np.random.default_rng, np.random.RandomState])
    def test_a_generator_without_a_seed_follows_that_of_the_trial(self, create):
        def read_anew(seed):
            with noting_unseeded():
                stream = Generated(lambda own: toss(own.generator), generator=create())
            return read_lists(stream, range(8), seed=seed)

        assert read_anew(1) == read_anew(1) != read_anew(2)


class TestRestarts:
    def test_a_restart_reads_no_earlier_batch_and_begins_an_epoch(self):
        data = divco.Data(Generated(lambda own: itertools.count(1000 * own.epoch)), restart=2)
        with open_stream(data, shards=2) as dataset:
            assert [batch.item() for batch in read(dataset, [3, 4, 4 * 10**6 + 1])] == [3, 1000, 10**9 + 1]
            assert [dataset.count_epochs(batches) for batches in (2, 4, 6)] == [0, 1, 1]

    @pytest.mark.parametrize(
        "generate",
        [
            lambda _: ({"x": number} for number in itertools.count()),
            lambda _: ({"x": number, "noise": random.random(), "id": f"{number}"} for number in itertools.count()),
        ],
    )
    def test_a_stream_that_would_repeat_its_beginning_reads_on(self, generate):
        with open_stream(divco.Data(Generated(generate), restart=2)) as dataset:
            assert [batch["x"].item() for batch in read(dataset, range(5))] == list(range(5))
        assert_mentions(user_warnings.take()[-1], "2 steps", "same examples", "restart")


class TestRanks:
    @pytest.mark.parametrize(
        "stream",
        [
            Generated(lambda own: range(own.rank, 99, own.world_size), rank=1, world_size=2),
            Generated(lambda _: range(int(os.environ["RANK"]), 99, int(os.environ["WORLD_SIZE"]))),
        ],
    )
    def test_each_shard_gets_the_batches_of_its_rank(self, stream):
        found = read_lists(DataLoader(stream, 2), range(8), shards=2)
        assert found == [[0, 2], [1, 3], [4, 6], [5, 7], [8, 10], [9, 11], [12, 14], [13, 15]]

    def test_ranks_that_shuffle_with_a_global_generator_share_no_example(self):
        stream = Generated(lambda own: random.sample(range(12), 12)[own.rank :: own.world_size], rank=0, world_size=2)
        assert sorted(itertools.chain(*read_lists(stream, range(4), shards=2, batch_rows=3))) == list(range(12))

    def test_ranks_get_their_own_random_transforms(self):
        stream = Generated(lambda own: (own.rank + random.random() for _ in range(9)), rank=0, world_size=2)
        [first], [second] = read_lists(DataLoader(stream, num_workers=1), range(2), shards=2)
        assert abs(first + 1 - second) > 1e-6

    @pytest.mark.parametrize(("shards", "has_warning"), [(1, True), (2, True), (4, False)])
    def test_a_stream_for_another_number_of_ranks_gets_a_warning(self, shards, has_warning):
        stream = Generated(lambda own: range(own.rank, 12, own.world_size), rank=0, world_size=4)
        read_lists(stream, [0], shards=shards)
        assert any("world_size=4" in warning for warning in user_warnings.take()) == has_warning

    def test_a_stream_that_ignores_the_rank_is_dealt_out(self):
        assert read_lists(Generated(lambda _: range(5)), range(6), shards=2) == [[0], [1], [2], [3], [4], [0]]


def batch_pairs(_):
    for first, count in [(0, 3), (3, 3), (6, 1)]:
        values = torch.arange(first, first + count)
        yield {"x": values, "__key__": [f"cat/{value}" for value in values.tolist()], "size": 5}


class TestRows:
    def test_rows_of_a_whole_batch_can_be_named_and_chosen(self):
        with open_stream(DataLoader(Generated(batch_pairs), batch_size=None)) as dataset:
            second, third = dataset.list_batches(first=1, count=2)
            assert dataset.name_rows(batches=[second], seconds=60)[2] == "example 2 of batch 1 (cat/5)"
            assert dataset.read(third)["x"].tolist() == [6]
            mixed = dataset.read(second | {"indexes": [5, 3, 5]})
        assert (mixed["x"].tolist(), mixed["__key__"], mixed["size"]) == ([5, 3, 5], ["cat/5", "cat/3", "cat/5"], 5)


def drift(_):
    """Only its later examples come from a generator without a seed."""
    yield from range(40)
    yield from (random.Random().getrandbits(30) for _ in itertools.count())


class TestRefusals:
    @pytest.mark.parametrize(
        ("source", "words"),
        [
            (Generated(lambda _: [random.Random().random()]), ["Generated", "seed", "exact: false"]),
            (DataLoader(Generated(lambda _: range(9)), num_workers=2), ["2 workers", "get_worker_info"]),
            (Generated(lambda _: []), ["Generated", "no batch"]),
            (Generated(lambda own: own.rest, rest=iter([1, 2])), ["no batch", "epoch 1", "anew"]),
            (divco.Data(Generated(draw), restart=0), ["restart", "0"]),
            (divco.Data(range(4), restart=5), ["restart", "5", "IterableDataset"]),
            (divco.Data(Generated(draw), batch_sampler=[[0]]), ["batch_sampler"]),
        ],
    )
    def test_what_would_train_wrongly_is_refused(self, source, words):
        assert_mentions(refuse(source), *words)

    def test_a_length_that_the_shards_would_share_is_refused_for_lightning(self):
        class Sized(Generated):
            def __len__(self):
                return 8

        assert_mentions(refuse(Sized(lambda _: range(8)), shards=2, reads_length=True), "8", "rank", "__len__")
        assert read_lists(Generated(lambda _: range(8)), [1], shards=2, reads_length=True) == [[1]]
        split = Sized(lambda own: range(own.rank, 16, 2), rank=0, world_size=2)
        assert read_lists(split, [1], shards=2, reads_length=True) == [[1]]

    def test_an_audit_finds_later_examples_without_a_seed(self):
        with open_stream(Generated(drift)) as dataset, pytest.raises(StepError, match="batch 64"):
            dataset.audit(dataset.list_batches(first=64, count=1)[0])

    def test_an_error_waits_for_its_batch(self):
        with open_stream(Generated(lambda _: (1 // (30 - number) for number in range(99)))) as dataset:
            read(dataset, [29])
            with pytest.raises(RowError) as failure:
                read(dataset, [30])
        assert_mentions(str(failure.value), "batch 30", "ZeroDivisionError")


LEVELS = {"level": 0, "steps": 0}
CACHE = {}


class Curriculum(nn.Module):
    """Each of its streams reaches all of it, but reads only one part."""

    def __init__(self):
        super().__init__()
        self.model = nn.Linear(1, 1)
        self.rows = [0.0] * 5
        self.replay = np.zeros(1 << 22, np.uint8)
        self.level = 0
        self.steps = 0

    def label(self, _):
        return [self.model(torch.ones(1)).item()] * 5

    def read_level(self, _):
        return [self.level] * 5

    def collate(self, rows):
        return torch.tensor(rows) + self.level

    def read_cached(self, _):
        return [CACHE.setdefault(row, row) for row in range(5)]


@torch.no_grad()
def pseudo_label(stream):
    return [stream.teacher(torch.ones(1)).item()] * 5


FOLLOWERS = {
    "rows": (lambda own: Generated(lambda it: it.rows, rows=own.rows), lambda own: own.rows.append(1.0)),
    "Curriculum.level": (lambda own: Generated(own.read_level), lambda own: setattr(own, "level", 1)),
    "level": (
        lambda own: DataLoader(Generated(lambda _: range(5)), collate_fn=own.collate),
        lambda own: setattr(own, "level", 1),
    ),
    "LEVELS.level": (lambda _: Generated(lambda _: [LEVELS["level"]] * 5), lambda _: LEVELS.update(level=1)),
    "teacher.bias": (lambda own: Generated(pseudo_label, teacher=own.model), lambda own: own.model.bias.data.add_(1)),
    "own.rows": (lambda own: ChainDataset([Generated(lambda _: own.rows)]), lambda own: own.rows.__setitem__(2, 1.0)),
    "Curriculum.model.bias": (lambda own: Generated(own.label), lambda own: own.model.bias.data.add_(1)),
    "own.replay": (lambda own: Generated(lambda _: own.replay[:5].tolist()), lambda own: own.replay.fill(1)),
}


class TestChanges:
    @pytest.fixture(autouse=True)
    def first_levels(self):
        yield
        LEVELS.update(level=0, steps=0)
        CACHE.clear()

    @pytest.mark.parametrize("name", FOLLOWERS)
    def test_a_stream_that_reads_what_the_training_changes_is_refused_in_its_next_epoch(self, name):
        create, change = FOLLOWERS[name]
        trainer = Curriculum()
        with open_stream(create(trainer), is_exact=False) as dataset:
            for number in range(5):
                trainer.steps += 1
                LEVELS["steps"] += 1
                read(dataset, [number])
            change(trainer)
            with pytest.raises(StepError) as refusal:
                read(dataset, [5])
        assert_mentions(refusal.value, name, "changes", "set_epoch")

    def test_a_global_may_change_that_has_the_name_of_its_attribute(self):
        with open_stream(Generated(lambda own: own.LEVELS, LEVELS=range(5))) as dataset:
            for number in range(9):
                LEVELS["steps"] += 1
                assert read(dataset, [number])[0].item() == number % 5

    def test_its_own_cache_and_its_epoch_may_change(self):
        trainer = Curriculum()
        stream = Generated(lambda own: [own.epoch * 0 + row for row in trainer.read_cached(own)])
        with open_stream(stream) as dataset:
            for number in range(9):
                stream.set_epoch(number)
                trainer.model.bias.data.add_(1)
                CACHE[-number] = -number
                assert read(dataset, [number])[0].item() == number % 5


def read_points(stream):
    rank, ranks = distributed.get_rank(), distributed.get_world_size()
    numbers = random.Random(stream.epoch).sample(range(16), 16)[rank::ranks]
    for number in split_by_worker(numbers):
        yield {"x": torch.sin(torch.arange(1.0, 5) * number) + torch.rand(4) / 100, "name": f"point {number}"}


def main(workers=0, marker="", bad=""):
    """Dies once in step 5 if a folder says so. Gets a NaN for the example `bad` in its second epoch."""
    model = nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    loader = DataLoader(Generated(read_points), 2, num_workers=workers)

    def train_step(batch, step, epoch, is_last_batch):
        if step == 5 and marker:
            with contextlib.suppress(OSError):
                os.rmdir(marker)
                os.kill(os.getpid(), signal.SIGKILL)
        factors = torch.tensor([[torch.inf if name == bad and epoch == 1 else 1.0] for name in batch["name"]])
        loss = compute_error(model, batch["x"] * factors)
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return {"loss": loss, "at": 10 * epoch + is_last_batch}

    def validate():
        return {"error": compute_error(model, torch.eye(4))}

    return divco.Loop(train_step, loader, validate=validate)


def compute_error(model, x):
    return (model(x) - x).square().mean()


class TestSteps:
    def test_a_new_worker_continues_in_the_middle_of_an_epoch(self):
        whole = stand_in.Trial(main).train(10)
        checkpoint = whole.save()
        resumed = stand_in.Trial(main)
        resumed.load(10, checkpoint)
        assert_equal(resumed.train(12).save(), whole.train(12).save())

    @pytest.mark.slow
    def test_shards_are_ranks_with_their_own_epochs(self):
        def train(seat):
            shard = Shard(seat, main).train(5)
            names = shard.worker.dataset.read(shard.find_batch(1))["name"]
            return [record["curves"]["at"] for record in shard.records], names

        numbers = random.Random(1).sample(range(16), 16)[1::2][2:4]
        assert run_shards(2, train) == [([0, 0, 0, 1, 10], [f"point {number}" for number in numbers])] * 2


def write_tars(files, rows):
    for file in range(files):
        with tarfile.open(f"{file}.tar", "w") as archive:
            for row in range(file * rows, (file + 1) * rows):
                member = tarfile.TarInfo(f"{row}.cls")
                member.size = len(str(row))
                archive.addfile(member, io.BytesIO(str(row).encode()))
    return [os.path.abspath(f"{file}.tar") for file in range(files)]


def decode(sample):
    return int(sample["cls"])


@pytest.mark.long
class TestLibraries:
    @pytest.mark.needs("webdataset")
    @pytest.mark.parametrize(("batches", "restart"), [(None, 2 * 25_000), (3, 6)])
    def test_resampled_tar_files_restart_by_themselves(self, batches, restart):
        import webdataset as wds

        stages = [wds.tarfile_to_samples(), wds.shuffle(30), wds.map(decode), wds.batched(4, default_collate)]
        pipeline = wds.DataPipeline(wds.ResampledShards(write_tars(8, 40)), *stages)
        loader = wds.WebLoader(pipeline.with_epoch(batches) if batches else pipeline, batch_size=None, num_workers=2)
        numbers = [0, 1, 2, 3, 2 * restart, 2 * restart + 1]
        with open_stream(loader, shards=2, may_fork=True) as dataset:
            layout = dataset.batches.layout
            found = [batch.tolist() for batch in read(dataset, numbers)]
        assert (layout.batch_rows, layout.ranks, layout.restart) == (4, 2, restart)
        assert layout.epoch_batches == (restart if batches else None)
        assert len(set(map(tuple, found))) == len(numbers)
        assert read_lists(loader, numbers[::-1], shards=2) == found[::-1]

    @pytest.mark.needs("webdataset")
    @pytest.mark.parametrize("splits", [False, True])
    def test_listed_tar_files_give_each_example_once(self, splits):
        import webdataset as wds

        options = {"nodesplitter": wds.split_by_node} if splits else {}
        stream = wds.WebDataset(write_tars(4, 6), shardshuffle=4, **options).shuffle(5).map(decode)
        found = read_lists(DataLoader(stream, 3, num_workers=2), range(8), shards=2, may_fork=True)
        assert sorted(itertools.chain(*found)) == list(range(24))

    @pytest.mark.needs("datasets")
    def test_the_ranks_share_each_epoch_of_a_shuffled_stream_of_hugging_face(self):
        import datasets
        from datasets.distributed import split_dataset_by_node

        stream = datasets.Dataset.from_dict({"x": range(24)}).to_iterable_dataset(4).shuffle(seed=0, buffer_size=5)
        loader = DataLoader(split_dataset_by_node(stream, rank=1, world_size=2), 3)
        with open_stream(loader, shards=2, may_fork=True) as dataset:
            assert dataset.batches.layout.ranks == 2
            found = torch.cat([batch["x"] for batch in read(dataset, range(16))]).tolist()
        assert sorted(found[:24]) == sorted(found[24:]) == list(range(24))
        assert found[:24] != found[24:]
        with open_stream(loader, shards=2) as resumed:
            assert read(resumed, [13])[0]["x"].tolist() == found[39:42]

    @pytest.mark.needs("datasets")
    def test_take_and_skip_keep_their_examples_in_each_epoch(self):
        import datasets

        shuffled = datasets.Dataset.from_dict({"x": range(24)}).to_iterable_dataset(4).shuffle(seed=0, buffer_size=9)
        order = [example["x"] for example in shuffled]
        data = shuffled.skip(6).shuffle(seed=0, buffer_size=9)
        with open_stream(data, seed=1, batch_rows=18) as dataset:
            first, second = (batch["x"].tolist() for batch in read(dataset, range(2)))
        assert sorted(first) == sorted(order[6:])
        assert first == second == [example["x"] for example in data]


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestRuns:
    def test_a_stream_survives_a_kill_and_its_bad_example_is_found(self):
        os.mkdir("marker")
        bad = f"point {random.Random(1).sample(range(16), 16)[1::2][6]}"
        arguments = {"workers": 2, "marker": os.path.abspath("marker")}
        settings = {"module": main, "arguments": arguments, "epochs": 2, "seed": 0, "shards": {"data": 2}}
        settings |= {"checkpoint": {"every": 3}, "goal": {"error": "minimize"}, "progress": False}
        killed = divco.run(devices="cpu:2", resources={"workers": 2}, **settings)[0]
        assert not os.path.exists("marker")
        assert killed.step == 8
        assert killed.batch(7).names[3] == f"example 1 of batch 13 ({bad})"

        replay = killed.replay(7, shard=1)
        assert list(replay.losses) == ["loss", "at"]
        error = compute_error(killed.load(at_step=8).model, torch.eye(4))
        assert killed.history()["error"].dropna().iloc[-1] == pytest.approx(error.item())
        calm = divco.run(devices="cpu:1", results="calm", resources={"dataloader_workers": 0}, **settings)[0]
        assert calm.weights_sha256 == killed.weights_sha256
        with pytest.raises(RuntimeError) as raised:
            divco.run(devices="cpu:1", results="spoiled", **(settings | {"arguments": {"workers": 2, "bad": bad}}))
        assert f"The cause is example 1 of batch 13 ({bad})" in str(raised.value)


@pytest.mark.slow
@pytest.mark.needs("lightning", "torchmetrics")
@pytest.mark.filterwarnings("ignore")
class TestLightning:
    @pytest.mark.parametrize("is_whole", [False, True])
    def test_a_stream_trains_as_in_fit(self, is_whole):
        import lightning

        class Fitted(lightning.LightningModule):
            def __init__(self):
                super().__init__()
                self.model = nn.Linear(4, 1)
                self.register_buffer("validations", torch.zeros(()))

            def train_dataloader(self):
                points = torch.linspace(-1, 1, 40).view(10, 4)
                return Generated(lambda _: points.split(4)) if is_whole else DataLoader(Generated(lambda _: points), 4)

            def val_dataloader(self):
                return DataLoader(Generated(lambda _: torch.eye(4)), 3)

            def training_step(self, batch):
                return self.model(batch).square().mean()

            def validation_step(self, batch):
                self.validations += 1
                self.log("error", self.model(batch).square().mean())

            def configure_optimizers(self):
                optimizer = torch.optim.SGD(self.parameters(), 0.1)
                return [optimizer], [torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)]

        trial = stand_in.Trial(Fitted, epochs=3).train(9)
        divco.manual_seed(0)
        expected = Fitted()
        quiet = {"logger": False, "enable_checkpointing": False, "enable_progress_bar": False}
        lightning.Trainer(max_epochs=3, accelerator="cpu", **quiet).fit(expected)
        assert_equal(trial.worker.step.module.module.state_dict(), expected.state_dict())
        assert trial.opened["rows"]["loader"]["epoch_rows"] == 12
