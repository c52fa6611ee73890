"""SPADE (Park et al., CVPR 2019): norms that the input image modulates, and patch discriminators on two scales.

The objective is that of
pix2pixHD with the hinge loss: it adds feature matching and a perceptual loss.
A small random network stands in for VGG-19.
"""

import divco
import torch
from torch import nn
from torch.nn import functional as F
from torch.nn.utils.parametrizations import spectral_norm

from . import minimize

LATENTS = 8
STAGE_WEIGHTS = (1 / 4, 1)


class Spade(nn.Module):
    def __init__(self, channels):
        super().__init__()
        self.norm = nn.BatchNorm2d(channels, affine=False)
        self.hidden = nn.Conv2d(1, 4, 3, padding=1)
        self.gamma = nn.Conv2d(4, channels, 3, padding=1)
        self.beta = nn.Conv2d(4, channels, 3, padding=1)

    def forward(self, x, layout):
        hidden = self.hidden(F.interpolate(layout, x.shape[2:])).relu()
        return self.norm(x) * (1 + self.gamma(hidden)) + self.beta(hidden)


class Block(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.norms = nn.ModuleList(Spade(channels) for channels in (inputs, outputs, inputs))
        self.first = spectral_norm(nn.Conv2d(inputs, outputs, 3, padding=1))
        self.second = spectral_norm(nn.Conv2d(outputs, outputs, 3, padding=1))
        self.skip = spectral_norm(nn.Conv2d(inputs, outputs, 1, bias=False))

    def forward(self, x, layout):
        h = self.first(F.leaky_relu(self.norms[0](x, layout), 0.2))
        return self.second(F.leaky_relu(self.norms[1](h, layout), 0.2)) + self.skip(self.norms[2](x, layout))


class Generator(nn.Module):
    def __init__(self):
        super().__init__()
        self.project = nn.Linear(LATENTS, 8 * 8 * 8)
        self.blocks = nn.ModuleList([Block(8, 6), Block(6, 4)])
        self.last = nn.Conv2d(4, 1, 3, padding=1)

    def forward(self, layout, z):
        x = self.project(z).view(-1, 8, 8, 8)
        for block in self.blocks:
            x = F.interpolate(block(x, layout), scale_factor=2)
        return self.last(F.leaky_relu(x, 0.2)).tanh()


class Discriminator(nn.Module):
    """Returns a list for each scale, with the results of all layers. The last of them are the logits."""

    def __init__(self):
        super().__init__()
        self.scales = nn.ModuleList(
            nn.ModuleList(
                [
                    nn.Sequential(nn.Conv2d(2, 4, 4, 2, 2), nn.LeakyReLU(0.2)),
                    nn.Sequential(
                        spectral_norm(nn.Conv2d(4, 8, 4, 2, 2, bias=False)), nn.InstanceNorm2d(8), nn.LeakyReLU(0.2)
                    ),
                    nn.Sequential(
                        spectral_norm(nn.Conv2d(8, 8, 4, 1, 2, bias=False)), nn.InstanceNorm2d(8), nn.LeakyReLU(0.2)
                    ),
                    nn.Conv2d(8, 1, 4, 1, 2),
                ]
            )
            for _ in range(2)
        )

    def forward(self, pairs):
        results = []
        for layers in self.scales:
            x = pairs
            results.append([x := layer(x) for layer in layers])
            pairs = F.avg_pool2d(pairs, 3, 2, 1, count_include_pad=False)
        return results


class Stages(nn.Module):
    def __init__(self):
        super().__init__()
        self.first = nn.Sequential(nn.Conv2d(1, 4, 3, padding=1), nn.ReLU(inplace=True))
        self.second = nn.Sequential(nn.MaxPool2d(2), nn.Conv2d(4, 8, 3, padding=1), nn.ReLU(inplace=True))

    def forward(self, images):
        return [x := self.first(images), self.second(x)]


def main(loader):
    G = Generator()
    D = Discriminator()
    vgg = Stages().eval().requires_grad_(False)
    optimizer_g = torch.optim.Adam(G.parameters(), 1e-4, betas=(0.0, 0.999))
    optimizer_d = torch.optim.Adam(D.parameters(), 4e-4, betas=(0.0, 0.999))

    def generate(layout):
        return G(layout, torch.randn(len(layout), LATENTS, device=layout.device))

    def judge(layout, fake, real):
        """Returns the discriminator's results for both, scale by scale."""
        return zip(D(torch.cat([layout, fake], 1)), D(torch.cat([layout, real], 1)))

    def train_step(batch):
        layout, real = batch
        loss_d = 0
        for on_fake, on_real in judge(layout, generate(layout).detach(), real):
            loss_d += F.relu(1 + on_fake[-1]).mean() + F.relu(1 - on_real[-1]).mean()
        minimize(loss_d, optimizer_d)

        fake = generate(layout)
        loss_g = 0
        for on_fake, on_real in judge(layout, fake, real):
            matching = sum(F.l1_loss(one, other.detach()) for one, other in zip(on_fake[:-1], on_real[:-1]))
            loss_g += 10 * matching - on_fake[-1].mean()
        for weight, one, other in zip(STAGE_WEIGHTS, vgg(fake), vgg(real)):
            loss_g += 10 * weight * F.l1_loss(one, other)
        minimize(loss_g, optimizer_g)
        return {"g": loss_g, "d": loss_d}

    return divco.Loop(train_step, loader)
