"""Tests the child's code in this process, without the program."""

import divco
import hidden_steps
import ordinary_steps
import pytest
import torch
from assertions import assert_mentions
from divco._child.process import user_warnings
from divco._core.errors import StepError, suggest_fix
from forked_shards import Shard, run_shards
from ordinary_steps import Base
from plain_training import assert_same, train_plainly
from stand_in import Trial
from torch import nn, optim
from torch.optim import lr_scheduler

pytestmark = pytest.mark.filterwarnings("ignore")


def assert_as_in_pytorch(kind, steps=6):
    """Compares a trial, and a new one that continues its checkpoint, with a plain loop. Returns the first trial."""
    whole = Trial(kind.main)
    checkpoint = whole.train(steps // 2).save()
    assert whole.train(steps).warning is None
    continued = Trial(kind.main).load(steps // 2, checkpoint).train(steps, audits=())
    assert continued.hash() == whole.hash()
    assert_same(whole, train_plainly(kind, range(steps)))
    return whole


def assert_shards_continue(kind, steps=4):
    """Two new shards continue a checkpoint with the state of those that have written it."""

    def train_whole(seat):
        trial = Shard(seat, kind.main).train(steps // 2)
        return trial.save_all(), trial.train(steps).compare().hash(), trial.warning

    def train_on(seat):
        return Shard(seat, kind.main).load(steps // 2, checkpoints[0]).train(steps, audits=()).hash()

    checkpoints, hashes, warnings = zip(*run_shards(2, train_whole))
    assert run_shards(2, train_on) == list(hashes)
    assert warnings == (None, None)


def assert_refused(kind, *words):
    with pytest.raises(StepError) as raised:
        Trial(kind.main).train(17)
    assert_mentions(raised.value, *words)


WITH_SHARDS = [
    # weights that layers compute or share
    *("SpectralNorm", "OldSpectralNorm", "OldWeightNorm", "Pruned", "Tied", "ForwardHook"),
    # buffers, types and averages
    *("CumulativeBatchNorm", "Queue", "ViewOfBuffer", "LargeCounter", "ComplexBuffer", "ComplexWeight", "ManyTypes"),
    *("TeacherData", "TeacherAveragedModel"),
    # gradients that are sparse, missing, added up or computed in another way
    *("SparseEmbedding", "FrozenForAPart", "LateStart", "SomeShards", "TwoBackwards", "CheckpointWithNorm"),
    *("CompiledNetwork", "DataParallel", "FuncGrad", "FunctionalCall"),
    # state in Python
    *("EncoderLayerWithDropout", "GlobalGenerator", "Logs", "PureCaches"),
]
"""The ordinary cases with something that shards exchange or keep apart. The others vary what one shard computes."""


class TestOrdinaryCode:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("case", ordinary_steps.CASES)
    def test_it_trains_as_a_plain_loop_also_across_a_checkpoint(self, case):
        warnings = assert_as_in_pytorch(case).probed["warnings"]
        assert len(warnings) == (case is ordinary_steps.ManyTypes)  # it trains weights of 16 bits

    @pytest.mark.long
    @pytest.mark.parametrize("name", WITH_SHARDS)
    def test_two_shards_continue_exactly(self, name):
        [case] = [case for case in ordinary_steps.CASES if case.__name__ == name]
        assert_shards_continue(case)


class TestOtherNames:
    @pytest.mark.parametrize(
        ("function", "keyword", "meant"),
        [
            (divco.Data, "num_workers", "divco.run"),
            (divco.Trial.load, "step", "at_step"),
            (divco.Trial.generate, "step", "at_step"),
        ],
    )
    def test_a_keyword_is_refused_with_the_right_one(self, function, keyword, meant):
        with pytest.raises(TypeError, match=f"{keyword}; did you mean {meant}"):
            function(**{keyword: 1})

    def test_a_number_is_no_module(self):
        with pytest.raises(TypeError, match="module: expected"):
            divco.run(100)


class TestHiddenState:
    @pytest.mark.parametrize("case", hidden_steps.REFUSED_CASES)
    def test_what_no_checkpoint_can_hold_is_refused_by_name(self, case):
        assert_refused(case, case.named)

    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("case", hidden_steps.SAVED_CASES)
    def test_data_are_saved(self, case):
        assert_as_in_pytorch(case, steps=10)


class TestForms:
    def test_a_batch_that_is_unpacked_like_a_tuple(self):
        class Step(Base):
            def loss(self, x, y, batch):
                x, y = batch

        with pytest.raises(ValueError, match="unpack") as raised:
            Trial(Step.main)
        assert "dictionary" in suggest_fix(raised.value)

    def test_a_result_that_is_no_number_is_left_out_with_a_warning(self):
        class Step(Base):
            def train_step(self, batch):
                return {"loss": super().train_step(batch), "a": "text"}

        user_warnings.take()
        [record] = Trial(Step.main).train(1).records
        assert list(record["curves"]) == ["loss"]
        assert_mentions(*user_warnings.take(), "no curve a", "str")

    def test_a_compiled_discriminator_trains(self):
        class Step(Base):
            def setup(self):
                self.D = nn.Linear(4, 1)
                self.judge = torch.compile(lambda y: self.D(y), backend="aot_eager")

            def create_optimizer(self):
                return optim.Adam(self.parameters())

            def loss(self, x, y, batch):
                return self.judge(self.G(x)).mean() - self.judge(y.requires_grad_()).mean()

        _, optimizer = Trial(Step.main).train(2).save()
        assert "D.weight.exp_avg" in optimizer

    def test_batches_are_contiguous_as_those_of_PyTorchs_loader_processes(self):
        class Step(Base):
            def load_data(self):
                return [{"x": torch.rand(2, 2, 2).permute(2, 0, 1), "y": torch.ones(4)} for _ in range(8)]

            def loss(self, x, y, batch):
                return super().loss(x.view(-1, 8), y, batch)

        Trial(Step.main).train(1)

    def test_adapters_may_take_turns(self):
        class Step(Base):
            """Switches between two adapters, as peft's set_adapter does. The setup leaves one of them frozen."""

            def setup(self):
                self.G = nn.ModuleList([nn.Linear(8, 4), nn.Linear(8, 4).requires_grad_(False)])

            def loss(self, x, y, batch):
                self.G.requires_grad_(False)
                adapter = self.G[int(batch["step"]) % 2].requires_grad_(True)
                return (adapter(x) - y).square().mean()

        assert_as_in_pytorch(Step)


class RoundingAtRandom(optim.Optimizer):
    """Keeps float32 copies of bf16 weights, and rounds at random, as optimizers for fine-tuning do."""

    def __init__(self, weights):
        super().__init__(weights, {"lr": 0.05})

    @torch.no_grad()
    def step(self):
        for weight in self.param_groups[0]["params"]:
            master = self.state[weight].setdefault("master", weight.float())
            master.sub_(self.param_groups[0]["lr"] * weight.grad.float())
            weight.copy_(master * (1 + 0.004 * torch.randn_like(master)))


class TestOptimizers:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize(
        "kind", [optim.SGD, optim.RMSprop, optim.Adagrad, optim.Adafactor, optim.NAdam, optim.RAdam]
    )
    def test_optimizers_of_pytorch(self, kind):
        class Step(Base):
            def create_optimizer(self):
                return kind(self.G.parameters(), lr=0.01)

        assert_as_in_pytorch(Step)

    def test_two_optimizers_for_one_network(self):
        class Step(Base):
            def create_optimizer(self):
                self.muon = optim.Muon([weight for weight in self.parameters() if weight.dim() == 2])
                return optim.AdamW([weight for weight in self.parameters() if weight.dim() != 2])

            def follow(self, step):
                self.muon.step()
                self.muon.zero_grad()

        assert_as_in_pytorch(Step)

    @pytest.mark.variants("slow")
    @pytest.mark.parametrize(
        "create",
        [
            pytest.param(lambda adam: lr_scheduler.MultiStepLR(adam, [1, 4]), id="milestones"),
            pytest.param(lambda adam: lr_scheduler.OneCycleLR(adam, 0.1, 10), id="one cycle"),
            pytest.param(lambda adam: lr_scheduler.LambdaLR(adam, lambda step: 1 / (1 + step)), id="function"),
            pytest.param(
                lambda adam: lr_scheduler.SequentialLR(
                    adam, [lr_scheduler.LinearLR(adam), lr_scheduler.StepLR(adam, 1)], [4]
                ),
                id="sequence",
            ),
        ],
    )
    def test_schedulers(self, create):
        class Step(Base):
            def __init__(self):
                super().__init__()
                self.scheduler = create(self.optimizer)

            def follow(self, step):
                self.scheduler.step()

        assert_as_in_pytorch(Step)

    def test_a_plateau_remembers_its_best_loss(self):
        class Step(Base):
            def __init__(self):
                super().__init__()
                self.scheduler = lr_scheduler.ReduceLROnPlateau(self.optimizer, patience=3)

            def follow(self, step):
                self.scheduler.step(step)

        rates = [record["rates"]["G"] for record in assert_as_in_pytorch(Step).records]
        assert rates == pytest.approx([3e-3] * 5 + [3e-4])

    def test_float32_state_of_bf16_weights(self):
        class Step(ordinary_steps.InBfloat16, Base):
            def setup(self):
                self.G.bfloat16()

            def create_optimizer(self):
                return RoundingAtRandom(self.parameters())

        assert_as_in_pytorch(Step)
