"""Trains loops with the real libraries, such as diffusers and peft."""

import divco
import library_steps
import plain_loop
import pytest
import torch
from assertions import assert_equal
from ordinary_steps import Base
from stand_in import Trial
from test_child import assert_as_in_pytorch
from test_kinds_of_state import create_kind
from torch.utils.data import DataLoader
from trials import load_exported

pytestmark = [pytest.mark.long, pytest.mark.needs("torchvision", "diffusers", "transformers", "peft")]

STEPS = 3


class TestProgram:
    def train(self, kind, server):
        """Returns a trial and its loaded trainer, which has the weights of a plain loop, and that loop's trainer."""
        trial = divco.run(kind.main, server=server, steps=STEPS, batch_size=4, seed=0, progress=False)[0]

        def main():
            trainer = kind()
            loader = DataLoader(trainer.load_data(), 4, shuffle=True)
            trainer.load_data = lambda: loader
            return trainer.create_loop()

        expected = plain_loop.train(main, STEPS).self
        loaded = trial.load(at_step=STEPS).self
        assert_equal(loaded.state_dict(), expected.state_dict())
        return trial, loaded, expected

    @pytest.mark.parametrize("kind", [library_steps.Classifier, library_steps.Lora])
    def test_it_gives_the_weights_of_a_plain_loop(self, kind, server):
        self.train(kind, server)

    @pytest.mark.filterwarnings("error::UserWarning:test_libraries")
    def test_loading_and_an_export_also_give_the_average_of_diffusers(self, server):
        trial, loaded, expected = self.train(library_steps.Diffusion, server)
        assert_equal(loaded.ema.shadow_params, expected.ema.shadow_params)

        built = library_steps.Diffusion.main()
        load_exported(trial, built, at_step=STEPS)
        assert_equal(built.self.ema.shadow_params, expected.ema.shadow_params)


class TestState:
    def train(self, kind):
        """Returns a trial that a new one has continued exactly."""
        whole = Trial(kind.main).train(3)
        continued = Trial(kind.main).load(3, whole.save())
        assert continued.train(5).hash() == whole.train(5).hash()
        if kind.validate:
            assert continued.validate() == whole.validate() != Trial(kind.main).validate()
        assert whole.warning is None
        return whole

    def test_the_scheduler_and_the_average_of_diffusers_are_saved(self):
        self.train(library_steps.Diffusion)

    def test_a_checkpoint_of_peft_holds_moments_only_for_the_adapter(self):
        weights, optimizer = self.train(library_steps.Lora).save()
        assert sum(".lora_" in name for name in weights) == 8
        assert sum(name.endswith(".exp_avg") for name in optimizer) == 8

    @pytest.mark.needs("torchmetrics")
    @pytest.mark.parametrize("resets", [False, True])
    def test_the_training_may_add_to_a_metric(self, resets):
        import torchmetrics

        class Step(Base):
            def setup(self):
                self.error = torchmetrics.MeanSquaredError()

            def loss(self, x, y, batch):
                self.error(self.G(x), y)
                if resets:
                    self.error.reset()
                return super().loss(x, y, batch)

            @torch.no_grad()
            def validate(self):
                return {"error": self.error(self.G(torch.ones(2, 8)), torch.ones(2, 4))}

        self.train(Step)


@pytest.mark.needs("torchmetrics")
@pytest.mark.usefixtures("no_generators_of_libraries")
@pytest.mark.filterwarnings("ignore")
class TestStateThatTheLossReads:
    def test_the_average_of_diffusers(self):
        from diffusers.training_utils import EMAModel

        def follow(step, _):
            step.kept.step(step.G.parameters())
            return step.kept.shadow_params[0].sum()

        assert_as_in_pytorch(create_kind(lambda s: EMAModel(s.G.parameters()), follow))

    def test_a_metric_that_an_epochs_end_resets(self):
        from torchmetrics import MeanMetric

        def add(step, x):
            if step.kept.weight == 4:
                step.kept.reset()
            step.kept.update(x)
            return step.kept.compute()

        assert_as_in_pytorch(create_kind(lambda s: MeanMetric(), add))
