"""Tests loops with FSDP: their variants in forks, and each path through the real program once."""

import functools
import math
import os
import pathlib

import divco
import fsdp_steps as steps
import pytest
import torch
from assertions import assert_equal, assert_mentions
from divco._child.patches.without_fsdp import keeping_whole
from divco._core.errors import ChangedError, StepError
from divco._state.found import StoredValues, load_found
from forked_shards import Shard, run_shards, run_with_gloo
from shard_steps import ROWS, STEPS
from test_shards import read_state, train
from torch import distributed, nn
from torch.distributed import fsdp
from trials import load_exported

slow = functools.partial(pytest.param, marks=pytest.mark.slow)


@pytest.fixture
def in_forks(monkeypatch):
    """The search for generators reads every imported module, which takes a third of a fork's time."""
    monkeypatch.setattr("divco._child.process.generators._search_modules", list)


@pytest.fixture
def no_room_for_frozen(monkeypatch):
    monkeypatch.setattr("divco._child.state.state.FROZEN_BYTES", 0)


def save(trial):
    return trial.save() if trial.shards == 1 else trial.save_all()


def select_weights(state):
    """Returns the weights by the keys of `state_dict`. That gives buffers another type than FSDP computes with."""
    return {key.replace("._checkpoint_wrapped_module", ""): one for key, one in state.items() if "scale" not in key}


def train_to(step, kind, shards=2):
    """Returns the checkpoint of a step."""
    return run_shards(shards, lambda seat: save(Shard(seat, kind.main).train(step)))[0]


@pytest.mark.usefixtures("in_forks")
class TestVariants:
    @pytest.mark.parametrize(
        ("kind", "shards"),
        [
            (steps.Shadows, 2),
            slow(steps.Flat, 2),
            slow(steps.Second, 1),
            slow(steps.ContainedAccumulates, 2),
            slow(steps.FromMeta, 2),
            slow(steps.FromFirstRank, 2),
            slow(steps.Replicated, 2),
            slow(steps.Hybrid, 4),
            slow(steps.First, 1),
            slow(steps.First, 2),
            slow(steps.FirstAccumulates, 2),
            slow(steps.FirstHybrid, 4),
        ],
    )
    def test_checkpoints_and_validations_have_the_bits_of_gloo_and_new_shards_continue_exactly(self, kind, shards):
        def train_whole(seat):
            trial = Shard(seat, kind.main).train(4, audits=[0, 1, 2])
            middle = save(trial)
            trial.validate()
            last = save(trial.train(STEPS))
            assert trial.warning is None
            return middle, last, trial.validate().get("error")

        middle, last, error = run_shards(shards, train_whole)[0]
        expected, expected_error = run_with_gloo(shards, lambda: steps.train_with_gloo(kind))[0]
        assert_equal(select_weights(last[0]), select_weights(expected))
        assert error == expected_error

        resumed = run_shards(shards, lambda seat: save(Shard(seat, kind.main).load(4, middle).train(STEPS)))[0]
        assert_equal(resumed, last)

    def test_a_loop_without_fsdp_gets_the_whole_tensors_of_a_list(self):
        weights, optimizer = train_to(2, steps.Shadows)
        with keeping_whole("cpu"):
            loop = steps.Shadows.main()
        assert load_found(loop, StoredValues.parse(optimizer, optimizer.get), "cpu") == []
        assert_equal(loop.self.shadows, [weights[f"average.{name}"] for name, _ in loop.average.named_parameters()])

    @pytest.mark.slow
    @pytest.mark.parametrize("is_first", [False, True])
    def test_a_script_has_the_usual_names(self, is_first):
        def work(seat):
            trial = Shard(seat, functools.partial(steps.main, is_first)).train(2, audits=[1])
            checkpoint = trial.save_all()
            return checkpoint, trial.validate(), trial.warning

        (weights, _), metrics, warning = run_shards(2, work)[0]
        expected = steps.Network(3).state_dict(prefix="model.")
        assert {name: one.shape for name, one in weights.items()} == {name: one.shape for name, one in expected.items()}
        assert list(metrics) == ["val_loss"]
        assert warning is None

    def test_the_options_for_gpus_work_on_a_cpu(self):
        def work(seat):
            trial = Shard(seat, steps.ForGpus.main)
            trial.validate()
            return trial.save_all()

        weights, _ = run_shards(2, work)[0]
        assert_equal(weights["self.first"], weights["student.first.weight"])

    def test_the_origin_of_a_nan_is_found_through_split_gradients(self):
        class Spoiled(steps.Second):
            def compute_loss(self, batch, fake, real):
                return (fake.abs() * (distributed.get_rank() != 1)).sqrt().mean()

        def work(seat):
            return Shard(seat, Spoiled.main).examine()

        innocent, guilty = run_shards(2, work)
        assert (innocent["blocker"], guilty["blocker"]) == (None, None)
        assert guilty["finite_calls"] < innocent["finite_calls"]
        assert_mentions(guilty["fault"]["origin"]["event"], "SqrtBackward0", "division by 0")

    @pytest.mark.parametrize("kind", [steps.First, slow(steps.Second)])
    def test_all_shards_report_the_whole_norm_also_if_one_part_is_not_finite(self, kind):
        class Spoiled(kind):
            def clip(self):
                norm = super().clip()
                if self.is_spoiled and distributed.get_rank() == 1:
                    next(weight for weight in self.student.parameters() if weight.grad is not None).grad.div_(0)
                return norm

            def compute_loss(self, batch, fake, real):
                self.is_spoiled = int(batch["step"]) == 1
                return super().compute_loss(batch, fake, real)

        for records in run_shards(2, lambda seat: Shard(seat, Spoiled.main).train(2).records):
            assert not math.isfinite(records[1]["norms"]["student"])
            assert records[0]["norms"]["student"] == pytest.approx(0.1, rel=1e-4)


@pytest.mark.usefixtures("in_forks", "no_room_for_frozen")
class TestFrozenWeights:
    @pytest.mark.parametrize("kind", [steps.Second, slow(steps.Flat), slow(steps.FromMeta)])
    def test_a_checkpoint_leaves_out_those_that_the_training_has_not_changed(self, kind):
        def work(seat):
            trial = Shard(seat, kind.main).train(2)
            middle = trial.save_all()
            last = trial.train(3).save_all()
            return middle, last, trial.validate()

        middle, last, measured = run_shards(2, work)[0]
        assert "teacher.first.weight" not in middle[0]
        assert "average.first.weight" in middle[0]
        assert [name for name in middle[1] if "teacher" in name] == []

        def resume(seat):
            trial = Shard(seat, kind.main).load(2, middle).train(3)
            checkpoint = trial.save_all()
            return checkpoint, trial.validate()

        resumed, measured_again = run_shards(2, resume)[0]
        assert_equal(resumed, last)
        assert measured_again == measured

    def test_a_checkpoint_has_one_that_only_the_last_shard_has_changed(self):
        class Changing(steps.Second):
            def move_average(self):
                if distributed.get_rank() == 1:
                    self.teacher.first.weight.to_local().zero_()

        weights, _ = train_to(1, Changing)
        assert weights["teacher.first.weight"].any(dim=1).tolist() == [True] * 4 + [False] * 3

    @pytest.mark.slow
    def test_other_values_in_one_part_are_noticed(self):
        class Changed(steps.Second):
            def create_networks(self):
                super().create_networks()
                self.teacher.first.weight[-1] = 0

        checkpoint = train_to(1, steps.Second)

        def work(seat):
            with pytest.raises(ChangedError, match="teacher.first.weight"):
                Shard(seat, Changed.main).load(1, checkpoint)

        run_shards(2, work)

    def test_no_shard_builds_a_model_without_fsdp(self):
        class NeedsParts(steps.Second):
            def prepare(self):
                self.teacher.first.weight.to_local()

        weights, _ = train_to(4, NeedsParts)
        assert "teacher.first.weight" not in weights


class LeavesUnreduced(steps.Second):
    def prepare(self):
        self.critic.set_requires_gradient_sync(False)


class LeavesUnsynced(steps.First):
    def train_critic(self, *arguments):
        with self.critic.no_sync():
            self.critic(arguments[1]).sum().backward()


class CountsOnWrapper(steps.First):
    def move_average(self):
        self.average.calls = 1


class SplitsColumns(steps.Second):
    def create_networks(self):
        super().create_networks()
        self.extra = fsdp.fully_shard(nn.Linear(2, 2, False), shard_placement_fn=lambda _: distributed.tensor.Shard(1))


class Offloads(steps.Second):
    def wrap(self, network):
        return super().wrap(network, offload_policy=fsdp.CPUOffloadPolicy(pin_memory=False))


class ForgetsCritic(steps.Second):
    def wrap(self, network):
        return network if network is self.critic else super().wrap(network)


class SeedsEachCopy(steps.Hybrid):
    def create_networks(self):
        torch.manual_seed(distributed.get_rank())
        super().create_networks()


@pytest.mark.usefixtures("in_forks")
class TestRefusals:
    @pytest.mark.parametrize(
        ("kind", "words"),
        [
            (LeavesUnreduced, ["critic", "set_requires_gradient_sync(True)"]),
            slow(LeavesUnsynced, ["critic", "no_sync"]),
            slow(CountsOnWrapper, ["calls", "average", "attribute module"]),
            slow(SplitsColumns, ["extra.weight", "shard_placement_fn"]),
            slow(Offloads, ["student", "offload_policy"]),
            slow(ForgetsCritic, ["critic.first.weight", "Wrap its network"]),
            (SeedsEachCopy, [".first", "one seed"]),
        ],
    )
    def test_the_error_names_the_cause_and_the_fix(self, kind, words):
        def work(seat):
            Shard(seat, kind.main).train(1).save_all()

        with pytest.raises(AssertionError, match=StepError.__name__) as failure:
            run_shards(2, work)
        assert_mentions(str(failure.value).rpartition(f"{StepError.__name__}: ")[2], *words)


class TestWithoutFsdp:
    def test_a_wrapper_on_meta_gets_values_and_the_usual_keys(self):
        with torch.device("meta"):
            network = nn.Sequential(nn.Linear(2, 3))
        with keeping_whole("cpu"):
            wrapper = fsdp.FullyShardedDataParallel(network)
        plain = nn.Sequential(nn.Linear(2, 3))
        wrapper.load_state_dict(plain.state_dict())
        assert_equal(wrapper.state_dict(), plain.state_dict())
        assert wrapper.module is network

    def test_other_methods_than_forward_get_the_mixed_precision_too(self):
        class Encoder(nn.Linear):
            def encode(self, rows):
                return rows @ self.weight

        with keeping_whole("cpu"):
            network = fsdp.fully_shard(Encoder(2, 2), mp_policy=fsdp.MixedPrecisionPolicy(torch.bfloat16))
            fsdp.register_fsdp_forward_method(network, "encode")
        assert network.encode(torch.ones(2)).dtype == torch.bfloat16
        assert network.weight.dtype == torch.float32


def load_sweep(trial):
    return divco.Sweep(pathlib.Path("results", trial.id).parent)[0]


@pytest.mark.long
class TestProgram:
    def test_a_kill_on_the_direct_route_keeps_the_bits_of_gloo(self, server):
        expected, _ = run_with_gloo(2, lambda: steps.train_with_gloo(steps.Shadows))[0]
        os.mkdir("kill")
        trial = train(server, steps.Shadows, route="direct", arguments={"kill": os.path.abspath("kill")})
        assert not os.path.exists("kill")
        assert not trial.inexact
        assert_equal(read_state(trial)[0], expected)

        loaded = load_sweep(trial).load(at_step=STEPS).self
        assert_equal(dict(loaded.state_dict()), expected)
        assert_equal(loaded.shadows, list(loaded.average.parameters()))
        assert type(loaded.student).__name__ == "Network"
        assert [load_sweep(trial).replay(STEPS, shard=shard).difference for shard in (0, 1)] == [None, None]

    def test_flat_parameters_are_exported_loaded_and_replayed(self, server):
        expected, _ = run_with_gloo(2, lambda: steps.train_with_gloo(steps.Flat))[0]
        trial = load_sweep(train(server, steps.Flat))
        loaded = trial.load(at_step=STEPS).self
        assert_equal(select_weights(loaded.state_dict()), select_weights(expected))
        assert loaded.average(torch.ones(ROWS, 3)).dtype == torch.bfloat16

        plain = steps.Network(3)
        load_exported(trial, student=plain)
        assert_equal(dict(plain.named_parameters()), select_weights(loaded.student.state_dict()))
        assert trial.replay(STEPS, shard=1).difference is None

    def test_loading_refuses_large_frozen_weights_that_differ_without_fsdp(self, server):
        trial = load_sweep(train(server, steps.LargeFrozen, steps=1))
        with pytest.raises(RuntimeError, match="frozen tensors drawn.weight have other values.*inexact=True"):
            trial.load()
        with pytest.warns(UserWarning, match="frozen tensors drawn.weight have other values"):
            trial.load(inexact=True)
