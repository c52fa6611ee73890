"""Counts the copies and the waits of a child."""

import collections
import contextlib
import ctypes
import json
import math
from unittest import mock

import divco
import iteration_steps
import pytest
import torch
from divco._child.training import optimizers
from divco._child.training.exchange import direct_route
from ordinary_steps import Base
from stand_in import Trial, send
from test_child import assert_as_in_pytorch
from test_route import connecting, finish
from torch import nn, optim
from torch.nn import functional as F
from torch.profiler import profile

pytestmark = [pytest.mark.usefixtures("unchecked_rows"), pytest.mark.filterwarnings("ignore")]

WIDTH = 256
MATRIX_BYTES = 4 * WIDTH * WIDTH
SKIPPED_STEP = 2


def create_network(matrices):
    hidden = [nn.Linear(WIDTH, WIDTH) for _ in range(matrices)]
    return nn.Sequential(nn.Linear(8, WIDTH), *hidden, nn.Linear(WIDTH, 4))


class Wide(Base):
    """Has clipping, an average, a skipped step, a second update, and frozen weights inside and outside a network."""

    optimizers = {"G": {"max_grad_norm": 0.01, "ema_decay": 0.9}}

    def setup(self):
        self.G = create_network(3)
        self.G[1].requires_grad_(False)
        self.D = nn.Linear(4, 1)
        self.base = create_network(16).requires_grad_(False)

    def loss(self, x, y, batch):
        factor = math.nan if batch["step"] == SKIPPED_STEP else 1
        return factor * self.D(self.G(x) + self.base(x)).square()

    @divco.update("D")
    def d(self, batch):
        return self.D(self.G(batch["x"])).square()


class OwnAdam(Wide):
    def create_optimizers(self):
        return optim.AdamW(self.G.parameters(), fused=True)


class WithAfter(Wide):
    @divco.after("g")
    def follow(self, step):
        if step == 3:
            self.base[1].weight.data.mul_(0.5)


class WithState(Wide):
    """Has a full pool for each shard, and reads a replicated matrix."""

    per_shard = ("pool",)
    replicated = ("teacher",)

    def setup(self):
        super().setup()
        self.pool = collections.deque(maxlen=4)
        self.teacher = [torch.ones(WIDTH, WIDTH)]

    def loss(self, x, y, batch):
        self.pool.extend((x @ self.teacher[0][:8])[: 1 if self.pool else 4])
        return super().loss(x, y, batch)


class InBf16(Wide):
    def setup(self):
        super().setup()
        self.G.bfloat16()


class ClippedTwice(Base):
    """Unlike Adam, SGD shows the length of its gradient."""

    optimizers = {"G": {"max_grad_norm": 0.02}}

    def setup(self):
        self.H = nn.Linear(4, 4)

    def create_optimizers(self):
        return optim.SGD(self.parameters(), lr=1)

    @divco.update("G", "H", max_grad_norm=0.1)
    def g(self, batch):
        return F.mse_loss(self.H(self.G(batch["x"])), batch["y"])


def compute(trial, update, shares=False):
    batches = {shard: trial.find_batch(shard) for shard in (0, 1)}
    fields = {"step": trial.step, "nodes": [[0, 1]], "batches": batches, "later": [], "shares": shares}
    send(trial.worker.training.compute, update=update, **fields)


def apply(trial, shares=False):
    rates = {"G": 1e-3, "D": 1e-3}
    send(trial.worker.training.apply, unreached=[], rates=rates, decays=trial.list_decays(), shares=shares, changes=[])
    trial.step += 1


class TestOnCpu:
    @pytest.mark.parametrize("case", [Wide, OwnAdam])
    def test_clipping_an_optimizer_and_an_average_allocate_no_matrix(self, case):
        trial = Trial(case).train(1)
        compute(trial, "g")
        with profile(profile_memory=True) as profiled:
            apply(trial)
        largest = max(event.cpu_memory_usage for event in profiled.events())
        assert largest in range(1, MATRIX_BYTES // 10)

    @pytest.mark.parametrize("shards", [1, 2])
    @pytest.mark.parametrize("is_summed", [False, True])
    def test_more_buffers_need_no_more_operators(self, shards, is_summed):
        def count_operators(layers):
            class Step(Base):
                def setup(self):
                    self.norms = nn.ModuleList(nn.BatchNorm1d(4, affine=False) for _ in range(layers))
                    self.summed = list(dict(self.named_buffers())) if is_summed else []

            trial = Trial(Step, shards).train(1)
            with profile() as profiled:
                trial.train(2)
            return sum(event.cpu_parent is None for event in profiled.events())

        assert count_operators(2) == count_operators(8)

    def test_a_sum_has_only_the_weights_that_its_update_trains(self):
        matrices = {update["name"]: round(4 * update["length"] / MATRIX_BYTES) for update in Trial(Wide).updates}
        assert matrices == {"g": 2, "d": 0}

    def test_the_known_norms_clip_as_PyTorch_does(self):
        assert_as_in_pytorch(Trial(ClippedTwice).train(3), ClippedTwice)

    def test_an_average_in_pieces_has_the_same_bits(self):
        whole = Trial(InBf16, precision="bf16").train(2).hash()
        with mock.patch.object(optimizers, "_WIDENED_BYTES", MATRIX_BYTES):
            assert whole == Trial(InBf16, precision="bf16").train(2).hash()

    def test_an_audit_undoes_the_first_change_of_a_frozen_weight(self):
        assert Trial(WithAfter).train(5).hash() == Trial(WithAfter).train(5, audits=[1, 3, 4]).hash()

    def test_the_checksum_of_a_state_survives_loading_and_shows_one_flipped_bit(self):
        trial = Trial(Wide).train(2)
        expected = send(trial.worker.state.inspect_state)
        other = Trial(Wide).load(2, trial.save())
        assert send(other.worker.state.inspect_state) == expected
        for file, name in [(0, "G.2.weight"), (0, "G.2.weight.average"), (1, "G.2.weight.exp_avg")]:
            checkpoint = trial.save()
            checkpoint[file][name].view(torch.int32)[7, 9] ^= 1
            assert send(other.load(2, checkpoint).worker.state.inspect_state) != expected


def read_counters():
    text = ctypes.create_string_buffer(1024)
    ctypes.CDLL(None).nullgpu_counters(0, text, ctypes.c_size_t(len(text)))
    return collections.Counter(json.loads(text.value))


@contextlib.contextmanager
def counting():
    """Yields the null GPU's counts for a block, with the bytes that go "up" and "down", and the "extra" memory."""
    counts = collections.Counter()
    torch.cuda.reset_peak_memory_stats()
    allocated = torch.cuda.memory_allocated()
    before = read_counters()
    yield counts
    counts.update(read_counters() - before)
    counts["up"] = counts["up_pinned"] + counts["up_pageable"]
    counts["down"] = counts["down_pinned"] + counts["down_pageable"]
    counts["extra"] = torch.cuda.max_memory_allocated() - allocated


@pytest.mark.long
@pytest.mark.null_gpu
class TestOnGpu:
    @pytest.fixture(autouse=True)
    def stopped_workers(self):
        self.workers = []
        yield
        for worker in self.workers:
            worker.device.wait()  # an upload may still read the worker's shared memory
            worker.device.stop()

    def start(self, create):
        trial = Trial(create, device="cuda")
        self.workers.append(trial.worker)
        return trial.train(1)

    def assert_ordinary_steps(self, create, waits):
        trial = self.start(create)
        for _ in range(2):
            with counting() as computed:
                compute(trial, "g")
            with counting() as applied:
                apply(trial)
            both = computed + applied
            assert waits == both["waits"]
            assert both["up"] + both["down"] < 1024
            assert applied["extra"] < MATRIX_BYTES / 10
        records = send(trial.worker.training.read_records)
        assert [record["has_bad_gradient"] for record in records] == [False, True]

    def test_clipping_averages_and_skips_need_no_wait_and_no_copy(self):
        self.assert_ordinary_steps(Wide, waits=0)

    def test_nor_does_an_own_fused_Adam(self):
        self.assert_ordinary_steps(OwnAdam, waits=0)

    def test_nor_do_a_full_pool_and_replicated_tensors(self):
        self.assert_ordinary_steps(WithState, waits=0)

    def test_a_pool_that_two_workers_exchange_has_the_bits_of_one_worker(self, monkeypatch):
        monkeypatch.setattr("divco._child.patches.deterministic_operators.register", mock.Mock())  # once per process
        pair = Trial(WithState, workers=2, device="cuda")
        self.workers += [child.worker for child in pair.children]
        assert pair.train(4).hash() == self.start(WithState).train(4).hash()

    @pytest.mark.parametrize(
        ("fused", "is_scaled", "waits"), [(True, False, 0), (True, True, 0), (False, False, 1), (False, True, 1)]
    )
    def test_an_iteration_waits_only_for_an_optimizer_that_is_not_fused(self, fused, is_scaled, waits):
        class Iteration(iteration_steps.Scaled):
            def create_optimizer(self, lr):
                self.scaler = torch.amp.GradScaler(enabled=is_scaled)
                return optim.Adam(self.G.parameters(), lr, fused=fused)

        trial = Trial(Iteration, shards=1, device="cuda")
        self.workers.append(trial.worker)
        trial.train(2, audits=[1])
        training = trial.worker.training
        batches = {"0": trial.find_batch(0)}
        with counting() as counts:
            send(training.compute, step=2, update="run", nodes=[0], batches=batches, later=[], shares=False)
            send(training.apply, unreached=[], rates={}, decays={}, shares=False, changes=[])
        assert counts["waits"] == waits
        [record] = send(training.read_records)
        assert record["optimizer_steps"] == [{"networks": ["G"], "is_skipped": False, "has_overflowed": False}]

    def test_a_method_after_an_update_costs_one_wait(self):
        self.assert_ordinary_steps(WithAfter, waits=1)

    def test_an_update_exchanges_only_the_weights_that_it_trains(self):
        trial = self.start(Wide)
        for update, matrices in [("g", 2), ("d", 0)]:
            with counting() as counts:
                compute(trial, update, shares=True)
                apply(trial, shares=True)
            assert matrices == pytest.approx(counts["down"] / MATRIX_BYTES, abs=0.1)
            assert matrices == pytest.approx(counts["up"] / MATRIX_BYTES, abs=0.1)

    def test_the_direct_route_sends_no_gradient_through_the_host(self):
        trial = self.start(Wide)
        training = trial.worker.training
        others = torch.zeros(trial.updates[0]["length"], device="cuda")
        with connecting("cuda", [1, 1], [0, 1]) as routes:
            training.route, peer = routes
            with counting() as computed:
                compute(trial, "g", shares=True)
            with counting() as exchanged:
                send(training.exchange)
                peer.add_up([others])
                finish(routes)
            with counting() as applied:
                apply(trial, shares=True)

        assert computed["up"] + computed["down"] < 1024  # the rows and the losses
        assert exchanged["up"] + exchanged["down"] + applied["up"] + applied["down"] == 0
        assert [computed["waits"], exchanged["waits"] / len(routes), applied["waits"]] == [1, 1, 0]

    @pytest.mark.parametrize("pieces", [1, 10])
    def test_an_exchange_needs_one_wait_no_copy_and_two_buffers_for_any_length(self, pieces, monkeypatch):
        monkeypatch.setattr(direct_route, "_RECEIVED", WIDTH * WIDTH)
        ranks = 4
        sums = torch.zeros(ranks, pieces * WIDTH * WIDTH, device="cuda")
        active = torch.cuda.memory_stats()["active_bytes.all.current"]
        with connecting("cuda", [1] * ranks, [[0, 1], [2, 3]]) as routes, counting() as counts:
            for route, own in zip(routes, sums):
                route.add_up([own])
            finish(routes)

        assert (counts["waits"], counts["copies"]) == (ranks, 0)
        assert counts["kernels"] == ranks * pieces * (2 + ranks - 1)  # the collectives and the additions
        assert counts["peer_bytes"] == 2 * (ranks - 1) * sums[0].nbytes  # as in a ring

        # Unlike the allocated bytes, these include freed ones that still wait for a stream.
        assert torch.cuda.memory_stats()["active_bytes.all.peak"] - active <= ranks * 2 * MATRIX_BYTES

    def test_an_audit_copies_no_frozen_weights(self):
        trial = self.start(WithAfter)
        with counting() as counts:
            trial.audit()

        # Two matrices have two moments and an average each, and both rehearsals are undone.
        assert counts["up"] / MATRIX_BYTES < 2 * 8 + 2
        assert counts["down"] / MATRIX_BYTES < 8 + 8

    def test_the_checksum_of_a_state_needs_no_copy_and_few_waits(self):
        trial = self.start(Wide)
        with counting() as counts:
            send(trial.worker.state.inspect_state)
        assert counts["down"] < MATRIX_BYTES / 2
        assert counts["waits"] <= 3

    def test_bilinear_resizing_keeps_its_kernel(self):
        self.start(Base)
        images = torch.zeros(2, 3, 8, 8, device="cuda")
        with counting() as counts:
            F.interpolate(images, scale_factor=2, mode="bilinear")
        assert counts["kernels"] == 1
