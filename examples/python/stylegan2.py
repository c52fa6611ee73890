"""StyleGAN2 (Karras et al., CVPR 2020), which draws clothes like those of Fashion-MNIST.

    . examples/get-data && python examples/python/stylegan2.py

It has the paper's weight demodulation, noise, skip generator, residual discriminator, equalized learning rate,
style mixing, and lazy R1 and path length regularization. To suit a CPU, the networks are narrow, the mapping has two
layers, the discriminator halves its maps by averaging, and the learning rate is higher.

It takes under three minutes on one CPU core, and writes samples to stylegan2.png.
"""

import argparse
import copy
import gzip
import math
import os
import pathlib
from itertools import pairwise

import divco
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, Dataset

LATENT_DIM = 64
STYLES = 8  # one for each of the generator's seven convolutions, and one for its last output
PATH_LENGTH_EVERY = 8
R1_EVERY = 16


def read_fashion_mnist():
    """Returns the training images [60000, 1, 28, 28] as bytes."""
    folder = pathlib.Path(os.environ.get("DIVCO_DATA", "/usr/share/datasets"), "fashion-mnist")
    content = gzip.decompress((folder / "train-images-idx3-ubyte.gz").read_bytes())
    return torch.frombuffer(bytearray(content), dtype=torch.uint8, offset=16).view(-1, 1, 28, 28)


class Clothes(Dataset):
    """Images [1, 32, 32] in [-1, 1]."""

    def __init__(self, images):
        self.images = images

    def __len__(self):
        return len(self.images)

    def __getitem__(self, index):
        return F.pad(self.images[index], (2, 2, 2, 2)) / 127.5 - 1


def activate(x):
    return F.leaky_relu(x, 0.2) * math.sqrt(2)


def upsample(x):
    return F.interpolate(x, scale_factor=2, mode="bilinear")


class Linear(nn.Module):
    """Scales its weights in each call instead of at the start, so that Adam changes all layers at the same pace."""

    def __init__(self, inputs, outputs, lr_factor=1.0):
        super().__init__()
        self.weight = nn.Parameter(torch.randn(outputs, inputs) / lr_factor)
        self.bias = nn.Parameter(torch.zeros(outputs))
        self.gain = lr_factor / math.sqrt(inputs)
        self.lr_factor = lr_factor

    def forward(self, x):
        return F.linear(x, self.weight * self.gain, self.bias * self.lr_factor)


class Conv(nn.Module):
    """Scales its weights like `Linear`."""

    def __init__(self, inputs, outputs, size):
        super().__init__()
        self.weight = nn.Parameter(torch.randn(outputs, inputs, size, size))
        self.bias = nn.Parameter(torch.zeros(outputs))
        self.gain = 1 / math.sqrt(inputs * size * size)

    def forward(self, x):
        return F.conv2d(x, self.weight * self.gain, self.bias, padding="same")


class StyledConv(nn.Module):
    """Equations 1 to 3, followed by noise. It scales the maps instead of the weights, which gives the same result."""

    def __init__(self, inputs, outputs):
        super().__init__()
        self.affine = Linear(LATENT_DIM, inputs)
        self.weight = nn.Parameter(torch.randn(outputs, inputs, 3, 3))
        self.bias = nn.Parameter(torch.zeros(outputs, 1, 1))
        self.noise_strength = nn.Parameter(torch.zeros(()))

    def forward(self, x, style):
        scales = 1 + self.affine(style)
        variances = F.linear(scales.square(), self.weight.square().sum(dim=(2, 3)))
        x = F.conv2d(x * scales[:, :, None, None], self.weight, padding=1)
        x = x * (variances + 1e-8).rsqrt()[:, :, None, None]
        noise = self.noise_strength * torch.randn_like(x[:, :1])
        return activate(x + noise + self.bias)


class ToImage(nn.Module):
    """A modulated 1 x 1 convolution without demodulation."""

    def __init__(self, inputs):
        super().__init__()
        self.affine = Linear(LATENT_DIM, inputs)
        self.conv = Conv(inputs, 1, 1)

    def forward(self, x, style):
        scales = 1 + self.affine(style)
        return self.conv(x * scales[:, :, None, None])


class GeneratorBlock(nn.Module):
    """Doubles the size of the maps and of the images, and adds detail to the images. It takes three styles."""

    def __init__(self, inputs, outputs):
        super().__init__()
        self.conv1 = StyledConv(inputs, outputs)
        self.conv2 = StyledConv(outputs, outputs)
        self.to_image = ToImage(outputs)

    def forward(self, x, images, styles):
        x = self.conv1(upsample(x), styles[:, 0])
        x = self.conv2(x, styles[:, 1])
        return x, upsample(images) + self.to_image(x, styles[:, 2])


class Generator(nn.Module):
    """`widths` has the numbers of maps at 4, 8, 16 and 32 pixels."""

    def __init__(self, widths):
        super().__init__()
        self.mapping1 = Linear(LATENT_DIM, LATENT_DIM, lr_factor=0.01)
        self.mapping2 = Linear(LATENT_DIM, LATENT_DIM, lr_factor=0.01)
        self.constant = nn.Parameter(torch.randn(1, widths[0], 4, 4))
        self.conv = StyledConv(widths[0], widths[0])
        self.to_image = ToImage(widths[0])
        self.blocks = nn.ModuleList(GeneratorBlock(inputs, outputs) for inputs, outputs in pairwise(widths))

    def draw_styles(self, count):
        """Maps random latents to styles [count, STYLES, LATENT_DIM]. All styles of one latent are the same."""
        latents = torch.randn(count, LATENT_DIM, device=self.constant.device)
        x = F.normalize(latents) * math.sqrt(LATENT_DIM)
        style = activate(self.mapping2(activate(self.mapping1(x))))
        return style[:, None].repeat(1, STYLES, 1)

    def forward(self, styles):
        x = self.conv(self.constant, styles[:, 0])
        images = self.to_image(x, styles[:, 1])
        for level, block in enumerate(self.blocks):
            x, images = block(x, images, styles[:, 2 * level + 1 : 2 * level + 4])
        return images


class DiscriminatorBlock(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.conv1 = Conv(inputs, inputs, 3)
        self.conv2 = Conv(inputs, outputs, 3)
        self.skip = Conv(inputs, outputs, 1)

    def forward(self, x):
        y = F.avg_pool2d(activate(self.conv1(x)), 2)
        y = activate(self.conv2(y))
        return (y + self.skip(F.avg_pool2d(x, 2))) / math.sqrt(2)


def append_deviation(x):
    """Adds a map with the standard deviation in groups of up to 4 examples, which reveals a lack of variety."""
    group = math.gcd(len(x), 4)
    variance = x.unflatten(0, (group, -1)).var(dim=0, correction=0)
    deviation = (variance + 1e-8).sqrt().mean(dim=(1, 2, 3), keepdim=True)
    return torch.cat([x, deviation.repeat(group, 1, *x.shape[2:])], dim=1)


class Discriminator(nn.Module):
    def __init__(self, widths):
        super().__init__()
        self.from_image = Conv(1, widths[-1], 1)
        self.blocks = nn.Sequential(
            *(DiscriminatorBlock(inputs, outputs) for inputs, outputs in pairwise(widths[::-1]))
        )
        self.conv = Conv(widths[0] + 1, widths[0], 3)
        self.dense = Linear(widths[0] * 4 * 4, widths[0])
        self.to_logit = Linear(widths[0], 1)

    def forward(self, images):
        x = self.blocks(activate(self.from_image(images)))
        x = activate(self.conv(append_deviation(x)))
        return self.to_logit(activate(self.dense(x.flatten(1))))


def mix_styles(first, second, probability=0.9):
    """Switches from the first styles to the second at a random layer, in each example with this probability."""
    switches = torch.randint(1, STYLES, (len(first), 1, 1), device=first.device)
    is_later = torch.arange(STYLES, device=first.device)[:, None] >= switches
    is_mixed = torch.rand(len(first), 1, 1, device=first.device) < probability
    return torch.where(is_mixed & is_later, second, first)


def measure_path_lengths(images, styles):
    """Returns how fast each image changes with its styles, in a random direction (equation 4)."""
    direction = torch.randn_like(images) / math.sqrt(images.shape[2] * images.shape[3])
    (gradient,) = torch.autograd.grad((images * direction).sum(), styles, create_graph=True)
    return gradient.square().sum(dim=2).mean(dim=1).sqrt()


def create_lazy_adam(network, lr, every):
    """Returns Adam for a network that makes an extra update in one of `every` steps (appendix B)."""
    share = every / (every + 1)
    return torch.optim.Adam(network.parameters(), lr * share, betas=(0.0, 0.99**share))


def minimize(loss, network, optimizer):
    """Updates one network. The others that the loss passes through get no gradients."""
    loss.backward(inputs=list(network.parameters()))
    optimizer.step()
    optimizer.zero_grad()


@torch.no_grad()
def update_ema(ema, network, decay):
    for average, weight in zip(ema.parameters(), network.parameters()):
        average.lerp_(weight, 1 - decay)


def energy_distance(fake, real):
    """Returns the energy distance in pixels between generated and real images.

    It's 0 on average if both have the same distribution. Wrong images raise it, and so do images that are too alike.
    """
    fake = fake.flatten(1)
    real = real.flatten(1)
    return 2 * torch.cdist(fake, real).mean() - F.pdist(fake).mean() - F.pdist(real).mean()


def main(gamma=1.0, path_weight=2.0, lr=0.01, batch_size=16, width=8):
    images = read_fashion_mnist()
    held_out = len(images) // 20
    loader = DataLoader(Clothes(images[held_out:]), batch_size, shuffle=True, drop_last=True)
    validation_loader = DataLoader(Clothes(images[:held_out]), batch_size=250)

    widths = [4 * width, 4 * width, 2 * width, width]
    G = Generator(widths)
    D = Discriminator(widths)
    G_ema = copy.deepcopy(G).requires_grad_(False)
    optimizer_g = create_lazy_adam(G, lr, PATH_LENGTH_EVERY)
    optimizer_d = create_lazy_adam(D, lr, R1_EVERY)
    mean_length = 0.0

    def regularize_path_length(count):
        nonlocal mean_length
        styles = mix_styles(G.draw_styles(count), G.draw_styles(count))
        lengths = measure_path_lengths(G(styles), styles)
        mean_length = 0.99 * mean_length + 0.01 * lengths.detach().mean()
        penalty = (lengths - mean_length).square().mean()
        minimize(PATH_LENGTH_EVERY * path_weight * penalty, G, optimizer_g)
        return penalty

    def regularize_r1(real):
        real = real.detach().requires_grad_()
        (gradient,) = torch.autograd.grad(D(real).sum(), real, create_graph=True)
        penalty = gradient.square().sum(dim=(1, 2, 3)).mean()
        minimize(R1_EVERY * gamma / 2 * penalty, D, optimizer_d)
        return penalty

    def train_step(real, step):
        fake = G(mix_styles(G.draw_styles(len(real)), G.draw_styles(len(real))))

        loss_d = F.softplus(-D(real)).mean() + F.softplus(D(fake.detach())).mean()
        minimize(loss_d, D, optimizer_d)
        loss_g = F.softplus(-D(fake)).mean()
        minimize(loss_g, G, optimizer_g)

        losses = {"generator": loss_g, "discriminator": loss_d}
        if step % PATH_LENGTH_EVERY == 0:
            losses["path_length"] = regularize_path_length(len(real) // 2)
        if step % R1_EVERY == 0:
            losses["r1"] = regularize_r1(real)
        update_ema(G_ema, G, decay=0.98)
        return losses

    def generate(count):
        return G_ema(G_ema.draw_styles(count)).clamp(-1, 1)

    @torch.no_grad()
    @torch.random.fork_rng()
    def validate():
        torch.manual_seed(0)  # all validations get the same noise, so they are comparable
        device = next(G_ema.parameters()).device
        distances = [energy_distance(generate(len(real)), real.to(device)) for real in validation_loader]
        return {"energy_distance": torch.stack(distances).mean(), "samples": generate(64)}

    return divco.Loop(train_step, loader, validate=validate, validate_every=250)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--steps", type=int, default=1500)
    parser.add_argument("--shards", type=int, default=1, help="the most GPUs to use; each gets its own batches")
    args = parser.parse_args()

    sweep = divco.run(
        main, name="stylegan2", goal={"energy_distance": "minimize"}, steps=args.steps, shards={"data": args.shards}
    )
    sweep.best.picture().save("stylegan2.png")
