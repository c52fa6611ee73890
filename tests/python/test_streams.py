"""A loop gets the batches of an IterableDataset, wherever it starts. PyTorch's DataLoader is the reference."""

import gc
import io
import itertools
import os
import random
import signal
import tarfile
import threading

import divco
import markers
import numpy as np
import pytest
import stand_in
import torch
from assertions import assert_equal, assert_mentions
from divco._child.process import user_warnings
from divco._core import progress
from divco._core.errors import RowError, StepError
from fed_steps import create_main, open_trial, run_script, run_sharded, run_trial, select, split_by_worker
from forked_shards import Shard, run_shards
from torch import distributed, nn
from torch.utils.data import ChainDataset, DataLoader, IterableDataset, default_collate

pytestmark = pytest.mark.filterwarnings("ignore:This DataLoader will create", "ignore:.*multi-threaded.*fork")


@pytest.fixture(scope="module", autouse=True)
def frozen_imports():
    """As in a child. Otherwise, each loader would search all of PyTorch's objects for pools."""
    gc.freeze()
    yield
    gc.unfreeze()


@pytest.fixture(autouse=True)
def no_earlier_warnings():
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


def read_files(stream):
    """The files differ in their lengths, so one worker ends before the other."""
    files = random.Random(stream.epoch).sample(range(1, 6), 5)
    return (100 * file + row for file in split_by_worker(files) for row in range(file))


def draw(_):
    return (random.getrandbits(30) + torch.randint(9, ()).item() for _ in itertools.count())


def shuffle_in_buffer(_):
    """Its buffer depends on all that the steps have drawn from the same generator."""
    buffer = list(range(4))
    for number in range(4, 30):
        place = random.randrange(len(buffer))
        yield buffer[place]
        buffer[place] = number


def count_passes(stream):
    stream.passes += 1
    return [stream.passes] * 5


def toss(stream):
    return [row for row in range(9) if stream.generator.random() < 0.7]


def show_first(batch):
    return (batch["x"] if isinstance(batch, dict) else batch).flatten()[0]


def read_firsts(data, steps, kills=(), **settings):
    """Returns the first example of each batch."""
    return select(run_trial(create_main(lambda: data, show_first), steps, kills, **settings)[0], "batch")


def read_in_shards(create_data, steps, kills=(), **settings):
    """Returns the first example of each batch, step by step, and shard by shard."""
    shards = run_sharded(create_main(create_data, show_first), 2, steps, kills, **settings)
    return [step["batch"] for steps in zip(*shards) for step in steps]


def refuse(data, **settings):
    with pytest.raises(StepError) as refusal:
        read_firsts(data, 3, **settings)
    return str(refusal.value)


STREAMS = {
    "files": lambda: DataLoader(Generated(read_files), 2),
    "files with workers": lambda: DataLoader(Generated(read_files), 2, num_workers=2),
    "endless": lambda: DataLoader(Generated(draw), 2),
    "buffer": lambda: DataLoader(Generated(shuffle_in_buffer), 2),
    "memory": lambda: DataLoader(Generated(count_passes, passes=0, lock=threading.Lock()), 2),
    "own generator": lambda: DataLoader(Generated(toss, generator=np.random.default_rng(42)), 2),
    "persistent": lambda: DataLoader(Generated(lambda _: range(5)), 2, num_workers=1, persistent_workers=True),
}


class TestOrder:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("name", STREAMS)
    def test_a_trial_equals_its_script_after_kills(self, name):
        main = create_main(STREAMS[name])
        assert run_trial(main, 18, kills=[5, 11])[0] == run_script(main, 18, lambda loader: [loader.dataset])

    def test_a_stream_that_fills_the_same_tensor_again_can_be_read_ahead(self):
        def refill(_):
            buffer = torch.zeros(1, 4)
            for number in range(3):
                yield buffer.fill_(number)

        def main():
            model = nn.Linear(4, 1)

            def train_step(batch, is_last_batch):
                model(batch).sum().backward()
                return {"at": 10 * batch[0, 0] + is_last_batch}

            return divco.Loop(train_step, DataLoader(Generated(refill), batch_size=None))

        assert [record["curves"]["at"] for record in stand_in.Trial(main).train(4).records] == [0, 10, 21, 0]

    def test_a_long_way_to_a_batch_counts_as_progress(self, monkeypatch):
        main = create_main(lambda: DataLoader(Generated(lambda _: itertools.count())))
        checkpoint = stand_in.Trial(main, is_exact=False).train(70).save()
        signs = []
        monkeypatch.setattr(progress, "_listeners", {})
        progress.listen(lambda: signs.append(None))
        stand_in.Trial(main, is_exact=False).load(70, checkpoint).train(71)
        assert len(signs) == 70 // 32

    def test_the_length_of_an_epoch_is_counted_if_the_trial_needs_it(self):
        def find_length(generate):
            return stand_in.Trial(create_main(lambda: DataLoader(Generated(generate), 1000)), epochs=1).steps_per_epoch

        assert find_length(lambda _: range(2500)) == 3
        assert find_length(lambda _: itertools.count()) is None

    @pytest.mark.parametrize(("counts", "words"), [((9,), ["more", "epoch 0"]), ((3, 2, 3), ["2", "epoch 1"])])
    def test_each_pass_must_have_that_length(self, counts, words):
        sized = type("Sized", (Generated,), {"__len__": lambda _: 3})
        loader = DataLoader(sized(lambda stream: range(counts[stream.epoch % len(counts)])), 1)
        assert len(read_firsts(loader, 6)) == 6
        with pytest.raises(StepError) as error:
            read_firsts(loader, 6, epochs=3)
        assert_mentions(str(error.value), "len(loader) = 3", *words)

    def test_a_stream_without_a_loader_runs_in_one_worker(self):
        stream = Generated(lambda _: range(torch.utils.data.get_worker_info().num_workers, 10))
        assert read_firsts(stream, 4, kills=[1]) == [1, 5, 1, 5]


class TestRestarts:
    def test_a_restart_begins_an_epoch(self):
        data = divco.Data(DataLoader(Generated(lambda own: itertools.count(1000 * own.epoch))), restart=2)
        assert read_firsts(data, 5, kills=[3]) == [0, 1, 1000, 1001, 2000]

    def test_a_short_stream_starts_again_until_then(self):
        data = divco.Data(DataLoader(Generated(lambda own: [own.epoch, 7])), restart=3)
        assert read_firsts(data, 5) == [0, 7, 0, 1, 7]

    @pytest.mark.parametrize(
        "generate",
        [
            lambda _: ({"x": number} for number in itertools.count()),
            lambda _: ({"x": number, "noise": random.random(), "id": f"{number}"} for number in itertools.count()),
        ],
    )
    def test_a_stream_that_would_repeat_its_beginning_reads_on(self, generate):
        assert read_firsts(divco.Data(DataLoader(Generated(generate)), restart=2), 5) == list(range(5))
        assert_mentions(user_warnings.take()[-1], "2 steps", "same examples", "restart")


class TestRanks:
    @pytest.mark.parametrize(
        "generate",
        [
            lambda own: range(own.rank, 99, own.world_size),
            lambda _: range(int(os.environ["RANK"]), 99, int(os.environ["WORLD_SIZE"])),
        ],
    )
    def test_each_shard_gets_the_batches_of_its_rank(self, generate):
        def create():
            return DataLoader(Generated(generate, rank=distributed.get_rank(), world_size=2), 2)

        assert read_in_shards(create, 4, kills=[3]) == [0, 1, 4, 5, 8, 9, 12, 13]

    def test_a_stream_for_another_number_of_ranks_is_refused(self):
        loader = DataLoader(Generated(lambda own: range(own.rank, 12, own.world_size), rank=0, world_size=4))
        with pytest.raises(StepError, match="4 ranks.*shards.data is 1"):
            read_firsts(loader, 1)

    def test_a_stream_that_ignores_the_rank_is_dealt_out_in_one_order(self):
        found = read_in_shards(lambda: DataLoader(Generated(lambda _: random.sample(range(5), 5))), 5, kills=[3])
        assert sorted(found[:5]) == sorted(found[5:]) == list(range(5))


def batch_pairs(_):
    for first, count in [(0, 3), (3, 3), (6, 1)]:
        values = torch.arange(first, first + count)
        yield {"x": values, "__key__": [f"cat/{value}" for value in values.tolist()], "size": 5}


class TestRows:
    def test_rows_of_a_whole_batch_can_be_named_and_chosen(self):
        trial = stand_in.Trial(create_main(lambda: DataLoader(Generated(batch_pairs), batch_size=None))).train(1)
        assert trial.name_rows()[2] == "example 2 of batch 1 (cat/5)"
        training = trial.worker.training.training
        mixed = training.recent.create_batch(training.peek(1), places=[2, 0, 2], is_redrawn=False)
        assert (mixed["x"].tolist(), mixed["__key__"], mixed["size"]) == ([5, 3, 5], ["cat/5", "cat/3", "cat/5"], 5)


def drift(_):
    """Only its later examples come from a generator without a seed."""
    yield from range(40)
    yield from (random.Random().getrandbits(30) for _ in itertools.count())


class TestRefusals:
    @pytest.mark.parametrize(
        ("source", "words"),
        [
            (DataLoader(Generated(lambda _: [random.Random().random()])), ["Generated", "seed", "exact: false"]),
            (DataLoader(Generated(lambda _: range(9)), num_workers=2), ["2 workers", "get_worker_info"]),
            (Generated(lambda _: []), ["Generated", "no batch"]),
            (DataLoader(Generated(lambda own: own.rest, rest=iter([1, 2]))), ["second start", "iterator"]),
            (divco.Data(Generated(draw), restart=0), ["restart", "0"]),
            (divco.Data(range(4), restart=5), ["restart", "5", "IterableDataset"]),
            (divco.Data(Generated(draw), batch_sampler=[[0]]), ["batch_sampler"]),
        ],
    )
    def test_what_would_train_wrongly_is_refused(self, source, words):
        assert_mentions(refuse(source), *words)

    def test_an_audit_finds_later_examples_without_a_seed(self):
        with pytest.raises(StepError, match="batch 64"):
            read_firsts(DataLoader(Generated(drift)), 65)

    def test_an_error_waits_for_its_batch(self):
        with open_trial(
            create_main(lambda: DataLoader(Generated(lambda _: (1 // (30 - at) for at in range(99)))))
        ) as trial:
            trial.train(30)
            with pytest.raises(RowError) as failure:
                trial.train(31)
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

    def count(self, batch):
        """Stands for the step."""
        self.steps += 1
        LEVELS["steps"] += 1
        return batch.flatten()[0]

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
    def test_a_stream_that_reads_what_the_training_changes_is_refused_before_a_checkpoint(self, name):
        create, change = FOLLOWERS[name]
        trainer = Curriculum()
        with open_trial(create_main(lambda: to_loader(create(trainer)), trainer.count), is_exact=False) as trial:
            trial.train(3).save()
            change(trainer)
            with pytest.raises(StepError) as refusal:
                trial.train(4).save()
        assert_mentions(refusal.value, name, "changes", "set_epoch")

    def test_a_global_may_change_that_has_the_name_of_its_attribute(self):
        loader = DataLoader(Generated(lambda own: own.LEVELS, LEVELS=range(5)))
        curves, _ = run_trial(create_main(lambda: loader, Curriculum().count), 9)
        assert select(curves, "batch") == [number % 5 for number in range(9)]

    def test_its_own_cache_may_change(self):
        trainer = Curriculum()
        curves, _ = run_trial(create_main(lambda: DataLoader(Generated(trainer.read_cached)), trainer.count), 9)
        assert select(curves, "batch") == [number % 5 for number in range(9)]


def to_loader(stream):
    return stream if isinstance(stream, DataLoader) else DataLoader(stream)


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
        if step == 5 and marker and markers.take(marker):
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
            return [record["curves"]["at"] for record in shard.records], shard.peek()["name"]

        numbers = random.Random(1).sample(range(16), 16)[1::2][2:4]
        assert run_shards(2, train)[1] == ([0, 0, 0, 1, 10], [f"point {number}" for number in numbers])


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
    @pytest.mark.parametrize(("batches", "epochs"), [(None, [0] * 8), (3, [0] * 6 + [1] * 2)])
    def test_resampled_tar_files_differ_in_each_shard_and_survive_a_kill(self, batches, epochs):
        import webdataset as wds

        def create():
            stages = [wds.tarfile_to_samples(), wds.shuffle(30), wds.map(decode), wds.batched(4, default_collate)]
            pipeline = wds.DataPipeline(wds.ResampledShards(files), *stages)
            return wds.WebLoader(pipeline.with_epoch(batches) if batches else pipeline, batch_size=None, num_workers=2)

        files = write_tars(8, 40)
        first, second = run_sharded(create_main(create), 2, 8, kills=[5])
        assert select(first, "epoch") == epochs
        assert len(set(select(first + second, "batch"))) == 16
        assert [first, second] == run_sharded(create_main(create), 2, 8)

    @pytest.mark.needs("webdataset")
    @pytest.mark.parametrize("splits", [False, True])
    def test_listed_tar_files_give_each_example_once(self, splits):
        import webdataset as wds

        def create():
            options = {"nodesplitter": wds.split_by_node} if splits else {}
            return DataLoader(wds.WebDataset(files, shardshuffle=4, **options).shuffle(5).map(decode), num_workers=2)

        files = write_tars(4, 6)
        assert sorted(read_in_shards(create, 12, kills=[5])) == list(range(24))

    @pytest.mark.needs("datasets")
    def test_the_ranks_share_each_epoch_of_a_shuffled_stream_of_hugging_face(self):
        import datasets
        from datasets.distributed import split_dataset_by_node

        def create():
            stream = datasets.Dataset.from_dict({"x": range(24)}).to_iterable_dataset(4).shuffle(seed=0, buffer_size=5)
            return DataLoader(split_dataset_by_node(stream, rank=distributed.get_rank(), world_size=2))

        found = read_in_shards(create, 24, kills=[17])
        assert sorted(found[:24]) == sorted(found[24:]) == list(range(24))
        assert found[:24] != found[24:]

    @pytest.mark.needs("datasets")
    def test_take_and_skip_keep_their_examples_in_each_epoch(self):
        import datasets

        shuffled = datasets.Dataset.from_dict({"x": range(24)}).to_iterable_dataset(4).shuffle(seed=0, buffer_size=9)
        order = [example["x"] for example in shuffled]
        data = shuffled.skip(6).shuffle(seed=0, buffer_size=9)
        found = read_firsts(DataLoader(data), 36, kills=[20], seed=1)
        assert sorted(found[:18]) == sorted(order[6:])
        assert found[:18] == found[18:] == [example["x"] for example in data]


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
        calm = divco.run(devices="cpu:1", results="calm", **settings)[0]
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
