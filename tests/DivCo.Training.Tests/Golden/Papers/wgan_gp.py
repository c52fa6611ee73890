"""WGAN-GP (Gulrajani et al., NeurIPS 2017), algorithm 1: five updates of a critic with layer norm, then one of the generator."""
import torch
from torch import nn

import paper
from acgan import CLASSES, LATENTS, Generator


class Critic(nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = nn.Sequential(
            nn.Conv2d(1 + CLASSES, 4, 4, 2, 1), nn.LeakyReLU(0.2),
            nn.Conv2d(4, 8, 4, 2, 1), nn.LayerNorm([8, 8, 8]), nn.LeakyReLU(0.2), nn.Flatten(), nn.Linear(8 * 8 * 8, 1))

    def forward(self, images, labels):
        return self.layers(torch.cat([images, labels[:, :, None, None].expand(-1, -1, 32, 32)], 1))


def create():
    return dict(generator=Generator(), discriminator=Critic())


def export(generator, discriminator):
    from divco.networks import save_network
    save_network(generator, (torch.randn(4, LATENTS), torch.eye(CLASSES)), "generator.pt2")
    save_network(discriminator, (torch.randn(4, 1, 32, 32), torch.eye(CLASSES)), "discriminator.pt2")


def step(inputs, generator, discriminator):
    for_g, for_d = (torch.optim.Adam(network.parameters(), 1e-4, (0.0, 0.9)) for network in (generator, discriminator))
    for batch in range(5):
        z, labels, real, epsilon = inputs[f"(0, {batch})"]
        assert 0 < epsilon.min() and epsilon.max() < 1 and len(epsilon.unique()) == len(real)
        fake = generator(z, labels).detach()
        mixed = (epsilon * real + (1 - epsilon) * fake).requires_grad_()
        slope, = torch.autograd.grad(discriminator(mixed, labels).sum(), mixed, create_graph=True)
        penalty = ((slope.flatten(1).norm(dim=1) - 1) ** 2).mean()
        loss_d = discriminator(fake, labels).mean() - discriminator(real, labels).mean() + 10 * penalty
        paper.update(for_d, loss_d, dict(loss_d=loss_d, loss_gp=penalty), discriminator=discriminator)

    # The paper would draw new latents here. Our step uses those of the last batch again.
    loss_g = -discriminator(generator(z, labels), labels).mean()
    paper.update(for_g, loss_g, dict(loss_g=loss_g, loss_adv=loss_g), generator=generator)
