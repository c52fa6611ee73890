"""Tests quantized tensors, weights of 16 bits, and states that no checkpoint can hold."""

import functools
import pathlib

import divco
import iteration_steps
import pytest
import torch
from assertions import assert_mentions
from divco._child.training.exchange import gradient_sums
from divco._core import tensors
from divco._core.errors import ChangedError, StepError
from quantized_steps import Merging, MovingLinear, ScaledLinear, WithIteration, WithUpdate
from stand_in import Trial, send
from test_start_from import start
from torch.utils.data import default_collate

pytestmark = pytest.mark.usefixtures("unchecked_rows")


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
each_form = pytest.mark.parametrize(("form", "shards"), [(WithUpdate, 2), (WithIteration, 1)])


def run_loop(create, steps, shards):
    divco.manual_seed(0)
    step = create()
    optimizer, scheduler = step.create_optimizers()
    data = step.load_data()
    batches = iter(data.batch_sampler)
    for number in range(steps):
        optimizer.zero_grad()
        for _ in range(shards):
            step.compute_loss(default_collate([data.train[row] for row in next(batches)]) | {"step": 0}).backward()
        for layer in (step.G.down, step.G.up):
            layer.weight.grad /= shards
        optimizer.step()
        scheduler.step()
        if isinstance(step, Merging):
            with torch.no_grad():
                step.merge(number)
    return step


def checksum(step):
    return tensors.checksum_each(dict(step.named_parameters()))


class TestQuantized:
    @each_form
    @pytest.mark.parametrize("parts", PARTS)
    def test_audits_checkpoints_and_workers_keep_the_bits_of_a_plain_loop(self, parts, form, shards):
        create = functools.partial(form, **parts)
        whole = Trial(create, shards).train(3, audits=[0, 1, 2])
        checkpoint = whole.save()
        whole.measure(checkpoint)
        forked, _ = start(whole, create, shards=shards)
        resumed = Trial(create, shards, workers=shards).load(3, checkpoint)

        expected = checksum(run_loop(create, 5, shards))
        for trial in (whole, forked, resumed):
            assert checksum(trial.train(5, audits=[4]).worker.step.module) == expected
        assert resumed.hash() == whole.hash()
        assert (whole.warning, whole.probed["warnings"]) == (None, [])
        assert not [name for name in checkpoint[0] if "base" in name and "weight" in name]

    @pytest.mark.null_gpu
    @pytest.mark.long
    @each_form
    def test_a_gpu_resumes_with_equal_bits(self, form, shards, monkeypatch):
        monkeypatch.setattr("divco._child.patches.deterministic_operators.register", lambda: None)  # once per process
        whole = Trial(form, shards, device="cuda").train(2, audits=[0, 1])
        whole.measure()
        assert Trial(form, shards, device="cuda").load(2, whole.save()).train(4).hash() == whole.train(4).hash()
        torch.testing.assert_close(whole.save()[0], Trial(form, shards).train(4).save()[0])

    @pytest.mark.parametrize("is_exact", [True, False])
    def test_a_base_is_saved_once_it_has_changed(self, is_exact):
        first = Trial(Merging, is_exact=is_exact).train(4, audits=[2, 3] if is_exact else [])
        second = Trial(Merging, is_exact=is_exact).load(4, first.save()).train(5)
        assert checksum(second.worker.step.module) == checksum(run_loop(Merging, 5, 2))

    def test_a_layer_may_set_itself_up_in_a_first_step_that_has_no_audit(self):
        def create():
            step = WithUpdate()
            step.G.base = MovingLinear()
            return step

        first = Trial(create, shards=2).train(2, audits=[0])
        second = Trial(create, shards=2).load(2, first.save()).train(3)
        third = Trial(create, shards=2).load(3, second.save()).train(5, audits=[4])
        assert checksum(third.worker.step.module) == checksum(run_loop(create, 5, 2))

    def test_a_rehearsal_restores_the_attributes_of_a_weight_s_subclass(self):
        def create():
            step = WithIteration()
            step.G.base = ScaledLinear()
            return step

        assert checksum(Trial(create, shards=1).train(2, audits=[1]).worker.step.module) == checksum(
            run_loop(create, 2, 1)
        )

    def test_another_base_or_rate_cannot_resume(self):
        def create_other():
            step = WithUpdate()
            step.G.base.weight.codes[0] = 0
            return step

        checkpoint = Trial(WithUpdate).train(1).save()
        with pytest.raises(ChangedError, match="G.base.weight"):
            Trial(create_other).load(1, checkpoint)
        with pytest.raises(ChangedError, match="lr.*0.02"):
            Trial(lambda: WithUpdate(lr=0.02)).load(1, checkpoint)

    def test_a_nan_in_a_quantized_state_is_found(self):
        worker = Trial(WithUpdate).train(1).worker
        step = worker.step.module
        step.optimizer.state[step.G.up.weight]["momentum"].scale.fill_(torch.nan)
        assert send(worker.state.inspect_state)["non_finite"] == ["G.up.weight.momentum.scale"]

    @each_form
    def test_a_trained_one_is_refused(self, form, shards):
        with pytest.raises(StepError, match="G.base.weight.*Quantized.*freeze"):
            Trial(lambda: form().requires_grad_(), shards)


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


def create_step(form, optimizer, dtype=torch.float32, lr=0.0):
    """Its base is frozen in float16, and its rate is that at the start of a warm-up."""

    class Step(form):
        def compute_loss(self, batch):
            with torch.autocast("cpu", torch.bfloat16):
                return super().compute_loss(batch)

    step = Step(lr=lr)
    step.G.base = torch.nn.Linear(*step.G.up.weight.shape).half().requires_grad_(False)
    step.G.up.to(dtype)
    step.kind = optimizer
    return step


class Test16Bits:
    @pytest.mark.parametrize(
        ("form", "shards", "optimizer"),
        [(WithUpdate, 2, Descent), (WithIteration, 1, torch.optim.AdamW), (WithIteration, 1, WithNoise)],
    )
    def test_bf16_gets_a_warning_and_fp16_is_refused(self, form, shards, optimizer):
        [warning] = Trial(lambda: create_step(form, optimizer, torch.bfloat16), shards).probed["warnings"]
        assert_mentions(warning, "weights G.up.weight are bfloat16", "float()")
        with pytest.raises(StepError, match="weights G.up.weight are float16"):
            Trial(lambda: create_step(form, optimizer, torch.float16), shards, is_exact=False)

    def test_fp16_is_refused_without_an_optimizer_of_the_step(self):
        default = type("Default", (WithUpdate,), {"create_optimizers": None})
        for create in (lambda: create_step(default, None, torch.float16), lambda: iteration_steps.ByHand().half()):
            with pytest.raises(StepError, match="float16"):
                Trial(create, shards=1)

    @pytest.mark.parametrize(
        ("form", "shards", "optimizer", "dtype"),
        [
            (WithUpdate, 1, WithMaster, torch.float16),
            (WithIteration, 1, WithMaster, torch.bfloat16),
            (WithIteration, 1, WithKahanSum, torch.bfloat16),
            (WithUpdate, 2, RoundingAtRandom, torch.bfloat16),
        ],
    )
    def test_an_optimizer_that_keeps_small_updates_is_accepted(self, form, shards, optimizer, dtype):
        assert Trial(lambda: create_step(form, optimizer, dtype), shards).probed["warnings"] == []

    def test_the_check_leaves_no_trace(self):
        create = functools.partial(create_step, WithIteration, WithMaster, torch.bfloat16, lr=0.01)
        assert checksum(Trial(create, shards=1).train(3).worker.step.module) == checksum(run_loop(create, 3, 1))

    @pytest.mark.long
    @pytest.mark.needs("torchao")
    @pytest.mark.parametrize("is_random", [False, True])
    def test_torchao_needs_its_stochastic_rounding(self, is_random):
        from torchao.optim import AdamW8bit

        optimizer = functools.partial(AdamW8bit, bf16_stochastic_round=is_random)
        trial = Trial(lambda: create_step(WithUpdate, optimizer, torch.bfloat16, lr=1e-5)).train(2, audits=[1])
        assert bool(trial.probed["warnings"]) != is_random


class Opaque(torch.Tensor):
    @classmethod
    def __torch_dispatch__(cls, *_):
        raise NotImplementedError


class SteppingLate(WithIteration):
    def run(self, batch):
        return super().run(batch) if batch["step"] >= 100 else None


class TestUnsaved:
    @pytest.mark.parametrize(
        ("form", "shards", "value"),
        [
            (SteppingLate, 1, object()),
            (WithUpdate, 2, torch.eye(2).to_sparse()),
            (SteppingLate, 1, torch.ones(1).cdouble()),
            (WithUpdate, 1, torch.Tensor._make_wrapper_subclass(Opaque, [2])),
        ],
        ids=["object", "sparse", "complex128", "subclass"],
    )
    def test_state_of_an_optimizer_s_first_step_is_refused_at_the_start(self, form, shards, value):
        class Keeping(Descent):
            def move(self, weight, change, state):
                state["projector"] = value

        with pytest.raises(StepError, match="G.down.weight.projector.*can't store"):
            Trial(lambda: create_step(form, Keeping), shards, is_exact=False)

    def test_a_buffer_is_only_refused_if_it_changes(self):
        class Step(WithUpdate):
            def __init__(self, factor):
                super().__init__()
                self.factor = factor
                self.register_buffer("phases", torch.ones(2).cdouble())

            def run(self, batch):
                self.phases *= self.factor
                return super().run(batch)

        Trial(lambda: Step(1), is_exact=False).train(1).save()
        with pytest.raises(StepError, match="phases.*complex128"):
            Trial(lambda: Step(2), is_exact=False)

    @each_form
    def test_an_optimizer_of_copies_is_refused_with_the_reason(self, form, shards):
        def offload(weights, lr):
            return torch.optim.Adam([one.detach().clone() for one in weights if one.requires_grad], lr)

        with pytest.raises(StepError, match="copy of G.down.weight.*AdamW8bit"):
            Trial(lambda: create_step(form, offload), shards)


def test_the_norm_of_a_long_vector_is_computed_in_pieces(monkeypatch):
    dot = torch.dot
    monkeypatch.setattr(torch, "dot", lambda one, other: dot(one[:100], other[:100]))
    monkeypatch.setattr(gradient_sums, "_LONGEST_DOT", 100)
    monkeypatch.setattr(gradient_sums, "_DOT_PIECE", 16)
    assert gradient_sums.measure_norm([torch.ones(101), torch.ones(20)]) == 11


@pytest.mark.long
class TestProgram:
    @pytest.mark.filterwarnings("error:the (frozen|module)")
    @pytest.mark.parametrize(
        ("form", "shards", "parts"),
        [
            pytest.param(form, shards, *parts.values, marks=parts.marks, id=parts.id)
            for form, shards, parts in zip([Merging, WithUpdate, WithIteration, WithIteration], [2, 2, 1, 2], PARTS)
        ],
    )
    def test_a_kill_a_second_stage_and_loading_keep_the_bits_of_a_plain_loop(self, server, form, shards, parts):
        settings = {"seed": 0, "batch_size": 4 * shards, "shards": {"data": shards}, "resources": {"workers": shards}}
        run = functools.partial(divco.run, module=form, arguments=parts, server=server, progress=False, **settings)
        first = run(steps=3).best
        pathlib.Path("kill").touch()
        second = run(steps=6, start_from=first.id, checkpoint={"every": 2}).best
        assert not pathlib.Path("kill").exists()

        expected = checksum(run_loop(lambda: form(**parts), 6, shards))
        assert checksum(second.load(at_step=6)) == expected
        own = form(**parts)
        second.load_into(own, at_step=6)
        assert checksum(own) == expected

    def test_a_name_that_no_file_can_have_is_refused_by_the_check(self):
        step = iteration_steps.ByHand()
        step.G.größe = torch.nn.Linear(4, 4)
        with pytest.raises(ValueError, match="checkpoint can't hold.*größe"):
            divco.run(module=step, steps=2, batch_size=4, exact=False, progress=False)
