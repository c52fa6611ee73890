"""DivCo for classes (Liu et al., CVPR 2021): a conditional GAN that draws the ten kinds of clothes of Fashion-MNIST.

    . examples/get-data && python examples/python/divco_classes.py

The contrastive loss asks that close latents give similar images of a class, and distant latents different ones.
As in the paper, the discriminator's features measure that similarity. The networks are a small DCGAN, but with
group norm and a projection discriminator.

It searches lambda_contra, tau and radius, and writes the best trial's samples to divco-classes.png.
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

CLASSES = 10
LATENT_DIM = 64


def read_fashion_mnist():
    """Returns the training images [60000, 1, 28, 28] as bytes, and their classes."""
    folder = pathlib.Path(os.environ.get("DIVCO_DATA", "/usr/share/datasets"), "fashion-mnist")

    def read(name, header):
        content = gzip.decompress((folder / name).read_bytes())
        return torch.frombuffer(bytearray(content), dtype=torch.uint8)[header:]

    images = read("train-images-idx3-ubyte.gz", header=16)
    labels = read("train-labels-idx1-ubyte.gz", header=8)
    return images.view(-1, 1, 28, 28), labels.long()


class Clothes(Dataset):
    """Images [1, 28, 28] in [-1, 1], with their classes."""

    def __init__(self, images, labels):
        self.images = images
        self.labels = labels

    def __len__(self):
        return len(self.images)

    def __getitem__(self, index):
        return self.images[index] / 127.5 - 1, self.labels[index]


class Generator(nn.Module):
    """Has no batch norm, whose statistics the contrastive loss would skew with its many images of few classes."""

    def __init__(self, width):
        super().__init__()
        self.embedding = nn.Embedding(CLASSES, LATENT_DIM)
        self.layers = nn.Sequential(
            nn.Linear(2 * LATENT_DIM, 2 * width * 7 * 7),
            nn.Unflatten(1, (2 * width, 7, 7)),
            nn.GroupNorm(4, 2 * width),
            nn.ReLU(),
            nn.ConvTranspose2d(2 * width, width, 4, stride=2, padding=1),
            nn.GroupNorm(4, width),
            nn.ReLU(),
            nn.ConvTranspose2d(width, 1, 4, stride=2, padding=1),
            nn.Tanh(),
        )

    def forward(self, latents, labels):
        return self.layers(torch.cat([latents, self.embedding(labels)], dim=1))


class Discriminator(nn.Module):
    """Adds a logit for the image's class to one that all classes share (Miyato and Koyama, ICLR 2018)."""

    def __init__(self, width):
        super().__init__()
        self.features = nn.Sequential(
            nn.Conv2d(1, width, 4, stride=2, padding=1),
            nn.LeakyReLU(0.2),
            nn.Conv2d(width, 2 * width, 4, stride=2, padding=1),
            nn.LeakyReLU(0.2),
            nn.Conv2d(2 * width, 2 * width, 3, stride=2, padding=1),
            nn.LeakyReLU(0.2),
            nn.Flatten(),
        )
        self.shared = nn.Linear(2 * width * 4 * 4, 1)
        self.by_class = nn.Linear(2 * width * 4 * 4, CLASSES)

    def forward(self, images, labels):
        features = self.features(images)
        return self.shared(features) + self.by_class(features).gather(1, labels[:, None])


def minimize(loss, network, optimizer):
    """Updates one network. The others that the loss passes through get no gradients."""
    loss.backward(inputs=list(network.parameters()))
    optimizer.step()
    optimizer.zero_grad()


@torch.no_grad()
def update_ema(ema, network, decay):
    for average, weight in zip(ema.parameters(), network.parameters()):
        average.lerp_(weight, 1 - decay)


def energy_distance(fake, real, labels):
    """Returns the energy distance in pixels between generated and real images of the same classes.

    It's 0 on average if both have the same distribution. Wrong images raise it, and so do images that are too alike.
    """
    fake = fake.flatten(1)
    real = real.flatten(1)
    distances = 2 * torch.cdist(fake, real) - torch.cdist(fake, fake) - torch.cdist(real, real)
    is_pair = labels[:, None] == labels
    return distances[is_pair.fill_diagonal_(False)].mean()


def main(lambda_contra=1.0, tau=1.0, radius=0.001, lr=0.001, batch_size=32, width=24):
    images, labels = read_fashion_mnist()
    held_out = len(images) // 20
    training_set = Clothes(images[held_out:], labels[held_out:])
    validation_set = Clothes(images[:held_out], labels[:held_out])
    loader = DataLoader(training_set, batch_size, shuffle=True, drop_last=True)
    validation_loader = DataLoader(validation_set, batch_size=1000)

    G = Generator(width)
    D = Discriminator(width)
    G_ema = copy.deepcopy(G).requires_grad_(False)
    optimizer_g = torch.optim.Adam(G.parameters(), lr, betas=(0.5, 0.999))
    optimizer_d = torch.optim.Adam(D.parameters(), lr, betas=(0.5, 0.999))

    # Each query costs 12 images, so only one in 16 examples is a query. In the paper, all are.
    contrastive = Contrastive(tau, radius, negatives=10, every=16)

    def draw_latents(labels):
        return torch.randn(len(labels), LATENT_DIM, device=labels.device)

    def features_of(latents, labels):
        return D.features(G(latents, labels))

    def train_step(batch):
        real, labels = batch
        latents = draw_latents(labels)
        fake = G(latents, labels)

        loss_d = F.softplus(-D(real, labels)).mean() + F.softplus(D(fake.detach(), labels)).mean()
        minimize(loss_d, D, optimizer_d)

        adversarial = F.softplus(-D(fake, labels)).mean()
        contra = contrastive(features_of, latents, labels) if lambda_contra > 0 else 0.0
        minimize(adversarial + lambda_contra * contra, G, optimizer_g)
        update_ema(G_ema, G, decay=0.99)
        return {"adversarial": adversarial, "contra": contra, "discriminator": loss_d}

    @torch.no_grad()
    @torch.random.fork_rng()
    def validate():
        torch.manual_seed(0)  # all validations get the same noise, so they are comparable
        device = next(G_ema.parameters()).device
        distances = []
        for real, labels in validation_loader:
            labels = labels.to(device)
            fake = G_ema(draw_latents(labels), labels)
            distances.append(energy_distance(fake, real.to(device), labels))

        shown = torch.arange(CLASSES, device=device).repeat_interleave(6)
        return {"energy_distance": torch.stack(distances).mean(), "samples": G_ema(draw_latents(shown), shown)}

    return divco.Loop(train_step, loader, validate=validate, validate_every=250)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--steps", type=int, default=2500)
    parser.add_argument("--trials", type=int, default=4)
    parser.add_argument("--shards", type=int, default=1, help="the most GPUs of one trial; each gets its own batches")
    args = parser.parse_args()

    # The first trial has the defaults of main. The second is the baseline, without the contrastive loss.
    parameters = {
        "lambda_contra": {"values": [0.0, 0.3, 1.0, 3.0], "initial": [1.0, 0.0]},
        "tau": divco.log_uniform(0.03, 1.0) | {"initial": [1.0]},
        "radius": divco.log_uniform(0.001, 1.0) | {"initial": [0.001]},
    }
    sweep = divco.run(
        main,
        name="divco-classes",
        parameters=parameters,
        trials=args.trials,
        goal={"energy_distance": "minimize"},
        steps=args.steps,
        shards={"data": args.shards},
    )
    sweep.best.picture().save("divco-classes.png")
