"""Tests quantized tensors, weights of 16 bits, and states that no checkpoint can hold."""

import contextlib
import functools
import pathlib

import divco
import iteration_steps
import pytest
import torch
from assertions import assert_mentions
from divco._core import tensors
from divco._core.errors import ChangedError, StepError
from plain_training import find_trainer, train_plainly
from quantized_steps import Adapted, Lora, Merging, MovingLinear, ScaledLinear
from stand_in import Trial, send
from torch.utils.data import default_collate
from trials import load_exported

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")


def from_library(library, base, optimizer):
    arguments = {"library": library, "base": base, "optimizer": optimizer}
    return pytest.param(
        arguments, marks=[pytest.mark.long, pytest.mark.needs(library)], id="-".join(arguments.values())
    )


PARTS = [
    pytest.param({}, id="own"),
    from_library("torchao", "Int8WeightOnlyConfig", "AdamW8bit"),
    from_library("torchao", "Float8WeightOnlyConfig", "AdamW4bit"),
    from_library("torchao", "Int8WeightOnlyConfig", "AdamWFp8"),
    from_library("bitsandbytes", "4", "AdamW8bit"),
    from_library("bitsandbytes", "8", "AdamW8bit"),
]


def checksum(trainer):
    return tensors.checksum_each(dict(trainer.named_parameters()))


def assert_as_in_pytorch(trial, kind, **arguments):
    assert checksum(find_trainer(trial)) == checksum(train_plainly(kind, range(trial.step), **arguments))


def with_base(create):
    class Step(Lora):
        def create_network(self, layer):
            return Adapted(create())

    return Step


class TestQuantized:
    @pytest.mark.parametrize("parts", PARTS)
    def test_audits_and_checkpoints_keep_the_bits_of_a_plain_loop(self, parts):
        whole = Trial(Lora.main, arguments=parts).train(3)
        checkpoint = whole.save()
        whole.validate()
        resumed = Trial(Lora.main, arguments=parts).load(3, checkpoint)
        assert resumed.train(5).hash() == whole.train(5).hash()
        assert_as_in_pytorch(whole, Lora, **parts)
        assert (whole.warning, whole.probed["warnings"]) == (None, [])
        assert not [name for name in checkpoint[0] if "base" in name and "weight" in name]

    @pytest.mark.null_gpu
    @pytest.mark.long
    def test_a_gpu_resumes_with_equal_bits(self, monkeypatch):
        monkeypatch.setattr(
            "divco._child.patches.deterministic_operators.register", contextlib.nullcontext
        )  # once per process
        whole = Trial(Lora.main, device="cuda").train(2)
        whole.validate()
        assert Trial(Lora.main, device="cuda").load(2, whole.save()).train(4).hash() == whole.train(4).hash()
        torch.testing.assert_close(whole.read_state()[0], Trial(Lora.main).train(4).read_state()[0])

    @pytest.mark.parametrize("is_exact", [True, False])
    def test_a_base_is_saved_once_it_has_changed(self, is_exact):
        first = Trial(Merging.main, is_exact=is_exact).train(4)
        second = Trial(Merging.main, is_exact=is_exact).load(4, first.save()).train(5)
        assert_as_in_pytorch(second, Merging)

    def test_a_layer_may_set_itself_up_in_a_first_step_that_has_no_audit(self):
        kind = with_base(MovingLinear)
        first = Trial(kind.main).train(2, audits=[0])
        second = Trial(kind.main).load(2, first.save()).train(3, audits=())
        third = Trial(kind.main).load(3, second.save()).train(5, audits=[4])
        assert_as_in_pytorch(third, kind)

    def test_a_rehearsal_restores_the_attributes_of_a_weight_s_subclass(self):
        kind = with_base(ScaledLinear)
        assert_as_in_pytorch(Trial(kind.main).train(2, audits=[1]), kind)

    def test_another_base_or_rate_cannot_resume(self):
        def create_other():
            loop = Lora.main()
            loop.G.base.weight.codes[0] = 0
            return loop

        checkpoint = Trial(Lora.main).train(1).save()
        with pytest.raises(ChangedError, match="G.base.weight"):
            Trial(create_other).load(1, checkpoint)
        with pytest.raises(ChangedError, match="lr.*0.02"):
            Trial(Lora.main, arguments={"lr": 0.02}).load(1, checkpoint)

    def test_a_nan_in_a_quantized_state_is_found(self):
        trial = Trial(Lora.main).train(1)
        trainer = find_trainer(trial)
        trainer.optimizer.state[trainer.G.up.weight]["momentum"].scale.fill_(torch.nan)
        assert send(trial.worker.state.inspect_state)["non_finite"] == ["G.up.weight.momentum.scale"]

    def test_a_trained_one_is_refused(self):
        with pytest.raises(StepError, match="G.base.weight.*Quantized.*freeze"):
            Trial(lambda: Lora.main().requires_grad_())


class Descent(torch.optim.Optimizer):
    def __init__(self, weights, lr):
        super().__init__(weights, {"lr": lr})

    @torch.no_grad()
    def step(self):
        [group] = self.param_groups
        for weight in (one for one in group["params"] if one.grad is not None):
            self.move(weight, -group["lr"] * weight.grad.float(), self.state[weight])

    def move(self, weight, change, state):
        state.setdefault("first", weight.float())
        state["change"] = change
        weight += change


class WithNoise(Descent):
    def move(self, weight, change, state):
        weight += change * torch.rand_like(change)


class WithMaster(Descent):
    def move(self, weight, change, state):
        weight.copy_(state.setdefault("master", weight.float()).add_(change))


class WithKahanSum(Descent):
    def move(self, weight, change, state):
        rest = state.setdefault("rest", torch.zeros_like(weight)).add_(change)
        old = weight.clone()
        weight += rest
        rest += old - weight


class RoundingAtRandom(Descent):
    def move(self, weight, change, state):
        bits = (weight + change).view(torch.int32)
        weight.copy_(((bits + torch.randint_like(bits, 1 << 16)) & -(1 << 16)).view(torch.float32))


def with_optimizer(optimizer, dtype=torch.float32, lr=0.0, base=Lora):
    """Its base is frozen in float16, and its rate is that at the start of a warm-up."""

    class Step(base):
        def create_network(self, layer):
            network = Adapted(torch.nn.Linear(*layer.weight.shape).half())
            network.up.to(dtype)
            return network

        def create_optimizer(self, *_):
            return optimizer(self.G.parameters(), lr=lr)

        def compute_loss(self, batch):
            with torch.autocast("cpu", torch.bfloat16):
                return super().compute_loss(batch)

    return Step


class Test16Bits:
    @pytest.mark.parametrize("optimizer", [Descent, torch.optim.AdamW, WithNoise])
    def test_bf16_gets_a_warning_and_fp16_is_refused(self, optimizer):
        [warning] = Trial(with_optimizer(optimizer, torch.bfloat16).main).probed["warnings"]
        assert_mentions(warning, "weights G.up.weight are bfloat16", "float()")
        with pytest.raises(StepError, match="weights G.up.weight are float16"):
            Trial(with_optimizer(optimizer, torch.float16).main, is_exact=False)

    def test_fp16_is_refused_without_an_optimizer(self):
        with pytest.raises(StepError, match="float16"):
            Trial(lambda: iteration_steps.ByHand.main().half())

    @pytest.mark.parametrize(
        ("optimizer", "dtype"),
        [
            (WithMaster, torch.float16),
            (WithMaster, torch.bfloat16),
            (WithKahanSum, torch.bfloat16),
            (RoundingAtRandom, torch.bfloat16),
        ],
    )
    def test_an_optimizer_that_keeps_small_updates_is_accepted(self, optimizer, dtype):
        assert Trial(with_optimizer(optimizer, dtype).main).probed["warnings"] == []

    def test_the_check_leaves_no_trace(self):
        kind = with_optimizer(WithMaster, torch.bfloat16, lr=0.01)
        assert_as_in_pytorch(Trial(kind.main).train(3), kind)

    @pytest.mark.long
    @pytest.mark.needs("torchao")
    @pytest.mark.parametrize("is_random", [False, True])
    def test_torchao_needs_its_stochastic_rounding(self, is_random):
        from torchao.optim import AdamW8bit

        optimizer = functools.partial(AdamW8bit, bf16_stochastic_round=is_random)
        trial = Trial(with_optimizer(optimizer, torch.bfloat16, lr=1e-5).main).train(2)
        assert bool(trial.probed["warnings"]) != is_random


class Opaque(torch.Tensor):
    @classmethod
    def __torch_dispatch__(cls, *_):
        raise NotImplementedError


class SteppingLate(Lora):
    def train_step(self, batch):
        return super().train_step(batch) if batch["step"] >= 100 else None


class TestUnsaved:
    @pytest.mark.parametrize(
        ("base", "value"),
        [
            (SteppingLate, object()),
            (Lora, torch.eye(2).to_sparse()),
            (SteppingLate, torch.ones(1).cdouble()),
            (Lora, torch.Tensor._make_wrapper_subclass(Opaque, [2])),
        ],
        ids=["object", "sparse", "complex128", "subclass"],
    )
    def test_state_of_an_optimizer_s_first_step_is_refused_at_the_start(self, base, value):
        class Keeping(Descent):
            def move(self, weight, change, state):
                state["projector"] = value

        with pytest.raises(StepError, match="G.down.weight.projector.*can't store"):
            Trial(with_optimizer(Keeping, base=base).main, is_exact=False)

    def test_a_buffer_is_only_refused_if_it_changes(self):
        class Step(Lora):
            def __init__(self, factor):
                super().__init__()
                self.factor = factor
                self.register_buffer("phases", torch.ones(2).cdouble())

            def train_step(self, batch):
                self.phases *= self.factor
                return super().train_step(batch)

        Trial(Step.main, arguments={"factor": 1}, is_exact=False).train(1).save()
        with pytest.raises(StepError, match="phases.*complex128"):
            Trial(Step.main, arguments={"factor": 2}, is_exact=False)

    def test_an_optimizer_of_copies_is_refused_with_the_reason(self):
        def offload(weights, lr):
            return torch.optim.Adam([one.detach().clone() for one in weights if one.requires_grad], lr)

        with pytest.raises(StepError, match="copy of G.down.weight.*AdamW8bit"):
            Trial(with_optimizer(offload).main)


def train_on_shards(kind, steps, shards, **parts):
    """Averages the gradients of several batches, as the shards do."""
    divco.manual_seed(0)
    trainer = kind(**parts)
    data = trainer.load_data()
    batches = iter(data.batch_sampler)
    compute_loss = trainer.compute_loss

    def compute_mean(batch):
        examples = [[data.train[row] for row in next(batches)] for _ in range(shards)]
        losses = [compute_loss(batch | default_collate(own)) / shards for own in examples]
        for loss in losses[:-1]:
            loss.backward()
        return losses[-1]

    trainer.compute_loss = compute_mean
    for step in range(steps):
        trainer.train_step({"step": step})
    return trainer


@pytest.mark.long
class TestProgram:
    @pytest.mark.filterwarnings("error:the (frozen|module)")
    @pytest.mark.parametrize(
        ("kind", "shards", "parts"),
        [
            pytest.param(kind, shards, *parts.values, marks=parts.marks, id=parts.id)
            for kind, shards, parts in [(Merging, 2, PARTS[0]), (Lora, 2, PARTS[1]), (Lora, 1, PARTS[4])]
        ],
    )
    def test_a_kill_and_loading_keep_the_bits_of_a_plain_loop(self, server, kind, shards, parts):
        settings = {"seed": 0, "batch_size": 4 * shards, "shards": {"data": shards}, "resources": {"workers": shards}}
        settings |= {"steps": 6, "checkpoint": {"every": 2}, "goal": "recent_loss", "progress": False}
        pathlib.Path("kill").touch()
        trial = divco.run(kind.main, arguments=parts, server=server, **settings).best
        assert not pathlib.Path("kill").exists()

        expected = checksum(train_on_shards(kind, 6, shards, **parts))
        assert checksum(trial.load(at_step=6).self) == expected
        own = kind.main(**parts)
        load_exported(trial, own, at_step=6)
        assert checksum(own.self) == expected

    def test_a_name_that_no_file_can_have_is_refused_by_the_check(self):
        class Step(iteration_steps.Plain):
            def create_network(self):
                network = torch.nn.Sequential()
                network.größe = torch.nn.Linear(4, 4)
                return network

        with pytest.raises(ValueError, match="checkpoint can't hold.*größe"):
            divco.run(Step.main, steps=2, batch_size=4, exact=False, progress=False)
