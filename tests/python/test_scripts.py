"""A script keeps its main(). The reference is that script with its own two loops, which no checkpoint interrupts."""

import argparse
import copy
import dataclasses
import functools
import logging
import os
import pathlib
import signal
import types

import divco
import forked_shards
import markers
import plain_loop
import pytest
import torch
from assertions import assert_equal, assert_mentions
from divco._bundle import bundle, packing
from divco._client.run import _name_step
from divco._core.errors import StepError, suggest_fix
from divco._core.placement import Redirection
from divco._script.calls import bind
from divco._state import object_graph
from stand_in import Trial
from torch import distributed, nn
from torch.nn.parallel import DistributedDataParallel
from torch.utils.data import DataLoader, DistributedSampler, TensorDataset, WeightedRandomSampler

X = torch.linspace(-2, 2, 48).view(12, 4)
POINTS = TensorDataset(X, X.sin())
HELD_OUT = TensorDataset(X[:7] / 2, X[:7].cos())
STEPS = 6


class Counting(nn.Linear):
    """Its results depend on an attribute that's in no state_dict."""

    calls = 0

    def forward(self, x):
        self.calls += 1
        return super().forward(x) / (1 + self.calls / 10)


class Solver(nn.Module):
    def __init__(self):
        super().__init__()
        self.net = nn.Sequential(nn.Linear(4, 4), nn.Dropout())

    def train(self, verbose=False):
        """This is a script's main, although it has the signature of the method that sets the mode."""
        return divco.Loop(lambda batch: self)


def die_if_asked():
    if markers.take("kill"):
        os.kill(os.getpid(), signal.SIGKILL)


def script(lr=0.1, n=2, is_distributed=False, create=divco.Loop):
    """Has each kind of variable. All of them change the weights of `model`."""
    if is_distributed and not distributed.is_initialized():
        distributed.init_process_group("gloo")
    if is_distributed:
        torch.manual_seed(0)
    loader = DataLoader(POINTS, n, sampler=DistributedSampler(POINTS)) if is_distributed else DataLoader(POINTS, 4)
    model = nn.Sequential(nn.Linear(4, 4), nn.Dropout(0.2))
    wrapped = DistributedDataParallel(model) if is_distributed else model
    teachers = {"all": [Counting(4, 4).requires_grad_(False)]}
    trainer = types.SimpleNamespace(ema=copy.deepcopy(model).requires_grad_(False), losses=[])
    offset = torch.zeros(4, requires_grad=not is_distributed)
    optimizer = torch.optim.SGD([*model.parameters(), offset][: 2 if is_distributed else 3], lr, momentum=0.9)
    scheduler = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)
    parameters = 0
    best = 1.0
    if not is_distributed or distributed.get_rank() == 0:
        lines = 0
    last: float  # only the first step gives it a value

    @torch.no_grad()
    def follow():
        nonlocal parameters
        parameters += 1
        trainer.ema[0].weight.lerp_(model[0].weight, 1 / (1 + parameters))

    def train(batch, step, is_last_batch):
        nonlocal best, last, lines
        x, y = batch
        target = y * best + teachers["all"][0](x) + trainer.ema[0](x) + sum(trainer.losses) + (last if step else 0)
        loss = (wrapped(x) + offset - target).square().mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        if step == 3:
            die_if_asked()
        follow()
        last = loss.item() / 100
        trainer.losses.append(last)
        if is_last_batch:
            scheduler.step()
            best /= 2
        if not is_distributed or distributed.get_rank() == 0:
            lines += 1
        return loss

    @torch.no_grad()
    def validate():
        x, y = HELD_OUT.tensors
        error = (model.eval()(x) - y).abs().mean()
        return {"updates": parameters, "weight": trainer.ema[0].weight.sum(), "error": error}

    if create is divco.Loop:
        return divco.Loop(train, loader, validate=validate)
    create(train, loader)
    return [model[0].weight.detach(), trainer.ema[0].weight, offset.detach(), parameters, best, trainer.losses]


def run_plain_loop(train, loader):
    for epoch in range(STEPS // len(loader)):
        if isinstance(loader.sampler, DistributedSampler):
            loader.sampler.set_epoch(epoch)
        for number, batch in enumerate(loader):
            step = epoch * len(loader) + number
            train(batch, step, number == len(loader) - 1)


def train_plainly(**arguments):
    divco.manual_seed(0)
    return script(**arguments, create=run_plain_loop)


def read(loop):
    trainer = loop.trainer
    weights = [loop.model[0].weight.detach(), trainer.ema[0].weight, loop.offset.detach()]
    return [*weights, loop.parameters_, loop.best, trainer.losses]


class TestState:
    def test_checkpoints_hold_every_variable_without_an_audit(self):
        expected = train_plainly()
        whole = Trial(script, shards=1)
        checkpoints = {stop: whole.train(stop).save() for stop in (1, 4)}
        assert_equal(read(whole.train(STEPS).worker.step.module), expected)

        for stop, checkpoint in checkpoints.items():
            continued = Trial(script, shards=1).load(stop, checkpoint).train(STEPS)
            assert_equal(read(continued.worker.step.module), expected)
            assert continued.hash() == whole.hash()

    def test_audits_and_validation_leave_no_trace(self):
        expected = train_plainly()
        trial = Trial(script, shards=1)
        weight = trial.train(2, audits=[0, 1]).worker.step.module.trainer.ema[0].weight.sum().item()
        metrics = trial.validate()
        assert (metrics["updates"], metrics["weight"]) == (2, weight)
        assert trial.train(4, audits=[2]).validations[3]["updates"] == 3
        assert trial.warning is None
        assert_equal(read(trial.train(STEPS).worker.step.module), expected)

    def test_two_shards_equal_ddp_after_a_restart(self):
        create = functools.partial(script, is_distributed=True)

        def start(seat):
            return forked_shards.Shard(seat, create).train(2, audits=[1]).save_all()

        def finish(seat):
            loop = forked_shards.Shard(seat, create).load(2, checkpoint).train(STEPS).worker.step.module
            return read(loop), getattr(loop, "lines", None)

        checkpoint, _ = forked_shards.run_shards(2, start)
        found, lines = zip(*forked_shards.run_shards(2, finish))
        assert_equal(found, forked_shards.run_with_gloo(2, lambda: train_plainly(is_distributed=True)))
        assert lines == (STEPS, None)

    def test_the_loader_is_no_state(self):
        """Reading a row may change a Dataset in the step's process, as MONAI's transforms do."""
        loader = DataLoader(TensorDataset(X), 4)  # the step would reach POINTS as a variable of this module
        pool = []
        loop = divco.Loop(lambda batch: (len(loader), pool), loader)
        reached = {id(value) for _, value in object_graph.walk({"step": loop})}
        assert id(pool) in reached
        assert id(loader.dataset) not in reached


bad_epochs = 0


class Progress:
    """Has no method, whose file would show that the class is the user's."""

    steps = 0


def create_weighted_loop(weigh):
    """Returns a loop whose loss has the factor `weigh(x, step)`."""
    model = nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(batch, step):
        x, y = batch
        loss = weigh(x, step) * (model(x) - y).square().mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    return divco.Loop(train_step, POINTS)


def assert_like_plain_loop(trial, main):
    found = trial.worker.step.module.model.state_dict()
    assert_equal(found, plain_loop.train(main, trial.step).model.state_dict())
    assert trial.warning is None


class TestStateThatIsEasyToMiss:
    def test_audits_do_not_count_in_a_class_without_methods(self):
        def main():
            Progress.steps = 0

            def weigh(x, step):
                Progress.steps += 1
                return 3 if Progress.steps > 10 else 1

            return create_weighted_loop(weigh)

        assert_like_plain_loop(Trial(main).train(12), main)

    def test_audits_do_not_count_in_the_default_of_a_keyword(self):
        def main():
            def weigh(x, step, *, seen=[]):  # noqa: B006
                seen.append(step)
                return 3 if len(seen) > 10 else 1

            return create_weighted_loop(weigh)

        assert_like_plain_loop(Trial(main).train(12), main)

    def test_a_dictionary_may_be_a_queue(self):
        def main():
            bank = {}

            def weigh(x, step):
                bank[step] = x.abs().mean()
                if len(bank) > 3:
                    del bank[next(iter(bank))]
                return sum(bank.values())

            return create_weighted_loop(weigh)

        assert_like_plain_loop(Trial(main).train(12), main)

    def test_a_checkpoint_without_an_audit_holds_a_new_rate_of_dropout(self):
        def main():
            noise = nn.Dropout(0.5)

            def weigh(x, step):
                weight = noise(x).abs().mean()
                if step == 9:
                    noise.p = 0.1
                return weight

            return create_weighted_loop(weigh)

        checkpoint = Trial(main).train(11).save()
        assert_like_plain_loop(Trial(main).load(11, checkpoint).train(13), main)

    def test_a_checkpoint_without_an_audit_holds_a_global_that_has_first_changed_since_the_last(self):
        def main():
            global bad_epochs
            bad_epochs = 0

            def weigh(x, step):
                global bad_epochs
                bad_epochs += step == 9
                return 1 + bad_epochs if step == 12 else 1

            return create_weighted_loop(weigh)

        checkpoint = Trial(main).train(11).save()
        assert_like_plain_loop(Trial(main).load(11, checkpoint).train(13), main)

    def test_a_checkpoint_holds_a_counter_on_the_wrapper_of_ddp(self):
        def main():
            torch.distributed.init_process_group("gloo")
            model = nn.parallel.DistributedDataParallel(nn.Linear(4, 4))
            model.calls = 0

            def train_step(batch):
                model.calls += 1
                model(batch[0]).mean().backward()

            return divco.Loop(train_step, POINTS)

        def save(seat):
            return forked_shards.Shard(seat, main).train(3).save_all()

        def count_calls(seat):
            return forked_shards.Shard(seat, main).load(3, checkpoint).worker.step.module.model.calls

        checkpoint = forked_shards.run_shards(2, save)[0]
        assert list(forked_shards.run_shards(2, count_calls)) == [3, 3]


def create_loop(loader, then=lambda: None):
    model = nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(batch, step):
        model(batch[0]).mean().backward()
        optimizer.step()
        if step == 2:
            then()

    return divco.Loop(train_step, loader)


class TestLoaders:
    def test_a_step_that_asks_for_a_length_that_is_not_the_steps_of_an_epoch_is_refused(self):
        def main():
            loader = DataLoader(POINTS, 2)
            model = nn.Linear(4, 4)
            return divco.Loop(lambda batch: model(batch[0]).mean() * len(DataLoader(POINTS, 3)) / len(loader), loader)

        def start(seat):
            with pytest.raises(StepError) as refusal:
                forked_shards.Shard(seat, main).train(1)
            return str(refusal.value)

        found, _ = forked_shards.run_shards(2, start)
        assert_mentions(found, "test_scripts.py", "DataLoader", "2 batches", "DistributedSampler", "takes_turns")

    @pytest.mark.parametrize(
        ("change", "name"),
        [
            (lambda loader: loader.sampler.weights[1:].zero_(), "WeightedRandomSampler.weights"),
            (lambda loader: setattr(loader.batch_sampler, "batch_size", 3), "BatchSampler.batch_size"),
        ],
    )
    def test_the_body_may_not_change_the_sampler(self, change, name):
        def main():
            loader = DataLoader(TensorDataset(X), 2, sampler=WeightedRandomSampler([1.0] * len(X), len(X)))
            return create_loop(loader, then=lambda: change(loader))

        trial = Trial(main, shards=1).train(2)
        with pytest.raises(StepError) as refusal:
            trial.train(3)
        assert_mentions(refusal.value, "train_step", name, "set_epoch")


class TestVariables:
    def test_the_arguments_of_a_partial_have_the_names_of_its_parameters(self):
        head = nn.Linear(1, 1)
        assert divco.Loop(functools.partial(lambda network, batch: None, head)).network is head

    def test_weights_have_the_names_of_their_variables(self):
        names = [name for name, _ in script().named_parameters() if not name.endswith("bias")]
        assert sorted(names) == ["model.0.weight", "offset", "teachers_all_0.weight", "trainer_ema.0.weight"]

    def test_a_network_keeps_its_name_if_another_function_has_a_variable_for_it_too(self):
        def wrap(model):
            return lambda x: model(x)

        model = nn.Linear(4, 4)
        predict = wrap(model)
        loop = divco.Loop(lambda x: (predict(x), model))
        assert list(loop.state_dict()) == ["model.weight", "model.bias"]

    def test_a_variable_never_hides_an_attribute_of_a_step(self):
        training, validate, validate_every, device, step = 1, nn.Linear(1, 1), 3, 4, 5
        loop = divco.Loop(lambda batch: (training, validate, validate_every, device, step))
        assert (loop.training_, loop.validate_, loop.validate_every_, loop.device, loop.step) == (1, validate, 3, 4, 5)
        assert loop.training is True
        assert loop.validate_every is None
        assert not hasattr(loop, "validate")

    def test_the_functions_see_an_assignment(self):
        strength = 1
        loop = divco.Loop(lambda batch: None, validate=lambda: strength)
        loop.strength = 2
        assert loop.validate() == 2

    def test_a_method_brings_the_networks_of_its_trainer(self):
        class Trainer:
            def fit(self, batch):
                pass

        trainer = Trainer()
        trainer.G = nn.Linear(1, 1)
        loop = divco.Loop(trainer.fit)
        assert loop.G is trainer.G
        assert loop.self is trainer

    @pytest.mark.parametrize("base", [object, nn.Module])
    def test_a_method_trains_and_continues_with_the_attributes_of_its_object(self, base):
        class Trainer(base):
            def __init__(self):
                super().__init__()
                self.G = nn.Linear(4, 4)
                self.scale = nn.Parameter(torch.ones(()))
                self.optimizer = torch.optim.Adam([*self.G.parameters(), self.scale])
                self.count = 0

            def fit(self, batch):
                self.count += 1
                self.optimizer.zero_grad()
                (self.G(batch[0]) * self.scale - self.count).square().mean().backward()
                self.optimizer.step()

        def main():
            return divco.Loop(Trainer().fit, POINTS)

        whole = Trial(main)
        checkpoint = whole.train(3).save()
        assert "G.weight" in checkpoint[0]
        continued = Trial(main).load(3, checkpoint).train(STEPS)
        assert continued.hash() == whole.train(STEPS).hash()
        assert continued.worker.step.module.self.count == STEPS

    def test_a_default_brings_its_network(self):
        head = nn.Linear(1, 1)
        assert divco.Loop(lambda batch, scale=1, network=head: None).network is head

    def test_the_default_of_a_keyword_brings_its_network(self):
        head = nn.Linear(1, 1)
        assert divco.Loop(lambda batch, *, network=head: None).network is head

    def test_eval_does_not_call_the_method_that_has_created_the_loop(self):
        class Merging(nn.Module):
            def train(self, is_on):
                self.is_merged = not is_on

        solver = Solver()
        solver.adapter = Merging()
        solver.train().eval()
        assert not solver.net[1].training
        assert solver.adapter.is_merged

    def test_another_method_train_must_take_the_mode(self):
        class Fitting(nn.Module):
            def train(self, batch):
                return batch[0]

        model = Fitting()
        with pytest.raises(StepError) as refusal:
            divco.Loop(lambda batch: model.train(batch)).eval()
        assert_mentions(refusal.value, "train(False)", "rename", "batch[0]")

    def test_the_result_of_main_is_no_step(self):
        with pytest.raises(StepError, match="the function main"):
            packing.pack(packing.Request(script()))

    def test_a_network_may_move_to_the_gpu_of_its_rank(self):
        with Redirection("cpu").applying():
            assert nn.Linear(1, 1).to(1).weight.is_cpu

    def test_a_forgotten_nonlocal_gets_advice(self):
        def train_step(batch):
            total += batch  # noqa: F821, F841

        with pytest.raises(UnboundLocalError) as raised:
            train_step(1)
        assert "nonlocal total" in suggest_fix(raised.value)


@dataclasses.dataclass(frozen=True)
class Config:
    lr: float
    model: dict


def parse():
    parser = argparse.ArgumentParser()
    parser.add_argument("--learning-rate", type=float, default=1.0)
    parser.add_argument("--data", required=True)
    return parser.parse_args()


class TestArguments:
    def test_only_searched_fields_have_bare_names(self):
        searched = ["lr", "seed", "arguments.model.depth"]
        assert bundle.list_arguments(bind(repr, Config(0.1, {}), searched)) == ["lr"]
        assert bundle.list_arguments(bind(parse, [], searched)) == ["lr", "seed"]

    def test_other_epochs_than_those_of_the_script_are_refused(self):
        call = bind(lambda args: create_loop(DataLoader(POINTS, 2)), argparse.Namespace(epochs=100))
        Trial(call, shards=1, epochs=100)
        with pytest.raises(StepError, match="epochs is 100"):
            Trial(call, shards=1, epochs=2)

    def test_a_sweep_of_main_has_the_name_of_its_file(self):
        assert [_name_step(step) for step in (main, "jobs/vae.py:main", script)] == ["test_scripts", "vae", "script"]

    def test_main_parses_the_command_line(self):
        call = bind(parse, ["--data", "photos", "--learning-rate", "2"])
        assert vars(call()) == {"data": "photos", "learning_rate": 2}
        assert vars(call(learning_rate=0.5)) == {"data": "photos", "learning_rate": 0.5}

    @pytest.mark.parametrize(
        ("main", "arguments", "field", "meant"),
        [
            (parse, ["--data", "photos"], "learning_rat", "learning_rate"),
            (vars, argparse.Namespace(width=1), "widht", "width"),
            (repr, Config(0.1, {"depth": 2}), "model.dept", "model.depth"),
        ],
    )
    def test_a_misspelled_field_is_refused(self, main, arguments, field, meant):
        with pytest.raises(StepError) as raised:
            bind(lambda *given: main(*given), arguments)(**{field: 1})
        assert_mentions(raised.value, f"arguments.{field}", meant)

    @pytest.mark.parametrize(
        ("main", "arguments"), [(parse, Config(1, {})), (repr, []), ("a.py:main", []), (parse, [1])]
    )
    def test_main_must_take_them(self, main, arguments):
        with pytest.raises(TypeError, match="arguments"):
            divco.run(main, arguments=arguments)


def main(args):
    logging.getLogger().addHandler(logging.NullHandler())
    torch.autograd.set_detect_anomaly(True)
    return script(args.lr, args.n, is_distributed=True)


@pytest.mark.long
def test_a_killed_sweep_over_a_namespace_equals_ddp():
    search = {"parameters": {"lr": [0.05], "n": [2, 3]}, "method": "grid", "limits": {"max_trials": 1}}
    settings = {"epochs": 2, "shards": {"data": 2}, "seed": 0, "checkpoint": {"every": 2}, "devices": "cpu:1"}
    pathlib.Path("kill").touch()
    arguments = argparse.Namespace(lr=1.0, n=1)
    sweep = divco.run(main, arguments=arguments, goal={"error": "minimize"}, **search, **settings)
    assert not os.path.exists("kill")

    trial = sweep[0]
    handlers = list(logging.getLogger().handlers)
    trained = trial.load(at_step="last")
    assert (logging.getLogger().handlers, torch.is_anomaly_enabled()) == (handlers, False)
    with pytest.warns(UserWarning, match="restores no optimizer.*resume=True"):
        assert not trained.optimizer.state
    expected, _ = forked_shards.run_with_gloo(2, lambda: train_plainly(lr=0.05, is_distributed=True))
    assert_equal(read(trained), expected)

    assert trial.metrics["error"] == pytest.approx(trained.validate()["error"].item(), rel=1e-5)
    loaders = [DataLoader(POINTS, 2, sampler=DistributedSampler(POINTS, 2, rank)) for rank in range(2)]
    assert_equal(trial.batch(1).shards, [next(iter(loader)) for loader in loaders])

    larger = sweep.extend(1)[1]
    assert (larger.state, larger.parameters["n"], larger.step) == ("succeeded", 3, 4)
