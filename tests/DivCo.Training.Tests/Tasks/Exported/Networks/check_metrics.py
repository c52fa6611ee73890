"""Tests divco.metrics, and refusals of save_network.

OwnMetricTests runs this script, and then tries the files that it writes.
"""

import math
import os

import torch
from divco.metrics import PSNR, SSIM, save_metric
from divco.networks import ExportError, save_network
from torch import nn
from torch.nn import functional as F

torch.manual_seed(0)
real = torch.rand(2, 3, 13, 12) * 2 - 1
generated = (real + 0.3 * torch.randn_like(real)).clamp(-1, 1)


def ssim(first, second):
    """Equations 13 to 17 of Wang et al., window by window, for values from 0 to 255."""
    weights = torch.tensor(
        [[math.exp(-(i * i + j * j) / 4.5) for j in range(-5, 6)] for i in range(-5, 6)], dtype=torch.float64
    )
    weights = weights / weights.sum()
    c1 = 2.55**2
    c2 = 7.65**2
    values = []
    for x, y in zip(
        *(
            ((image.double() + 1) * 127.5).unfold(1, 11, 1).unfold(2, 11, 1).reshape(-1, 11, 11)
            for image in (first, second)
        )
    ):
        mx = (weights * x).sum()
        my = (weights * y).sum()
        vx = (weights * (x - mx) ** 2).sum()
        vy = (weights * (y - my) ** 2).sum()
        both = (weights * (x - mx) * (y - my)).sum()
        values.append((2 * mx * my + c1) * (2 * both + c2) / ((mx * mx + my * my + c1) * (vx + vy + c2)))
    return float(sum(values) / len(values))


torch.testing.assert_close(SSIM()(generated, real), torch.tensor(list(map(ssim, generated, real))), atol=1e-5, rtol=0)
torch.testing.assert_close(PSNR()(real + 2 / 255, real), torch.full([2], 20 * math.log10(255)), atol=1e-3, rtol=0)
torch.testing.assert_close(PSNR()(real, real), torch.full([2], 100.0))
save_metric(SSIM(), "ssim.pt2", generated=generated, real=real)


class Of(nn.Module):
    def __init__(self, function):
        super().__init__()
        self.function = function

    def forward(self, generated, real):
        return self.function(generated, real)


def all_operators(x, y):
    x = x.sigmoid()
    y = y.sigmoid()
    signs = torch.ones_like(x[:, 0])
    maps = [
        loss(x, y, reduction="none")
        for loss in (
            F.l1_loss,
            F.mse_loss,
            F.smooth_l1_loss,
            F.huber_loss,
            F.binary_cross_entropy,
            F.binary_cross_entropy_with_logits,
            F.kl_div,
        )
    ]
    return sum(one.sum(1) for one in [*maps, torch.xlogy(x, y)]) + sum(
        [
            F.cross_entropy(x, y.argmax(1), reduction="none"),
            F.nll_loss(x, y.argmax(1), reduction="none"),
            F.triplet_margin_loss(x, y, -y, reduction="none"),
            F.cosine_embedding_loss(x, y, signs, reduction="none"),
            F.margin_ranking_loss(x[:, 0], y[:, 0], signs, reduction="none"),
        ]
    )


save_metric(Of(all_operators), "operators.pt2", generated=torch.randn(4, 3), real=torch.randn(4, 3))


class Reverse(torch.autograd.Function):
    forward = staticmethod(lambda _, x: x.clone())
    backward = staticmethod(lambda _, gradient: -gradient)


class Misnamed(nn.Module):
    def forward(self, fake):
        return fake


def refuse(kind, words, save, *arguments, **keywords):
    try:
        save(*arguments, **keywords)
    except kind as error:
        assert all(word in str(error) for word in words), error
    else:
        raise AssertionError(f"no error with {words}")


both = dict(generated=generated, real=real)
refuse(ValueError, ["shape []", "reduction='none'"], save_metric, Of(F.l1_loss), "no.pt2", **both)
refuse(ValueError, ["fake", "generated"], save_metric, Misnamed(), "no.pt2", **both)
refuse(ValueError, ["real="], save_metric, PSNR(), "no.pt2", generated=generated)
refuse(
    ExportError,
    ["Reverse", "detach()"],
    save_metric,
    Of(lambda x, y: Reverse.apply(x - y).mean((1, 2, 3))),
    "no.pt2",
    **both,
)
scales = Of(lambda x, y: [x[:, :1], y[:, :1, ::2, ::2]])
refuse(ValueError, ["2 tensors", "docs/steps.md"], save_network, scales, (generated, real), "no.pt2")
grouped = Of(lambda x, y: x.reshape(min(x.shape[0], 4), -1, 3 * 13 * 12).std(0).mean() + y)
refuse(ValueError, ["groups", "docs/steps.md"], save_network, grouped, (generated, real), "no.pt2")


class Ramp(nn.Module):
    def __init__(self):
        super().__init__()
        self.register_buffer("calls", torch.zeros(()))

    def forward(self, generated):
        self.calls += 1
        return generated.mean((1, 2, 3)) * self.calls


class Charbonnier(nn.Module):
    def forward(self, generated, real, eps=1e-3):
        return ((generated - real).square() + eps).sqrt().mean((1, 2, 3))


refuse(ExportError, ["buffer calls"], save_metric, Ramp(), "no.pt2", **both)
refuse(
    ValueError,
    ["mixes the rows"],
    save_metric,
    Of(lambda x, y: (x - x.mean(0)).abs().mean((1, 2, 3))),
    "no.pt2",
    **both,
)
save_metric(Charbonnier(), os.devnull, **both)
