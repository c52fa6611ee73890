"""CycleGAN (Zhu et al., ICCV 2017): residual generators, patch discriminators, least squares, and the cycle and
identity losses.
"""

import random

import divco
import torch
from torch import nn
from torch.nn import functional as F

from . import minimize


def normed(convolution):
    return [convolution, nn.InstanceNorm2d(convolution.out_channels)]


class Residual(nn.Sequential):
    def __init__(self, width):
        super().__init__(
            nn.ReflectionPad2d(1),
            *normed(nn.Conv2d(width, width, 3)),
            nn.ReLU(True),
            nn.ReflectionPad2d(1),
            *normed(nn.Conv2d(width, width, 3)),
        )

    def forward(self, x):
        return x + super().forward(x)


def create_generator(width=4):
    return nn.Sequential(
        nn.ReflectionPad2d(3),
        *normed(nn.Conv2d(1, width, 7)),
        nn.ReLU(True),
        *normed(nn.Conv2d(width, 2 * width, 3, 2, 1)),
        nn.ReLU(True),
        Residual(2 * width),
        Residual(2 * width),
        *normed(nn.ConvTranspose2d(2 * width, width, 3, 2, 1, 1)),
        nn.ReLU(True),
        nn.ReflectionPad2d(3),
        nn.Conv2d(width, 1, 7),
        nn.Tanh(),
    )


def create_discriminator(width=4):
    return nn.Sequential(
        nn.Conv2d(1, width, 4, 2, 1),
        nn.LeakyReLU(0.2, True),
        *normed(nn.Conv2d(width, 2 * width, 4, 2, 1)),
        nn.LeakyReLU(0.2, True),
        nn.Conv2d(2 * width, 1, 4, 1, 1),
    )


def cost(logits, target):
    return F.mse_loss(logits, torch.full_like(logits, target))


class Pool:
    """A history of three generated images (Shrivastava et al., CVPR 2017)."""

    def __init__(self):
        self.images = []

    def swap(self, new):
        shown = []
        for image in new.detach():
            if len(self.images) < 3:
                self.images.append(image)
            elif random.random() < 0.5:
                slot = random.randrange(3)
                image, self.images[slot] = self.images[slot], image
            shown.append(image)
        return torch.stack(shown)


def main(loader):
    to_x = create_generator()
    to_y = create_generator()
    D_X = create_discriminator()
    D_Y = create_discriminator()
    optimizer_g = torch.optim.Adam([*to_x.parameters(), *to_y.parameters()], 2e-4, betas=(0.5, 0.999))
    optimizer_d = torch.optim.Adam([*D_X.parameters(), *D_Y.parameters()], 2e-4, betas=(0.5, 0.999))
    pool_x = Pool()
    pool_y = Pool()

    def train_step(batch):
        x, y = batch
        fake_y = to_y(x)
        fake_x = to_x(y)
        cycle = F.l1_loss(to_x(fake_y), x) + F.l1_loss(to_y(fake_x), y)
        identity = F.l1_loss(to_y(y), y) + F.l1_loss(to_x(x), x)
        loss_g = cost(D_Y(fake_y), 1) + cost(D_X(fake_x), 1) + 10 * cycle + 5 * identity
        minimize(loss_g, optimizer_g)

        on_real = cost(D_Y(y), 1) + cost(D_X(x), 1)
        on_fake = cost(D_Y(pool_y.swap(fake_y)), 0) + cost(D_X(pool_x.swap(fake_x)), 0)
        loss_d = (on_real + on_fake) / 2
        minimize(loss_d, optimizer_d)
        return {"g": loss_g, "d": loss_d}

    return divco.Loop(train_step, loader)
