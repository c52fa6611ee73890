"""A tiny GAN with many kinds of state, for grey images of 32 pixels. Tests in C# and tests/gpu train it."""

import copy

import torch
from torch import nn
from torch.nn import functional as F
from torch.nn.utils.parametrizations import spectral_norm
from trainers import Trainer

SIDE = 32


class Gan(Trainer):
    """It has batch and spectral norms, a lazy R1, a schedule, clipping, an average, and a pool in each shard."""

    validate_every = 10

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(
            nn.ConvTranspose2d(7, 4, 4, bias=False),
            nn.BatchNorm2d(4),
            nn.SiLU(),
            nn.Upsample(scale_factor=8, mode="bilinear"),
            nn.Conv2d(4, 1, 3, padding=1),
            nn.Tanh(),
        )
        self.D = nn.Sequential(
            spectral_norm(nn.Conv2d(1, 4, 4, 4)), nn.GroupNorm(2, 4), nn.Tanh(), nn.Dropout(0.25), nn.Conv2d(4, 1, 3)
        )
        self.average = copy.deepcopy(self.G).requires_grad_(False)
        self.for_g = torch.optim.AdamW(self.G.parameters(), 0.01)
        self.for_d = torch.optim.Adam(self.D.parameters(), 0.02, (0.1, 0.99))
        self.scheduler = torch.optim.lr_scheduler.ExponentialLR(self.for_g, 0.9)
        self.pool = []

    def load_data(self):
        images = torch.rand(240, 1, SIDE, SIDE) * 2 - 1
        return [{"image": image, "label": number % 4} for number, image in enumerate(images)]

    def train_step(self, batch, step):
        fake = generate(self.G, batch["label"])
        self.pool = [*self.pool[-1:], fake.detach()]
        self.train_d(batch["image"], step)

        loss = F.softplus(-self.D(fake)).mean()
        self.for_g.zero_grad()
        loss.backward(inputs=list(self.G.parameters()))
        self.for_g.step()
        self.scheduler.step()
        for average, weight in zip(self.average.parameters(), self.G.parameters()):
            average.lerp_(weight.detach(), 0.1)
        return loss

    def train_d(self, real, step):
        logits = self.D(real.requires_grad_())
        loss = F.softplus(self.D(self.pool[0]) - logits).mean()
        if step % 3 == 0:
            [slope] = torch.autograd.grad(logits.sum(), real, create_graph=True)
            loss = loss + slope.square().mean()
        self.for_d.zero_grad()
        loss.backward()
        nn.utils.clip_grad_norm_(self.D.parameters(), 0.05)
        self.for_d.step()

    @torch.no_grad()
    def validate(self):
        images = generate(self.average.eval(), torch.arange(4, device=self.G[0].weight.device))
        return {"brightness": images.mean(), "samples": images}


def generate(generator, labels):
    latents = torch.randn(len(labels), 3, device=labels.device)
    return generator(torch.cat([latents, F.one_hot(labels, 4)], 1)[:, :, None, None])
