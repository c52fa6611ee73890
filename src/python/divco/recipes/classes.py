"""A GAN for images of classes (Mirza and Osindero, 2014)."""

import functools

import torch

import divco
from divco.recipes.arguments import draw_latents, read_labels
from divco.recipes.gan import Gan


class Classes(Gan):
    """A step for batches with `image` and `label`.

    Args:
        generator: Takes latents [rows, latent_dim] and one-hot labels or attributes [rows, classes].
        discriminator: Takes images and labels.
        classes: The number of classes or attributes.
        options: Those of `Gan`. Your `losses` get generated images, and real ones of the same classes.
    """

    ranges = {"image": (-1, 1)}
    optimizers = {"G": {"average": 0.999}}

    def __init__(self, generator, discriminator, classes, *, latent_dim=100, adversarial="hinge", **options):
        super().__init__(latent_dim, adversarial, **options)
        if classes < 1:
            raise ValueError(f"classes: expected 1 or more, found {classes}; images without labels are one class")
        self.G = generator
        self.D = discriminator
        self.classes = classes

    def generate(self, latents, labels):
        return self.call("G", latents, labels)

    @divco.update("D")
    def d(self, batch):
        labels = read_labels(batch, self.classes)
        with torch.no_grad():
            fake = self.generate(draw_latents(labels, self.latent_dim), labels)
        return self.compute_discriminator_terms("D", batch["image"], fake, labels)

    @divco.update("G")
    def g(self, batch):
        labels = read_labels(batch, self.classes)
        latents = draw_latents(labels, self.latent_dim)
        fake = self.generate(latents, labels)
        terms = {"adv": self.adversarial.generator(self.judge("D", fake, labels))}
        encode = functools.partial(self.encode, "D")
        terms |= self.compute_diversity_terms(self.generate, encode, fake, latents, labels)
        terms |= self.compute_regression_terms("D", fake, latents, labels)
        return terms | self.losses(fake, batch["image"])

    def sample(self, batch):
        labels = read_labels(batch, self.classes)
        return {"image": self.generate(draw_latents(labels, self.latent_dim), labels)}
