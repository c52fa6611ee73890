"""Tests loops with several shards on null GPUs. GpuRouteTests compares their hashes on up to eight."""

import json
import re

import divco
import fsdp_steps
import pytest
import shard_steps as steps
import torch
import workspace
from assertions import assert_equal, assert_mentions
from gpu_rank_steps import create_loop_on
from gpu_shard_steps import MATRIX_BYTES, Counted, OnLocalRank, create_validating_loop
from test_shards import read_state, train

pytestmark = [pytest.mark.long, pytest.mark.null_gpu]


@pytest.fixture(scope="class")
def server(shared_folder):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("NULLGPU_LOG", str(shared_folder))
        with workspace.serve("--python-only", "--devices=cuda:0,1") as address:
            yield address


@pytest.fixture(autouse=True)
def no_problems(shared_folder):
    yield
    log = ""
    for file in shared_folder.glob("*.jsonl"):
        log += file.read_text()
        file.write_text("")
    assert re.findall('"kind":"(?:refused|no_values|race)".*', log) == []


def train_directly(server, kind, **settings):
    """After a fault of the route, a trial would continue over gRPC with the same bits."""
    trial = train(server, kind, route="direct", **settings)
    assert "direct route" not in trial.warning
    return trial


def count_a_step(server, folder, wrapper):
    """Returns the counters of shard 0's GPU before a step, at the end of its backward pass, and after it."""
    train_directly(server, Counted, steps=9, arguments={"folder": str(folder), "wrapper": wrapper})
    return [json.loads((folder / f"{moment}.json").read_text()) for moment in ("start-6", "pass-6", "start-7")]


class TestCheckpoints:
    @pytest.mark.parametrize("shards", [1, 2])
    def test_a_checkpoint_uploads_the_state_once_and_changes_no_bit(self, shards, server, shared_folder):
        def train_validating(name, **settings):
            arguments = {"folder": str(shared_folder)}
            common = {"steps": 16, "batch_size": 4, "seed": 0, "arguments": arguments, "server": server}
            return divco.run(
                create_validating_loop, name=f"{name}-{shards}", shards={"data": shards}, **common, **settings
            )[0]

        audited = train_validating("audited")
        before, after = (json.loads((shared_folder / f"start-{step}.json").read_text()) for step in (11, 13))
        uploaded = sum(after[name] - before[name] for name in ("up_pinned", "up_pageable"))
        assert 1 <= uploaded / (6 * MATRIX_BYTES) <= 1.1

        unaudited = train_validating("unaudited", exact=False)
        assert_equal(read_state(audited, 12)[0], read_state(unaudited, 12)[0])
        assert_equal(read_state(audited, 16)[0], read_state(unaudited, 16)[0])
        assert audited.metrics["validations"] == 3


class TestGpuForEachShard:
    def train(self, server, gpu, **settings):
        common = {"steps": 3, "batch_size": 8, "seed": 0, "shards": {"data": 2}, "server": server}
        return divco.run(create_loop_on, arguments={"gpu": gpu}, **common, **settings)

    def test_the_trials_of_a_search_take_turns_on_both_gpus(self, server):
        sweep = self.train(server, "cuda", parameters={"lr": [0.1, 0.2]}, goal="recent_loss")
        assert [(trial.metrics["gpus"], trial.warning) for trial in (sweep[0], sweep[1])] == [(2, "")] * 2

    @pytest.mark.parametrize("gpu", ["cuda:0", "cuda:{rank}"])
    def test_a_numbered_gpu_needs_no_mode_and_gets_the_bits_of_a_shared_one(self, gpu, server):
        own = self.train(server, gpu)[0]
        assert [own.metrics[name] for name in ("gpus", "modes", "count")] == [2, 0, 1]

        shared = self.train(server, gpu, resources={"workers": 1})[0]
        assert [shared.metrics[name] for name in ("gpus", "modes", "count")] == [1, gpu != "cuda:0", 1]
        assert_mentions(shared.warning, "2 shards on 1 GPU", "resources.workers")
        assert own.weights_sha256 == shared.weights_sha256


class TestShards:
    def test_fsdp_sends_no_more_than_the_rings_of_nccl(self, server, shared_folder):
        """Of two GPUs, each sends half of a matrix in both gathers, and in the sum."""
        start, _, end = count_a_step(server, shared_folder, "fsdp")
        assert (end["peer_bytes"] - start["peer_bytes"]) / MATRIX_BYTES == pytest.approx(4 * 3 / 2, rel=0.02)

    @pytest.mark.parametrize("wrapper", [None, "ddp"])
    def test_gradients_leave_during_the_pass_and_avoid_the_host(self, wrapper, server, shared_folder):
        start, in_pass, end = count_a_step(server, shared_folder, wrapper)
        copies = ("up_pinned", "up_pageable", "down_pinned", "down_pageable")
        assert sum(end[name] - start[name] for name in copies) < 1024  # the rows
        assert end["waits"] - start["waits"] == 0
        assert round((end["peer_bytes"] - start["peer_bytes"]) / MATRIX_BYTES) == 4
        assert round((in_pass["peer_bytes"] - start["peer_bytes"]) / MATRIX_BYTES) >= 2

    def test_sync_batch_norm_in_a_wrapper_sees_the_whole_batch(self, server):
        whole = train(server, steps.Normalized, shards=1, workers=1, batch_size=2 * steps.ROWS)
        sharded = train_directly(server, steps.Normalized)
        torch.testing.assert_close(read_state(sharded)[0], read_state(whole)[0])

    @pytest.mark.parametrize("kind", [steps.Recomputes, steps.Collects, steps.CodebookTwice])
    def test_the_direct_route_changes_no_bit(self, kind, server):
        assert_equal(read_state(train_directly(server, kind)), read_state(train(server, kind, workers=1)))

    @pytest.mark.parametrize("kind", [fsdp_steps.Shadows, fsdp_steps.Flat])
    def test_fsdp_has_the_same_bits_on_the_direct_route(self, kind, server):
        assert_equal(read_state(train_directly(server, kind)), read_state(train(server, kind, workers=1)))

    def test_local_rank_names_the_gpu_of_each_shard(self, server):
        direct = train_directly(server, OnLocalRank)
        assert_equal(read_state(direct), read_state(train(server, OnLocalRank, workers=1)))

    def test_a_kill_on_the_direct_route_changes_no_bit(self, server, shared_folder):
        mark = shared_folder / "kill"
        expected = read_state(train(server, steps.Killed, workers=1, arguments={"file": str(mark)}))
        mark.mkdir()
        assert_equal(read_state(train(server, steps.Killed, route="direct", arguments={"file": str(mark)})), expected)
        assert not mark.exists()
