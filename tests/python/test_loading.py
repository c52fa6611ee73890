"""Tests `trial.load()`, `trial.state_dict()` and exports."""

import argparse
import functools
import os
import pathlib
import random
import subprocess
import sys
import warnings
import weakref

import divco
import numpy
import pytest
import torch
from assertions import assert_equal
from divco._bundle import packing
from divco._child.state import state
from divco._client import loading
from divco._core import tensors
from divco._core.errors import ChangedError
from divco._state import descriptions
from stand_in import Trial, send, write_file
from torch import nn
from trainers import Trainer

SMALL = {"steps": 4, "batch_size": 4, "shards": {"data": 2}, "checkpoint": {"every": 2}, "progress": False}
X = torch.linspace(-1, 1, 4)[None]

SCRIPT = """
import argparse, pathlib, divco, torch, helper
from torch import nn

SHIFT = 1.0

class Rows(torch.utils.data.Dataset):
    def __init__(self):
        self.file = "rows.txt"
    def __setstate__(self, state):
        self.file = state["file"]
        open(self.file).close()
    def __len__(self):
        return 8
    def __getitem__(self, row):
        return {"x": torch.full([2], row / 8)}

def predict(G, point):
    return helper.FACTOR * G(point) + SHIFT

class Counter:
    def __init__(self):
        self.losses = []
    def count(self):
        self.losses.append(0)

def main():
    argparse.ArgumentParser().parse_args()
    G = nn.Linear(2, 1)
    optimizer = torch.optim.Adam(G.parameters())
    point = torch.randn(2)
    counter = Counter()
    def train_step(batch):
        counter.count()
        loss = G(batch["x"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss
    def validate():
        return {"result": predict(G, point)}
    return divco.Loop(train_step, validate=validate)

best = divco.run(main, data=Rows(), steps=4, batch_size=4, devices="cpu:1", progress=False).best
method = Counter.count
SHIFT = helper.FACTOR = 5.0
assert abs(best.load().validate()["result"] - best.metrics["result"]) < 1e-6
assert Counter.count is method and __import__("helper") is helper
"""

LATE_IMPORTS = {
    "late_factor.py": "VALUE = 2",
    "late_package/shift.py": "VALUE = 3",
    "late_package/__init__.py": """
import torch
class Net(torch.nn.Linear):
    def forward(self, x):
        return 0 * super().forward(x) + len(x)
    def read(self):
        from .shift import VALUE
        return VALUE
""",
    "script.py": """
import divco, torch
from late_package import Net
def main():
    net = Net(4, 1)
    def validate():
        import late_factor
        return {"factor": late_factor.VALUE, "shift": net.read()}
    return divco.Loop(lambda batch: net(batch).sum(), torch.ones(40, 4), validate=validate)
""",
}


class Raised(nn.Linear):
    """Has extra state, and an attribute that the training changes."""

    def __init__(self):
        super().__init__(4, 4)
        self.gain = 1.0
        self.level = 0

    def forward(self, x):
        return self.gain * super().forward(x) + self.level

    def get_extra_state(self):
        return self.level

    def set_extra_state(self, level):
        self.level = level


def adapt(alpha=1.0, spread=1.0):
    """Keeps `alpha` in a variable of the loop, and `spread` in none. Its validation swaps its own average in."""
    net = Raised()
    embed = nn.Linear(4, 4).requires_grad_(False)
    embed.weight *= spread
    shadow = net.weight.detach().clone()
    optimizer = torch.optim.SGD(net.parameters(), 0.01)

    def train_step(batch):
        loss = (alpha * net(embed(batch["x"])) - batch["x"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        shadow.lerp_(net.weight.detach(), 0.5)
        net.level += 0.125
        net.gain -= 0.125
        return loss

    @torch.no_grad()
    def validate():
        trained = net.weight.clone()
        net.weight.copy_(shadow)
        error = (alpha * net(embed(X)) - X).square().mean()
        net.weight.copy_(trained)
        return {"error": error}

    rows = [{"x": torch.randn(4)} for _ in range(8)]
    return divco.Loop(train_step, rows, validate=validate, validate_every=2)


class Normalized(Trainer):
    def __init__(self):
        super().__init__()
        self.net = nn.Sequential(nn.utils.spectral_norm(nn.Linear(4, 4)), nn.BatchNorm1d(4), nn.Dropout(0.2))
        self.optimizer = torch.optim.Adam(self.net.parameters())

    def load_data(self):
        return [{"x": x} for x in torch.arange(64.0).sin().view(16, 4)]

    def train_step(self, batch):
        loss = (self.net(batch["x"]) - batch["x"]).square().mean()
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss


class Averaged(Normalized):
    def __init__(self):
        super().__init__()
        self.ema = torch.optim.swa_utils.AveragedModel(self.net, use_buffers=True)

    def train_step(self, batch):
        loss = super().train_step(batch)
        self.ema.update_parameters(self.net)
        return loss


def measure(step):
    return step.validate()["error"].item()


def describe(step):
    return tensors.checksum_each(dict(step.named_parameters())), descriptions.describe(step)


def describe_process():
    generators = torch.get_rng_state().tolist(), random.getstate(), numpy.random.get_state()[1].tolist()
    flags = torch.get_default_dtype(), torch.is_grad_enabled(), torch.are_deterministic_algorithms_enabled()
    return generators, flags, os.getcwd(), dict(os.environ), list(sys.path), list(sys.meta_path), sys.modules[__name__]


def load_without_program(trial, create):
    """Loads a trial of the stand-in, with the answer that PythonStepLoading.cs would give."""
    digest = packing.pack(packing.Request(create)).value.rpartition(":")[2]
    listed = send(trial.worker.state.list_state)
    weights, optimizer = trial.read_state()

    def store(path, content):
        with open(path, "wb") as file:
            return {"path": os.path.abspath(path), "entries": write_file(file.fileno(), content)}

    answer = {
        "expect": {"reads": [], "results": None, "refusals": {}},
        "files": {"use": "visit", "ledgers": [], "trial": None},
        "open": trial.open_fields | {"reads_data": False},
        "bundle": f"{os.environ['DIVCO_TRUSTED_CODE']}/{digest}.zip",
        "weights": store("weights", weights),
        "optimizer": store("optimizer", optimizer) if listed["has_declared_state"] else None,
        "outline": {"frozen": listed["frozen"], "attributes": listed["attributes"]},
    }
    return loading.load_step("sweep/0", answer, device=None)


@pytest.mark.filterwarnings("error::UserWarning")
class TestLoadedStep:
    @pytest.mark.parametrize("create", [Normalized.main, Averaged.main])
    def test_it_has_the_trained_tensors_and_all_its_layers_evaluate(self, create):
        trial = Trial(create).train(3)
        step = load_without_program(trial, create)
        assert_equal(step.state_dict(), trial.worker.step.module.state_dict())
        assert [name for name, layer in step.named_modules() if layer.training] == []

    def test_an_export_would_have_the_networks_of_a_module_only_once(self):
        keys = send(Trial(Normalized.main).worker.state.list_state)["keys"]
        assert [key for own in keys.values() for key in own if key.startswith("self.")] == []

    def test_it_has_the_arguments_and_the_state_and_leaves_the_process_alone(self):
        trial = Trial(adapt, arguments={"alpha": 4.0, "spread": 0.5}).train(4)
        before = describe_process()
        step = load_without_program(trial, adapt)
        assert describe_process() == before
        assert measure(step) == measure(trial.worker.step.module)

    def test_an_import_inside_a_function_gets_the_stored_module(self, monkeypatch):
        for name, text in LATE_IMPORTS.items():
            pathlib.Path(name).parent.mkdir(exist_ok=True)
            pathlib.Path(name).write_text(text)
            os.utime(name, (1, 1))
        monkeypatch.syspath_prepend(os.getcwd())
        script = {"__name__": "__main__"}
        exec(compile(LATE_IMPORTS["script.py"], os.path.abspath("script.py"), "exec"), script)
        step = load_without_program(Trial(script["main"]).train(1), script["main"])

        for name in ("late_factor.py", "late_package/shift.py"):
            pathlib.Path(name).write_text("VALUE = 100")
        present = {name: module for name, module in sys.modules.items() if name.startswith("late_")}
        before = describe_process()
        assert step.validate() == step.validate() == {"factor": 2, "shift": 3}
        assert torch.compile(step.net, backend="eager", fullgraph=True)(X) == 1
        assert describe_process() == before
        assert {name: module for name, module in sys.modules.items() if name.startswith("late_")} == present


@pytest.mark.long
@pytest.mark.filterwarnings("error::UserWarning:test_loading")
class TestSearchedStep:
    @pytest.fixture(scope="class")
    @classmethod
    def trial(cls, server):
        """The folder `exported` has the trial's export."""
        parameters = {"arguments.alpha": [4.0], "arguments.spread": [0.5]}
        search = {"method": "grid", "parameters": parameters, "goal": {"error": "minimize"}}
        best = divco.run(adapt, server=server, **search, **SMALL).best
        best.export("exported")
        return best

    def test_load_gives_the_metric_in_any_mode_and_leaves_the_process_alone(self, trial):
        os.chdir("exported")
        torch.set_default_dtype(torch.float64)
        with torch.inference_mode(), torch.device("meta"):
            before = describe_process()
            step = trial.load()
            assert describe_process() == before
        assert measure(step) == pytest.approx(trial.value)
        assert not step.training
        assert not step.net.weight.is_inference()

    def test_load_takes_any_checkpoint(self, trial):
        assert [trial.load(at_step=step).net.level for step in (2, 4)] == [0.25, 0.5]

    def test_load_runs_a_strangers_code_only_with_trust(self, trial, monkeypatch):
        monkeypatch.setenv("DIVCO_TRUSTED_CODE", os.path.abspath("other-steps"))
        with pytest.raises(divco.InputError, match="trust_code=True"):
            trial.load()
        assert measure(trial.load(trust_code=True)) == pytest.approx(trial.value)

    def test_load_refuses_a_built_in_task_with_the_way_to_its_generator(self, server):
        spec = {"dataset": {"name": "modes"}, "model": {"width": 2}}
        best = divco.run(spec=spec, server=server, **SMALL | {"steps": 1})[0]
        with pytest.raises(divco.InputError, match="built-in.*export.*generator.py"):
            best.load()

    def test_an_export_names_other_arguments(self, trial):
        with pytest.warns(UserWarning, match=r"alpha \(1 instead of 4\).*trial.load"):
            divco.load_export("exported", adapt())

    def test_the_weights_alone_are_those_of_load_and_need_no_trust(self, trial, monkeypatch):
        expected = dict(trial.load(at_step=2).state_dict())
        del expected["net._extra_state"]
        monkeypatch.setenv("DIVCO_TRUSTED_CODE", os.path.abspath("other-steps"))
        assert_equal(dict(sorted(trial.state_dict(at_step=2).items())), dict(sorted(expected.items())))

    def test_an_export_has_the_state_and_the_frozen_tensors(self, trial):
        step = adapt(alpha=4)
        divco.load_export("exported", step)
        assert measure(step) == pytest.approx(trial.value)

    @pytest.mark.parametrize("wrap", [lambda network: network, functools.partial(torch.compile, backend="eager")])
    def test_the_only_trained_network_gets_its_own_state(self, trial, wrap):
        network = Raised()
        divco.load_export("exported", wrap(network))
        assert (network.gain, network.level) == (1 - trial.best_step / 8, trial.best_step / 8)

    @pytest.mark.parametrize(
        "change",
        [
            lambda step: step.add_module("embed", nn.Linear(4, 5)),
            lambda step: step.add_module("added", nn.Linear(4, 4)),
            lambda step: setattr(step, "net", nn.Linear(4, 4)),
            lambda step: setattr(step, "alpha", 2),
        ],
        ids=["another shape", "a new layer", "other state", "a warning as an error"],
    )
    def test_a_failure_leaves_the_step_as_it_was(self, trial, change):
        step = adapt(alpha=4)
        change(step)
        before = describe(step)
        with pytest.raises((RuntimeError, UserWarning), match=r"trial\.load\(\)"):
            divco.load_export("exported", step)
        assert describe(step) == before

    def test_a_failure_of_the_second_network_leaves_the_first_as_it_was(self, trial):
        network = Raised()
        before = describe(network)
        with pytest.raises(RuntimeError, match="Only in the trial: bias"):
            divco.load_export("exported", net=network, embed=nn.Linear(4, 4, bias=False))
        assert describe(network) == before


@pytest.mark.long
def test_a_scripts_loop_loads_there_and_without_its_files_and_names_its_unsaved_state():
    for name, text in {"train.py": SCRIPT, "helper.py": "FACTOR = 2.0", "rows.txt": ""}.items():
        pathlib.Path(name).write_text(text)
    subprocess.run([sys.executable, "train.py"], check=True, timeout=600)
    for name in ("train.py", "helper.py", "rows.txt"):
        os.remove(name)

    best = divco.Sweep(next(pathlib.Path("results").glob("train-*"))).best
    with warnings.catch_warnings():
        warnings.simplefilter("error", UserWarning)
        step = best.load()
    assert step.counter.losses == [0] * 4
    assert step.validate()["result"].item() == pytest.approx(best.metrics["result"])
    assert "helper" not in sys.modules

    best.export("exported")
    step.point = torch.randn(2)
    with pytest.warns(UserWarning, match="differs in point"):
        divco.load_export("exported", step)


def split_randomly():
    rows = [{"x": torch.tensor([numpy.random.rand() + random.random()])} for _ in range(24)]
    training, validation = torch.utils.data.random_split(rows, [16, 8])
    G = nn.Linear(1, 1)
    optimizer = torch.optim.Adam(G.parameters())

    def train_step(batch):
        loss = G(batch["x"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def validate():
        return {"result": G(torch.stack([row["x"] for row in validation])).mean()}

    return divco.Loop(train_step, training, validate=validate)


@pytest.mark.long
def test_a_loaded_loop_has_the_random_split_of_its_trial(tmp_path):
    best = divco.run(split_randomly, results=tmp_path, devices="cpu:1", **SMALL).best
    assert best.load().validate()["result"].item() == pytest.approx(best.metrics["result"], abs=1e-6)


class Adapted(Normalized):
    """Has a weight of its own, and a frozen one that's too large for a checkpoint. It needs a file to be built."""

    def __init__(self):
        super().__init__()
        self.scale = nn.Parameter(torch.tensor(float(pathlib.Path("scale.txt").read_text())))
        self.base = nn.Linear(4, 4)
        self.base.table = nn.Parameter(torch.zeros(state.FROZEN_BYTES // 4 + 1))
        self.base.requires_grad_(False)


@pytest.mark.long
def test_the_weights_of_a_module_come_once_and_without_its_main_and_name_what_they_lack():
    pathlib.Path("scale.txt").write_text("2")
    trial = divco.run(Adapted.main, steps=2, batch_size=4, devices="cpu:1", progress=False).best
    loaded = trial.load()
    built = Adapted.main()
    os.remove("scale.txt")

    with pytest.warns(UserWarning, match="frozen tensors base.table;"):
        weights = trial.state_dict()
    with pytest.warns(UserWarning, match="frozen tensors base.table;"):
        trial.export("exported")
    assert [key for key in weights if key.startswith("self.")] == ["self.scale"]
    assert loaded.self.state_dict().keys() - weights.keys() == {"scale", "base.table"}
    assert_equal(weights, {key: loaded.state_dict()[key] for key in weights})
    divco.load_export("exported", built)
    assert_equal(built.state_dict(), loaded.state_dict())


def hold(value):
    module = nn.Sequential(nn.Linear(2, 2))
    module[0].held = value
    return module


def register_cache(tensor):
    layer = nn.Module()
    layer.register_buffer("cache", tensor, persistent=False)
    return layer


def compare(one, other):
    return descriptions.list_differences(descriptions.describe(one), descriptions.describe(other))


class TestAttributes:
    @pytest.mark.parametrize(
        "create",
        [
            lambda number: number,
            lambda number: f"mode {number}",
            lambda number: [None, 5][number],
            lambda number: (1, number),
            lambda number: {"scaling": {"default": number}},
            lambda number: argparse.Namespace(depth=number),
            lambda number: lambda x: number * x,
            lambda number: functools.partial(torch.add, alpha=number),
            lambda number: [torch.relu, torch.tanh][number],
            lambda number: [nn.ReLU, nn.GELU][number](),
            lambda number: nn.Dropout(number / 2),
            lambda number: torch.randn(600, 600, generator=torch.Generator().manual_seed(number)),
            lambda number: register_cache(torch.randperm(99, generator=torch.Generator().manual_seed(number))),
            lambda number: numpy.random.default_rng(number).random(5),
            lambda number: [nn.PReLU(init=number)],
        ],
    )
    def test_an_argument_shows_wherever_a_constructor_leaves_it(self, create):
        assert compare(hold(create(0)), hold(create(0))) == []
        assert compare(hold(create(0)), hold(create(1)))[0].startswith("0.held")

    def test_weights_modes_wrappers_and_rounding_are_no_differences(self):
        def create(error):
            layer = nn.utils.spectral_norm(nn.Linear(2, 2))
            layer.table = torch.arange(1000).sin() * (1 + error)
            layer.hook = layer.register_forward_hook(print)
            layer.aliases = [layer, layer.bias]
            return layer

        assert compare(hold(create(0)), hold(torch.compile(create(1e-6), backend="eager")).eval()) == []

    def test_odd_objects_give_a_small_description(self):
        class Strict:
            __slots__ = ()

            def __getattr__(self, name):
                raise KeyError(name)

        chain = functools.reduce(lambda rest, _: [rest], range(5000), None)
        odd = [Strict(), weakref.proxy(nn.Module()), chain, ["caption"] * 10**6, {"\udc80": 1}, torch.empty(0), torch]
        assert len("".join(descriptions.describe(hold(odd))).encode()) < 20_000

    def test_a_list_from_a_set_may_have_another_order(self):
        assert compare(hold(["a", "b"]), hold(["b", "a"])) == []
        assert compare(hold(["a", "b"]), hold(["a", "c"])) != []

    def test_strings_stay_secret(self):
        assert "hunter2" not in str(descriptions.describe(hold(["hunter2"])))


class WithBase(Normalized):
    def __init__(self):
        super().__init__()
        self.base = nn.Sequential(*(nn.Linear(16, 16) for _ in range(3))).requires_grad_(False)
        self.register_buffer("sparse", torch.eye(2).to_sparse())


class TestFrozenTensors:
    def test_the_smallest_are_stored_and_the_others_are_checked(self, monkeypatch):
        class Other(WithBase):
            def __init__(self):
                super().__init__()
                self.base[1].weight += 1

        monkeypatch.setattr(state, "FROZEN_BYTES", 3000)
        checkpoint = Trial(WithBase.main).train(1).save()
        assert [name for name in checkpoint[0] if "base" in name] == ["base.0.bias", "base.1.bias", "base.2.bias"]
        with pytest.raises(ChangedError, match="base.1.weight"):
            Trial(Other.main).load(1, checkpoint)

    def test_a_stored_network_that_the_loop_does_not_use_may_go(self):
        checkpoint = Trial(WithBase.main).train(1).save()
        assert "base.0.weight" in checkpoint[0]
        assert Trial(Normalized.main).load(1, checkpoint).prove() == Trial(WithBase.main).load(1, checkpoint).prove()
        without, whole = (Trial(kind.main).load(1, checkpoint).train(2) for kind in (Normalized, WithBase))
        assert without.records[-1]["curves"] == whole.records[-1]["curves"]
