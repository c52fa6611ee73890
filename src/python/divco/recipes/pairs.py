"""pix2pix (Isola et al., CVPR 2017), with or without latents."""

import functools

import torch
from torch.nn import functional as F

import divco
from divco.metrics import PSNR
from divco.recipes.arguments import draw_latents
from divco.recipes.gan import Gan


class Pairs(Gan):
    """A step for batches with `input` and `target`.

    Args:
        generator: Takes inputs, and latents [rows, latent_dim] unless `latent_dim` is 0.
        discriminator: Takes generated or real targets, and their inputs.
        options: Those of `Gan`. Your `losses` get generated images and their targets.
    """

    ranges = {"target": (-1, 1)}
    weights = {"l1": 100}
    own_terms = ("l1",)

    def __init__(self, generator, discriminator, *, latent_dim=0, adversarial="bce", **options):
        super().__init__(latent_dim, adversarial, **options)
        self.G = generator
        self.D = discriminator
        self.psnr = PSNR()

    def generate(self, latents, inputs):
        return self.call("G", inputs, latents) if self.latent_dim else self.call("G", inputs)

    @divco.update("D")
    def d(self, batch):
        inputs = batch["input"]
        with torch.no_grad():
            fake = self.generate(draw_latents(inputs, self.latent_dim), inputs)
        return self.compute_discriminator_terms("D", batch["target"], fake, inputs)

    @divco.update("G")
    def g(self, batch):
        inputs = batch["input"]
        latents = draw_latents(inputs, self.latent_dim)
        fake = self.generate(latents, inputs)
        terms = {
            "adv": self.adversarial.generator(self.judge("D", fake, inputs)),
            "l1": F.l1_loss(fake, batch["target"]),
        }
        encode = functools.partial(self.encode, "D")
        terms |= self.compute_diversity_terms(self.generate, encode, fake, latents, inputs)
        terms |= self.compute_regression_terms("D", fake, latents, inputs)
        return terms | self.losses(fake, batch["target"])

    def sample(self, batch):
        inputs = batch["input"]
        return {"target": self.generate(draw_latents(inputs, self.latent_dim), inputs)}

    def measure(self, batch, sample):
        return {"psnr": self.psnr(sample["target"], batch["target"])}
