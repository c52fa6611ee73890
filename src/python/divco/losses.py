"""Two losses that make a conditional generator use its latents, in plain PyTorch."""

import math
from collections.abc import Callable

import torch
from torch import Tensor, nn
from torch.nn import functional as F

__all__ = ["Contrastive", "mode_seeking"]


class Contrastive(nn.Module):
    """DivCo's contrastive loss with its latent augmentation (Liu et al., CVPR 2021, section 3.2).

    Close latents should give similar images of a condition, and distant latents different ones.

        contrastive = Contrastive(tau=0.1)
        ...
        contra = contrastive(lambda z, y: D.features(G(z, y), y), z, y)
        loss_g = adversarial + lambda_contra * contra

    Only the generator should learn from it. examples/python/divco_pairs.py is a complete script.

    Args:
        tau: The temperature.
        radius: The most that an element of a positive differs from its query's, and the least for a negative.
        negatives: The number of negatives for each query.
        every: Only one in this many examples is a query, starting with the first. The paper has 1.
        normalize: True to scale features to length 1.

    Raises:
        ValueError: A number isn't above 0.
    """

    def __init__(
        self, tau: float = 1.0, radius: float = 0.001, negatives: int = 10, every: int = 1, normalize: bool = True
    ) -> None:
        super().__init__()
        numbers = {"tau": tau, "radius": radius, "negatives": negatives, "every": every}
        if wrong := [f"{name}={value}" for name, value in numbers.items() if not value > 0]:
            raise ValueError(f"Contrastive: expected numbers above 0, found {', '.join(wrong)}")
        self.tau = tau
        self.radius = radius
        self.negatives = negatives
        self.every = every
        self.normalize = normalize

    def forward(self, features_of: Callable[..., Tensor], latents: Tensor, *conditions: Tensor) -> Tensor:
        """Returns the mean loss of the queries. It's ln(negatives + 1) if the images ignore their latents.

        `latents` [N, ...] are standard normal, and each condition is [N, ...].
        `features_of(latents, *conditions)` generates images, and returns the features of each, in any shape.
        It's called once, with negatives + 2 examples for each query. Turn off dropout and other noise there, which
        would make a positive differ from its query as much as the negatives do.
        """
        repeated = [torch.cat([condition[:: self.every]] * (self.negatives + 2)) for condition in conditions]
        return self.compare(features_of(self.augment(latents[:: self.every]), *repeated))

    def augment(self, queries: Tensor) -> Tensor:
        """Returns the queries [N, ...], their positives, their first negatives and so on, in one batch."""
        positives = queries + self.radius * (2 * torch.rand_like(queries) - 1)
        centres = torch.cat([queries] * self.negatives)
        return torch.cat([queries, positives, _draw_normal_outside(centres - self.radius, centres + self.radius)])

    def compare(self, features: Tensor) -> Tensor:
        """Returns the mean loss of the queries, for features in the order of `augment` (equation 3)."""
        # Half precision can't tell the cosines apart, which are all close to 1.
        vectors = features.flatten(1).to(torch.promote_types(features.dtype, torch.float32))
        if self.normalize:
            vectors = F.normalize(vectors)
        blocks = vectors.unflatten(0, (self.negatives + 2, -1))
        logits = (blocks[:1] * blocks[1:]).sum(2) / self.tau
        return (logits.logsumexp(0) - logits[0]).mean()


def _draw_normal_outside(low: Tensor, high: Tensor) -> Tensor:
    """Draws from N(0, 1) without the interval (low, high). Rejection would need a loop that depends on values."""
    start = torch.erf(low / math.sqrt(2))
    gap = torch.erf(high / math.sqrt(2)) - start
    uniform = torch.rand_like(low) * (2 - gap) - 1
    is_below = uniform < start
    outside = torch.where(is_below, uniform, uniform + gap)
    normal = math.sqrt(2) * outside.clamp(-1 + 1e-7, 1 - 1e-7).erfinv()

    # In the tails, rounding can move a number into the interval.
    return torch.where(is_below, normal.minimum(low), normal.maximum(high))


def mode_seeking(images: Tensor, other_images: Tensor, latents: Tensor, other_latents: Tensor) -> Tensor:
    """Returns the loss of MSGAN (Mao et al., CVPR 2019), a scalar, for two images of each condition and their latents.

    It's 1 / (r + 1e-5). r is the mean absolute difference of the images, divided by that of the latents.
    """
    ratio = F.l1_loss(images, other_images) / F.l1_loss(latents, other_latents)
    return 1 / (ratio + 1e-5)
