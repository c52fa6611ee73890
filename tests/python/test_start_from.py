"""Tests which constants and rates a trial takes from another one's checkpoint."""

import copy
import types

import divco
import numpy
import pytest
import torch
from assertions import assert_mentions
from divco._child.training.state import state
from divco._core import messages
from divco._core.errors import ChangedError
from stand_in import Trial, create_files, send, write_file
from test_stages import read_curve
from torch import nn
from torch.optim import lr_scheduler

pytestmark = pytest.mark.usefixtures("unchecked_rows")


class Base(nn.Module):
    def __init__(self):
        super().__init__()
        self.G = nn.Linear(2, 2)

    def load_data(self):
        return [{"x": torch.tensor([row, -row / 3]).sin()} for row in range(24)]

    @divco.update("G")
    def g(self, batch):
        return (self.G(batch["x"]) - torch.randn(2)).square()


def start(source, create, is_fork=True, **settings):
    """Returns a trial that starts from another's present state with all tensors that fit, and its child's answer."""
    trial = Trial(create, **settings)
    weights, optimizer = source.save()
    fitting = [name for name, own in read(trial).items() if name in weights and weights[name].shape == own.shape]
    with create_files(2) as files:
        answer = send(
            trial.worker.state.start_from,
            weights_file=files[0],
            optimizer_file=files[1],
            entries=messages.StateEntries(
                weights=write_file(files[0], weights), optimizer=write_file(files[1], optimizer)
            ),
            starts={},
            step=source.step,
            taken={"rows": dict.fromkeys(fitting), "new": [], "is_fork": is_fork},
        )
    trial.step = source.step
    return trial, answer


def read(trial):
    return trial.worker.state.live.step.tensors


def list_different(one, other):
    return sorted(name for name, tensor in read(one).items() if not tensor.equal(read(other)[name]))


class Noisy(Base):
    def __init__(self, end=0.5, scale=1, draws=0, keep=0.5, heat=1, is_pretrained=True):
        super().__init__()
        torch.randn(draws)  # like a wider layer
        numpy.random.rand(draws)
        self.G.frequencies = nn.Parameter(scale * torch.randn(16), requires_grad=False)
        self.register_buffer("phases", scale * torch.from_numpy(numpy.random.rand(3)))
        self.register_buffer("mask", torch.rand(64) < keep)
        self.G.register_buffer("betas", torch.linspace(0, end, 4))
        self.register_buffer("heat", torch.tensor(float(heat)))
        self.encoder = nn.Sequential(nn.Linear(8, 8), nn.LayerNorm(8)).requires_grad_(False)
        for weight in self.encoder.parameters() if is_pretrained else ():
            weight.copy_(torch.arange(weight.numel()).sin().view_as(weight))

    @divco.after("g")
    def cool(self, step):
        self.heat *= 0.9


class TestConstants:
    @pytest.mark.parametrize("seed", [0, 7])
    @pytest.mark.parametrize(
        ("arguments", "kept"),
        [
            ({}, []),
            ({"end": 2}, ["G.betas"]),
            ({"end": 2, "draws": 5}, ["G.betas"]),
            ({"scale": 3, "keep": 0.8}, ["G.frequencies", "mask", "phases"]),
            ({"heat": 5}, []),
            ({"is_pretrained": False}, []),
        ],
    )
    def test_only_those_that_a_changed_argument_has_set_differ_from_the_source(self, arguments, kept, seed):
        source = Trial(Noisy).train(2)
        fork, answer = start(source, Noisy, arguments=arguments, seed=seed)
        assert list_different(fork, source) == sorted(answer["kept"]) == kept
        assert set(kept).isdisjoint(list_different(fork, Trial(Noisy, arguments=arguments)))

    def test_an_inherited_one_still_follows_its_argument_after_a_recovery(self):
        first = Trial(Noisy).train(1)
        second, _ = start(first, Noisy, seed=7)
        recovered = Trial(Noisy, seed=7).load(2, second.train(2).save())
        assert recovered.train(3).hash() == second.train(3).hash()
        third, _ = start(recovered, Noisy, arguments={"scale": 2}, seed=7)
        assert read(third)["G.frequencies"].equal(2 * read(first)["G.frequencies"])

    def test_an_argument_may_return_to_its_default(self):
        _, answer = start(Trial(Noisy, arguments={"end": 2}).train(1), Noisy)
        assert answer["kept"] == ["G.betas"]

    def test_those_of_an_instance_are_replaced_and_named(self):
        instance = Noisy(end=3)
        source = Trial(Noisy, arguments={"end": 2}).train(1)
        fork, answer = start(source, lambda: copy.deepcopy(instance))
        assert list_different(fork, source) == []
        assert sorted(answer["replaced"]) == ["G.betas", "G.frequencies", "mask", "phases"]

    def test_another_large_model_keeps_its_small_tensors(self, monkeypatch):
        monkeypatch.setattr(state, "FROZEN_BYTES", 300)
        _, answer = start(Trial(Noisy).train(1), lambda: Noisy(is_pretrained=False))
        assert answer["kept"] == ["encoder.0.bias", "encoder.1.weight", "encoder.1.bias"]


class Declaring(Base):
    replicated = ("ema",)
    per_shard = ("pool",)

    def __init__(self, decay=0.5):
        super().__init__()
        self.decay = decay
        self.pool = types.SimpleNamespace(odds=torch.full([2], decay))
        self.projection = torch.randn(9)

    def create_optimizers(self):
        self.ema = types.SimpleNamespace(decay=self.decay, rest=torch.tensor(1 - self.decay), mean=torch.randn(2))

    def get_extra_state(self):
        return self.projection

    def set_extra_state(self, projection):
        self.projection = projection

    @divco.after("g")
    def follow(self, step):
        self.ema.mean.mul_(self.ema.decay).add_(self.ema.rest * self.G.bias)


@pytest.mark.parametrize("seed", [0, 7])
def test_declared_and_extra_state_have_constants_too(seed):
    source = Trial(Declaring).train(2)
    fork, answer = start(source, Declaring, arguments={"decay": 0.75}, seed=seed)
    old, new = (trial.worker.state.live.step.module for trial in (source, fork))
    assert sorted(answer["kept"]) == ["ema.decay", "ema.rest", "pool.odds"]
    assert (new.ema.decay, new.ema.rest, new.pool.odds[0]) == (0.75, 0.25, 0.75)
    assert fork.save()[1]["shard1.declared.pool.odds"].equal(new.pool.odds)
    assert new.ema.mean.equal(old.ema.mean)
    assert new.projection.equal(old.projection)


def test_a_dictionary_that_has_gained_a_key_keeps_its_constants():
    class Step(Base):
        replicated = ("control",)

        def __init__(self, target=2):
            super().__init__()
            self.control = {"target": target}

        @divco.after("g")
        def note(self, step):
            self.control["last"] = int(step)

    fork, answer = start(Trial(Step).train(2), Step, arguments={"target": 5})
    assert fork.worker.step.module.control == {"target": 5, "last": 1}
    assert answer["kept"] == ["control"]


@pytest.mark.parametrize(("rate", "milestone", "word"), [(0.5, 10, "lr"), (0.25, 20, "milestones")])
def test_a_checkpoint_does_not_silently_overwrite_edited_hyperparameters(rate, milestone, word):
    def define(rate, milestone):
        class Step(Base):
            def create_optimizers(self):
                return lr_scheduler.MultiStepLR(torch.optim.SGD(self.parameters(), rate), [milestone])

        return Step

    checkpoint = Trial(define(0.25, 10)).train(2).save()
    with pytest.raises(ChangedError, match=word):
        Trial(define(rate, milestone)).load(2, checkpoint)


class Scheduled(Base):
    def __init__(self, kind, rate=0.125, unused=0):
        super().__init__()
        self.kind = kind
        self.rate = rate

    def create_optimizers(self):
        self.optimizer = torch.optim.Adam(self.G.parameters(), self.rate)
        schedulers = []
        if "cycle" in self.kind:
            schedulers.append(lr_scheduler.OneCycleLR(self.optimizer, self.rate, total_steps=30))
        if "decay" in self.kind:
            schedulers.append(lr_scheduler.ExponentialLR(self.optimizer, 0.9))
        if "plateau" in self.kind:
            schedulers.append(lr_scheduler.ReduceLROnPlateau(self.optimizer, factor=0.5, patience=1, threshold=0.9))
        interval = "epoch" if "epochs" in self.kind else "step"
        return [self.optimizer, *({"scheduler": one, "interval": interval} for one in schedulers)]

    @divco.after("g")
    def halve(self, step):
        if "by hand" in self.kind and step % 4 == 0:
            self.optimizer.param_groups[0]["lr"] /= 2


def read_rate(trial):
    return trial.worker.state.live.step.module.optimizer.param_groups[0]["lr"]


class TestRates:
    KINDS = ["plateau", "plateau in epochs", "decay and plateau", "decay in epochs", "cycle", "by hand"]

    @pytest.mark.parametrize("kind", [*KINDS, "decay and by hand"])
    def test_an_unchanged_fork_has_the_state_of_the_undisturbed_trial(self, kind):
        source = Trial(Scheduled, arguments={"kind": kind}).train(10)
        fork, answer = start(source, Scheduled, arguments={"kind": kind})
        assert not any(answer.values())
        assert fork.train(17).hash() == source.train(17).hash()

    @pytest.mark.parametrize("kind", KINDS)
    def test_a_fork_with_other_arguments_counts_on_from_its_own_rate(self, kind):
        source = Trial(Scheduled, arguments={"kind": kind}).train(10)
        faster, _ = start(source, Scheduled, arguments={"kind": kind, "rate": 0.25})
        assert read_rate(faster) == 2 * read_rate(source) < 0.25
        fork, _ = start(source, Scheduled, arguments={"kind": kind, "unused": 1})
        assert list_different(fork.train(17), source.train(17)) == []

    def test_a_plateau_counts_on_with_more_steps_unless_the_stage_has_other_arguments(self):
        source = Trial(Scheduled, arguments={"kind": "plateau"}).train(10)
        longer, _ = start(source, Scheduled, is_fork=False, arguments={"kind": "plateau"})
        assert longer.hash() == source.hash()
        stage, answer = start(source, Scheduled, is_fork=False, arguments={"kind": "plateau", "rate": 0.25})
        assert (read_rate(stage), answer["restarted"]) == (0.25, ["G"])


class ScheduledNoise(Scheduled):
    def __init__(self, noise):
        super().__init__("plateau")
        self.register_buffer("noise", torch.tensor(noise))

    @divco.update("G")
    def g(self, batch):
        return {"fit": (self.G(batch["x"]) - self.noise * torch.randn(2)).square(), "noise": self.noise}


@pytest.mark.long
def test_a_fork_trains_with_the_argument_that_it_reports():
    settings = {"checkpoint": {"every": 10}, "steps": 20, "batch_size": 4, "devices": "cpu:1", "progress": False}
    source = divco.run(module=ScheduledNoise, arguments={"noise": 1.0}, **settings)[0]
    parameters = {"arguments.noise": divco.uniform(2, 50, step_size=1)}
    fork = divco.run(module=ScheduledNoise, parameters=parameters, trials=1, start_from=f"{source.id}@10", **settings)[
        0
    ]
    assert repr(fork.parameters["noise"]) == repr(fork.metrics["loss_noise"])
    assert read_curve(fork, "lr/G")[20] < 0.125 / 2**5
    assert_mentions(fork.warning, "at step 10", "keep", "noise")
    assert fork.replay(11).difference is None
