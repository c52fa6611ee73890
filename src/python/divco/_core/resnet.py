"""The first three stages of the ResNet18 that comes with the program. .build/ExtractResNet18.cs describes its file."""

import hashlib
import pathlib

import torch
from torch import Tensor, nn
from torch.nn import functional as F

from divco._program import find_program

_SHA256 = "90720d879a1bbe51b17869fd0c3f8a97eda70af9e908bcc6ba68af985dea802b"


class ResNet18(nn.Module):
    """Returns the result of each stage for images [rows, 1 or 3, H, W] in [-1, 1].

    `path` names the file with the weights; by default, it's the one beside the program.
    Raises OSError if that file is missing or damaged.
    """

    offset: Tensor

    def __init__(self, stages: int = 3, path: pathlib.Path | None = None) -> None:
        super().__init__()
        self.stem = nn.Conv2d(3, 64, 7, 2, 3)
        self.stages = nn.ModuleList(
            nn.Sequential(_Block(inputs, width), _Block(width, width))
            for inputs, width in ((64, 64), (64, 128), (128, 256))[:stages]
        )
        # The network expects blue, green and red from 0 to 255, minus their means in ImageNet.
        self.register_buffer(
            "offset", 127.5 - torch.tensor([103.06, 115.90, 123.15]).view(1, 3, 1, 1), persistent=False
        )
        parameters = list(self.parameters())
        sizes = [parameter.numel() for parameter in parameters]
        weights = _read_weights(path or find_program().with_name("resnet18.weights"))
        for parameter, values in zip(parameters, weights[: sum(sizes)].split(sizes)):
            parameter.detach().copy_(values.view_as(parameter))

    def forward(self, images: Tensor) -> list[Tensor]:
        x = F.max_pool2d(self.stem(127.5 * images.flip(1) + self.offset), 3, 2, 1).relu()
        return [x := stage(x) for stage in self.stages]


class _Block(nn.Module):
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.shortcut = nn.Identity() if inputs == outputs else nn.Conv2d(inputs, outputs, 1, 2)
        self.first = nn.Conv2d(inputs, outputs, 3, outputs // inputs, 1)
        self.second = nn.Conv2d(outputs, outputs, 3, 1, 1)

    def forward(self, x: Tensor) -> Tensor:
        return F.relu(self.second(self.first(x).relu()) + self.shortcut(x))


def _read_weights(path: pathlib.Path) -> Tensor:
    content = bytearray(path.read_bytes())
    if hashlib.sha256(content).hexdigest() != _SHA256:
        raise OSError(f"{path} is damaged, or belongs to another release; install divco again")
    return torch.frombuffer(content, dtype=torch.float32)
