"""CycleGAN (Zhu et al., ICCV 2017), with or without latents."""

import torch
from torch import nn
from torch.nn import functional as F

import divco
from divco.losses import Adversarial
from divco.recipes.arguments import OwnLosses, draw_latents, features_of, logits_of


class Cycle(nn.Module):
    """A step for batches with unpaired images `a` and `b`. Each term is the sum over both directions.

    Args:
        a_to_b, b_to_a: The generators. They take images, and latents [rows, latent_dim] unless `latent_dim` is 0.
            The way back and the identity loss use latent 0.
        discriminator_a, discriminator_b: They take images of their domain.
        image_shape: (C, H, W) of the training images.
        pool_size: The number of earlier translations that each shard keeps for each discriminator; 0 for none.
        identity: True to add the identity loss, which keeps colours.
        adversarial: "bce", "hinge" or "lsgan".
        losses: More terms of the generators, by name. Each takes translations and their sources.
        contrastive: A `divco.losses.Contrastive`, which compares the discriminators' features. It needs latents.
    """

    def __init__(
        self,
        a_to_b,
        b_to_a,
        discriminator_a,
        discriminator_b,
        image_shape,
        *,
        latent_dim=0,
        pool_size=50,
        identity=False,
        adversarial="lsgan",
        losses=None,
        contrastive=None,
    ):
        super().__init__()
        if contrastive is not None and latent_dim == 0:
            raise ValueError("latent_dim: the contrastive loss needs 1 or more, found 0; give the generators latents")
        self.G = nn.ModuleDict({"a": b_to_a, "b": a_to_b})
        self.D = nn.ModuleDict({"a": discriminator_a, "b": discriminator_b})
        self.pools = nn.ModuleDict()
        for domain in "ab":
            self.pools[domain] = ImagePool(pool_size, image_shape) if pool_size else nn.Identity()
        self.latent_dim = latent_dim
        self.identity = identity
        self.adversarial = Adversarial(adversarial)
        self.losses = OwnLosses(losses, taken=["cycle", "identity", "contra"])
        self.contrastive = contrastive
        self.weights = {"real": 0.5, "fake": 0.5, "cycle": 10}
        if identity:
            self.weights["identity"] = 5

    def translate(self, images, to, draw=torch.randn):
        if self.latent_dim == 0:
            return self.G[to](images)
        return self.G[to](images, draw(len(images), self.latent_dim, device=images.device))

    @divco.update("D")
    def d(self, batch):
        return add_directions(self.discriminator_terms, batch)

    @divco.update("G")
    def g(self, batch):
        return add_directions(self.generator_terms, batch)

    def discriminator_terms(self, batch, source, target):
        with torch.no_grad():
            fake = self.pools[target](self.translate(batch[source], target))
        return {
            "real": self.adversarial.real(logits_of(self.D[target](batch[target]))),
            "fake": self.adversarial.fake(logits_of(self.D[target](fake))),
        }

    def generator_terms(self, batch, source, target):
        images = batch[source]
        G = self.G[target]
        D = self.D[target]
        fake = self.translate(images, target)
        terms = {
            "adv": self.adversarial.generator(logits_of(D(fake))),
            "cycle": F.l1_loss(self.translate(fake, source, torch.zeros), images),
        }
        if self.identity:
            terms["identity"] = F.l1_loss(self.translate(images, source, torch.zeros), images)
        if self.contrastive is not None:
            latents = draw_latents(images, self.latent_dim)
            terms["contra"] = self.contrastive(lambda z, x: features_of(D(G(x, z))), latents, images)
        return terms | self.losses(fake, images)

    def sample(self, batch):
        return {"b": self.translate(batch["a"], "b"), "a": self.translate(batch["b"], "a")}


def add_directions(compute_terms, batch):
    there = compute_terms(batch, "a", "b")
    back = compute_terms(batch, "b", "a")
    return {name: there[name].mean() + back[name].mean() for name in there}


class ImagePool(nn.Module):
    """A history of `size` generated images of the shape (C, H, W) (Shrivastava et al., CVPR 2017)."""

    per_shard = ("images", "count")

    def __init__(self, size, image_shape):
        super().__init__()
        self.register_buffer("images", torch.zeros(size, *image_shape))
        self.register_buffer("count", torch.zeros((), dtype=torch.int64))

    @torch.no_grad()
    def forward(self, new):
        """Stores and returns images until the pool is full. Then swaps each for a stored one, with probability 1/2."""
        if new.shape[1:] != self.images.shape[1:]:
            raise ValueError(f"image_shape: expected {tuple(new.shape[1:])}, found {tuple(self.images.shape[1:])}")
        new = new.to(self.images.dtype)
        size = len(self.images)
        rows = torch.arange(len(new), device=new.device)
        is_swapped = (self.count == size) & (torch.rand(len(new), device=new.device) < 0.5)
        drawn = torch.randint(size, rows.shape, device=new.device)
        shown = torch.where(is_swapped.view(-1, 1, 1, 1), self.images.index_select(0, drawn), new)

        # Slots past the end store nothing. If several rows draw one slot, the last one gets it, on any device.
        slots = torch.where(is_swapped, drawn, self.count + rows)
        is_chosen = torch.arange(size, device=new.device)[:, None] == slots
        incoming = new.index_select(0, (is_chosen * rows).amax(1))
        self.images.copy_(torch.where(is_chosen.any(1).view(-1, 1, 1, 1), incoming, self.images))
        self.count.copy_((self.count + len(new)).clamp(max=size))
        return shown
