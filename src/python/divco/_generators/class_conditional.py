"""PyTorch module for the generator of a class-conditional DivCo.Cluster checkpoint. Needs safetensors[torch]."""

import json

import torch
from safetensors.torch import load_file
from torch import nn


def read_safetensors(path):
    """Returns copies of a file's tensors, so that the file may change afterwards."""
    return {name: tensor.clone() for name, tensor in load_file(path).items()}


def fuse_resize(weight):
    """Returns the transposed convolution that repeats each pixel 2 x 2 times, and then applies a 3 x 3 convolution."""
    return 2 * nn.functional.avg_pool2d(weight, 2, 1, 1)


class Layer(nn.Module):
    def __init__(self, shape, size, first, norm):
        super().__init__()
        inputs, outputs, *kernel = shape
        self.conv = (
            nn.ConvTranspose2d(inputs, outputs, kernel)
            if first
            else nn.ConvTranspose2d(inputs, outputs, kernel, 2, 1, [side % 2 for side in size])
        )
        self.norm = {"batch": nn.BatchNorm2d(outputs), "instance": nn.InstanceNorm2d(outputs, affine=True)}.get(
            norm, nn.Identity()
        )

    def forward(self, x):
        return self.norm(self.conv(x))


class Generator(nn.Module):
    """forward(latents [rows, latent_dim], labels [rows] of int64) -> images [rows, C, H, W] in [-1, 1]."""

    def __init__(self, state, norm, classes, image_size):
        super().__init__()
        self.classes = classes
        self.label_gain = 1
        if state["layer2.conv.weight"].shape[2] == 3:  # model.architecture: projection
            self.label_gain = 3
            state = {name: fuse_resize(value) if value.shape[2:] == (3, 3) else value for name, value in state.items()}
        shapes = [
            state[f"layer{i}.conv.weight"].shape
            for i in range(1, 1 + sum(name.endswith("conv.weight") for name in state))
        ]
        self.layers = len(shapes)
        for i, shape in enumerate(shapes, 1):
            size = [side >> (len(shapes) - i) for side in image_size]
            self.add_module(f"layer{i}", Layer(shape, size, i == 1, norm if i < len(shapes) else "none"))
        self.load_state_dict(state)
        self.eval()

    def forward(self, latents, labels):
        vectors = nn.functional.one_hot(labels, self.classes)
        x = torch.cat([latents, self.label_gain * vectors.float()], 1)[:, :, None, None]
        for i in range(1, self.layers):
            x = torch.relu(getattr(self, f"layer{i}")(x))
        return torch.tanh(getattr(self, f"layer{self.layers}")(x))


def load(folder):
    with open(f"{folder}/model.json") as file:
        model = json.load(file)
    return Generator(
        read_safetensors(f"{folder}/generator.safetensors"), model["norm"], model["classes"], model["image_size"]
    )
