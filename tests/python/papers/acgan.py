"""ACGAN (Odena et al., ICML 2017): the discriminator gets no labels, and predicts them.

Both networks minimise its class loss.
"""

import divco
import torch
from torch import nn
from torch.nn import functional as F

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


class Step(nn.Module):
    def __init__(self):
        super().__init__()
        self.G = Generator()
        self.D = Discriminator()

    def judge_generated(self, classes):
        latents = torch.randn(len(classes), LATENTS, device=classes.device)
        return self.D(self.G(latents, F.one_hot(classes, CLASSES).float()))

    @divco.update("D")
    def d(self, batch):
        on_real, class_of_real = self.D(batch["image"])
        on_fake, class_of_fake = self.judge_generated(batch["label"])
        return {
            "source": -on_real.sigmoid().log() - (1 - on_fake.sigmoid()).log(),
            "class": F.cross_entropy(class_of_real, batch["label"]) + F.cross_entropy(class_of_fake, batch["label"]),
        }

    @divco.update("G")
    def g(self, batch):
        on_fake, class_of_fake = self.judge_generated(batch["label"])
        return {"source": -on_fake.sigmoid().log(), "class": F.cross_entropy(class_of_fake, batch["label"])}
