"""PyTorch module for the generator of a paired DivCo.Cluster checkpoint: a U-Net with the latent at every level.

Needs safetensors[torch].
"""

import torch
from safetensors.torch import load_file
from torch import nn
from torch.nn.functional import instance_norm, leaky_relu


def read_safetensors(path):
    """Returns copies of a file's tensors, so that the file may change afterwards."""
    return {name: tensor.clone() for name, tensor in load_file(path).items()}


class Generator(nn.Module):
    """forward(inputs [rows, input_channels, H, W] in [-1, 1], latents [rows, latent_dim]) -> images [rows, C, H, W] in
    [-1, 1].

    H and W may be any numbers from 2 ** depth up.
    """

    def __init__(self, state):
        super().__init__()
        self.depth = sum(name.startswith("down") and name.endswith("weight") for name in state)
        for i in range(1, self.depth + 1):
            outputs, inputs, _, _ = state[f"down{i}.weight"].shape
            self.add_module(f"down{i}", nn.Conv2d(inputs, outputs, 4, 2, 1))
            inputs, outputs, _, _ = state[f"up{i}.weight"].shape
            self.add_module(f"up{i}", nn.ConvTranspose2d(inputs, outputs, 4, 2, 1, output_padding=1))
        self.load_state_dict(state)
        self.eval()

    def forward(self, inputs, latents):
        levels = [inputs]
        for i in range(1, self.depth + 1):
            x = levels[-1]
            x = torch.cat([x, latents[:, :, None, None].expand(-1, -1, *x.shape[2:])], 1)
            x = getattr(self, f"down{i}")(x if i == 1 else leaky_relu(x, 0.2))
            levels.append(x if i in (1, self.depth) else instance_norm(x))
        x = levels[self.depth]
        for i in range(self.depth, 1, -1):
            x = torch.cat([instance_norm(self.enlarge(i, x, levels[i - 1])), levels[i - 1]], 1)
        return torch.tanh(self.enlarge(1, x, inputs))

    def enlarge(self, level, x, skip):
        """Doubles the size. The additional row and column remain only where `skip` has an odd side."""
        return getattr(self, f"up{level}")(torch.relu(x)).narrow(2, 0, skip.shape[2]).narrow(3, 0, skip.shape[3])


def load(folder):
    return Generator(read_safetensors(f"{folder}/generator.safetensors"))
