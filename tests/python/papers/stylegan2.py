"""StyleGAN2 (Karras et al., CVPR 2020): modulated convolutions, noise, a linear output, minibatch deviation, the
non-saturating loss and R1.
"""

import divco
import torch
from torch import nn
from torch.nn import functional as F

from . import minimize

LATENTS = 8
CLASSES = 4
WIDTH = 6
GROUP = 4
GAMMA = 10


def activate(x):
    return F.leaky_relu(x, 0.2) * 2**0.5


def blur(x):
    taps = torch.tensor([1.0, 2.0, 1.0], device=x.device) / 4
    return F.conv2d(x, taps.outer(taps).repeat(x.shape[1], 1, 1, 1), padding=1, groups=x.shape[1])


def enlarge(x):
    return blur(F.interpolate(x, scale_factor=2))


class Equalised(nn.Module):
    """A linear layer or a convolution whose weights are scaled in each call."""

    def __init__(self, inputs, outputs, *kernel, bias=0.0):
        super().__init__()
        self.weight = nn.Parameter(torch.randn(outputs, inputs, *kernel))
        self.bias = nn.Parameter(torch.full([outputs], bias))

    def forward(self, x):
        weight = self.weight / self.weight[0].numel() ** 0.5
        return (
            F.linear(x, weight, self.bias)
            if weight.dim() == 2
            else F.conv2d(x, weight, self.bias, padding=weight.shape[2] // 2)
        )


class Modulated(nn.Module):
    """Equations 1 and 3, as one convolution with a group for each row (appendix B)."""

    def __init__(self, outputs, side, demodulates):
        super().__init__()
        self.style = Equalised(LATENTS, WIDTH, bias=1.0)
        self.demodulates = demodulates
        self.weight = nn.Parameter(torch.randn(outputs, WIDTH, side, side))
        self.bias = nn.Parameter(torch.zeros(outputs, 1, 1))

    def forward(self, x, w):
        rows = x.shape[0]
        outputs, _, side, _ = self.weight.shape
        weight = self.weight * self.style(w)[:, None, :, None, None] / (WIDTH * side * side) ** 0.5
        if self.demodulates:
            weight = weight * (weight.square().sum((2, 3, 4), keepdim=True) + 1e-8).rsqrt()
        y = F.conv2d(x.reshape(1, -1, *x.shape[2:]), weight.flatten(0, 1), padding=side // 2, groups=rows)
        return y.view(rows, outputs, *x.shape[2:]) + self.bias


class Block(nn.Module):
    def __init__(self):
        super().__init__()
        self.convolution = Modulated(WIDTH, 3, True)
        self.to_image = Modulated(1, 1, False)
        self.strength = nn.Parameter(torch.tensor(0.5))  # the paper starts at 0, which would hide wrong noise

    def forward(self, x, w):
        x = activate(
            self.convolution(x, w) + self.strength * torch.randn([x.shape[0], 1, *x.shape[2:]], device=x.device)
        )
        return x, self.to_image(x, w)


class Generator(nn.Module):
    def __init__(self):
        super().__init__()
        self.mapping = nn.ModuleList([Equalised(LATENTS + CLASSES, LATENTS), Equalised(LATENTS, LATENTS)])
        self.constant = nn.Parameter(torch.randn(WIDTH, 4, 4))
        self.blocks = nn.ModuleList(Block() for _ in range(4))
        self.register_buffer("mean_style", torch.zeros(LATENTS))

    def forward(self, z, labels):
        w = torch.cat([z * (z.square().mean(1, keepdim=True) + 1e-8).rsqrt(), labels], 1)
        for layer in self.mapping:
            w = activate(layer(w))
        if self.training:
            self.mean_style.lerp_(w.detach().mean(0), 0.005)
        x, image = self.blocks[0](self.constant.repeat(z.shape[0], 1, 1, 1), w)
        for block in self.blocks[1:]:
            x, detail = block(enlarge(x), w)
            image = enlarge(image) + detail
        return image


class Discriminator(nn.Module):
    def __init__(self):
        super().__init__()
        self.first = Equalised(1, WIDTH, 1, 1)
        self.last = Equalised(WIDTH + 1, WIDTH, 3, 3)
        self.blocks = nn.ModuleList(
            nn.ModuleList([Equalised(WIDTH, WIDTH, 3, 3), Equalised(WIDTH, WIDTH, 1, 1)]) for _ in range(3)
        )
        self.out = Equalised(WIDTH * 16, CLASSES)

    def forward(self, images, labels):
        x = activate(self.first(images))
        for layer, skip in self.blocks:
            x = blur(activate(layer(x)) + skip(x))[:, :, ::2, ::2] / 2**0.5
        group = min(GROUP, x.shape[0])
        deviation = (x.reshape(group, -1, WIDTH * 16).var(0, unbiased=False) + 1e-8).sqrt().mean(1)
        x = activate(self.last(torch.cat([x, deviation.view(-1, 1, 1, 1).repeat(group, 1, 4, 4)], 1)))
        return (self.out(x.flatten(1)) * labels).sum(1, keepdim=True)


def main(loader):
    G = Generator()
    D = Discriminator()
    optimizer_g = torch.optim.Adam(G.parameters(), 0.0025, betas=(0.0, 0.99))
    optimizer_d = torch.optim.Adam(D.parameters(), 0.0025, betas=(0.0, 0.99))

    def judge_generated(labels):
        return D(G(torch.randn(len(labels), LATENTS, device=labels.device), labels), labels)

    def train_step(batch):
        real, classes = batch
        labels = F.one_hot(classes, CLASSES).float()
        on_real = D(real.requires_grad_(), labels)
        (slope,) = torch.autograd.grad(on_real.sum(), real, create_graph=True)
        r1 = slope.square().sum((1, 2, 3)).mean()
        loss_d = (F.softplus(-on_real) + F.softplus(judge_generated(labels))).mean() + GAMMA / 2 * r1
        minimize(loss_d, optimizer_d)

        loss_g = F.softplus(-judge_generated(labels)).mean()
        minimize(loss_g, optimizer_g)
        return {"g": loss_g, "d": loss_d}

    return divco.Loop(train_step, loader)
