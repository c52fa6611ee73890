"""Tests loops with several shards through the real program. Their variants are in test_shard_variants.py."""

import functools
import inspect
import os
import pathlib
import uuid

import divco
import pytest
import shard_steps as steps
import torch
from assertions import assert_equal
from forked_shards import run_with_gloo
from safetensors.torch import load_file
from shard_steps import ROWS, STEPS


def train(server, kind, shards=2, workers=2, route="grpc", **settings):
    name = f"shards-{uuid.uuid4().hex[:8]}"
    layout = {
        "batch_size": ROWS * shards,
        "shards": {"data": shards},
        "resources": {"workers": workers, "route": route},
    }
    usual = {"steps": STEPS, "seed": 0, "checkpoint": {"every": 4}}
    return divco.run(kind.main, name=name, server=server, **usual | layout | settings)[0]


def read_state(trial, step=STEPS):
    """Returns the tensors of a checkpoint's two files."""
    sweep, number = trial.id.split("/")
    [folder] = pathlib.Path("results", sweep, "trials", number).glob(f"checkpoints/step-{step:06}-*")
    return [load_file(file) for file in sorted(folder.glob("*.safetensors"), reverse=True)]


def find_line(text):
    lines = [line.strip() for line in inspect.getsource(steps).splitlines()]
    return f"shard_steps.py:{lines.index(text) + 1}"


@pytest.mark.slow
class TestShards:
    @pytest.fixture(scope="class")
    @classmethod
    def train_alone(cls, server):
        """A function that returns a trial with both shards on one worker. It trains each kind only once."""
        return functools.cache(lambda kind: train(server, kind, workers=1))

    @pytest.mark.parametrize("kind", [steps.Gan, steps.ForTorchrun])
    def test_two_shards_have_the_bits_of_ddp(self, kind, server):
        expected, _ = run_with_gloo(2, lambda: steps.train_with_ddp(kind))
        assert_equal(read_state(train(server, kind))[0], expected)

    def test_a_second_worker_and_a_kill_change_no_bit(self, server):
        arguments = {"file": os.path.abspath("kill")}
        expected = read_state(train(server, steps.Killed, shards=3, workers=1, arguments=arguments))
        os.mkdir("kill")
        killed = train(server, steps.Killed, shards=3, arguments=arguments)
        assert_equal(read_state(killed), expected)
        assert not killed.inexact
        assert not os.path.exists("kill")

    @pytest.mark.long
    @pytest.mark.parametrize("kind", [steps.ForTorchrun, steps.Branched, steps.Recomputes])
    def test_the_direct_route_changes_no_bit(self, kind, server, train_alone):
        assert_equal(read_state(train(server, kind, route="direct")), read_state(train_alone(kind)))

    @pytest.mark.long
    def test_a_checkpoint_that_lacks_named_state_makes_the_trial_inexact(self, server):
        os.mkdir("kill")
        assert train(server, steps.Forgetful, arguments={"file": os.path.abspath("kill")}).inexact

    @pytest.mark.long
    def test_collectives_may_be_larger_than_a_window(self, server):
        train(server, steps.Large, steps=1)

    @pytest.mark.long
    def test_any_step_can_be_loaded_and_any_shard_replayed(self, server, train_alone):
        expected, _ = read_state(train(server, steps.ForTorchrun, steps=5), step=5)
        trial = divco.Sweep(pathlib.Path("results", train_alone(steps.ForTorchrun).id).parent)[0]
        assert_equal(dict(trial.load(at_step=5).self.state_dict()), expected)
        assert [trial.replay(5, shard=shard).difference for shard in (0, 1)] == [None, None]
        assert not torch.distributed.is_initialized()

    @pytest.mark.long
    @pytest.mark.parametrize(
        ("mistake", "message"),
        [
            ("barrier", f"shard 0 calls backward.*shard_steps.py.*shard 1 .*{find_line('distributed.barrier()')}"),
            ("send", f"shard 1.*{find_line('distributed.send(loss, 0)')} uses send"),
            ("drift", "different values of D.bias.*per_shard"),
            ("counter", "shard 1.*self.calls"),
        ],
        ids=lambda text: text[:8],
    )
    def test_a_mistake_in_one_shard_is_named(self, mistake, message, server):
        with pytest.raises(RuntimeError, match=message):
            train(server, steps.Faulty, arguments={"mistake": mistake})

    @pytest.mark.long
    @pytest.mark.needs("pandas")
    def test_a_nan_is_traced_to_its_shard_and_its_line(self, server):
        with pytest.raises(RuntimeError, match="in shard 1") as raised:
            train(server, steps.Faulty, arguments={"mistake": "root"}, steps=12)
        assert find_line("return loss.neg().sqrt()") in str(raised.value)

    @pytest.mark.long
    def test_drift_fails_the_trial_before_the_second_step_even_if_it_is_inexact(self, server, folder):
        with pytest.raises(RuntimeError, match="different values of G.weight"):
            train(
                server, steps.Drifts, arguments={"file": str(folder / "calls")}, exact=False, checkpoint={"every": 100}
            )
        assert set((folder / "calls").read_text().split()) == {"0"}

    @pytest.mark.long
    def test_no_step_follows_the_last_one(self, server, folder):
        trial = train(server, steps.Saves, arguments={"file": str(folder / "final.pt")})
        assert_equal(dict(torch.load(folder / "final.pt")), read_state(trial)[0])
