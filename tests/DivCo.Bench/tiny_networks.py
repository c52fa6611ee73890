"""Writes the networks of many-steps.yaml and many-trials.yaml into artifacts. Each has one layer."""

import pathlib

import torch
from divco.networks import save_network

folder = pathlib.Path(__file__).parents[2] / "artifacts"
generator = torch.nn.Sequential(torch.nn.Linear(2, 64), torch.nn.Tanh(), torch.nn.Unflatten(1, (1, 8, 8)))
discriminator = torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(64, 1))
save_network(generator, (torch.randn(4, 2),), folder / "tiny-generator.pt2")
save_network(discriminator, (torch.randn(4, 1, 8, 8),), folder / "tiny-discriminator.pt2")
