"""A base for tests of validation, whose training only has to move the weights."""

import torch
from trainers import Trainer


class Minimizer(Trainer):
    """Subclasses create their networks, and define `compute_loss`."""

    def create_loop(self):
        self.optimizer = self.create_optimizer()
        return super().create_loop()

    def create_optimizer(self):
        return torch.optim.Adam([weight for weight in self.parameters() if weight.requires_grad], 0.01)

    def train_step(self, batch):
        loss = self.compute_loss(batch).mean()
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss
