"""ACGAN (Odena et al., ICML 2017): the discriminator gets no labels, and predicts them.

Both networks minimise its class loss.
"""

import divco
import torch
from torch import nn
from torch.nn import functional as F

from . import minimize

CLASSES = 4
LATENTS = 10


class Generator(nn.Module):
    def __init__(self):
        super().__init__()
        self.project = nn.Linear(LATENTS + CLASSES, 16 * 4 * 4)
        self.up = nn.Sequential(
            nn.ConvTranspose2d(16, 8, 4, 2, 1, bias=False),
            nn.BatchNorm2d(8),
            nn.ReLU(),
            nn.ConvTranspose2d(8, 4, 4, 2, 1, bias=False),
            nn.BatchNorm2d(4),
            nn.ReLU(),
            nn.ConvTranspose2d(4, 1, 4, 2, 1),
            nn.Tanh(),
        )

    def forward(self, z, labels):
        return self.up(self.project(torch.cat([z, labels], 1)).relu().view(-1, 16, 4, 4))


class Discriminator(nn.Module):
    def __init__(self):
        super().__init__()
        self.down = nn.Sequential(
            nn.Conv2d(1, 4, 3, 2, 1),
            nn.LeakyReLU(0.2),
            nn.Dropout(0.5),
            nn.Conv2d(4, 8, 3, 2, 1, bias=False),
            nn.BatchNorm2d(8),
            nn.LeakyReLU(0.2),
            nn.Dropout(0.5),
            nn.Flatten(),
        )
        self.source = nn.Linear(8 * 8 * 8, 1)
        self.classes = nn.Linear(8 * 8 * 8, CLASSES)

    def forward(self, images):
        x = self.down(images)
        return self.source(x), self.classes(x)


def main(loader):
    G = Generator()
    D = Discriminator()
    optimizer_g = torch.optim.Adam(G.parameters(), 2e-4, betas=(0.5, 0.999))
    optimizer_d = torch.optim.Adam(D.parameters(), 2e-4, betas=(0.5, 0.999))

    def judge_generated(classes):
        latents = torch.randn(len(classes), LATENTS, device=classes.device)
        return D(G(latents, F.one_hot(classes, CLASSES).float()))

    def train_step(batch):
        real, classes = batch
        on_real, class_of_real = D(real)
        on_fake, class_of_fake = judge_generated(classes)
        source = -on_real.sigmoid().log() - (1 - on_fake.sigmoid()).log()
        loss_d = source.mean() + F.cross_entropy(class_of_real, classes) + F.cross_entropy(class_of_fake, classes)
        minimize(loss_d, optimizer_d)

        on_fake, class_of_fake = judge_generated(classes)
        loss_g = -on_fake.sigmoid().log().mean() + F.cross_entropy(class_of_fake, classes)
        minimize(loss_g, optimizer_g)
        return {"g": loss_g, "d": loss_d}

    return divco.Loop(train_step, loader)
