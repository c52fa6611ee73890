"""DivCo for pairs (Liu et al., CVPR 2021): turns the outlines of shoes and bags of Fashion-MNIST into photos.

    . examples/get-data && python examples/python/divco_pairs.py

Many photos fit one outline, but pix2pix (Isola et al., CVPR 2017) learns to ignore its latent and draws only one.
The contrastive loss asks that close latents give similar photos, and distant latents different ones.
The paper builds on BicycleGAN and compares an encoder's features. This script builds on pix2pix, which is simpler,
and compares the discriminator's.

It searches lambda_contra, tau and radius, and writes the best trial's samples to divco-pairs.png.
Each trial takes under three minutes on one CPU core.
"""

import argparse
import copy
import gzip
import os
import pathlib

import divco
import torch
from divco.losses import Contrastive
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, Dataset

SHOES_AND_BAGS = [5, 7, 8, 9]
LATENT_DIM = 8


def read_fashion_mnist():
    """Returns the training images [60000, 1, 28, 28] as bytes, and their classes."""
    folder = pathlib.Path(os.environ.get("DIVCO_DATA", "/usr/share/datasets"), "fashion-mnist")

    def read(name, header):
        content = gzip.decompress((folder / name).read_bytes())
        return torch.frombuffer(bytearray(content), dtype=torch.uint8)[header:]

    images = read("train-images-idx3-ubyte.gz", header=16)
    labels = read("train-labels-idx1-ubyte.gz", header=8)
    return images.view(-1, 1, 28, 28), labels.long()


class OutlinesAndPhotos(Dataset):
    """Photos [1, 32, 32] in [-1, 1], each after the edge of its silhouette."""

    def __init__(self, images):
        self.images = images

    def __len__(self):
        return len(self.images)

    def __getitem__(self, index):
        photo = F.pad(self.images[index], (2, 2, 2, 2)) / 127.5 - 1
        background = (photo < -0.9).float()
        outline = F.max_pool2d(background, 3, stride=1, padding=1) - background
        return 2 * outline - 1, photo


class Modulation(nn.Module):
    """Normalizes each feature map, and lets the latent scale and shift it (AdaIN; Huang and Belongie, ICCV 2017)."""

    def __init__(self, maps):
        super().__init__()
        self.linear = nn.Linear(LATENT_DIM, 2 * maps)

    def forward(self, x, latents):
        scale, shift = self.linear(0.3 * latents)[:, :, None, None].chunk(2, dim=1)
        return F.group_norm(x, num_groups=x.shape[1]) * (1 + scale) + shift


class Up(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.conv = nn.ConvTranspose2d(inputs, outputs, 4, stride=2, padding=1, bias=False)
        self.modulation = Modulation(outputs)

    def forward(self, x, latents):
        return F.relu(self.modulation(self.conv(x), latents))


def down(inputs, outputs):
    return nn.Sequential(nn.Conv2d(inputs, outputs, 4, stride=2, padding=1), nn.LeakyReLU(0.2))


class Generator(nn.Module):
    """A U-Net that gets the latent after each norm. A norm would remove most of a latent that came before it."""

    def __init__(self, width):
        super().__init__()
        self.down1 = down(1, width)
        self.down2 = down(width, 2 * width)
        self.down3 = down(2 * width, 4 * width)
        self.up3 = Up(4 * width, 2 * width)
        self.up2 = Up(4 * width, width)
        self.up1 = Up(2 * width, width)
        self.to_photo = nn.Conv2d(width, 1, 3, padding=1)

    def forward(self, latents, outlines):
        half = self.down1(outlines)
        quarter = self.down2(half)
        x = self.up3(self.down3(quarter), latents)
        x = self.up2(torch.cat([x, quarter], dim=1), latents)
        x = self.up1(torch.cat([x, half], dim=1), latents)
        return self.to_photo(x).tanh()


class Discriminator(nn.Module):
    """Returns a logit for each patch of a photo and its outline."""

    def __init__(self, width):
        super().__init__()
        self.layers = nn.Sequential(down(2, width), down(width, 2 * width), down(2 * width, 4 * width))
        self.to_logits = nn.Conv2d(4 * width, 1, 3, padding=1)

    def features(self, photos, outlines):
        return self.layers(torch.cat([photos, outlines], dim=1))

    def forward(self, photos, outlines):
        return self.to_logits(self.features(photos, outlines))


def minimize(loss, network, optimizer):
    """Updates one network. The others that the loss passes through get no gradients."""
    loss.backward(inputs=list(network.parameters()))
    optimizer.step()
    optimizer.zero_grad()


@torch.no_grad()
def update_ema(ema, network, decay):
    for average, weight in zip(ema.parameters(), network.parameters()):
        average.lerp_(weight, 1 - decay)


def distance(images, others):
    return (images - others).flatten(1).norm(dim=1).mean()


def main(lambda_contra=0.3, tau=0.03, radius=0.01, lambda_l1=10.0, lr=0.0005, batch_size=8, width=16):
    images, labels = read_fashion_mnist()
    images = images[torch.isin(labels, torch.tensor(SHOES_AND_BAGS))]
    held_out = len(images) // 20
    loader = DataLoader(OutlinesAndPhotos(images[held_out:]), batch_size, shuffle=True, drop_last=True)
    validation_loader = DataLoader(OutlinesAndPhotos(images[:held_out]), batch_size=100)

    G = Generator(width)
    D = Discriminator(width)
    G_ema = copy.deepcopy(G).requires_grad_(False)
    optimizer_g = torch.optim.Adam(G.parameters(), lr, betas=(0.5, 0.999))
    optimizer_d = torch.optim.Adam(D.parameters(), lr, betas=(0.5, 0.999))

    # Each query costs 12 images, so only one in 8 examples is a query.
    contrastive = Contrastive(tau, radius, negatives=10, every=8)

    def draw_latents(outlines):
        return torch.randn(len(outlines), LATENT_DIM, device=outlines.device)

    def features_of(latents, outlines):
        return D.features(G(latents, outlines), outlines)

    def train_step(batch):
        outlines, real = batch
        latents = draw_latents(outlines)
        fake = G(latents, outlines)

        loss_d = (D(real, outlines) - 1).square().mean() + D(fake.detach(), outlines).square().mean()
        minimize(loss_d, D, optimizer_d)

        adversarial = (D(fake, outlines) - 1).square().mean()
        l1 = F.l1_loss(fake, real)
        contra = contrastive(features_of, latents, outlines) if lambda_contra > 0 else 0.0
        minimize(adversarial + lambda_l1 * l1 + lambda_contra * contra, G, optimizer_g)
        update_ema(G_ema, G, decay=0.99)
        return {"l1": l1, "adversarial": adversarial, "contra": contra, "discriminator": loss_d}

    def translate(outlines):
        return G_ema(draw_latents(outlines), outlines)

    @torch.no_grad()
    @torch.random.fork_rng()
    def validate():
        """The energy score is lowest if an outline's samples vary just as its real photos would."""
        torch.manual_seed(0)  # all validations get the same noise, so they are comparable
        device = next(G_ema.parameters()).device
        errors = []
        spreads = []
        for outlines, real in validation_loader:
            outlines = outlines.to(device)
            real = real.to(device)
            fake = translate(outlines)
            errors.append(distance(fake, real))
            spreads.append(distance(fake, translate(outlines)))
        error = torch.stack(errors).mean()
        spread = torch.stack(spreads).mean()

        # Each row of the picture has an outline of the last batch, its real photo, and six samples.
        columns = [outlines[:8], real[:8], *(translate(outlines[:8]) for _ in range(6))]
        samples = torch.stack(columns, dim=1).flatten(0, 1)
        return {"energy_score": error - spread / 2, "error": error, "spread": spread, "samples": samples}

    return divco.Loop(train_step, loader, validate=validate, validate_every=250)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--steps", type=int, default=2500)
    parser.add_argument("--trials", type=int, default=4)
    parser.add_argument("--shards", type=int, default=1, help="the most GPUs of one trial; each gets its own batches")
    args = parser.parse_args()

    # The first trial has the defaults of main. The second is the baseline, without the contrastive loss.
    parameters = {
        "lambda_contra": {"values": [0.0, 0.1, 0.3, 1.0], "initial": [0.3, 0.0]},
        "tau": divco.log_uniform(0.01, 1.0) | {"initial": [0.03]},
        "radius": divco.log_uniform(0.001, 1.0) | {"initial": [0.01]},
    }
    sweep = divco.run(
        main,
        name="divco-pairs",
        parameters=parameters,
        trials=args.trials,
        goal={"energy_score": "minimize"},
        steps=args.steps,
        shards={"data": args.shards},
    )
    sweep.best.picture().save("divco-pairs.png")
