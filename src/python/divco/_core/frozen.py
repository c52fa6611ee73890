"""The owner of every frozen network of the losses and the recipes."""

from __future__ import annotations

from torch import nn


class Frozen(nn.Module):
    """Keeps networks in evaluation mode, also when the step's `train()` is called. Their names become attributes.

    Without gradients alone, a batch norm would still use the statistics of each batch, and change its own.
    """

    def __init__(self, **networks: nn.Module) -> None:
        super().__init__()
        for name, network in networks.items():
            self.add_module(name, network)
        self.eval()

    def train(self, mode: bool = True) -> Frozen:
        return super().train(False)
