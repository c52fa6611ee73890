"""Trains steps with the real libraries, such as diffusers and peft."""

import library_steps
import numpy as np
import pytest
import step_peer
import torch
from ordinary_steps import Base
from stand_in import Trial

pytestmark = [pytest.mark.long, pytest.mark.needs("torchvision", "diffusers", "transformers", "peft", "lightning")]


class TestLibraries:
    """One and two workers give one hash, and the weights of a plain loop."""

    def compare(self, step, limit=1e-3):
        found = step_peer.compare(step, steps=5, goal="loss_fit")
        print(f"{found.weights_sha256[:12]}, {found.errors}")
        assert np.max(found.errors) < limit, found.errors
        return found.checkpoint

    def test_random_transforms_of_torchvision(self):
        self.compare(library_steps.Classifier)

    def test_diffusion_model_of_diffusers(self):
        self.compare(library_steps.Diffusion)

    def test_lora_of_peft_whose_checkpoints_hold_moments_only_for_the_adapter(self):
        weights, optimizer = self.compare(library_steps.Lora)
        assert sum(".lora_" in name for name in weights) == 8
        assert [name for name in optimizer if ".lora_" not in name] == ["schedule.model", "state.json"]


class TestLightning:
    def test_its_clock_and_its_hooks_are_named(self):
        import lightning

        class Step(Base, lightning.LightningModule):
            def configure_optimizers(self):
                return torch.optim.Adam(self.parameters(), 0.01)

            def loss(self, x, y, batch):
                return min(1, self.global_step / 5) * super().loss(x, y, batch)

        clock, hooks = Trial(Step).probed["warnings"]
        assert "global_step" in clock
        assert "configure_optimizers" in hooks

    def test_a_scheduler_without_an_interval_is_named(self):
        import lightning

        class Step(Base, lightning.LightningModule):
            def create_optimizers(self):
                return torch.optim.lr_scheduler.StepLR(torch.optim.Adam(self.parameters()), 1)

        assert any("StepLR" in line and "epoch" in line for line in Trial(Step).probed["warnings"])
