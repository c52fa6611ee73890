"""A trial gets the batches and the random numbers of its script's own `for`, wherever a new worker takes over."""

import copy
import gc
import itertools
import os
import random

import divco
import numpy as np
import pytest
import stand_in
import torch
from assertions import assert_mentions
from divco._child.process import user_warnings
from divco._core.errors import AloneError, StepError
from fed_steps import (
    Noisy,
    create_main,
    open_trial,
    run_script,
    run_sharded,
    run_trial,
    select,
    shorten,
    split_by_worker,
)
from torch import distributed
from torch.utils.data import (
    BatchSampler,
    ConcatDataset,
    DataLoader,
    Dataset,
    DistributedSampler,
    IterableDataset,
    Subset,
    WeightedRandomSampler,
    get_worker_info,
)

pytestmark = [
    pytest.mark.usefixtures("no_generators_of_libraries"),
    pytest.mark.filterwarnings("ignore:This DataLoader will create", "ignore:.*multi-threaded.*fork"),
]


@pytest.fixture(scope="module", autouse=True)
def frozen_imports():
    """As in a child. Otherwise, each DataLoader worker would search all of PyTorch's objects for pools."""
    gc.freeze()
    yield
    gc.unfreeze()


@pytest.fixture(autouse=True)
def no_earlier_warnings():
    user_warnings.take()


class Lazy:
    """Draws each batch when it's asked for it, from generators that the step uses too. It has no length."""

    def __init__(self):
        self.given = 0

    def __iter__(self):
        for _ in range(7):
            self.given += 1
            yield [random.randrange(11), int(torch.randint(11, ())), self.given % 11]


class Buckets:
    """Each order builds on the one before, and `__iter__` itself draws it."""

    def __init__(self):
        self.order = np.arange(10)

    def __len__(self):
        return 5

    def __iter__(self):
        np.random.shuffle(self.order)
        return iter(self.order.reshape(5, 2).tolist())


class Curriculum(Noisy):
    """Its examples show every call of `set_epoch` so far, and it grows."""

    def __init__(self):
        super().__init__(count=4)
        self.calls = []

    def set_epoch(self, epoch):
        self.calls.append(epoch + random.random())
        self.count += 1

    def __getitem__(self, index):
        return super().__getitem__(index) + sum(self.calls)


class Opened(Noisy):
    def __getitem__(self, index):
        return super().__getitem__(index) + torch.rand((), generator=self.own) + self.offset


def open_in_worker(worker_id):
    info = get_worker_info()
    info.dataset.own = torch.Generator().manual_seed(info.seed)
    info.dataset.offset = worker_id + info.seed % 100


class SeedsItself(Noisy):
    """Seeds a generator at its first example in each DataLoader worker, as Albumentations does."""

    def __init__(self, seed):
        super().__init__()
        self.seed = seed
        self.later = None
        self.is_seeded = False

    def __getitem__(self, index):
        if not self.is_seeded:
            self.is_seeded = True
            self.seed(self, torch.initial_seed())
        return super().__getitem__(index) + (self.later.random() if self.later else 0)


SEEDINGS = {
    "replaces its generator": lambda dataset, seed: setattr(dataset, "chance", np.random.default_rng(seed)),
    "creates one": lambda dataset, seed: setattr(dataset, "later", random.Random(seed)),
    "seeds a global one": lambda dataset, seed: np.random.seed(seed % 2**32),
}


class Wrapper:
    """Counts its epochs itself, and draws after its last batch."""

    def __init__(self, loader):
        self.loader = loader
        self.passes = 0

    def __len__(self):
        return len(self.loader)

    def __iter__(self):
        for batch in self.loader:
            yield batch + self.passes
        self.passes += 1 + random.random()


class Doubling(DataLoader):
    def __iter__(self):
        return (2 * batch for batch in super().__iter__())


class Rotating(IterableDataset):
    """Counts its passes and shuffles its values in place, which only lasts in persistent workers."""

    def __init__(self):
        self.values = list(range(8))
        self.passes = 0

    def __iter__(self):
        self.passes += 1
        random.shuffle(self.values)
        return (value + self.passes * get_worker_info().seed % 97 for value in split_by_worker(self.values))


def shuffled(**options):
    return DataLoader(Noisy(), 2, shuffle=True, **options)


def look_into(loader):
    next(iter(loader))
    return loader


LOADERS = {
    "lazy with workers": lambda: DataLoader(Noisy(), batch_sampler=Lazy(), num_workers=2, prefetch_factor=1),
    "plain": shuffled,
    "own generator": lambda: shuffled(generator=torch.Generator().manual_seed(1), drop_last=True),
    "workers": lambda: shuffled(num_workers=3),
    "persistent": lambda: shuffled(num_workers=2, persistent_workers=True),
    "weighted": lambda: DataLoader(Noisy(), 2, sampler=WeightedRandomSampler(torch.arange(11.0), 9)),
    "lazy": lambda: DataLoader(Noisy(), batch_sampler=Lazy()),
    "buckets": lambda: DataLoader(Noisy(), batch_sampler=Buckets()),
    "buckets with workers": lambda: DataLoader(Noisy(), batch_sampler=Buckets(), num_workers=1),
    "whole batches": lambda: DataLoader(Noisy(5), batch_size=None, shuffle=True),
    "worker_init_fn": lambda: DataLoader(Opened(), 2, num_workers=2, worker_init_fn=open_in_worker),
    "wrapper": lambda: Wrapper(shuffled()),
    "wrapper with workers": lambda: Wrapper(shuffled(num_workers=2)),
    "wrapper with persistent workers": lambda: Wrapper(shuffled(num_workers=2, persistent_workers=True)),
    "persistent stream": lambda: DataLoader(Rotating(), 2, num_workers=2, persistent_workers=True),
    "started in the setup": lambda: look_into(shuffled(num_workers=2, persistent_workers=True)),
    "wrapper started in the setup": lambda: look_into(
        Wrapper(DataLoader(Noisy(), batch_sampler=Buckets(), num_workers=1, persistent_workers=True))
    ),
    "subclass": lambda: Doubling(Noisy(), 2, shuffle=True),
}


class TestOneShard:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("name", LOADERS)
    def test_a_trial_equals_its_script_after_kills_inside_and_between_epochs(self, name):
        main = create_main(LOADERS[name])
        assert run_trial(main, 16, kills=[3, 6, 11])[0] == run_script(main, 16)

    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("name", ["plain", "persistent", "lazy with workers", "wrapper"])
    def test_kills_leave_the_same_state(self, name):
        main = create_main(LOADERS[name])
        assert run_trial(main, 9, kills=[7])[1] == run_trial(main, 9)[1]

    @pytest.mark.parametrize("name", ["own generator", "wrapper"])
    def test_a_validation_draws_after_the_end_of_its_epoch(self, name):
        main = create_main(LOADERS[name], create_validation=lambda: DataLoader(Noisy(3), shuffle=True))
        assert run_trial(main, 14, kills=[5, 6])[0] == run_script(main, 14)

    def test_the_persistent_workers_of_a_validation_draw_on(self):
        def main():
            held_out = DataLoader(Noisy(9), num_workers=2, persistent_workers=True)

            def validate():
                torch.manual_seed(torch.randint(99, ()) + shorten(next(iter(held_out))))
                return {"error": 0}

            loop = create_main(shuffled)()
            return divco.Loop(loop.train_step, loop.load_data(), validate=validate)

        assert run_trial(main, 19, kills=[7])[0] == run_script(main, 19)

    @pytest.mark.parametrize("wrap", [lambda loader: loader, Wrapper])
    def test_a_validation_may_read_the_training_loader_with_persistent_workers(self, wrap):
        def main():
            loader = DataLoader(range(4), 2, shuffle=True, num_workers=1, persistent_workers=True)
            return create_main(lambda: wrap(loader), create_validation=lambda: loader)()

        assert run_trial(main, 7, kills=[3])[0] == run_script(main, 7)

    @pytest.mark.parametrize("workers", [{}, {"num_workers": 2}])
    def test_a_dataset_gets_each_epoch_once_also_inside_wrappers(self, workers):
        main = create_main(lambda: DataLoader(Subset(ConcatDataset([Curriculum()]), range(4)), 2, **workers))
        expected = run_script(main, 9, lambda loader: loader.dataset.dataset.datasets)
        assert run_trial(main, 9, kills=[3, 4])[0] == expected

    def test_persistent_workers_keep_the_dataset_of_the_first_epoch(self):
        main = create_main(
            lambda: DataLoader(Subset(Curriculum(), range(4)), 2, num_workers=1, persistent_workers=True)
        )
        assert run_trial(main, 7, kills=[5])[0] == run_script(main, 7, lambda loader: [loader.dataset.dataset])

    def test_epochs_may_grow(self):
        main = create_main(lambda: DataLoader(Curriculum(), 2, shuffle=True))
        assert run_trial(main, 12, kills=[5])[0] == run_script(main, 12, lambda loader: [loader.dataset])

    def test_a_range_counts_as_in_a_for_but_stays_a_dataset_in_a_stored_sweep(self):
        main = create_main(lambda: range(5), show=lambda numbers: torch.as_tensor(numbers).sum())
        assert run_trial(main, 8, kills=[3])[0] == run_script(main, 8)
        assert select(run_trial(main, 1, rules=1)[0], "batch") == [sum(range(stand_in.ROWS))]

    @pytest.mark.parametrize("workers", [None, 2])
    def test_a_dataset_gets_an_ordinary_loader_and_keeps_its_workers(self, workers):
        options = {"shuffle": True, "drop_last": True, "num_workers": workers or 0}
        expected = run_script(create_main(lambda: DataLoader(Noisy(), stand_in.ROWS, **options)), 5)
        with open_trial(create_main(Noisy), shuffles=True, dataloader_workers=workers) as first:
            checkpoint = first.train(1).save()
        with open_trial(create_main(Noisy), shuffles=True, dataloader_workers=1) as second:
            records = first.records + second.load(1, checkpoint).train(5).records
        assert [record["curves"] for record in records] == expected

    def test_a_dataset_without_workers_may_follow_the_training(self):
        class Scaled(Noisy):
            def __getitem__(self, index):
                return super().__getitem__(index) * self.options["strength"]

        def main():
            dataset = Scaled()
            dataset.options = options = {"strength": 1.0}

            def show(batch):
                options["strength"] /= 2
                return shorten(batch)

            return create_main(lambda: DataLoader(dataset, 2), show)()

        assert run_trial(main, 8, kills=[3])[0] == run_script(main, 8)

    @pytest.mark.parametrize("create", [random.Random, np.random.default_rng, np.random.RandomState])
    def test_a_generator_without_a_seed_follows_that_of_the_trial(self, create):
        def train(seed):
            def main():
                own = create()
                return create_main(shuffled, lambda _: own.random())()

            return select(run_trial(main, 3, kills=[1], seed=seed)[0], "batch")

        assert train(1) == train(1) != train(2)

    @pytest.mark.parametrize("create", [random.Random, np.random.default_rng, np.random.RandomState])
    def test_twin_generators_keep_their_seed(self, create):
        def main():
            first = create(7)
            second = copy.deepcopy(first)
            return create_main(shuffled, lambda _: int(1000 * first.random() + 10**6 * second.random()))()

        assert run_trial(main, 4, kills=[2])[0] == run_script(main, 4)


class TestSeedsInWorkers:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("seeding", SEEDINGS)
    def test_a_dataset_may_seed_itself_at_its_first_example(self, seeding):
        main = create_main(lambda: DataLoader(SeedsItself(SEEDINGS[seeding]), 2, shuffle=True, num_workers=2))
        assert run_trial(main, 10, kills=[1, 3, 6, 9])[0] == run_script(main, 10)

    @pytest.mark.variants("slow")
    @pytest.mark.parametrize(
        ("seeding", "wrap"),
        [
            ("creates one", Wrapper),
            ("creates one", look_into),
            ("seeds a global one", Wrapper),
            ("seeds a global one", lambda loader: loader),
        ],
    )
    def test_persistent_workers_only_do_so_in_their_first_epoch(self, seeding, wrap):
        options = {"shuffle": True, "num_workers": 2, "persistent_workers": True}
        main = create_main(lambda: wrap(DataLoader(SeedsItself(SEEDINGS[seeding]), 2, **options)))
        assert run_trial(main, 14, kills=[3, 6, 9])[0] == run_script(main, 14)

    @pytest.mark.slow
    def test_shards_that_take_turns_resume_them_too(self):
        main = create_main(lambda: DataLoader(SeedsItself(SEEDINGS["creates one"]), 1, shuffle=True, num_workers=2))
        assert run_sharded(main, 2, 10, kills=[3, 9]) == run_sharded(main, 2, 10)

    @pytest.mark.slow
    def test_a_resumed_worker_only_repeats_examples_that_it_has_had(self):
        main = create_main(lambda: DataLoader(Cached(caches_noise=True), 1, num_workers=2))
        assert run_trial(main, 6, kills=[3])[0] == run_script(main, 6)

    def test_a_seed_from_the_operating_system_is_refused(self):
        def seed(dataset, _):
            dataset.later = random.Random(os.urandom(8))

        assert_mentions(refuse(lambda: DataLoader(SeedsItself(seed), 2, num_workers=1)), "exact: false")


class TestOwnSeed:
    def describe(self, own_seed, seed):
        def create_data():
            if own_seed is not None:
                torch.manual_seed(own_seed)
            return shuffled()

        with open_trial(create_main(create_data), seed=seed) as trial:
            return trial.opened["own_seed"]

    def test_the_server_learns_its_line_and_whether_new_seeds_reach_the_generator(self):
        first = self.describe(own_seed=42, seed=0)
        assert first["place"].startswith("test_feed.py:")
        assert first == self.describe(own_seed=42, seed=1) != self.describe(own_seed=43, seed=0)
        assert self.describe(own_seed=None, seed=0) is None


class Counted(Dataset):
    """Notes each read in a file, so that those of DataLoader workers count too."""

    def __len__(self):
        return 400

    def __getitem__(self, index):
        with open("reads", "ab") as file:
            file.write(b".")
        return torch.rand(())


class TestResuming:
    @pytest.mark.slow
    @pytest.mark.parametrize("options", [{}, {"num_workers": 2, "persistent_workers": True}])
    def test_late_in_an_epoch_it_reads_no_more_than_early(self, options):
        main = create_main(lambda: DataLoader(Counted(), 4, shuffle=True, **options))
        with open_trial(main, is_exact=False) as trial:
            checkpoints = {step: trial.train(step).save() for step in (105, 191)}

        for step, checkpoint in checkpoints.items():
            with open_trial(main, is_exact=False) as resumed:
                resumed.load(step, checkpoint)
                os.remove("reads")
                resumed.train(step + 1)
            assert 4 <= os.path.getsize("reads") <= 4 * (1 + 3 * options.get("num_workers", 0))

    @pytest.mark.slow
    @pytest.mark.parametrize("name", ["plain", "workers", "lazy"])
    def test_a_checkpoint_without_a_place_goes_on_at_its_step_and_epoch(self, name):
        main = create_main(LOADERS[name])
        with open_trial(main) as trial:
            weights, optimizer = trial.train(9).read_state()
            expected = [record["curves"]["epoch"] for record in trial.train(15).records[9:]]
        older = {name: tensor for name, tensor in optimizer.items() if not name.startswith("+feed")}
        with open_trial(main) as resumed:
            records = resumed.load(9, [weights, older]).train(15).records
        assert [record["curves"]["epoch"] for record in records] == expected

    def test_what_other_code_draws_between_steps_changes_nothing(self):
        main = create_main(shuffled)
        with open_trial(main) as trial:
            for step in range(1, 9):
                trial.train(step).prove()
                torch.rand(step)
        assert [record["curves"] for record in trial.records] == run_script(main, 8)


def show_first(batch):
    return batch[0, 0]


def as_rank(create_data, seed=None):
    def create():
        distributed.init_process_group("gloo")
        if seed is not None:
            torch.manual_seed(seed)
        return create_data()

    return create


def list_examples(shards):
    """Returns the first example of each batch, step by step, and shard by shard."""
    return [int(step["batch"]) for steps in zip(*shards) for step in steps]


def train_per_shard(create_data, steps, kills=(), **settings):
    def main():
        loop = create_main(create_data, show_first)()
        loop.per_shard = "model"
        return loop

    return run_sharded(main, 2, steps, kills, **settings)


class TestShards:
    @pytest.mark.parametrize("workers", [0, 2])
    def test_a_script_for_one_gpu_deals_its_batches_out_across_epochs(self, workers):
        main = create_main(lambda: DataLoader(Noisy(5), shuffle=True, num_workers=workers), show_first)
        shards = run_sharded(main, 2, 8, kills=[2, 5])
        examples = list_examples(shards)

        assert examples[:5] == select(run_script(main, 5), "batch")
        assert [sorted(examples[start : start + 5]) for start in (5, 10)] == [list(range(5))] * 2
        assert select(shards[1], "epoch") == [0, 0, 0, 1, 1, 2, 2, 2]
        assert set(select(shards[0], "noise")).isdisjoint(select(shards[1], "noise"))

    def test_a_step_is_the_last_of_an_epoch_whichever_shard_has_its_last_batch(self):
        def main():
            model = torch.nn.Linear(1, 1)
            optimizer = torch.optim.SGD(model.parameters(), 0.01)

            def train_step(batch, is_last_batch):
                model(batch).sum().backward()
                optimizer.step()
                optimizer.zero_grad()
                return {"is_last": float(is_last_batch)}

            return divco.Loop(train_step, DataLoader(torch.ones(5, 1)))

        assert [select(curves, "is_last") for curves in run_sharded(main, 2, 5)] == [[0, 0, 1, 0, 1]] * 2

    @pytest.mark.parametrize("workers", [0, 2])
    def test_its_shards_get_their_own_transforms_whatever_is_killed(self, workers):
        main = create_main(lambda: DataLoader(Subset(Noisy(), [0] * 7), num_workers=workers))
        shards = run_sharded(main, 2, 6, kills=[3])
        assert len(set(list_examples(shards))) == 12
        assert shards == run_sharded(main, 2, 6)

    def test_each_shard_reads_all_of_its_own_part(self):
        def create_part():
            return DataLoader(torch.arange(8.0)[int(os.environ["RANK"]) :: 2, None])

        assert list_examples(train_per_shard(create_part, 4, kills=[1], epochs=1)) == list(range(8))

    def test_one_shard_alone_leaves_the_steps_of_such_epochs_open(self):
        bundle = stand_in.imitate_bundle(create_main(shuffled))
        bundle.names_rank = lambda: True
        with pytest.raises(AloneError):
            stand_in.Trial(bundle, shards=2, epochs=1)

    def test_a_distributed_sampler_gives_each_shard_the_batches_of_its_rank(self):
        def create(rank):
            return DataLoader(Noisy(), 2, sampler=DistributedSampler(range(11), 2, rank, seed=5))

        shards = train_per_shard(lambda: create(distributed.get_rank()), 7, kills=[4])
        for rank, curves in enumerate(shards):
            expected = run_script(create_main(lambda: create(rank), show_first), 7, lambda one: [one.sampler])  # noqa: B023
            assert select(curves, "batch") == select(expected, "batch")

    @pytest.mark.parametrize(("seed", "has_one_order"), [(3, True), (None, False)])
    def test_a_script_for_torchrun_reads_its_whole_loader_and_keeps_its_own_seed(self, seed, has_one_order):
        shards = train_per_shard(as_rank(lambda: DataLoader(Noisy(), shuffle=True), seed), 11)
        first, second = (select(curves, "batch") for curves in shards)
        assert sorted(first) == sorted(second) == list(range(11))
        assert (first == second) == has_one_order

    def test_ranks_with_unequal_epochs_are_refused(self):
        with pytest.raises(AssertionError, match="2, 3 batches"):
            train_per_shard(lambda: DataLoader(torch.ones(2 + distributed.get_rank(), 1)), 1, epochs=1)

    def test_a_sampler_for_another_number_of_ranks_is_refused(self):
        with pytest.raises(StepError) as refusal:
            stand_in.Trial(create_main(lambda: DataLoader(Noisy(), 2, sampler=DistributedSampler(range(11), 4, 0))))
        assert_mentions(refusal.value, "DistributedSampler", "4", "shards.data", "1")


class Cached(Noisy):
    def __init__(self, caches_noise):
        super().__init__(count=6)
        self.caches_noise = caches_noise
        self.cache = {}

    def __getitem__(self, index):
        if index not in self.cache:
            self.cache[index] = torch.rand(()) if self.caches_noise else torch.ones(())
        return {"x": self.cache[index] * (1 if self.caches_noise else torch.rand(()))}


class CachedOnDisk(Noisy):
    """Its transform draws too, after the cache."""

    def __getitem__(self, index):
        if os.path.exists(f"{index}.pt"):
            return torch.load(f"{index}.pt") + torch.rand(())
        torch.save(noise := torch.rand(()), f"{index}.pt")
        return noise + torch.rand(())


class Generated:
    def __init__(self, generate):
        self.generate = generate

    def __iter__(self):
        return iter(self.generate())


def refuse(create_data, show=shorten, steps=9, **settings):
    with pytest.raises(StepError) as refusal, open_trial(create_main(create_data, show), **settings) as trial:
        trial.train(steps).save()
    return refusal.value


class TestRefusals:
    @pytest.mark.slow
    @pytest.mark.parametrize("workers", [{}, {"num_workers": 1, "persistent_workers": True}])
    def test_only_a_cache_of_random_examples_is_refused(self, workers):
        main = create_main(lambda: DataLoader(Cached(caches_noise=False), 2, **workers))
        assert run_trial(main, 9)[0] == run_script(main, 9)
        error = refuse(lambda: DataLoader(Cached(caches_noise=True), 2, **workers))
        assert_mentions(error, "a new process", "Cache", "exact: false")

    @pytest.mark.parametrize("workers", [0, 1])
    def test_random_examples_on_disk_are_refused_before_the_first_step(self, workers):
        main = create_main(lambda: DataLoader(CachedOnDisk(), 2, num_workers=workers))
        with pytest.raises(StepError, match="random numbers of an example in a cache"):
            stand_in.Trial(main)

    @pytest.mark.parametrize("workers", [{}, {"num_workers": 1, "persistent_workers": True}])
    def test_a_validation_that_keeps_random_examples_in_memory_is_refused(self, workers):
        main = create_main(shuffled, create_validation=lambda: DataLoader(Cached(caches_noise=True), **workers))
        with pytest.raises(StepError, match="validate: Cached keeps the random numbers of an example in a cache"):
            stand_in.Trial(main)
        stand_in.Trial(main, rules=1)

    @pytest.mark.parametrize("create", [CachedOnDisk, lambda: Cached(caches_noise=False)])
    def test_any_other_cache_of_a_validation_is_exact(self, create, tmp_path):
        main = create_main(lambda: DataLoader(Noisy(4), 2), create_validation=lambda: DataLoader(create(), 2))
        curves, _ = run_trial(main, 7)
        os.chdir(tmp_path)
        assert curves == run_script(main, 7)

    def test_a_stored_sweep_may_have_random_examples_on_disk(self):
        assert stand_in.Trial(create_main(lambda: DataLoader(CachedOnDisk(), 2)), rules=1).rows["count"] == 11

    def test_a_cache_stays_out_of_checkpoints(self):
        with open_trial(create_main(lambda: DataLoader(Cached(caches_noise=False), 2))) as trial:
            assert not [name for name in trial.train(7).read_state()[1] if "cache" in name]

    def test_an_example_from_the_operating_system_is_named(self):
        class Unsteady(Noisy):
            def __getitem__(self, index):
                return {"x": torch.tensor(random.SystemRandom().random() if index == 9 else 0.0)}

        assert_mentions(refuse(lambda: DataLoader(Unsteady(), 2)), "of x for example 9 of")

    def test_dataloader_workers_that_read_what_the_training_changes(self):
        options = {"strength": 1.0}

        class Scaled(Noisy):
            def __getitem__(self, index):
                return super().__getitem__(index) * options["strength"]

        error = refuse(lambda: DataLoader(Scaled(), 2, num_workers=1), lambda _: options.update(strength=0.5) or 0)
        assert_mentions(error, "Scaled", "options.strength", "set_epoch")

    def test_a_step_that_changes_its_wrapper(self):
        wrapper = Wrapper(shuffled())
        wrapper.seen = []
        assert_mentions(refuse(lambda: wrapper, lambda _: wrapper.seen.append(1) or 0), "changes data.seen")

    @pytest.mark.variants("slow")
    @pytest.mark.parametrize(
        ("data", "words"),
        [
            ({"images": Noisy(), "videos": Noisy()}, ["dict of 2", "ConcatDataset", "__iter__"]),
            ((Noisy(), Noisy()), ["tuple of 2", "validate"]),
            (Noisy(0), ["Noisy", "0 examples"]),
            (Noisy(3), ["batch_size: 4", "3 examples"]),
            (iter([[1]]), ["list_iterator", "start again", "__iter__"]),
            (object(), ["object", "DataLoader", "for"]),
            (divco.Data(DataLoader(Noisy()), collate_fn=list), ["DataLoader", "collate_fn"]),
            (divco.Data(DataLoader(Noisy()), batch_sampler=[[0]]), ["DataLoader", "batch_sampler"]),
            (divco.Data(Noisy(), batch_sampler=[]), ["no batch"]),
            (divco.Data(Noisy(), batch_sampler=Generated(lambda: 1 / 0)), ["batch_sampler", "ZeroDivisionError"]),
            (
                divco.Data(
                    Noisy(), batch_sampler=Generated(lambda: [np.random.default_rng().permutation(11).tolist()])
                ),
                ["second start of the sampler", "seed"],
            ),
            (Generated(itertools.repeat(iter([1])).__next__), ["Generated"]),
        ],
    )
    def test_data_that_cannot_give_their_epochs(self, data, words):
        assert_mentions(refuse(lambda: data), *words)

    def test_a_batch_sampler_of_pytorch_needs_no_loader(self):
        main = create_main(lambda: divco.Data(Noisy(), batch_sampler=BatchSampler(range(5), 2, drop_last=False)))
        assert select(run_trial(main, 4)[0], "epoch") == [0, 0, 0, 1]
