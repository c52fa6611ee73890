"""pix2pix (Isola et al., CVPR 2017): a U-Net with dropout and without latents, a patch discriminator, cross entropy and
L1.
"""

import divco
import torch
from torch import nn
from torch.nn import functional as F

from . import minimize


class UNet(nn.Module):
    def __init__(self, width=4):
        super().__init__()
        self.down = nn.ModuleList(
            [
                nn.Conv2d(1, width, 4, 2, 1),
                nn.Sequential(
                    nn.LeakyReLU(0.2), nn.Conv2d(width, 2 * width, 4, 2, 1, bias=False), nn.BatchNorm2d(2 * width)
                ),
                nn.Sequential(nn.LeakyReLU(0.2), nn.Conv2d(2 * width, 4 * width, 4, 2, 1)),
            ]
        )
        self.up = nn.ModuleList(
            [
                nn.Sequential(
                    nn.ReLU(),
                    nn.ConvTranspose2d(4 * width, 2 * width, 4, 2, 1, bias=False),
                    nn.BatchNorm2d(2 * width),
                    nn.Dropout(0.5),
                ),
                nn.Sequential(
                    nn.ReLU(),
                    nn.ConvTranspose2d(4 * width, width, 4, 2, 1, bias=False),
                    nn.BatchNorm2d(width),
                    nn.Dropout(0.5),
                ),
            ]
        )
        self.last = nn.Sequential(nn.ReLU(), nn.ConvTranspose2d(2 * width, 1, 4, 2, 1), nn.Tanh())

    def forward(self, x):
        skips = []
        for layer in self.down:
            skips.append(x := layer(x))
        for layer, skip in zip(self.up, skips[-2::-1]):
            x = torch.cat([layer(x), skip], 1)
        return self.last(x)


def create_discriminator(width=4):
    return nn.Sequential(
        nn.Conv2d(2, width, 4, 2, 1),
        nn.LeakyReLU(0.2),
        nn.Conv2d(width, 2 * width, 4, 2, 1, bias=False),
        nn.BatchNorm2d(2 * width),
        nn.LeakyReLU(0.2),
        nn.Conv2d(2 * width, 4 * width, 4, 1, 1, bias=False),
        nn.BatchNorm2d(4 * width),
        nn.LeakyReLU(0.2),
        nn.Conv2d(4 * width, 1, 4, 1, 1),
    )


def main(loader):
    G = UNet()
    D = create_discriminator()
    optimizer_g = torch.optim.Adam(G.parameters(), 2e-4, betas=(0.5, 0.999))
    optimizer_d = torch.optim.Adam(D.parameters(), 2e-4, betas=(0.5, 0.999))

    def cost(x, images, is_real):
        logits = D(torch.cat([x, images], 1))
        return F.binary_cross_entropy_with_logits(logits, torch.full_like(logits, is_real))

    def train_step(batch):
        x, real = batch
        fake = G(x)
        D.requires_grad_(True)
        loss_d = (cost(x, real, True) + cost(x, fake.detach(), False)) / 2
        minimize(loss_d, optimizer_d)

        D.requires_grad_(False)
        loss_g = cost(x, fake, True) + 100 * F.l1_loss(fake, real)
        minimize(loss_g, optimizer_g)
        return {"g": loss_g, "d": loss_d}

    return divco.Loop(train_step, loader)
