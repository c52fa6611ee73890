"""Tests loops with several shards in forks, without the program. test_shards.py has the program's paths."""

import copy
import io
import os
import pathlib
import random
import re
import sys

import markers
import numpy
import pytest
import shard_steps as steps
import torch
from assertions import assert_equal, assert_mentions
from divco._bundle import bundle, packing
from divco._child.process import user_warnings
from divco._child.training.exchange import collectives
from divco._core import torchrun
from divco._core.errors import StepError
from forked_shards import Shard, run_shards, run_with_gloo
from observed_project import read_bundle
from plain_training import find_trainer
from shard_steps import ROWS, STEPS
from torch import distributed, nn

AUDITS = [0, 1, 4]
VARIANTS = [
    steps.MeanTeacher,
    steps.Gan,
    steps.ForTorchrun,
    steps.Accumulates,
    steps.SyncsLater,
    steps.SumsByHand,
    steps.Scaled,
    steps.Branched,
    steps.Collects,
    steps.SharesBuckets,
    steps.Static,
    steps.Reseeded,
    steps.LocalRank,
    steps.GroupsOfOne,
    steps.OwnHead,
    steps.OwnScale,
    steps.LocalSgd,
    steps.WrapsAndAveragesInFirst,
    steps.TeacherInDictionary,
]
CODEBOOKS = [
    steps.Codebook,
    steps.CodebookTwice,
    steps.CodebookWithoutGradients,
    steps.CodebookAccumulates,
    steps.CodebookByMethod,
]


@pytest.fixture(autouse=True)
def late_import(monkeypatch):
    """A real child replaces this function before it imports the step's file."""
    monkeypatch.setattr(steps, "init_process_group", lambda backend: distributed.init_process_group(backend))


@pytest.fixture(autouse=True)
def no_generators_in_modules(monkeypatch):
    """The search for them reads every imported module, which takes a third of a fork's time."""
    monkeypatch.setattr("divco._child.process.generators._search_modules", list)


def train(kind, shards, audits=()):
    """Returns the weights and buffers of each shard."""

    def work(seat):
        trial = Shard(seat, kind.main).train(STEPS, audits).compare()
        assert trial.warning is None
        return find_trainer(trial).state_dict()

    return run_shards(shards, work)


def train_with_ddp(kind, ranks):
    return run_with_gloo(ranks, lambda: steps.train_with_ddp(kind))


def drop_statistics(state):
    return {name: tensor for name, tensor in state.items() if ".running_" not in name}


class TestTwoShards:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("kind", VARIANTS)
    def test_they_have_the_bits_of_ddp_through_audits(self, kind):
        first, second = train(kind, 2, AUDITS)
        expected_first, expected_second = train_with_ddp(kind, 2)
        assert_equal(first, expected_first)
        assert_equal(drop_statistics(second), drop_statistics(expected_second))  # DDP sends it those of rank 0


class TestThreeShards:
    @pytest.mark.parametrize("kind", [steps.Reseeded, steps.SyncsLater, steps.Branched])
    def test_they_only_add_in_another_order_than_ddp(self, kind):
        for found, expected in zip(train(kind, 3), train_with_ddp(kind, 3), strict=True):
            torch.testing.assert_close(drop_statistics(found), drop_statistics(expected))


class Remembers(steps.Single):
    """Only shard 1 has an object that no checkpoint can hold. Without it, a new process takes another way."""

    def prepare(self):
        self.memory = None

    def start_anew(self):
        raise NotImplementedError

    def backward(self, loss):
        if distributed.get_rank() == 1:
            if self.memory is None and self.optimizer.state:
                self.start_anew()
            self.memory = self.memory or (lambda: None)
        loss.backward()


class TestAudits:
    def test_they_record_no_collective_and_keep_one_rehearsal_as_the_step(self, monkeypatch):
        monkeypatch.setattr(collectives.Transcript, "add", lambda *_: pytest.fail("a collective was recorded"))

        class Counting(steps.Single):
            def backward(self, loss):
                markers.append(f"calls-{distributed.get_rank()}", ".")
                loss.backward()

        def count_calls(seat):
            trial = Shard(seat, Counting.main).train(1)
            trial.prove()
            os.remove(f"calls-{seat.shard}")
            trial.train(2, audits=[1])
            return os.path.getsize(f"calls-{seat.shard}")

        assert run_shards(2, count_calls) == [2, 2]

    @pytest.mark.parametrize("start_anew", [lambda _: 1 / 0, lambda _: distributed.all_reduce(torch.ones(1)) or 1 / 0])
    def test_a_shard_that_leaves_the_others_in_a_rehearsal_is_named_and_nothing_trains(self, start_anew):
        def work(seat):
            trial = Shard(seat, type("Leaves", (Remembers,), {"start_anew": start_anew}).main).train(1)
            before = copy.deepcopy(find_trainer(trial).state_dict())
            result = trial.request_audit(may_train=True)
            assert result["record"] is None
            assert_equal(find_trainer(trial).state_dict(), before)
            return result["failure"]

        first, second = run_shards(2, work)
        assert first is None
        assert_mentions(second, "self.memory")


def list_collectives(kind):
    """Returns the names of the collectives in the first real step, except for those of its backward passes."""

    def work(seat):
        names = []
        announce = seat.announce
        seat.announce = lambda call: names.append(call["name"]) or announce(call)
        trial = Shard(seat, kind.main)
        names.clear()
        trial.train(1, audits=())
        return [name for name in names if not name.startswith("backward")]

    return run_shards(2, work)[0]


class TestBuffers:
    @pytest.mark.parametrize("kind", CODEBOOKS)
    def test_each_forward_pass_sees_those_that_ddp_would_give_it(self, kind):
        assert_equal(train(kind, 2, AUDITS)[0], train_with_ddp(kind, 2)[0])

    def test_batch_norms_need_one_collective_and_a_step_without_buffers_none(self):
        class Twice(steps.CodebookTwice):
            def prepare(self):
                self.G = nn.Sequential(self.G, nn.BatchNorm1d(3))

        assert len(list_collectives(Twice)) == 1
        assert list_collectives(steps.Single) == []

    def test_a_network_can_be_saved_whole_and_compiled_as_one_graph(self):
        class Saving(steps.Single):
            def prepare(self):
                self.G = nn.Sequential(self.G, nn.BatchNorm1d(3))

            @torch.compile(backend="eager", fullgraph=True)
            def compute_loss(self, rows):
                return self.G(rows).sin().mean()

            def backward(self, loss):
                loss.backward()
                torch.save(self.G, file := io.BytesIO())
                assert b"divco" not in file.getvalue()

        assert_equal(*train(Saving, 2))


def find_drift(kind):
    """Returns the error that all shards get after their first step."""

    def work(seat):
        trial = Shard(seat, kind.main).train(1)
        with pytest.raises(StepError) as error:
            trial.compare()
        return str(error.value)

    [message] = set(run_shards(2, work))
    return message


def is_distributed():
    return distributed.is_available() and distributed.is_initialized()


def start_group():
    distributed.init_process_group("gloo")


def start_once():
    if not distributed.is_initialized():
        distributed.init_process_group("gloo")


def start_unless_distributed():
    if not is_distributed():
        distributed.init_process_group("gloo")


def start_through_function():
    if not distributed.is_initialized():
        start_group()


def start_as_pickled():
    """A pickle finds what its script has imported by name in the module that defines it."""
    if not distributed.distributed_c10d.is_initialized():
        distributed.init_process_group("gloo")


def start_with_mesh():
    distributed.device_mesh.init_device_mesh("cpu", (2,))


STARTS = [start_group, start_once, start_unless_distributed, start_through_function, start_as_pickled, start_with_mesh]


class TestDrift:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize(
        ("kind", "words"),
        [
            (steps.AssignsGradients, ["G.weight", "autograd.grad", '`per_shard=("G",)`']),
            (steps.BypassesWrapper, ["G.module.weight", "bypasses", '`per_shard=("G.module",)`']),
            (steps.ForgetsHead, ["head.0.weight", "Wrap its network", '`per_shard=("head",)`']),
            (steps.AveragesInFirst, ["average.weight", "No optimizer", '`per_shard=("head", "average")`']),
        ],
    )
    def test_the_error_names_the_tensor_the_cause_and_a_line_that_works(self, kind, words):
        message = find_drift(kind)
        assert_mentions(message, *words)

        declared = {}
        exec(re.search("`(.*)`", message)[1], {}, declared)
        train(type("Declared", (kind,), {"separate": declared["per_shard"]}), 2, audits=[1])

    @pytest.mark.parametrize(("kind", "name"), [(steps.WritesToCache, "center"), (steps.WritesToConstant, "table")])
    def test_a_buffer_that_is_not_broadcast_is_named_and_may_be_declared(self, kind, name):
        assert_mentions(find_drift(kind), f"self.{name}", "per_shard")
        train(type("Declared", (kind,), {"separate": (f"self.{name}",)}), 2, audits=[1])

    def test_a_declared_average_leaves_the_network_that_it_holds_to_all_shards(self):
        first, second = train(type("Declared", (steps.AverageHoldsNetwork,), {"separate": ("average",)}), 2)
        assert first["G.weight"].equal(second["G.weight"])
        assert not first["average.weight"].equal(second["average.weight"])

    def test_under_torchrun_a_weight_that_no_optimizer_trains_keeps_its_values_and_gets_a_warning(self):
        class Projecting(steps.OwnHead):
            def prepare(self):
                super().prepare()
                self.projection = nn.Parameter(torch.tensor(float(distributed.get_rank())), requires_grad=False)

        def work(seat):
            user_warnings.take()
            trial = Shard(seat, Projecting.main).train(1).compare()
            return find_trainer(trial).projection.item(), user_warnings.take()

        for shard, (value, [warning]) in enumerate(run_shards(2, work)):
            assert value == shard
            assert_mentions(warning, "projection", "shard 0", "per_shard")

    def test_under_torchrun_a_weight_that_is_only_frozen_at_first_may_not_differ(self):
        class Thawing(steps.Single):
            def __init__(self):
                super().__init__()
                self.G = nn.parallel.DistributedDataParallel(self.G)
                self.late = nn.Parameter(torch.tensor(float(distributed.get_rank())), requires_grad=False)
                self.optimizer = torch.optim.SGD(self.parameters(), 0.1)

        assert_mentions(find_drift(Thawing), "late")

    @pytest.mark.parametrize("start", STARTS)
    def test_nothing_is_averaged_after_init_process_group(self, start):
        kind = type("Unwrapped", (steps.Single,), {"prepare": lambda _: start()})
        assert_mentions(find_drift(kind), "G.weight", "init_process_group", "all_reduce")

    def test_a_script_that_only_asks_for_the_group_finds_it_and_is_averaged(self):
        class Asking(steps.Single):
            def prepare(self):
                assert is_distributed()

        assert_equal(*train(Asking, 2))

    def test_a_nan_in_one_shard_is_left_to_its_own_explanation(self):
        def work(seat):
            trial = Shard(seat, steps.Single.main)
            find_trainer(trial).G.bias.data.div_(seat.shard)
            return trial.worker.state.inspect_state()["non_finite"]

        assert run_shards(2, work) == [["G.bias"], []]


SCRIPT = """
import os, divco, torch, shard_steps
from torch import distributed
SEEN = dict(os.environ), int(os.environ.get("WORLD_SIZE", -1))
if "RANK" in os.environ:
    torch.cuda.set_device(int(os.environ["LOCAL_RANK"]))
    distributed.init_process_group("nccl")
    RANK = distributed.get_rank()

class Launched(shard_steps.Single):
    def compute_loss(self, rows):
        return super().compute_loss(rows.cuda(RANK))
"""


class TestTorchrun:
    @pytest.fixture
    def pack(self, monkeypatch):
        """Returns a function that packs a name in a file, whose top level is written for torchrun."""
        monkeypatch.setattr(packing, "_STARTED", float("inf"))
        file = pathlib.Path("launched.py").absolute()
        file.write_text(SCRIPT)

        def pack(name):
            source = bundle.load(io.BytesIO(read_bundle(packing.pack(packing.Request(f"{file}:{name}")))))
            assert "launched" not in sys.modules
            assert not distributed.is_initialized()
            assert torchrun.NAMES.isdisjoint(os.environ)
            sys.path.append(str(file.parent))
            source._is_installed = True
            source.list_modules = lambda: ["launched"]
            return source

        yield pack
        sys.modules.pop("launched", None)

    @pytest.mark.slow
    @pytest.mark.parametrize("shards", [1, 2])
    def test_the_import_sees_its_variables_and_may_create_the_group(self, shards, pack):
        source = pack("Launched.main")

        def work(seat):
            trial = Shard(seat, source).train(1)
            module = sys.modules["launched"]
            return module.SEEN[0], module.RANK, [read["name"] for read in trial.worker.list_reads()]

        for shard, (seen, rank, inputs) in enumerate(run_shards(shards, work)):
            assert [seen[name] for name in ("RANK", "LOCAL_RANK", "ROLE_RANK")] == [str(shard)] * 3
            assert [seen[f"{kind}WORLD_SIZE"] for kind in ("", "LOCAL_", "ROLE_")] == [str(shards)] * 3
            assert (seen["GROUP_RANK"], seen["GROUP_WORLD_SIZE"], rank) == ("0", "1", shard)
            assert torchrun.NAMES.isdisjoint(inputs)

    def test_no_variable_of_the_real_agent_is_missing(self):
        agent = pathlib.Path(distributed.__file__).parent / "elastic/agent/server/local_elastic_agent.py"
        names = set(re.findall(r'"([A-Z_]+)": ', agent.read_text().partition("worker_env = {")[2].partition("}")[0]))
        assert {name for name in names - torchrun.NAMES if "NCCL" not in name} == set()
        assert "ROLE_RANK" in names

    def test_a_script_that_has_read_its_rank_too_early_is_refused(self):
        file = pathlib.Path("early.py").absolute()
        lines = ["import os", "RANK = os.getenv('RANK', 0)", "def create():", "    return RANK or Single.main()"]
        file.write_text("\n".join(lines))
        script = {"__name__": "__main__", "Single": steps.Single}
        exec(compile(file.read_text(), file, "exec"), script)
        source = bundle.load(io.BytesIO(read_bundle(packing.pack(packing.Request(script["create"])))))
        source._is_installed = True

        def open_shard(seat):
            with pytest.raises(StepError) as raised:
                Shard(seat, source)
            return str(raised.value)

        assert_mentions(run_shards(2, open_shard)[0], f"{file}:2")


class TestCheckpoints:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize(
        ("kind", "shards"),
        [
            (steps.SharesBuckets, 3),
            (steps.Gan, 2),
            (steps.ForTorchrun, 3),
            (steps.SyncsLater, 2),
            (steps.Scaled, 2),
            (steps.SharesBuckets, 2),
            (steps.OwnHead, 2),
            (steps.WrapsAndAveragesInFirst, 2),
            (steps.MeanTeacher, 2),
            (steps.CodebookWithoutGradients, 2),
        ],
    )
    def test_each_shard_continues_exactly_in_a_new_process(self, kind, shards):
        def train_whole(seat):
            trial = Shard(seat, kind.main).train(4)
            checkpoint = trial.save_all()
            return checkpoint, trial.train(STEPS).hash()

        checkpoints, expected = zip(*run_shards(shards, train_whole))
        found = run_shards(shards, lambda seat: Shard(seat, kind.main).load(4, checkpoints[0]).train(STEPS).hash())
        assert found == list(expected)

    def test_a_checkpoint_stores_once_what_the_shards_share(self):
        (_, optimizer), _ = run_shards(2, lambda seat: Shard(seat, steps.OwnScale.main).train(2).save_all())
        own = [name for name in optimizer if name.startswith("+shard1.weights.")]
        assert sorted(own) == ["+shard1.weights.self.last", "+shard1.weights.self.scale"]


def draw():
    return [torch.rand(()).item(), numpy.random.random(), random.random()]


class Draws(steps.Gan):
    def prepare(self):
        self.drawn = []

    def train_step(self, batch):
        self.drawn = [*self.drawn, draw()]
        return super().train_step(batch)


class Chooses(steps.Single):
    """It has each kind of generator with one seed for all ranks, and then with a seed for each."""

    def prepare(self):
        self.drawn = []
        self.generators = [
            create(seed)
            for seed in (7, distributed.get_rank())
            for create in (random.Random, numpy.random.default_rng, numpy.random.RandomState, seed_generator)
        ]

    def train_step(self, batch):
        self.drawn = [*self.drawn, list(map(draw_from, self.generators))]
        return super().train_step(batch)


def seed_generator(seed):
    return torch.Generator().manual_seed(seed)


def draw_from(generator):
    is_torch = isinstance(generator, torch.Generator)
    return torch.rand((), generator=generator).item() if is_torch else generator.random()


class TestSeeds:
    def test_each_shard_and_step_has_its_own_numbers(self):
        drawn = run_shards(3, lambda seat: find_trainer(Shard(seat, Draws.main).train(2)).drawn)
        assert len(numpy.unique(drawn)) == numpy.size(drawn) == 18

    def test_generators_that_main_leaves_equal_stay_equal_also_in_a_new_process(self):
        def train_whole(seat):
            trial = Shard(seat, Chooses.main).train(1)
            return trial.save_all(), find_trainer(trial.train(2, audits=[1])).drawn

        def resume(seat):
            return find_trainer(Shard(seat, Chooses.main).load(1, checkpoints[0]).train(2)).drawn

        checkpoints, drawn = zip(*run_shards(2, train_whole))
        first, second = numpy.array(drawn)
        assert (first == second).tolist() == [[True] * 4 + [False] * 4] * 2
        assert len(numpy.unique(first)) == first.size
        assert run_shards(2, resume) == list(drawn)


class TestSyncBatchNorm:
    @pytest.mark.slow
    @pytest.mark.parametrize("shards", [2, 3])
    def test_it_sees_the_whole_batch(self, shards):
        torch.manual_seed(0)
        whole = steps.Gan()
        layers = nn.Sequential(whole.G, nn.Unflatten(1, (1, 3)), nn.BatchNorm1d(1, momentum=None), whole.D).double()
        optimizer = torch.optim.SGD(layers.parameters(), 0.1, momentum=0.9)
        rows = torch.stack([row["x"] for row in whole.load_data().train]).double()
        for batch in rows.split(shards * ROWS)[:STEPS]:
            optimizer.zero_grad()
            nn.functional.softplus(-layers(batch)).mean().backward()
            optimizer.step()

        def work(seat):
            return find_trainer(Shard(seat, steps.Normalized.main).train(STEPS)).D.module.state_dict()

        for found in run_shards(shards, work):
            torch.testing.assert_close(found, layers.state_dict())
