"""Tests steps that use torch.compile."""

import copy
import functools
import io
import os
import pathlib
import pickle
import shutil
import types

import divco
import pytest
import torch
from assertions import assert_mentions
from divco._bundle import pickling
from divco._bundle.identity import Identity
from divco._child.process import backend_flags, user_warnings
from divco._state import descriptions
from divco._state.found import StoredValues
from divco.recipes.arguments import watch_input
from stand_in import Trial
from test_start_from import start
from torch import nn
from torch.nn import functional as F
from torch.nn.attention.flex_attention import flex_attention

pytestmark = pytest.mark.usefixtures("unchecked_rows")

trace = functools.partial(torch.compile, backend="eager")


@pytest.fixture(autouse=True)
def new_compiler():
    torch.compiler.reset()
    user_warnings.take()
    yield
    torch.compiler.reset()


class Base(nn.Module):
    def load_data(self):
        return [{"x": torch.arange(row, row + 4.0).sin()} for row in range(32)]


class Model(nn.Module):
    def __init__(self):
        super().__init__()
        self.encoder = nn.Linear(4, 4).requires_grad_(False)
        self.decoder = nn.Sequential(nn.Linear(4, 4), nn.BatchNorm1d(4))
        self.decoder.register_buffer("phase", torch.rand(4))
        self.generator = torch.Generator()
        self.calls = 0

    def forward(self, x):
        return self.decoder(self.encoder(x)) + self.decoder.phase


class Named(Base):
    replicated = ("model.calls", "ema")

    def __init__(self, way=None):
        super().__init__()
        self.model = Model()
        if way in ("regional", "nested"):
            self.model.decoder[0] = trace(self.model.decoder[0])
            self.model.decoder = trace(self.model.decoder)
        if way in ("network", "nested"):
            self.model = trace(self.model)
        if way == "in place":
            self.model.compile(backend="eager")
        if way == "method":
            self.fit = trace(self.fit)
        self.ema = types.SimpleNamespace(network=copy.deepcopy(self.model).requires_grad_(False))

    def compute_loss(self, batch):
        return (self.model(batch["x"]) - torch.rand(4, generator=self.model.generator)).square().mean()

    @divco.after("fit")
    def follow(self, step):
        self.model.calls += 1
        for average, weight in zip(self.ema.network.parameters(), self.model.parameters()):
            average.lerp_(weight, 0.5)


class Updating(Named):
    optimizers = {"model.decoder": {"ema_decay": 0.5}}

    @divco.update("model.decoder")
    def fit(self, batch):
        return self.compute_loss(batch)


class Iterating(Named):
    follow = None

    def __init__(self, way=None):
        super().__init__(way)
        self.optimizer = torch.optim.Adam(self.model.decoder.parameters())

    @divco.iteration
    def fit(self, batch):
        self.model.encoder.eval()
        self.optimizer.zero_grad()
        self.compute_loss(batch).backward()
        self.optimizer.step()
        with torch.no_grad():
            Named.follow(self, batch["step"])


FORMS = [(Updating, 2), (Iterating, 1)]


class TestNames:
    @pytest.fixture(autouse=True)
    def only_wrappers(self):
        """Names don't depend on the tracing, which takes seconds."""
        with torch.compiler.set_stance("force_eager"):
            yield

    @pytest.mark.parametrize("way", ["network", "regional", "nested", "in place", "method"])
    @pytest.mark.parametrize(("kind", "shards"), FORMS)
    def test_compiling_changes_nothing_in_a_checkpoint(self, kind, shards, way):
        plain = Trial(kind, shards).train(2)
        compiled = Trial(lambda: kind(way), shards).train(2, audits=[1])
        assert compiled.worker.state.live.list_keys() == {}
        assert (compiled.hash(), compiled.probed, compiled.warning) == (plain.hash(), plain.probed, None)
        described = [descriptions.describe(one.worker.step.module) for one in (plain, compiled)]
        assert descriptions.list_differences(*described) == []

    def test_a_wrapper_around_the_step_trains_with_a_warning(self):
        assert Trial(lambda: trace(Updating())).train(1).hash() == Trial(Updating).train(1).hash()
        assert_mentions(*user_warnings.take(), "torch.compile", "__init__")

    @pytest.mark.parametrize(("first", "second"), [(None, "nested"), ("nested", None)])
    @pytest.mark.parametrize(("kind", "shards"), FORMS)
    def test_a_second_stage_may_add_or_remove_it(self, kind, shards, first, second):
        source = Trial(lambda: kind(first), shards).train(2)
        same, expected = start(source, lambda: kind(first), shards=shards, seed=1)
        other, answer = start(source, lambda: kind(second), shards=shards, seed=1)
        assert (answer, other.train(3).hash()) == (expected, same.train(3).hash())

    @pytest.mark.parametrize(("first", "second"), [(None, "nested"), ("nested", None)])
    def test_a_second_stage_finds_an_average_by_the_names_of_weights(self, first, second):
        class Shadowed(Updating):
            def __init__(self, way):
                super().__init__(way)
                self.ema = {name: weight.detach().clone() for name, weight in self.model.named_parameters()}

            def follow(self, step):
                for name, weight in self.model.named_parameters():
                    self.ema[name].lerp_(weight, 0.5)

        source = Trial(lambda: Shadowed(first)).train(2)
        trial, _ = start(source, lambda: Shadowed(second))
        torch.testing.assert_close(*(list(one.train(3).worker.step.module.ema.values()) for one in (source, trial)))

    def test_declared_state_keeps_both_a_wrapper_and_its_original(self):
        def create():
            step = Updating()
            step.ema.fast = trace(step.ema.network)
            return step

        trial = Trial(create)
        ema = trial.worker.step.module.ema
        before = dict(vars(ema))
        trial.load(2, Trial(create).train(2).save())
        assert vars(ema) == before

    def test_undeclared_state_has_its_plain_path(self):
        class Undeclared(Updating):
            replicated = ("ema",)

        _, stored = Trial(lambda: Undeclared("nested")).train(3, audits=[2]).save()
        assert "self.model.calls" in StoredValues.parse(stored, stored.get).nodes


def test_a_recipe_reads_the_features_of_a_compiled_network():
    network = trace(nn.Sequential(nn.Linear(2, 3), nn.Linear(3, 1)))
    network(torch.ones(2))
    with watch_input(network, "1") as inputs:
        network(torch.ones(2))
    assert [len(one) for one in inputs] == [3]


class Scaled(nn.Linear):
    def forward(self, tokens, factor):
        return super().forward(tokens) * factor


class Varying(Base):
    def __init__(self, varies="length", dynamic=None):
        super().__init__()
        self.G = trace(Scaled(4, 4), dynamic=dynamic)
        self.varies = varies

    @divco.update("G")
    def fit(self, batch):
        number = 4 + int(batch["step"])
        length, factor = (number, 2) if self.varies == "length" else (2, number)
        return self.G(batch["x"][:, None].repeat(1, length, 1), factor).square().mean()


class VaryingIteration(Varying):
    def __init__(self, varies):
        super().__init__(varies)
        self.optimizer = torch.optim.SGD(self.G.parameters())

    @divco.iteration
    def fit(self, batch):
        self.optimizer.zero_grad()
        super().fit(batch).backward()
        self.optimizer.step()


def send_instance(step):
    file = io.BytesIO()
    pickling.create_pickler_class()(file).dump(step)
    return pickle.loads(file.getvalue())


@pytest.mark.slow
class TestRecompilations:
    @pytest.mark.parametrize(
        ("kind", "shards", "varies", "cause"),
        [
            (Varying, 2, "length", "axis 1 of tokens"),
            (VaryingIteration, 1, "factor", "factor varies"),
            (VaryingIteration, 1, "length", "axis 1 of tokens"),
        ],
    )
    def test_one_early_warning_says_what_varies(self, kind, shards, varies, cause):
        trial = Trial(lambda: kind(varies), shards).train(2)
        assert user_warnings.take() == []
        trial.train(4)
        assert_mentions(*user_warnings.take(), "forward", "test_compile.py", cause, "dynamic=True")
        trial.train(5)
        assert user_warnings.take() == []

    def test_the_error_at_the_limit_says_it_too(self, monkeypatch):
        monkeypatch.setattr(backend_flags, "_MOST_COMPILATIONS", 2)
        torch._dynamo.config.recompile_limit = 2
        trial = Trial(Varying)
        with pytest.raises(torch._dynamo.exc.FailOnRecompileLimitHit) as raised:
            trial.train(3)
        error = trial.worker.explain(raised.value)
        assert error.kind == "refused"
        assert_mentions(str(error).splitlines()[0], "axis 1 of tokens", "dynamic=True")

    @pytest.mark.parametrize(("varies", "carry"), [("length", copy.deepcopy), ("factor", send_instance)])
    def test_the_advice_ends_them_even_in_a_copy(self, varies, carry):
        trials = [Trial(lambda: carry(Varying(varies, dynamic=True)), workers=count) for count in (1, 2)]
        with torch.compiler.set_stance("fail_on_recompile"):
            assert len({trial.train(5, audits=[2]).hash() for trial in trials}) == 1

    def test_a_layer_that_is_compiled_in_place_arrives_so(self):
        layer = Scaled(4, 4)
        layer.compile(backend="eager", dynamic=True)
        sent = send_instance(layer)
        sent(torch.ones(2, 4), 2).sum().backward()
        assert sent.weight.grad is not None
        with torch.compiler.set_stance("fail_on_recompile"):
            sent(torch.ones(3, 4), 3)
            with pytest.raises(RuntimeError, match="recompile"):
                sent(torch.ones(4), 3)

    def test_an_instance_that_follows_the_advice_is_another_step(self):
        def identify(dynamic):
            torch.manual_seed(0)
            identity = Identity()
            identity.add("step", Varying(dynamic=dynamic))
            return identity.parts

        assert identify(None) == identify(None) != identify(True)


class Attending(Base):
    def __init__(self):
        super().__init__()
        self.G = trace(nn.Linear(4, 64))
        self.attend = trace(flex_attention)

    @divco.update("G")
    def fit(self, batch):
        return self.G(batch["x"]).square()

    def sample(self, batch):
        tokens = self.G(batch["x"]).view(-1, 1, 4, 16)
        return {"y": self.attend(tokens, tokens, tokens)}


class AttendingCompiled(Attending):
    @torch.compiler.set_stance("default")
    def sample(self, batch):
        return super().sample(batch)


@pytest.mark.slow
def test_uncompiled_flex_attention_gets_a_warning_whose_line_helps():
    eager = Trial(Attending).train(1)
    eager.measure()
    assert_mentions(*user_warnings.take(), "flex_attention", '@torch.compiler.set_stance("default")')
    compiled = Trial(AttendingCompiled).train(1)
    compiled.measure()
    assert user_warnings.take() == []
    assert compiled.train(3).hash() == eager.train(3).hash()


class Limited(Base):
    def __init__(self):
        super().__init__()
        self.G = nn.Linear(2, 2)

    @divco.update("G")
    def fit(self, batch):
        return {"error": self.G.weight.square().sum(), "is_limited": float(torch._inductor.config.deterministic)}


@pytest.mark.parametrize("is_exact", [True, False])
def test_only_an_exact_trial_limits_inductor(is_exact):
    [record] = Trial(Limited, shards=1, is_exact=is_exact).train(1).records
    [losses] = record["losses"]
    assert losses["curves"]["is_limited"] == is_exact


class Gan(Base):
    """Each shard has another length, and each process its own cache, as on different machines."""

    def __init__(self, caches):
        super().__init__()
        os.environ["TORCHINDUCTOR_CACHE_DIR"] = f"{caches}/{os.getpid()}"
        self.G = torch.compile(nn.Sequential(nn.Linear(4, 4), nn.LayerNorm(4), nn.Dropout(0.1)), dynamic=True)
        self.D = nn.Linear(4, 1)

    def stretch(self, batch):
        return batch["x"][:, None] * torch.rand(int(torch.randint(4, 40, ())), 1)

    @divco.update("D")
    def d(self, batch):
        real = self.stretch(batch)
        return F.softplus(self.D(self.G(real))) + F.softplus(-self.D(real))

    @divco.update("G")
    def g(self, batch):
        loss = F.softplus(-self.D(self.G(self.stretch(batch))))
        return {"adv": loss, "graphs": torch._dynamo.utils.counters["stats"]["unique_graphs"]}


@pytest.mark.long
class TestProgram:
    def test_a_compiled_second_stage_loads_into_any_form(self, server):
        settings = {"module": Updating, "batch_size": 8, "server": server, "progress": False}
        first = divco.run(steps=4, optimizer={"lr": 0.1}, **settings).best
        second = divco.run(
            steps=5, optimizer={"lr": 1e-8}, arguments={"way": "nested"}, start_from=first.id, **settings
        )
        loaded = second.best.load()
        assert loaded.model.calls == 5
        for step in (Updating(), trace(Updating("regional"))):
            second.best.load_into(step)
            torch.testing.assert_close(list(step.parameters()), list(loaded.parameters()))
            torch.testing.assert_close(list(step.ema.network.parameters()), list(loaded.ema.network.parameters()))
        second.best.export("export")
        assert not any(b"_orig_mod" in file.read_bytes() for file in pathlib.Path("export").iterdir())

    def test_the_user_sees_what_varies(self, capfd):
        divco.run(module=Varying(), steps=12, batch_size=8, devices="cpu:1")
        assert_mentions("".join(capfd.readouterr()), "axis 1 of tokens", "dynamic=True")

    @pytest.mark.skipif(not shutil.which(os.environ.get("CXX", "g++")), reason="needs g++, which .ci/run installs")
    def test_inductor_gives_one_hash_on_one_and_two_workers(self):
        caches = pathlib.Path("caches").absolute()
        settings = {"steps": 20, "batch_size": 8, "shards": {"data": 2}, "arguments": {"caches": str(caches)}}
        one, two = (
            divco.run(module=Gan, results=f"on{count}", devices="cpu:2", resources={"workers": count}, **settings).best
            for count in (1, 2)
        )
        assert one.weights_sha256 == two.weights_sha256
        assert one.metrics["loss_graphs"] == two.metrics["loss_graphs"] == 2
        assert sum(any(cache.rglob("*.so")) for cache in caches.iterdir()) == 3
