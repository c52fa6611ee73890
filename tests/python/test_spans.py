"""Tests the steps that one message trains, and counts what they cost."""

import contextlib
import cProfile
import functools
import os
import pathlib
import pstats
import sys
import time
from unittest import mock

import divco
import markers
import pytest
import torch
import workspace
from divco._child.data import batch_values
from divco._child.process.generators import Generators
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.loop import gradient_mean
from divco._core import audit_events
from divco._core.errors import StepError
from forked_shards import Shard, run_shards
from stand_in import Trial, create_files, send
from torch import distributed, nn
from torch.utils.data import DataLoader, RandomSampler, WeightedRandomSampler

WIDTH = 8


def create_loop(spare=1, used=1, has_sampler=True, validate_every=None, act=lambda step, model: None):
    model = nn.Sequential(*(nn.Linear(WIDTH, WIDTH) for _ in range(used)))
    unused = nn.Sequential(*(nn.Sequential(nn.Linear(2, 2), nn.BatchNorm1d(2)) for _ in range(spare)))
    unused.requires_grad_(False)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    rows = list(torch.randn(48, WIDTH))

    def train_step(x, step):
        assert unused is not None
        act(step, model)
        loss = model(x).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    validation = {"validate": lambda: {"score": 1.0}, "validate_every": validate_every} if validate_every else {}
    return divco.Loop(train_step, DataLoader(rows, batch_size=4, shuffle=True) if has_sampler else rows, **validation)


@contextlib.contextmanager
def create_span_file():
    with create_files(1) as [file]:
        os.ftruncate(file, 64)
        yield file


def train_span(trial, end):
    with create_span_file() as file:
        records = trial.run_span(end, file)
    trial.step += len(records)
    return records


def note_calls(seat):
    """Returns the list to which a shard adds each of its messages."""
    calls = []
    announce = seat.announce
    seat.announce = lambda call: calls.append(call) or announce(call)
    return calls


def count_python_calls(trial):
    """Returns the calls in each of ten steps."""
    train_span(trial, 2)
    with cProfile.Profile() as profile:
        train_span(trial, 12)
    return pstats.Stats(profile).total_calls / 10


class TestSpans:
    @pytest.mark.parametrize("has_sampler", [True, False])
    def test_one_message_trains_what_a_message_for_each_step_does(self, has_sampler):
        single = Trial(create_loop, arguments={"has_sampler": has_sampler}).train(30, audits=())
        spanned = Trial(create_loop, arguments={"has_sampler": has_sampler})
        assert train_span(spanned, 7) + train_span(spanned, 30) == single.records
        assert spanned.hash() == single.hash()

    def test_a_validation_ends_the_span(self):
        records = train_span(Trial(create_loop, arguments={"validate_every": 3}), 10)
        assert [record["validation"] for record in records] == [None, None, {"score": 1.0}]

    def test_the_server_follows_the_span_and_ends_it_after_the_current_step(self):
        trial = Trial(lambda: create_loop(act=lambda step, _: step == 4 and os.pwrite(file, b"\1", 0)))
        with create_span_file() as file:
            assert len(trial.run_span(10, file)) == 5
            assert int.from_bytes(os.pread(file, 4, 4), "little") == 4

    def test_shards_meet_after_a_step_without_a_collective(self):
        def create_accumulating_loop():
            model = nn.Linear(WIDTH, 1)

            def train_step(x, step):
                with contextlib.nullcontext() if step % 3 == 2 else divco.no_sync():
                    model(x).sum().backward()

            return divco.Loop(train_step, list(torch.randn(48, WIDTH)))

        def list_kinds(seat):
            calls = note_calls(seat)
            trial = Shard(seat, create_accumulating_loop)
            calls.clear()
            train_span(trial, 5)
            return [call["kind"] for call in calls]

        assert run_shards(2, list_kinds)[1] == ["step_end", "step_end", "gather", "sum", "step_end"]


class TestLastingChanges:
    @pytest.mark.parametrize("message", ["audit", "prove", "list_state", "inspect_state"])
    def test_a_new_parameter_between_two_audits_never_leaves_the_worker(self, message):
        def add_parameter(step, model):
            if step == 5:
                model[0].late = nn.Parameter(torch.zeros(1))

        trial = Trial(lambda: create_loop(act=add_parameter))
        train_span(trial, 7)
        with pytest.raises(StepError, match="creates the parameter .*late"):
            send(getattr(trial if message in ("audit", "prove") else trial.worker.state, message))


class TestCosts:
    @pytest.mark.slow
    def test_unused_layers_add_no_calls_to_a_step(self):
        few, many = (count_python_calls(Trial(create_loop, arguments={"spare": spare})) for spare in (1, 200))
        assert many - few < 20

    @pytest.mark.slow
    def test_the_mean_of_the_shards_adds_no_calls_for_each_weight(self):
        def count(seat, used):
            return count_python_calls(Shard(seat, create_loop, arguments={"used": used}))

        alone = [count_python_calls(Trial(create_loop, arguments={"used": used})) for used in (1, 41)]
        sharded = [run_shards(2, lambda seat, used=used: count(seat, used))[0] for used in (1, 41)]
        assert (sharded[1] - sharded[0]) - (alone[1] - alone[0]) < 40

    @pytest.mark.slow
    @pytest.mark.parametrize("is_weighted", [False, True])
    @pytest.mark.parametrize("shards", [1, 2])
    def test_pytorchs_samplers_need_the_generators_only_once_for_a_span(self, shards, is_weighted):
        def create_sampled_loop():
            model = nn.Linear(WIDTH, 1)
            sampler = WeightedRandomSampler(torch.ones(48), 48) if is_weighted else RandomSampler(range(48))
            return divco.Loop(lambda x: model(x).sum().backward(), DataLoader(torch.ones(48, WIDTH), sampler=sampler))

        def count_reads(trial):
            train_span(trial, 2)
            with mock.patch.object(Generators, "read", autospec=True, side_effect=Generators.read) as read:
                train_span(trial, 12)
            return read.call_count

        if shards == 1:
            assert count_reads(Trial(create_sampled_loop)) == 1
        else:
            assert run_shards(shards, lambda seat: count_reads(Shard(seat, create_sampled_loop))) == [1] * shards

    def test_a_batch_in_plain_containers_needs_no_tree_map(self):
        batch = {"images": [torch.ones(2), (torch.zeros(1), "cat")], "count": 3}
        with mock.patch.object(batch_values, "tree_map") as tree_map:
            copied = batch_values.copy_batch(batch)
        assert (repr(copied), tree_map.call_count) == (repr(batch), 0)
        assert copied["images"][1][0] is not batch["images"][1][0]

    def test_all_listeners_share_one_audit_hook(self):
        train_span(Trial(create_loop), 1)
        events = []
        with mock.patch.object(sys, "addaudithook") as add:
            for _ in range(2):
                audit_events.listen(["divco.test"], lambda _, arguments: events.append(arguments))
        sys.audit("divco.test", 7)
        assert (add.call_count, events) == (0, [(7,), (7,)])

    def test_a_rehearsal_leaves_the_batch_for_the_real_step(self):
        def create_spoiling_loop():
            model = nn.Linear(WIDTH, 1)
            loader = DataLoader([torch.ones(4, WIDTH)], batch_size=1, collate_fn=lambda rows: rows[0])

            def train_step(x):
                model(x.clone()).sum().backward()
                return x.add_(1).mean()

            return divco.Loop(train_step, loader)

        trial = Trial(create_spoiling_loop)
        trial.prove()
        assert trial.run_step()["curves"]["train_loss"] == 2


def create_changing_loop(kind):
    """Its passes differ from step 6 on, when their plans exist."""
    first, second = (nn.Sequential(*(nn.Linear(WIDTH, WIDTH) for _ in range(3))) for _ in range(2))
    optimizer = torch.optim.SGD([*first.parameters(), *second.parameters()], 0.1)

    def train_step(x, step):
        is_late = step >= 6
        is_left_out = is_late and kind in ("unused", "collective") and distributed.get_rank() == step % 2
        if kind == "turns":
            second.requires_grad_(step % 3 == 0)
        hidden = first(x)
        if is_late and kind == "collective":
            hidden.register_hook(lambda _: distributed.barrier())
        loss = (hidden if is_left_out else second(hidden)).square().mean()
        loss.backward()
        if kind == "twice" and step % 4:
            second(x).square().mean().backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, list(torch.randn(48, WIDTH)))


@contextlib.contextmanager
def overlapping():
    """Sends buckets early, as the direct route does. Yields the function that walks the graph."""
    with (
        mock.patch.object(Collectives, "can_overlap", True),
        mock.patch.object(gradient_mean, "_BUCKET_BYTES", 4 * WIDTH * WIDTH),
        mock.patch.object(gradient_mean, "_predict_order", wraps=gradient_mean._predict_order) as walk,
    ):
        yield walk


class TestPlansOfPasses:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("kind", ["same", "unused", "turns", "twice", "collective"])
    def test_a_plan_changes_no_bit_even_if_it_no_longer_fits(self, kind):
        def train(seat, overlaps):
            trial = Shard(seat, create_changing_loop, arguments={"kind": kind})
            with overlapping() if overlaps else contextlib.nullcontext():
                train_span(trial, 12)
            return trial.hash()

        assert run_shards(2, lambda seat: train(seat, True)) == run_shards(2, lambda seat: train(seat, False))

    def test_a_planned_pass_walks_no_graph_and_sends_each_gradient_once(self):
        def train(seat):
            calls = note_calls(seat)
            trial = Shard(seat, create_changing_loop, arguments={"kind": "same"})
            with overlapping() as walk:
                train_span(trial, 2)
                calls.clear()
                walk.reset_mock()
                train_span(trial, 3)
            return walk.call_count, calls

        walks, calls = run_shards(2, train)[0]
        assert walks == 0
        assert [call["kind"] for call in calls[:6]] == ["sum"] * 5 + ["gather"]
        assert sum(call["bytes"] for call in calls if call["kind"] == "sum") == 6 * 4 * (WIDTH + 1) * WIDTH


BRAKED = range(33, 64)
"""These steps are one span."""


def create_braked_loop(folder):
    """Writes down the steps of each shard in `BRAKED`. They are slow while the folder has a brake."""

    def act(step, _):
        if step in BRAKED:
            markers.append(f"{folder}/steps-{os.environ.get('RANK', 0)}", f"{step}\n")
            if os.path.exists(f"{folder}/brake"):
                time.sleep(1)  # the server looks at a real clock

    return create_loop(act=act)


def start_braked(server, name, shards, workers):
    layout = {"shards": {"data": shards}, "resources": {"workers": workers}}
    layout |= {"steps": 70, "report_every": 100, "checkpoint": {"every": 70}}
    arguments = {"folder": os.path.abspath(name)}
    return divco.run(create_braked_loop, name=name, arguments=arguments, server=server, wait=False, **layout)


@functools.cache
def hash_undisturbed(server, shards):
    name = f"whole-{shards}"
    os.mkdir(name)
    return start_braked(server, name, shards, workers=1).wait()[0].weights_sha256


@pytest.mark.long
class TestWithServer:
    @pytest.mark.parametrize(("shards", "workers"), [(1, 1), (2, 1), (2, 2)])
    def test_a_stop_ends_a_span_in_the_same_step_of_all_shards_and_loses_none(self, shards, workers, server):
        def read_steps():
            return [list(map(int, file.read_text().split())) for file in folder.glob("steps-*")]

        expected = hash_undisturbed(server, shards)
        folder = pathlib.Path(f"stopped-{shards}-{workers}")
        (folder / "brake").mkdir(parents=True)
        sweep = start_braked(server, folder.name, shards, workers)
        workspace.wait_until("the span has begun", lambda: any(len(steps) > 1 for steps in read_steps()))

        stopped_at = sweep.stop()[0].step
        assert stopped_at in BRAKED
        rehearsed = [stopped_at]  # for the checkpoint's proof
        assert read_steps() == [[*range(BRAKED.start, stopped_at), *rehearsed]] * shards

        (folder / "brake").rmdir()
        assert sweep.resume()[0].weights_sha256 == expected
        assert all(steps.count(stopped_at - 1) == 1 for steps in read_steps())
