"""PyTorch module for the translator of an unpaired DivCo.Cluster checkpoint (DRIT).

It combines the content of an image with an attribute of the other domain. Needs safetensors[torch].
"""

import torch
from safetensors.torch import load_file
from torch import nn
from torch.nn.functional import conv2d, conv_transpose2d, instance_norm, layer_norm, leaky_relu, pad


def read_safetensors(path):
    """Returns copies of a file's tensors, so that the file may change afterwards."""
    return {name: tensor.clone() for name, tensor in load_file(path).items()}


class Translator(nn.Module):
    """forward(images [rows, C, H, W] in [-1, 1], latents [rows, latent_dim], to="b") -> images of the other domain."""

    def __init__(self, content_encoder, generator):
        super().__init__()
        self.content_encoder = nn.ParameterDict(
            {name.replace(".", "/"): nn.Parameter(value) for name, value in content_encoder.items()}
        )
        self.generator = nn.ParameterDict(
            {name.replace(".", "/"): nn.Parameter(value) for name, value in generator.items()}
        )
        self.eval()

    def forward(self, images, latents, to="b"):
        domain = {"a": "b", "b": "a"}[to]
        net = self.content_encoder
        x = leaky_relu(self.convolve(net, f"{domain}/layer1", images, 1, 3), 0.01)
        for layer in (2, 3):
            x = torch.relu(instance_norm(self.convolve(net, f"{domain}/layer{layer}", x, 2, 1)))
        for block in (f"{domain}/block1", f"{domain}/block2", f"{domain}/block3", "shared/block1"):
            x = self.residual(net, block, x)

        net = self.generator
        x = self.join(self.residual(net, "shared/block1", x), latents)
        for block in (1, 2, 3):
            x = self.residual(net, f"{to}/block{block}", x)
        for layer in (1, 2):
            name = f"{to}/layer{layer}"
            x = conv_transpose2d(
                self.join(x, latents), net[f"{name}/weight"], net[f"{name}/bias"], stride=2, padding=1, output_padding=1
            )
            x = (
                layer_norm(x, x.shape[1:]) * net[f"{name}/norm/weight"][:, None, None]
                + net[f"{name}/norm/bias"][:, None, None]
            )
            x = torch.relu(x)
        return torch.tanh(conv_transpose2d(self.join(x, latents), net[f"{to}/layer3/weight"], net[f"{to}/layer3/bias"]))

    def residual(self, net, block, x):
        inner = torch.relu(instance_norm(self.convolve(net, f"{block}/layer1", x, 1, 1)))
        return x + instance_norm(self.convolve(net, f"{block}/layer2", inner, 1, 1))

    @staticmethod
    def convolve(net, layer, x, stride, reflect):
        return conv2d(
            pad(x, [reflect] * 4, mode="reflect"), net[f"{layer}/weight"], net[f"{layer}/bias"], stride=stride
        )

    @staticmethod
    def join(maps, latents):
        return torch.cat([maps, latents[:, :, None, None].expand(-1, -1, *maps.shape[2:])], 1)


def load(folder):
    return Translator(
        read_safetensors(f"{folder}/content_encoder.safetensors"), read_safetensors(f"{folder}/generator.safetensors")
    )
