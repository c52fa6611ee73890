"""PyTorch module for the modulated U-Net of a DivCo.Cluster checkpoint. Needs safetensors[torch]."""

import torch
from safetensors.torch import load_file
from torch import nn
from torch.nn.functional import avg_pool2d, conv_transpose2d, instance_norm, leaky_relu


def read_safetensors(path):
    """Returns copies of a file's tensors, so that the file may change afterwards."""
    return {name: tensor.clone() for name, tensor in load_file(path).items()}


class ResizeConvolution(nn.Module):
    """Repeats each pixel 2 x 2 times and applies a 3 x 3 convolution, computed as one transposed convolution."""

    def __init__(self, shape):
        super().__init__()
        self.weight = nn.Parameter(torch.empty(shape))

    def forward(self, x, skip):
        x = conv_transpose2d(x, 2 * avg_pool2d(self.weight, 2, 1, 1), stride=2, padding=1, output_padding=1)
        return x.narrow(2, 0, skip.shape[2]).narrow(3, 0, skip.shape[3])


class Generator(nn.Module):
    """forward(inputs [rows, input_channels, H, W], latents [rows, latent_dim]) -> images [rows, C, H, W].

    Images are in [-1, 1]. H and W may be any numbers from 2 ** depth up.
    """

    def __init__(self, state):
        super().__init__()
        self.depth = sum(name.startswith("up") for name in state)
        for i in range(1, self.depth + 1):
            outputs, inputs, _, _ = state[f"down{i}.weight"].shape
            self.add_module(f"down{i}", nn.Conv2d(inputs, outputs, 4, 2, 1))
            self.add_module(f"up{i}", ResizeConvolution(state[f"up{i}.weight"].shape))
            outputs, inputs = state[f"style{i}.weight"].shape
            self.add_module(f"style{i}", nn.Linear(inputs, outputs))
        outputs, inputs, _, _ = state["to_image.weight"].shape
        self.to_image = nn.Conv2d(inputs, outputs, 3, padding=1)
        self.load_state_dict(state)
        self.eval()

    def forward(self, inputs, latents):
        levels = [inputs]
        for i in range(1, self.depth + 1):
            levels.append(leaky_relu(getattr(self, f"down{i}")(levels[-1]), 0.2))
        x = levels.pop()
        for i in range(self.depth, 0, -1):
            skip = levels.pop()
            scale, shift = (0.3 * getattr(self, f"style{i}")(latents))[:, :, None, None].chunk(2, 1)
            x = torch.relu(instance_norm(getattr(self, f"up{i}")(x, skip)) * (1 + scale) + shift)
            if levels:
                x = torch.cat([x, skip], 1)
        return torch.tanh(self.to_image(x))


def load(folder):
    return Generator(read_safetensors(f"{folder}/generator.safetensors"))
