"""Trains loops with the real libraries, such as diffusers and peft."""

import divco
import library_steps
import plain_loop
import pytest
import torch
from ordinary_steps import Base
from stand_in import Trial
from torch.utils.data import DataLoader

pytestmark = [pytest.mark.long, pytest.mark.needs("torchvision", "diffusers", "transformers", "peft")]

KINDS = [library_steps.Classifier, library_steps.Diffusion, library_steps.Lora]
STEPS = 3


@pytest.mark.parametrize("kind", KINDS)
def test_the_program_gives_the_weights_of_a_plain_loop(kind, server):
    trial = divco.run(kind.main, server=server, steps=STEPS, batch_size=4, seed=0, progress=False)[0]

    def main():
        trainer = kind()
        loader = DataLoader(trainer.load_data(), 4, shuffle=True)
        trainer.load_data = lambda: loader
        return trainer.create_loop()

    expected = plain_loop.train(main, STEPS).self.state_dict()
    torch.testing.assert_close(trial.load(at_step=STEPS).self.state_dict(), expected, rtol=0, atol=0)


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
