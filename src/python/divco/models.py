"""Two newer GANs as PyTorch modules, ready to export and train. They need PyTorch 2.10 or newer.

    from divco import models

    models.save_residual_gan("networks", classes=10, image_size=32)     # for task: class_conditional
    models.save_modulated_unet("networks", image_size=64)               # for task: paired

Each function writes generator.pt2 and discriminator.pt2. docs/networks.md shows the sweep file.
"""

import os
import pathlib

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.nn.utils.parametrizations import spectral_norm

from .networks import save_network

__all__ = [
    "ModulatedUNet",
    "PatchDiscriminator",
    "ProjectionDiscriminator",
    "ResidualGenerator",
    "save_modulated_unet",
    "save_residual_gan",
]

ImageSize = int | tuple[int, int]
"""The side of a square in pixels, or height and width."""

_SLOPE = 0.2


def save_residual_gan(
    folder: str | os.PathLike,
    classes: int,
    image_size: ImageSize = 32,
    channels: int = 3,
    width: int = 32,
    latent_dim: int = 100,
) -> None:
    """Writes a `ResidualGenerator` and a `ProjectionDiscriminator` with random weights to generator.pt2 and
    discriminator.pt2 in `folder`.

    `image_size`, `channels` and `latent_dim` must equal the fields of `model` in the sweep file.
    `classes` is the number of classes or attributes.
    Creates the folder, and replaces files of these names. Raises ValueError if a side is shorter than 8 pixels.
    """
    labels = functional.one_hot(torch.arange(4) % classes, classes).float()
    _save(
        folder,
        generator=(
            ResidualGenerator(classes, image_size, channels, width, latent_dim),
            (torch.randn(4, latent_dim), labels),
        ),
        discriminator=(
            ProjectionDiscriminator(classes, image_size, channels, width),
            (_example(channels, image_size), labels),
        ),
    )


def save_modulated_unet(
    folder: str | os.PathLike,
    image_size: ImageSize = 32,
    channels: int = 3,
    input_channels: int | None = None,
    width: int = 32,
    latent_dim: int = 8,
) -> None:
    """Writes a `ModulatedUNet` and a `PatchDiscriminator` with random weights to generator.pt2 and discriminator.pt2 in
    `folder`.

    `image_size`, `channels`, `input_channels` (default: `channels`) and `latent_dim` must equal the fields of `model`
    in the sweep file.
    Creates the folder, and replaces files of these names. Raises ValueError if a side is shorter than 8 pixels.
    """
    input_channels = input_channels or channels
    inputs = _example(input_channels, image_size)
    _save(
        folder,
        generator=(
            ModulatedUNet(image_size, channels, input_channels, width, latent_dim),
            (inputs, torch.randn(4, latent_dim)),
        ),
        discriminator=(PatchDiscriminator(channels, input_channels, width), (_example(channels, image_size), inputs)),
    )


class ResidualGenerator(nn.Module):
    """The generator of SNGAN (Miyato et al., ICLR 2018): residual blocks that each double the size, with the class in
    every batch norm.

    It enlarges maps by repeating pixels, which avoids the grid patterns of transposed convolutions (Odena et al.,
    2016).
    The last block has `width` feature maps. Each earlier one has twice as many, up to 8 `width`.
    """

    def __init__(
        self, classes: int, image_size: ImageSize = 32, channels: int = 3, width: int = 32, latent_dim: int = 100
    ):
        super().__init__()
        sizes = _sizes(image_size)
        maps = [_maps(width, level) for level in range(len(sizes))]
        self.start_shape = (maps[-1], *sizes[-1])
        self.start = nn.Linear(latent_dim, maps[-1] * sizes[-1][0] * sizes[-1][1])
        self.blocks = nn.ModuleList(
            _UpBlock(maps[level + 1], maps[level], sizes[level], classes) for level in reversed(range(len(sizes) - 1))
        )
        self.norm = nn.BatchNorm2d(width)
        self.to_image = nn.Conv2d(width, channels, 3, padding=1)

    def forward(self, latents: Tensor, labels: Tensor) -> Tensor:
        """Returns images [rows, channels, H, W] in (-1, 1), for latents [rows, latent_dim] and one-hot labels or
        attributes [rows, classes].
        """
        x = self.start(latents).view(-1, *self.start_shape)
        for block in self.blocks:
            x = block(x, labels)
        return self.to_image(self.norm(x).relu()).tanh()


class ProjectionDiscriminator(nn.Module):
    """Residual blocks with spectral norm.

    The logit includes the inner product of the features and the class's vector (Miyato and Koyama, ICLR 2018).

    The first block has `width` feature maps. Each later one has twice as many, up to 8 `width`.
    Train it with `adversarial: hinge`.
    """

    def __init__(self, classes: int, image_size: ImageSize = 32, channels: int = 3, width: int = 32):
        super().__init__()
        maps = [_maps(width, level) for level in range(len(_sizes(image_size)) - 1)]
        self.blocks = nn.ModuleList(_DownBlock(inputs, outputs) for inputs, outputs in zip([channels, *maps], maps))
        self.logit = spectral_norm(nn.Linear(maps[-1], 1))
        self.class_vectors = spectral_norm(nn.Linear(classes, maps[-1], bias=False))

    def forward(self, images: Tensor, labels: Tensor) -> tuple[Tensor, Tensor]:
        """Returns logits [rows] and the last feature maps [rows, maps, h, w], for images [rows, channels, H, W] and
        labels [rows, classes].
        """
        x = images
        for block in self.blocks:
            x = block(x)
        pooled = x.sum((2, 3))
        return self.logit(pooled).squeeze(1) + (self.class_vectors(labels) * pooled).sum(1), x


class ModulatedUNet(nn.Module):
    """A U-Net whose latent scales and shifts each feature map on the way up, after instance norm (Huang and Belongie,
    ICCV 2017).

    The built-in U-Net joins the latent to the maps before the norm, which removes most of it.
    The first level has `width` feature maps. Each deeper one has twice as many, up to 8 `width`.
    """

    def __init__(
        self,
        image_size: ImageSize = 32,
        channels: int = 3,
        input_channels: int = 3,
        width: int = 32,
        latent_dim: int = 8,
    ):
        super().__init__()
        maps = [_maps(width, level) for level in range(len(_sizes(image_size)) - 1)]
        self.down = nn.ModuleList(
            nn.Conv2d(inputs, outputs, 4, 2, 1) for inputs, outputs in zip([input_channels, *maps], maps)
        )
        joined = [*(2 * count for count in maps[:-1]), maps[-1]]
        levels = list(zip(joined, [width, *maps]))[::-1]
        self.up = nn.ModuleList(nn.ConvTranspose2d(inputs, outputs, 4, 2, 1, bias=False) for inputs, outputs in levels)
        self.styles = nn.ModuleList(_Modulation(latent_dim, outputs) for _, outputs in levels)
        self.to_image = nn.Conv2d(width, channels, 3, padding=1)

    def forward(self, inputs: Tensor, latents: Tensor) -> Tensor:
        """Returns images [rows, channels, H, W] in (-1, 1), for inputs [rows, input_channels, H, W] and latents [rows,
        latent_dim].
        """
        x = inputs
        skips = []
        for layer in self.down:
            skips.append(x)
            x = functional.leaky_relu(layer(x), _SLOPE)
        for layer, style in zip(self.up, self.styles):
            skip = skips.pop()
            x = layer(x, output_size=skip.shape[2:])
            x = style(functional.group_norm(x, layer.out_channels), latents).relu()
            if skips:
                x = torch.cat([x, skip], 1)
        return self.to_image(x).tanh()


class PatchDiscriminator(nn.Module):
    """Rates each patch of 38 x 38 pixels of an image together with its input, as in pix2pix (Isola et al., CVPR 2017),
    but without norms.

    Its features keep their positions, so the contrastive term sees where two images differ.
    With `input_channels=0`, it takes images alone.
    """

    def __init__(self, channels: int = 3, input_channels: int = 3, width: int = 32):
        super().__init__()
        maps = [_maps(width, level) for level in range(3)]
        self.layers = nn.ModuleList(
            nn.Conv2d(inputs, outputs, 4, 2, 1) for inputs, outputs in zip([channels + input_channels, *maps], maps)
        )
        self.logits = nn.Conv2d(maps[-1], 1, 3, padding=1)

    def forward(self, images: Tensor, inputs: Tensor | None = None) -> tuple[Tensor, Tensor]:
        """Returns logits [rows, 1, H / 8, W / 8] and features [rows, 4 width, H / 8, W / 8], for images and their
        inputs of H x W pixels.
        """
        x = images if inputs is None else torch.cat([images, inputs], 1)
        for layer in self.layers:
            x = functional.leaky_relu(layer(x), _SLOPE)
        return self.logits(x), x


class _Modulation(nn.Module):
    """Scales and shifts each feature map by numbers that are computed from a vector. They start near 1 and 0."""

    def __init__(self, length: int, maps: int):
        super().__init__()
        self.linear = nn.Linear(length, 2 * maps)

    def forward(self, x: Tensor, vectors: Tensor) -> Tensor:
        scale, shift = (0.3 * self.linear(vectors))[:, :, None, None].chunk(2, 1)
        return x * (1 + scale) + shift


class _UpBlock(nn.Module):
    def __init__(self, inputs: int, outputs: int, size: tuple[int, int], classes: int):
        super().__init__()
        self.size = size
        self.norm1 = nn.BatchNorm2d(inputs, affine=False)
        self.class1 = _Modulation(classes, inputs)
        self.norm2 = nn.BatchNorm2d(outputs, affine=False)
        self.class2 = _Modulation(classes, outputs)
        self.conv1 = nn.Conv2d(inputs, outputs, 3, padding=1, bias=False)
        self.conv2 = nn.Conv2d(outputs, outputs, 3, padding=1, bias=False)
        self.shortcut = nn.Conv2d(inputs, outputs, 1, bias=False)

    def forward(self, x: Tensor, labels: Tensor) -> Tensor:
        y = self.conv1(functional.interpolate(self.class1(self.norm1(x), labels).relu(), self.size))
        y = self.conv2(self.class2(self.norm2(y), labels).relu())
        return y + functional.interpolate(self.shortcut(x), self.size)


class _DownBlock(nn.Module):
    def __init__(self, inputs: int, outputs: int):
        super().__init__()
        self.conv1 = spectral_norm(nn.Conv2d(inputs, outputs, 3, padding=1))
        self.conv2 = spectral_norm(nn.Conv2d(outputs, outputs, 3, padding=1))
        self.shortcut = spectral_norm(nn.Conv2d(inputs, outputs, 1, bias=False))

    def forward(self, x: Tensor) -> Tensor:
        y = functional.avg_pool2d(self.conv2(functional.leaky_relu(self.conv1(x), _SLOPE)), 2)
        return functional.leaky_relu(y + self.shortcut(functional.avg_pool2d(x, 2)), _SLOPE)


def _maps(width: int, level: int) -> int:
    return width << min(level, 3)


def _sizes(image_size: ImageSize) -> list[tuple[int, int]]:
    """Returns the size of the image and of each halving of it, down to 4 to 7 pixels on the shorter side."""
    rows, columns = (image_size, image_size) if isinstance(image_size, int) else image_size
    if min(rows, columns) < 8:
        raise ValueError(f"image_size: expected sides of at least 8 pixels, found {image_size}")
    return [(rows >> level, columns >> level) for level in range(min(rows, columns).bit_length() - 2)]


def _example(channels: int, image_size: ImageSize) -> Tensor:
    return torch.randn(4, channels, *_sizes(image_size)[0]).tanh()


def _save(folder: str | os.PathLike, **networks: tuple[nn.Module, tuple[Tensor, ...]]) -> None:
    pathlib.Path(folder).mkdir(parents=True, exist_ok=True)
    for name, (network, inputs) in networks.items():
        save_network(network, inputs, pathlib.Path(folder, f"{name}.pt2"))
