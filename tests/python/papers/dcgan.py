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


def main(loader):
    G = create_generator()
    D = Discriminator()
    optimizer_g = torch.optim.Adam(G.parameters(), 2e-4, betas=(0.5, 0.999))
    optimizer_d = torch.optim.Adam(D.parameters(), 2e-4, betas=(0.5, 0.999))
    bce = nn.BCELoss()

    def train_step(batch):
        real, _ = batch
        fake = G(torch.randn(len(real), LATENTS, 1, 1, device=real.device))
        D.zero_grad()
        bce(D(real), real.new_ones(len(real))).backward()
        bce(D(fake.detach()), real.new_zeros(len(real))).backward()
        optimizer_d.step()

        G.zero_grad()
        loss = bce(D(fake), real.new_ones(len(real)))
        loss.backward()
        optimizer_g.step()
        return loss.item()

    return divco.Loop(train_step, loader)
