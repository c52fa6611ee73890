"""Saves generators that return nothing but one kind of noise, as NAME.pt2, and discriminators with minibatch deviation.

NAME.json has the mean and the standard deviation of PyTorch's noise. The networks take ten latents, four classes and grey images of 32 x 32.
"""
import json

import torch
from divco.networks import save_network
from torch import nn
from torch.nn import functional as F


def without_gradients(x):
    with torch.no_grad():
        return torch.randn_like(x)


NOISES = dict(
    randn=lambda x: torch.randn([x.shape[0], 1, 32, 32], device=x.device).mul_(2),
    randn_like=torch.randn_like,
    normal_in_place=lambda x: x.new_empty(x.shape[0], 1, 32, 32).normal_(1, 3),
    normal=lambda x: torch.normal(x + 1, 0.5),
    reparametrised=lambda x: torch.distributions.Normal(x, 2.0, validate_args=False).rsample(),
    log_normal=lambda x: torch.empty_like(x).log_normal_(0, 0.25),
    rand=lambda x: torch.rand(x.shape),
    uniform=lambda x: torch.empty_like(x).uniform_(-3, -1),
    randint=lambda x: torch.randint(2, 5, x.shape),
    bernoulli=lambda x: torch.bernoulli(x + 0.2),
    bernoulli_in_place=lambda x: torch.empty_like(x).bernoulli_(),
    gumbel=lambda x: F.gumbel_softmax(x.view(-1, 2), dim=1).view(x.shape),
    no_grad=without_gradients,
    shared=lambda x: torch.randn(32, 32),
)


class Generator(nn.Module):
    def __init__(self, noise):
        super().__init__()
        self.noise, self.linear = noise, nn.Linear(14, 1)

    def forward(self, latents, labels):
        zeros = 0 * self.linear(torch.cat([latents, labels], 1)).view(-1, 1, 1, 1).repeat(1, 1, 32, 32)
        return zeros + self.noise(zeros)


class Discriminator(nn.Module):
    def __init__(self, group):
        super().__init__()
        self.group, self.first, self.last = group, nn.Conv2d(1, 2, 8, 8), nn.Linear(37, 1)

    def forward(self, images, labels):
        x = self.first(images).flatten(1)
        group = self.group(x.shape[0])
        deviation = (x.reshape(group, -1, 32).var(0, unbiased=False) + 1e-8).sqrt().mean(1, keepdim=True).repeat(group, 1)
        return self.last(torch.cat([x, deviation, labels], 1))


torch.manual_seed(0)
for name, noise in NOISES.items():
    generator = Generator(noise)
    save_network(generator, (torch.randn(2, 10), torch.eye(4)[:2]), f"{name}.pt2")
    images = torch.cat([generator(torch.randn(4, 10), torch.eye(4)) for _ in range(64)])
    with open(f"{name}.json", "w") as file:
        json.dump([images.mean().item(), images.std().item()], file)

GROUPS = dict(fixed=lambda rows: 4, minimum=lambda rows: min(rows, 4), tensor=lambda rows: torch.min(torch.as_tensor(4), torch.as_tensor(rows)))
for name, group in GROUPS.items():
    save_network(Discriminator(group), (torch.randn(4, 1, 32, 32), torch.eye(4)), f"group-{name}.pt2", features="last")
