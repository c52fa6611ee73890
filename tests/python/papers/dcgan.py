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

    def generate(self, real):
        return self.G(torch.randn(len(real), LATENTS, 1, 1, device=real.device))

    @divco.update("D")
    def d(self, batch):
        real = batch["image"]
        fake = self.generate(real)
        self.bce(self.D(real), real.new_ones(len(real))).backward()
        self.bce(self.D(fake.detach()), real.new_zeros(len(real))).backward()

    @divco.update("G")
    def g(self, batch):
        real = batch["image"]
        return self.bce(self.D(self.generate(real)), real.new_ones(len(real)))
