"""CycleGAN (Zhu et al., ICCV 2017): residual generators, patch discriminators, least squares, and the cycle and identity losses."""
import copy
import itertools

import torch
from torch import nn
from torch.nn import functional as F

import paper


def normed(convolution):
    return [convolution, nn.InstanceNorm2d(convolution.out_channels)]


class Residual(nn.Sequential):
    def __init__(self, width):
        super().__init__(
            nn.ReflectionPad2d(1), *normed(nn.Conv2d(width, width, 3)), nn.ReLU(True), nn.ReflectionPad2d(1), *normed(nn.Conv2d(width, width, 3)))

    def forward(self, x):
        return x + super().forward(x)


def create_generator(width=4):
    return nn.Sequential(
        nn.ReflectionPad2d(3), *normed(nn.Conv2d(1, width, 7)), nn.ReLU(True),
        *normed(nn.Conv2d(width, 2 * width, 3, 2, 1)), nn.ReLU(True),
        Residual(2 * width), Residual(2 * width),
        *normed(nn.ConvTranspose2d(2 * width, width, 3, 2, 1, 1)), nn.ReLU(True),
        nn.ReflectionPad2d(3), nn.Conv2d(width, 1, 7), nn.Tanh())


def create_discriminator(width=4):
    return nn.Sequential(
        nn.Conv2d(1, width, 4, 2, 1), nn.LeakyReLU(0.2, True),
        *normed(nn.Conv2d(width, 2 * width, 4, 2, 1)), nn.LeakyReLU(0.2, True),
        nn.Conv2d(2 * width, 1, 4, 1, 1))


def create():
    """One file serves for both discriminators, so they start with the same weights."""
    discriminator = create_discriminator()
    return dict(
        generator=create_generator(), reverse_generator=create_generator(),
        discriminator=discriminator, reverse_discriminator=copy.deepcopy(discriminator))


def export(**networks):
    from divco.networks import save_network
    for name in ("generator", "reverse_generator", "discriminator"):
        save_network(networks[name], (torch.randn(2, 1, 32, 32),), f"{name}.pt2")


def cost(logits, target):
    return F.mse_loss(logits, torch.full_like(logits, target))


def adam(*networks):
    return torch.optim.Adam(itertools.chain(*(network.parameters() for network in networks)), 2e-4, (0.5, 0.999))


def step(inputs, generator, reverse_generator, discriminator, reverse_discriminator):
    g, f, d_y, d_x = generator, reverse_generator, discriminator, reverse_discriminator     # the paper's names
    x, y, _ = inputs["(batch, 0)"]
    fake_y, fake_x = g(x), f(y)

    adversarial = cost(d_y(fake_y), 1) + cost(d_x(fake_x), 1)
    cycle = F.l1_loss(f(fake_y), x) + F.l1_loss(g(fake_x), y)
    identity = F.l1_loss(g(y), y) + F.l1_loss(f(x), x)
    loss_g = adversarial + 10 * cycle + 0.5 * 10 * identity
    losses = dict(loss_g=loss_g, loss_adv=adversarial, loss_cycle=cycle, loss_identity=identity)
    paper.update(adam(g, f), loss_g, losses, generator=g, reverse_generator=f)

    loss_d = (cost(d_y(y), 1) + cost(d_y(fake_y.detach()), 0)) / 2 + (cost(d_x(x), 1) + cost(d_x(fake_x.detach()), 0)) / 2
    paper.update(adam(d_y, d_x), loss_d, dict(loss_d=loss_d), discriminator=d_y, reverse_discriminator=d_x)
    paper.join_updates()
