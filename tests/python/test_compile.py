"""Tests loops that use torch.compile."""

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
from plain_training import find_trainer
from stand_in import Trial
from torch import nn
from torch.nn import functional as F
from torch.nn.attention.flex_attention import flex_attention
from trainers import Numbering
from trials import load_exported

trace = functools.partial(torch.compile, backend="eager")


@pytest.fixture(autouse=True)
def new_compiler():
    torch.compiler.reset()
    user_warnings.take()
    yield
    torch.compiler.reset()


class Base(Numbering):
    """Subclasses create `optimizer`, and define `compute_loss`."""

    def load_data(self):
        return [{"x": torch.arange(row, row + 4.0).sin()} for row in range(32)]

    def train_step(self, batch):
        loss = self.compute_loss(batch)
        descend(self.optimizer, loss)
        return loss


def descend(optimizer, loss):
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()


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
            self.train_step = trace(self.train_step)
        self.ema = types.SimpleNamespace(network=copy.deepcopy(self.model).requires_grad_(False))
        self.optimizer = torch.optim.Adam(self.model.decoder.parameters())

    def compute_loss(self, batch):
        return (self.model(batch["x"]) - torch.rand(4, generator=self.model.generator)).square().mean()

    def train_step(self, batch):
        self.model.encoder.eval()
        loss = super().train_step(batch)
        self.model.calls += 1
        with torch.no_grad():
            self.move_average()
        return loss

    def move_average(self):
        for average, weight in zip(self.ema.network.parameters(), self.model.parameters()):
            average.lerp_(weight, 0.5)


class TestNames:
    @pytest.fixture(autouse=True)
    def only_wrappers(self):
        """Names don't depend on the tracing, which takes seconds."""
        with torch.compiler.set_stance("force_eager"):
            yield

    @pytest.mark.parametrize("way", ["network", "regional", "nested", "in place", "method"])
    def test_compiling_changes_nothing_in_a_checkpoint(self, way):
        plain = Trial(Named.main).train(2)
        compiled = Trial(lambda: Named.main(way=way)).train(2)
        assert compiled.worker.state.live.list_keys() == plain.worker.state.live.list_keys()
        assert (compiled.hash(), compiled.probed, compiled.warning) == (plain.hash(), plain.probed, None)
        described = [descriptions.describe(one.worker.step.module) for one in (plain, compiled)]
        assert descriptions.list_differences(*described) == []

    def test_a_wrapper_around_the_loop_trains_with_a_warning(self):
        assert Trial(lambda: trace(Named.main())).train(1).hash() == Trial(Named.main).train(1).hash()
        assert_mentions(*user_warnings.take(), "torch.compile")

    @pytest.mark.parametrize(("first", "second"), [(None, "nested"), ("nested", None)])
    def test_a_checkpoint_fits_a_loop_that_adds_or_removes_it(self, first, second):
        source = Trial(lambda: Named.main(way=first)).train(2)
        other = Trial(lambda: Named.main(way=second)).load(2, source.save())
        assert other.train(3).hash() == source.train(3).hash()

    def test_loading_keeps_both_a_wrapper_and_its_original(self):
        def main():
            trainer = Named()
            trainer.ema.fast = trace(trainer.ema.network)
            return trainer.create_loop()

        trial = Trial(main)
        ema = find_trainer(trial).ema
        before = dict(vars(ema))
        trial.load(2, Trial(main).train(2).save())
        assert vars(ema) == before

    def test_an_attribute_has_its_plain_path(self):
        _, stored = Trial(lambda: Named.main(way="nested")).train(3).save()
        assert "self.model.calls" in StoredValues.parse(stored, stored.get).nodes


class Scaled(nn.Linear):
    def forward(self, tokens, factor):
        return super().forward(tokens) * factor


class Varying(Base):
    def __init__(self, varies="length", dynamic=None):
        super().__init__()
        self.G = trace(Scaled(4, 4), dynamic=dynamic)
        self.optimizer = torch.optim.SGD(self.G.parameters())
        self.varies = varies

    def compute_loss(self, batch):
        number = 4 + int(batch["step"])
        length, factor = (number, 2) if self.varies == "length" else (2, number)
        return self.G(batch["x"][:, None].repeat(1, length, 1), factor).square().mean()


def send_pickled(value):
    file = io.BytesIO()
    pickling.create_pickler_class()(file).dump(value)
    return pickle.loads(file.getvalue())


@pytest.mark.slow
class TestRecompilations:
    @pytest.mark.parametrize(("varies", "cause"), [("factor", "factor varies"), ("length", "axis 1 of tokens")])
    def test_one_early_warning_says_what_varies(self, varies, cause):
        trial = Trial(Varying.main, arguments={"varies": varies}).train(2, audits=())
        assert user_warnings.take() == []
        trial.train(4, audits=())
        assert_mentions(*user_warnings.take(), "forward", "test_compile.py", cause, "dynamic=True")
        trial.train(5, audits=())
        assert user_warnings.take() == []

    def test_the_error_at_the_limit_says_it_too(self, monkeypatch):
        monkeypatch.setattr(backend_flags, "_MOST_COMPILATIONS", 2)
        torch._dynamo.config.recompile_limit = 2
        trial = Trial(Varying.main)
        with pytest.raises(torch._dynamo.exc.FailOnRecompileLimitHit) as raised:
            trial.train(3)
        error = trial.worker.explain(raised.value)
        assert error.kind == "refused"
        assert_mentions(str(error).splitlines()[0], "axis 1 of tokens", "dynamic=True")

    @pytest.mark.parametrize(("varies", "carry"), [("length", copy.deepcopy), ("factor", send_pickled)])
    def test_the_advice_ends_them_even_in_a_copy(self, varies, carry):
        trials = [Trial(lambda: carry(Varying(varies, dynamic=True)).create_loop()) for _ in range(2)]
        with torch.compiler.set_stance("fail_on_recompile"):
            assert len({trial.train(5, audits=[2]).hash() for trial in trials}) == 1

    def test_a_layer_that_is_compiled_in_place_arrives_so(self):
        layer = Scaled(4, 4)
        layer.compile(backend="eager", dynamic=True)
        sent = send_pickled(layer)
        sent(torch.ones(2, 4), 2).sum().backward()
        assert sent.weight.grad is not None
        with torch.compiler.set_stance("fail_on_recompile"):
            sent(torch.ones(3, 4), 3)
            with pytest.raises(RuntimeError, match="recompile"):
                sent(torch.ones(4), 3)

    def test_an_object_that_follows_the_advice_has_another_identity(self):
        def identify(dynamic):
            torch.manual_seed(0)
            identity = Identity()
            identity.add("step", Varying(dynamic=dynamic))
            return identity.parts

        assert identify(None) == identify(None) != identify(True)


class Attending(Base):
    validate_every = 2

    def __init__(self):
        super().__init__()
        self.G = trace(nn.Linear(4, 64))
        self.attend = trace(flex_attention)
        self.optimizer = torch.optim.Adam(self.G.parameters())

    def compute_loss(self, batch):
        return self.G(batch["x"]).square().mean()

    @torch.no_grad()
    def validate(self):
        tokens = self.G.eval()(torch.ones(3, 4)).view(-1, 1, 4, 16)
        size = self.attend(tokens, tokens, tokens).norm()
        return {"size": size, "graphs": torch._dynamo.utils.counters["stats"]["unique_graphs"]}


@pytest.mark.slow
@pytest.mark.filterwarnings("error:.*(hook|flex_attention)")
def test_a_validation_compiles_only_once():
    trial = Trial(Attending.main).train(8)
    assert [metrics["graphs"] for metrics in trial.validations.values()] == [trial.validations[2]["graphs"]] * 4
    assert user_warnings.take() == []
    assert trial.validate()["size"] == trial.validations[8]["size"]


class Limited(Base):
    def __init__(self):
        super().__init__()
        self.G = nn.Linear(2, 2)

    def train_step(self, batch):
        return {"error": self.G.weight.square().sum(), "is_limited": float(torch._inductor.config.deterministic)}


@pytest.mark.parametrize("is_exact", [True, False])
def test_only_an_exact_trial_limits_inductor(is_exact):
    [record] = Trial(Limited.main, is_exact=is_exact).train(1).records
    assert record["curves"]["is_limited"] == is_exact


class Gan(Base):
    """Each shard has another length, and each process writes its own kernels, as on different machines.

    They only share the results of the C++ compiler, which Inductor stores by the hash of the source.
    """

    def __init__(self, cache):
        super().__init__()
        os.environ["TORCHINDUCTOR_CACHE_DIR"] = cache
        torch._functorch.config.enable_autograd_cache = False
        torch._inductor.config.fx_graph_cache = False

        # Each process would spend longer on these than on its kernels.
        torch._inductor.config.cpp_cache_precompile_headers = False
        torch._inductor.config.cpp.vec_isa_ok = True

        self.G = torch.compile(nn.Sequential(nn.Linear(4, 4), nn.LayerNorm(4), nn.Dropout(0.1)), dynamic=True)
        self.D = nn.Linear(4, 1)
        self.for_g = torch.optim.Adam(self.G.parameters())
        self.for_d = torch.optim.Adam(self.D.parameters())

    def stretch(self, batch):
        return batch["x"][:, None] * torch.rand(int(torch.randint(4, 40, ())), 1)

    def train_step(self, batch):
        real = self.stretch(batch)
        with torch.no_grad():
            fake = self.G(real)
        descend(self.for_d, (F.softplus(self.D(fake)) + F.softplus(-self.D(real))).mean())
        loss = F.softplus(-self.D(self.G(self.stretch(batch)))).mean()
        descend(self.for_g, loss)
        return {"adv": loss, "graphs": torch._dynamo.utils.counters["stats"]["unique_graphs"]}


@pytest.mark.long
class TestProgram:
    def test_the_weights_of_a_compiled_network_load_into_any_form(self):
        trial = divco.run(Named.main, arguments={"way": "nested"}, steps=5, batch_size=8, devices="cpu:1").best
        loaded = trial.load(at_step=5)
        assert loaded.model.calls == 5
        for model in (Model(), trace(Named("regional").model)):
            load_exported(trial, model=model)
            torch.testing.assert_close(list(model.parameters()), list(loaded.model.parameters()))
        trial.export("export")
        assert not any(b"_orig_mod" in file.read_bytes() for file in pathlib.Path("export").iterdir())

    def test_the_user_sees_what_varies(self, capfd):
        divco.run(Varying.main, steps=12, batch_size=8, devices="cpu:1")
        assert_mentions("".join(capfd.readouterr()), "axis 1 of tokens", "dynamic=True")

    @pytest.mark.skipif(not shutil.which(os.environ.get("CXX", "g++")), reason="needs g++, which .ci/run installs")
    def test_inductor_gives_one_hash_on_one_and_two_workers(self):
        cache = pathlib.Path("inductor").absolute()
        settings = {"steps": 20, "batch_size": 8, "shards": {"data": 2}, "arguments": {"cache": str(cache)}}
        one, two = (
            divco.run(Gan.main, results=f"on{count}", devices="cpu:2", resources={"workers": count}, **settings).best
            for count in (1, 2)
        )
        assert one.weights_sha256 == two.weights_sha256
        assert one.metrics["graphs"] == two.metrics["graphs"] == 2
        assert any(cache.rglob("*.so"))
