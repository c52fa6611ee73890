"""DivCo for two domains (Liu et al., CVPR 2021): turns sneakers of Fashion-MNIST into ankle boots and back.

    . examples/get-data && python examples/python/divco_domains.py

There are no pairs. As in CycleGAN (Zhu et al., ICCV 2017), a translation must look real, and lead back to its source.
The contrastive loss asks that close latents give similar translations, and distant latents different ones.
The paper builds on DRIT and compares an encoder's features. This script builds on CycleGAN, which is simpler,
and compares the discriminators'.

It searches lambda_contra, tau and radius, and writes the best trial's samples to divco-domains.png.
Each trial takes under three minutes on one CPU core.
"""

import argparse
import copy
import gzip
import os
import pathlib
import random

import divco
import torch
from divco.losses import Contrastive
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, Dataset

SNEAKER = 7
BOOT = 9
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


class Unpaired(Dataset):
    """Each sneaker, with a random boot."""

    def __init__(self, sneakers, boots):
        self.sneakers = sneakers
        self.boots = boots

    def __len__(self):
        return len(self.sneakers)

    def __getitem__(self, index):
        return {"sneaker": self.sneakers[index], "boot": random.choice(self.boots)}


class Modulation(nn.Module):
    """Normalizes each feature map, and lets the latent scale and shift it (AdaIN; Huang and Belongie, ICCV 2017)."""

    def __init__(self, maps):
        super().__init__()
        self.linear = nn.Linear(LATENT_DIM, 2 * maps)

    def forward(self, x, latents):
        scale, shift = self.linear(0.3 * latents)[:, :, None, None].chunk(2, dim=1)
        return F.group_norm(x, num_groups=x.shape[1]) * (1 + scale) + shift


class Block(nn.Module):
    def __init__(self, maps):
        super().__init__()
        self.conv1 = nn.Conv2d(maps, maps, 3, padding=1, bias=False)
        self.modulation = Modulation(maps)
        self.conv2 = nn.Conv2d(maps, maps, 3, padding=1)

    def forward(self, x, latents):
        return x + self.conv2(F.relu(self.modulation(self.conv1(x), latents)))


def down(inputs, outputs):
    return nn.Sequential(nn.Conv2d(inputs, outputs, 4, stride=2, padding=1), nn.LeakyReLU(0.2))


class Generator(nn.Module):
    """A small residual generator like CycleGAN's, whose blocks also get the latent."""

    def __init__(self, width):
        super().__init__()
        self.encoder = nn.Sequential(down(1, width), down(width, 2 * width))
        self.blocks = nn.ModuleList([Block(2 * width), Block(2 * width)])
        self.decoder = nn.Sequential(
            nn.ConvTranspose2d(2 * width, width, 4, stride=2, padding=1),
            nn.GroupNorm(1, width),
            nn.ReLU(),
            nn.ConvTranspose2d(width, 1, 4, stride=2, padding=1),
            nn.Tanh(),
        )

    def forward(self, latents, images):
        x = self.encoder(images)
        for block in self.blocks:
            x = block(x, latents)
        return self.decoder(x)


class Discriminator(nn.Module):
    """Returns a logit for each patch of an image."""

    def __init__(self, width):
        super().__init__()
        self.features = nn.Sequential(down(1, width), down(width, 2 * width), down(2 * width, 4 * width))
        self.to_logits = nn.Conv2d(4 * width, 1, 3, padding=1)

    def forward(self, images):
        return self.to_logits(self.features(images))


def minimize(loss, networks, optimizer):
    """Updates some networks. The others that the loss passes through get no gradients."""
    loss.backward(inputs=list(networks.parameters()))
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


def main(lambda_contra=0.3, tau=0.1, radius=0.01, lambda_cycle=3.0, lr=0.0005, batch_size=8, width=16):
    images, labels = read_fashion_mnist()
    sneakers = images[labels == SNEAKER] / 127.5 - 1
    boots = images[labels == BOOT] / 127.5 - 1
    held_out = len(sneakers) // 10
    loader = DataLoader(Unpaired(sneakers[held_out:], boots[held_out:]), batch_size, shuffle=True, drop_last=True)
    validation_sneakers = sneakers[:held_out]
    validation_boots = boots[:held_out]

    # G["boot"] makes boots, and D["boot"] judges them.
    G = nn.ModuleDict({"sneaker": Generator(width), "boot": Generator(width)})
    D = nn.ModuleDict({"sneaker": Discriminator(width), "boot": Discriminator(width)})
    G_ema = copy.deepcopy(G).requires_grad_(False)
    optimizer_g = torch.optim.Adam(G.parameters(), lr, betas=(0.5, 0.999))
    optimizer_d = torch.optim.Adam(D.parameters(), lr, betas=(0.5, 0.999))

    # Each query costs 12 images, so only one in 8 examples is a query.
    contrastive = Contrastive(tau, radius, negatives=10, every=8)

    def draw_latents(images):
        return torch.randn(len(images), LATENT_DIM, device=images.device)

    def train_direction(batch, source, target):
        """Updates the discriminator of `target`. Returns its loss, and the generators' losses for this direction."""
        latents = draw_latents(batch[source])
        fake = G[target](latents, batch[source])

        loss_d = (D[target](batch[target]) - 1).square().mean() + D[target](fake.detach()).square().mean()
        minimize(loss_d, D[target], optimizer_d)

        def features_of(latents, images):
            return D[target].features(G[target](latents, images))

        # The source's own latent is unknown, so the way back takes the most likely one.
        restored = G[source](torch.zeros_like(latents), fake)
        return {
            "cycle": F.l1_loss(restored, batch[source]),
            "adversarial": (D[target](fake) - 1).square().mean(),
            "contra": contrastive(features_of, latents, batch[source]) if lambda_contra > 0 else 0.0,
            "discriminator": loss_d,
        }

    def train_step(batch):
        there = train_direction(batch, "sneaker", "boot")
        back = train_direction(batch, "boot", "sneaker")
        losses = {name: there[name] + back[name] for name in there}
        loss_g = losses["adversarial"] + lambda_cycle * losses["cycle"] + lambda_contra * losses["contra"]
        minimize(loss_g, G, optimizer_g)
        update_ema(G_ema, G, decay=0.99)
        return losses

    def translate(images, target):
        return G_ema[target](draw_latents(images), images)

    def draw_rows(images, target):
        """Returns eight rows of a picture. Each has an image, and seven translations of it."""
        columns = [images[:8], *(translate(images[:8], target) for _ in range(7))]
        return torch.stack(columns, dim=1).flatten(0, 1)

    @torch.no_grad()
    @torch.random.fork_rng()
    def validate():
        """`spread` is the distance between two boots that are made from the same sneaker."""
        torch.manual_seed(0)  # all validations get the same noise, so they are comparable
        device = next(G_ema.parameters()).device
        real_sneakers = validation_sneakers.to(device)
        real_boots = validation_boots.to(device)
        fake_boots = translate(real_sneakers, "boot")
        other_boots = translate(real_sneakers, "boot")
        fake_sneakers = translate(real_boots, "sneaker")
        return {
            "energy_distance": energy_distance(fake_boots, real_boots) + energy_distance(fake_sneakers, real_sneakers),
            "spread": (fake_boots - other_boots).flatten(1).norm(dim=1).mean(),
            "to_boot": draw_rows(real_sneakers, "boot"),
            "to_sneaker": draw_rows(real_boots, "sneaker"),
        }

    return divco.Loop(train_step, loader, validate=validate, validate_every=250)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--steps", type=int, default=1800)
    parser.add_argument("--trials", type=int, default=4)
    parser.add_argument("--shards", type=int, default=1, help="the most GPUs of one trial; each gets its own batches")
    args = parser.parse_args()

    # The first trial has the defaults of main. The second is the baseline, without the contrastive loss.
    parameters = {
        "lambda_contra": {"values": [0.0, 0.1, 0.3, 1.0], "initial": [0.3, 0.0]},
        "tau": divco.log_uniform(0.01, 1.0) | {"initial": [0.1]},
        "radius": divco.log_uniform(0.001, 1.0) | {"initial": [0.01]},
    }
    sweep = divco.run(
        main,
        name="divco-domains",
        parameters=parameters,
        trials=args.trials,
        goal={"energy_distance": "minimize"},
        steps=args.steps,
        shards={"data": args.shards},
    )
    sweep.best.picture().save("divco-domains.png")
