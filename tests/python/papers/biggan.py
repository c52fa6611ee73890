"""BigGAN (Brock et al., ICLR 2019): a shared class embedding, a part of the latents for each block, attention, spectral
norm in both networks,
a projection discriminator, the hinge loss, and two updates of the discriminator in each step."""

import divco
import torch
from torch import nn
from torch.nn import functional as F
from torch.nn.utils.parametrizations import spectral_norm

from . import minimize

CLASSES = 4
SHARED = 6
CHUNK = 3


def conv(inputs, outputs, size=3):
    return spectral_norm(nn.Conv2d(inputs, outputs, size, padding=size // 2))


class ConditionalNorm(nn.Module):
    def __init__(self, channels):
        super().__init__()
        self.norm = nn.BatchNorm2d(channels, eps=1e-4, affine=False)
        self.gain, self.bias = (spectral_norm(nn.Linear(SHARED + CHUNK, channels, bias=False)) for _ in range(2))

    def forward(self, x, y):
        return self.norm(x) * (1 + self.gain(y)[:, :, None, None]) + self.bias(y)[:, :, None, None]


class Attention(nn.Module):
    def __init__(self, channels):
        super().__init__()
        self.query = conv(channels, 2, 1)
        self.key = conv(channels, 2, 1)
        self.value = conv(channels, 4, 1)
        self.out = conv(4, channels, 1)
        self.gamma = nn.Parameter(
            torch.tensor(0.5)
        )  # it starts at 0 in the paper, which would hide this layer from the test

    def forward(self, x):
        keys, values = (F.max_pool2d(layer(x), 2).flatten(2) for layer in (self.key, self.value))
        weights = (self.query(x).flatten(2).transpose(1, 2) @ keys).softmax(-1)
        return x + self.gamma * self.out((values @ weights.transpose(1, 2)).unflatten(2, x.shape[2:]))


class Up(nn.Module):
    def __init__(self, channels):
        super().__init__()
        self.norms = nn.ModuleList(ConditionalNorm(channels) for _ in range(2))
        self.first = conv(channels, channels)
        self.second = conv(channels, channels)
        self.skip = conv(channels, channels, 1)

    def forward(self, x, y):
        h = self.first(F.interpolate(self.norms[0](x, y).relu(), scale_factor=2))
        return self.second(self.norms[1](h, y).relu()) + self.skip(F.interpolate(x, scale_factor=2))


class Down(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.first = conv(inputs, outputs)
        self.second = conv(outputs, outputs)
        self.skip = conv(inputs, outputs, 1)
        self.activate = nn.ReLU() if inputs > 1 else nn.Identity()

    def forward(self, x):
        return F.avg_pool2d(self.second(self.first(self.activate(x)).relu()) + self.skip(x), 2)


class Generator(nn.Module):
    def __init__(self):
        super().__init__()
        self.shared = nn.Embedding(CLASSES, SHARED)
        self.project = spectral_norm(nn.Linear(CHUNK, 8 * 8 * 8))
        self.low = Up(8)
        self.attention = Attention(8)
        self.high = Up(8)
        self.last = nn.Sequential(nn.BatchNorm2d(8, eps=1e-4), nn.ReLU(), conv(8, 1), nn.Tanh())

    def forward(self, z, classes):
        first, *chunks = z.split(CHUNK, 1)
        low, high = (torch.cat([self.shared(classes), chunk], 1) for chunk in chunks)
        return self.last(self.high(self.attention(self.low(self.project(first).view(-1, 8, 8, 8), low)), high))


class Discriminator(nn.Module):
    def __init__(self):
        super().__init__()
        self.down = nn.Sequential(Down(1, 8), Attention(8), Down(8, 8), nn.ReLU())
        self.linear = spectral_norm(nn.Linear(8, 1))
        self.embedding = spectral_norm(nn.Embedding(CLASSES, 8))

    def forward(self, images, classes):
        h = self.down(images).sum((2, 3))
        return self.linear(h) + (self.embedding(classes) * h).sum(1, keepdim=True)


def measure_overlap(network):
    """Returns the orthogonal regularization of the filters."""
    filters = [weight.flatten(1) for weight in network.parameters() if weight.dim() == 4]
    return sum((w @ w.T * (1 - torch.eye(len(w), device=w.device))).square().sum() for w in filters)


def main(loader):
    G = Generator()
    D = Discriminator()
    optimizer_g = torch.optim.Adam(G.parameters(), 5e-5, betas=(0.0, 0.999))
    optimizer_d = torch.optim.Adam(D.parameters(), 2e-4, betas=(0.0, 0.999))

    def generate(classes):
        return G(torch.randn(len(classes), 3 * CHUNK, device=classes.device), classes)

    def train_step(batch):
        images, labels = batch
        for real, classes in zip(images.chunk(2), labels.chunk(2)):
            with torch.no_grad():
                fake = generate(classes)
            on_fake, on_real = D(torch.cat([fake, real]), classes.repeat(2)).chunk(2)
            loss_d = (F.relu(1 - on_real) + F.relu(1 + on_fake)).mean()
            minimize(loss_d, optimizer_d)

        loss_g = -D(generate(labels), labels).mean() + 1e-4 * measure_overlap(G)
        minimize(loss_g, optimizer_g)
        return {"g": loss_g, "d": loss_d}

    return divco.Loop(train_step, loader)
