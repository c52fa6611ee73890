"""DCGAN (Radford et al., ICLR 2016): neither network gets labels, and the discriminator returns probabilities for
BCELoss.
"""

import divco
import torch
from torch import nn

LATENTS = 10


class Discriminator(nn.Module):
    def __init__(self):
        super().__init__()
        self.first = nn.Sequential(nn.Conv2d(1, 4, 4, 2, 1), nn.LeakyReLU(0.2, inplace=True))
        self.second = nn.Sequential(nn.Conv2d(4, 8, 4, 4, bias=False), nn.BatchNorm2d(8), nn.LeakyReLU(0.2))
        self.last = nn.Sequential(nn.Conv2d(8, 1, 4), nn.Sigmoid())

    def forward(self, images):
        return self.last(self.second(self.first(images))).view(-1, 1).squeeze(1)


def create_generator():
    first = nn.ConvTranspose2d(LATENTS, 8, 4, bias=False), nn.BatchNorm2d(8), nn.ReLU()
    second = nn.ConvTranspose2d(8, 4, 4, 4, bias=False), nn.BatchNorm2d(4), nn.ReLU()
    return nn.Sequential(*first, *second, nn.ConvTranspose2d(4, 1, 4, 2, 1), nn.Tanh())


class Step(nn.Module):
    def __init__(self):
        super().__init__()
        self.G = create_generator()
        self.D = Discriminator()
        self.bce = nn.BCELoss()

    @divco.update("D")
    def d(self, batch):
        rows = len(batch["image"])
        fake = self.G(torch.randn(rows, LATENTS, 1, 1))
        self.bce(self.D(batch["image"]), torch.ones(rows)).backward()
        self.bce(self.D(fake.detach()), torch.zeros(rows)).backward()

    @divco.update("G")
    def g(self, batch):
        rows = len(batch["image"])
        return self.bce(self.D(self.G(torch.randn(rows, LATENTS, 1, 1))), torch.ones(rows))
