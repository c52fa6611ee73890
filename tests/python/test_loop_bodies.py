"""Tests many bodies of a loop with one shard against a plain `for`."""

import copy
import functools
import os
import pathlib

import divco
import iteration_steps as steps
import pytest
import safetensors.torch
import torch
from assertions import assert_mentions
from divco._core.errors import StepError
from plain_training import assert_same, find_trainer, train_plainly
from stand_in import Trial, send
from torch import nn

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")

KINDS = [
    steps.Plain,
    steps.Accumulating,
    steps.NeverCleared,
    steps.Scaled,
    steps.ScaledAndFused,
    steps.Switching,
    steps.Averaged,
    steps.WithClosure,
    steps.Sparse,
    steps.ByHand,
    steps.WithInnerLoop,
    steps.Wrapped,
    steps.WithTrainer,
]


def list_non_finite(trial):
    return send(trial.worker.state.inspect_state)["non_finite"]


@pytest.mark.variants("slow")
@pytest.mark.parametrize("kind", KINDS)
def test_it_gives_the_bits_of_a_plain_loop_through_audits_validations_and_a_checkpoint(kind, monkeypatch):
    monkeypatch.setattr(kind, "validate_every", 3)
    whole = Trial(kind.main).train(5)
    checkpoint = whole.save()
    whole.validate()
    assert_same(whole.train(9), train_plainly(kind, range(9)))
    assert Trial(kind.main).load(5, checkpoint).train(9).hash() == whole.hash()
    assert (whole.warning, whole.probed["warnings"]) == (None, [])


def test_one_shard_has_a_process_group_too():
    class Wrapping(steps.Plain):
        def __init__(self):
            super().__init__()
            self.G = nn.parallel.DistributedDataParallel(self.G)

    trial = Trial(Wrapping.main).train(3, audits=[1])
    expected = train_plainly(steps.Plain, range(3)).G.state_dict()
    torch.testing.assert_close(find_trainer(trial).G.module.state_dict(), expected, rtol=0, atol=0)
    assert trial.warning is None


def test_a_closing_validation_leaves_pending_gradients_alone():
    class Probing(steps.Accumulating):
        def validate(self):
            self.backward({"x": torch.ones(2, 4), "y": torch.zeros(2, 4)})
            return {"error": self.G[0].weight.grad.norm()}

    trial = Trial(Probing.main).train(1)
    assert trial.validate() == Trial(Probing.main).load(1, trial.save()).validate()
    assert_same(trial.train(2), train_plainly(Probing, range(2)))


def test_a_schedule_may_end_with_the_trial():
    class OneCycle(steps.Plain):
        def __init__(self):
            super().__init__()
            self.scheduler = torch.optim.lr_scheduler.OneCycleLR(self.optimizer, 0.1, total_steps=4)

        def train_step(self, batch):
            super().train_step(batch)
            self.scheduler.step()

    trial = Trial(OneCycle.main).train(3)
    last = trial.prove()["state"]
    trial.train(4, audits=[3])
    loaded = Trial(OneCycle.main).load(4, trial.read_state())
    assert [send(one.worker.checks.prove_trained)["state"] for one in (trial, loaded)] == [last, last]
    assert_same(trial, train_plainly(OneCycle, range(4)))


def test_a_check_replaces_no_file_that_the_loop_has_saved():
    class Saving(steps.Plain):
        def train_step(self, batch):
            loss = super().train_step(batch)
            state = self.G.state_dict()
            torch.save(state, "latest.pt")
            assert torch.load("latest.pt")["0.weight"].equal(state["0.weight"])
            safetensors.torch.save_file(state, "latest.safetensors")
            pathlib.Path("opened").write_text(str(state))
            torch.save(state, "unfinished.pt")
            os.replace("unfinished.pt", "moved.pt")
            return loss

    def read_files():
        return {file.name: file.read_bytes() for file in pathlib.Path().iterdir() if file.is_file()}

    trial = Trial(Saving.main).train(3)
    saved = read_files()
    assert torch.load("moved.pt")["0.weight"].equal(find_trainer(trial).G[0].weight)
    trial.prove()
    trial.audit()
    Trial(Saving.main)
    assert read_files() == saved


def test_each_check_gives_it_the_number_of_the_steps_that_its_weights_have_had(capfd):
    class Counting(steps.Plain):
        def train_step(self, batch):
            had = self.optimizer.state.get(self.G[0].weight, {}).get("step", 0)
            os.write(1, f"{int(batch['step'] - had)} ".encode())
            return super().train_step(batch)

    trial = Trial(Counting.main).train(3, audits=[0, 1, 2])
    trial.prove()
    trial.examine(seconds=None)
    assert set(capfd.readouterr().out.split()) == {"0"}


@pytest.mark.filterwarnings("error:.*optimizer.step")
def test_the_schedulers_of_a_copied_trainer_do_not_warn():
    assert_same(
        Trial(lambda: copy.deepcopy(steps.WithTrainer()).create_loop()).train(4),
        train_plainly(steps.WithTrainer, range(4)),
    )


def test_a_checkpoint_has_no_cleared_gradients():
    assert list(Trial(steps.ByHand.main).train(2).save()[1]) == ["+feed", "+feed.bytes", "state.json"]


class TestCurves:
    @pytest.mark.parametrize(
        ("kind", "names"),
        [
            (steps.Plain, [["train_loss"]] * 2),
            (steps.NeverCleared, [[]] * 2),
            (steps.Accumulating, [["mse"], ["mse", "norm"]]),
        ],
    )
    def test_they_are_what_the_body_returns(self, kind, names):
        assert [list(record["curves"]) for record in Trial(kind.main).train(2).records] == names

    def test_norms_and_rates_are_those_of_the_optimizers_step(self):
        first, second = Trial(steps.Accumulating.main).train(2).records
        assert (first["norms"], first["rates"]) == ({}, {})
        assert (second["norms"]["G"], second["rates"]["G"]) == pytest.approx((0.1, 0.005), rel=1e-4)


def test_networks_inside_another_object_need_no_attribute():
    class Bare(steps.WithTrainer):
        def __init__(self):
            super().__init__()
            del self.G, self.D

    whole = Trial(Bare.main).train(3)
    assert Trial(Bare.main).load(3, whole.save()).train(5).hash() == whole.train(5).hash()
    assert_same(whole, train_plainly(Bare, range(5)))


class TestRefusals:
    @pytest.mark.parametrize(
        ("change", "words"),
        [
            (lambda step: setattr(step, "optimizer", torch.optim.SGD(step.parameters())), ["SGD", "G.0.weight"]),
            (lambda step: step.optimizer.add_param_group({"params": torch.ones(1)}), ["of G", "requires_grad"]),
            (lambda step: setattr(step, "average", copy.deepcopy(step.G)), ["load_state_dict"]),
            (lambda step: step.G[0].weight.register_hook(lambda gradient: gradient / 2), ["hook", "G.0.weight"]),
        ],
    )
    def test_a_late_optimizer_group_weight_or_hook_is_named(self, change, words):
        class Late(steps.Plain):
            def train_step(self, batch):
                if batch["step"] == 3:
                    change(self)
                super().train_step(batch)

        trial = Trial(Late.main).train(3)
        with pytest.raises(StepError) as error:
            trial.train(4).audit()
        assert_mentions(error.value, *words)

    @pytest.mark.parametrize("workers", [0, 1])
    def test_a_sampler_that_reads_the_losses_is_refused(self, workers):
        class Hardest:
            def __init__(self, losses):
                self.losses = losses

            def __iter__(self):
                return iter(self.losses.argsort().tolist())

        def main():
            model = nn.Linear(1, 1)
            losses = torch.zeros(8).numpy()

            def train_step(batch, step):
                loss = model(batch).sum()
                losses[0] = loss.item() if step == 2 else 0
                return loss

            loader = torch.utils.data.DataLoader(torch.ones(8, 1), 2, sampler=Hardest(losses), num_workers=workers)
            return divco.Loop(train_step, loader)

        trial = Trial(main).train(2)
        with pytest.raises(StepError, match="Hardest reads Hardest.losses, which the training changes"):
            trial.train(3, audits=()).save()

    def test_a_graph_from_an_earlier_step_gets_advice(self):
        class Summing(steps.Plain):
            total = 0

            def train_step(self, batch):
                self.total += self.G(batch["x"]).square().mean()
                if batch["step"] == 2:
                    self.total.backward()
                return self.total

        trial = Trial(Summing.main).train(2, audits=())
        trial.prove()
        with pytest.raises(RuntimeError) as error:
            trial.train(3, audits=())
        assert_mentions(trial.worker.explain(error.value), "earlier step", "graph")

    def test_a_stored_method_steps_the_optimizer(self):
        class Stored(steps.Plain):
            def __init__(self):
                super().__init__()
                self.descend = self.optimizer.step

            def train_step(self, batch):
                self.G(batch["x"]).square().mean().backward()
                self.descend()

        assert_same(Trial(Stored.main).train(3), train_plainly(Stored, range(3)))

    def test_a_negative_rate_fails_before_it_is_used(self):
        class Falling(steps.Plain):
            def __init__(self):
                super().__init__(lr=0.01)
                self.scheduler = torch.optim.lr_scheduler.LambdaLR(self.optimizer, lambda step: 1 - step / 5)

            def train_step(self, batch):
                super().train_step(batch)
                self.scheduler.step()

        trial = Trial(Falling.main).train(6)
        trial.audit()
        before = trial.hash()
        with pytest.raises(StepError) as raised:
            trial.train(7)
        assert_mentions(raised.value, "step 6", "G", "-0.002")
        assert trial.hash() == before


class TestNotFinite:
    def test_a_hook_may_repair_the_gradient(self):
        class Repairing(steps.Plain):
            def __init__(self):
                super().__init__(bad_row=4)
                self.optimizer.register_step_pre_hook(self.repair)

            def repair(self, *_):
                for weight in self.parameters():
                    weight.grad.nan_to_num_()

        assert_same(Trial(Repairing.main).train(3), train_plainly(Repairing, range(3)))

    @pytest.mark.parametrize("kind", [steps.Scaled, steps.ScaledAndFused])
    def test_a_scaler_keeps_the_state_finite(self, kind):
        trial = Trial(kind.main, arguments={"bad_row": [*range(steps.ROWS)]}).train(3)
        assert list_non_finite(trial) == []

    @pytest.mark.parametrize(
        ("kind", "target", "checks_gradients"),
        [
            (steps.Plain, "G.0.weight", False),
            (steps.Accumulating, "the gradient of G.0.weight", True),
            (steps.Normalized, "G.", False),
        ],
    )
    def test_an_examination_finds_the_rows_and_leaves_no_trace(self, kind, target, checks_gradients):
        trial = Trial(kind.main, arguments={"bad_row": 0})
        before = trial.hash()
        examine = functools.partial(trial.examine, checks_gradients=checks_gradients)
        assert_mentions(examine()["fault"], target, 'batch["x"]')
        assert examine(source=1, seconds=None) == {"fault": None, "blocker": None, "finite_calls": 0}
        assert trial.hash() == before


@pytest.mark.long
class TestProgram:
    SETTINGS = {"seed": 0, "batch_size": 4, "progress": False}

    def test_a_kill_and_an_error_in_mid_step_leave_the_bits_of_a_plain_loop(self, server):
        orders = [pathlib.Path("kill"), pathlib.Path("raise")]
        for order in orders:
            order.touch()
        sweep = divco.run(steps.WithTrainer.main, server=server, steps=10, checkpoint={"every": 5}, **self.SETTINGS)
        trial = sweep[0]
        assert trial.state == "succeeded", trial.reason
        assert not any(order.exists() for order in orders)

        step = train_plainly(steps.WithTrainer, range(10))
        torch.testing.assert_close(trial.load(at_step=10).self.state_dict(), step.state_dict(), rtol=0, atol=0)
        replay = trial.replay(8)
        assert (replay.difference, list(replay.losses)) == (None, ["g", "d"])

    def test_a_bad_row_is_named_and_a_spoiled_state_is_not_saved(self, server):
        kinds = {"arguments.kind": ["Scaled", "Normalized", "Accumulating"]}
        create = f"{steps.__file__}:create_with_bad_row"
        search = {"method": "grid", "parameters": kinds, "goal": "recent_loss"}
        sweep = divco.run(create, server=server, steps=120, **search, **self.SETTINGS)
        assert sweep[0].state == "succeeded"
        assert_mentions(sweep[0].warning, "NaN", "step 3")
        assert_mentions(sweep[1].reason, "Step 3 left", 'batch["x"]', "The cause is example 9")
        assert_mentions(sweep[2].reason, "Step 3 left", "step 4 applied it", "The cause is example 9")
        assert not list(pathlib.Path("results", sweep.id, "trials/1").glob("checkpoints/step-*"))
