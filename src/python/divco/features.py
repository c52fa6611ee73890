"""Makes the networks with which evaluations compute the published FID, KID and LPIPS. The weights are yours to download.

    python -m divco.features inception WEIGHTS inception.pt2        # for features
    python -m divco.features lpips WEIGHTS lpips.pt2                # for perceptual

Needs torch, torchvision and safetensors.
"""
import argparse
import collections

import torch
import torchvision
from safetensors.torch import load_file
from torch import nn
from torch.export import Dim
from torch.nn import functional


class InceptionV3(nn.Module):
    """Returns the 2,048 features on which FID is defined, for colour images in [-1, 1] of any size.

    `weights` is the state_dict of TensorFlow's Inception of 2015-12-05 with torchvision's names, as pytorch-fid publishes it (pt_inception-2015-12-05).
    That network differs from torchvision's in its pooling branches: averages ignore the padding, and the last block takes the maximum.
    """

    SIZE = (299, 299)  # of the images on which the weights were trained

    def __init__(self, weights):
        super().__init__()
        network = torchvision.models.inception_v3(aux_logits=False, init_weights=False)
        network.dropout = network.fc = nn.Identity()
        network.load_state_dict({name: value for name, value in weights.items() if not name.startswith(("fc.", "AuxLogits."))})
        self.blocks = nn.Sequential(collections.OrderedDict(network.named_children()))
        for block in self.blocks:
            if hasattr(block, "branch_pool"):
                pool = nn.MaxPool2d(3, 1, 1) if block is network.Mixed_7c else nn.AvgPool2d(3, 1, 1, count_include_pad=False)
                _pool_with(block, pool)

    def forward(self, images):
        images = functional.interpolate(images, self.SIZE, mode="bilinear", align_corners=False)
        return self.blocks(images).flatten(1)


def _pool_with(block, pool):
    """Replaces the pooling of a block. torchvision pools inside `forward`, so hooks hand `branch_pool` another input."""
    inputs = []
    block.register_forward_pre_hook(lambda _, given: inputs.append(given[0]))
    block.branch_pool.register_forward_pre_hook(lambda *_: pool(inputs.pop()))


class Lpips(nn.Module):
    """Returns a vector for each image. The squared distance between two vectors is LPIPS 0.1 with AlexNet (Zhang et al., CVPR 2018).

    `weights` is `lpips.LPIPS(net="alex").state_dict()`, from the authors' package.
    """

    CONVOLUTIONS = (0, 3, 6, 8, 10)  # positions in torchvision's AlexNet; a ReLU follows each

    def __init__(self, weights):
        super().__init__()
        self.layers = torchvision.models.alexnet().features[:-1]
        self.layers.load_state_dict({name.split(".", 2)[2]: value for name, value in weights.items() if name.startswith("net.")})
        self.channel_weights = nn.ParameterList(weights[f"lin{layer}.model.1.weight"].float() for layer in range(len(self.CONVOLUTIONS)))
        if any((weight < 0).any() for weight in self.channel_weights):
            raise ValueError("the weights of the layers lin0 to lin4 must not be negative")
        self.register_buffer("mean", torch.tensor([-0.030, -0.088, -0.188]).view(3, 1, 1))  # of ImageNet, in [-1, 1]
        self.register_buffer("deviation", torch.tensor([0.458, 0.448, 0.450]).view(3, 1, 1))

    def forward(self, images):
        x, maps = (images - self.mean) / self.deviation, []
        for position, layer in enumerate(self.layers):
            x = layer(x)
            if position - 1 in self.CONVOLUTIONS:
                maps.append(x)
        return torch.cat([self._part(x, weight) for x, weight in zip(maps, self.channel_weights)], 1)

    @staticmethod
    def _part(x, weight):
        """LPIPS weights the squared differences and averages them over positions, so the vector has the square roots of both factors."""
        positions = torch.ones_like(x[:, :1]).sum((2, 3), keepdim=True)  # a tensor, because height and width stay free
        unit = x / (x.square().sum(1, keepdim=True).sqrt() + 1e-10)
        return (unit * (weight / positions).sqrt()).flatten(1)


def save(network, file):
    """Writes a network that takes colour images of any size, [rows, 3, height, width] in [-1, 1], to a .pt2 file."""
    free = {axis: Dim.DYNAMIC for axis in (0, 2, 3)}
    torch.export.save(torch.export.export(network.eval(), (torch.zeros(2, 3, 96, 128),), dynamic_shapes=(free,)), file)


def main():
    networks = {"inception": InceptionV3, "lpips": Lpips}
    parser = argparse.ArgumentParser(prog="python -m divco.features", description=__doc__.splitlines()[0])
    parser.add_argument("network", choices=networks)
    parser.add_argument("weights", help="the network's state_dict, as a .safetensors file or from torch.save")
    parser.add_argument("file", help="the .pt2 file to write")
    given = parser.parse_args()
    try:
        weights = load_file(given.weights) if given.weights.endswith(".safetensors") else torch.load(given.weights, "cpu", weights_only=True)
        network = networks[given.network](weights)
    except (OSError, RuntimeError, KeyError, ValueError) as error:
        parser.error(f"can't read the weights of {given.network} from {given.weights}: {error}")
    save(network, given.file)


if __name__ == "__main__":
    main()
