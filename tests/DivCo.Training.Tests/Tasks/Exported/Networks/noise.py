"""Saves generators that return nothing but one kind of noise, as NAME.pt2.

NAME.json has the mean and the standard deviation of PyTorch's noise.
The networks take ten latents, four classes and grey images of 32 x 32.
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
        self.noise = noise
        self.linear = nn.Linear(14, 1)

    def forward(self, latents, labels):
        zeros = 0 * self.linear(torch.cat([latents, labels], 1)).view(-1, 1, 1, 1).repeat(1, 1, 32, 32)
        return zeros + self.noise(zeros)


torch.manual_seed(0)
for name, noise in NOISES.items():
    generator = Generator(noise)
    save_network(generator, (torch.randn(2, 10), torch.eye(4)[:2]), f"{name}.pt2")
    images = torch.cat([generator(torch.randn(4, 10), torch.eye(4)) for _ in range(64)])
    with open(f"{name}.json", "w") as file:
        json.dump([images.mean().item(), images.std().item()], file)
