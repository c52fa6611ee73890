"""WGAN-GP (Gulrajani et al., NeurIPS 2017), algorithm 1: five updates of a critic with layer norm, then one of the
generator.
"""

import divco
import torch
from torch import nn
from torch.nn import functional as F

from . import minimize
from .acgan import CLASSES, LATENTS, Generator


class Critic(nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = nn.Sequential(
            nn.Conv2d(1 + CLASSES, 4, 4, 2, 1),
            nn.LeakyReLU(0.2),
            nn.Conv2d(4, 8, 4, 2, 1),
            nn.LayerNorm([8, 8, 8]),
            nn.LeakyReLU(0.2),
            nn.Flatten(),
            nn.Linear(8 * 8 * 8, 1),
        )

    def forward(self, images, labels):
        return self.layers(torch.cat([images, labels[:, :, None, None].expand(-1, -1, 32, 32)], 1))


def main(loader):
    G = Generator()
    D = Critic()
    optimizer_g = torch.optim.Adam(G.parameters(), 1e-4, betas=(0.0, 0.9))
    optimizer_d = torch.optim.Adam(D.parameters(), 1e-4, betas=(0.0, 0.9))

    def generate(labels):
        return G(torch.randn(len(labels), LATENTS, device=labels.device), labels)

    def train_step(batch, step):
        real, classes = batch
        labels = F.one_hot(classes, CLASSES).float()
        fake = generate(labels).detach()
        epsilon = torch.rand(len(real), 1, 1, 1, device=real.device)
        mixed = (epsilon * real + (1 - epsilon) * fake).requires_grad_()
        (slope,) = torch.autograd.grad(D(mixed, labels).sum(), mixed, create_graph=True)
        penalty = (slope.flatten(1).norm(dim=1) - 1).square().mean()
        loss = (D(fake, labels) - D(real, labels)).mean() + 10 * penalty
        minimize(loss, optimizer_d)

        if step % 5 == 4:
            minimize(-D(generate(labels), labels).mean(), optimizer_g)
        return loss

    return divco.Loop(train_step, loader)
