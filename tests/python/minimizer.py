"""A base for tests of samples and validation, whose training only has to move the weights."""

import torch
from trainers import Trainer


class Minimizer(Trainer):
    """Subclasses create their networks, and define `compute_loss`. The loop gets attributes such as `goal`."""

    def create_loop(self):
        self.optimizer = self.create_optimizer()
        loop = super().create_loop()
        for name in ("fps", "goal", "reduce_measures", "sample_rate", "tiling"):
            if hasattr(self, name):
                setattr(loop, name, getattr(self, name))
        return loop

    def create_optimizer(self):
        return torch.optim.Adam([weight for weight in self.parameters() if weight.requires_grad], 0.01)

    def train_step(self, batch):
        loss = self.compute_loss(batch).mean()
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss
