"""Super-resolution with the losses of Real-ESRGAN (Wang et al., ICCV Workshops 2021)."""

import torch
from torch import nn
from torch.nn import functional as F

import divco
from divco.metrics import PSNR, SSIM
from divco.recipes.arguments import OwnLosses, logits_of


class SuperResolution(nn.Module):
    """A step for batches with a small `input` and a large `target` of at least 11 x 11 pixels.

    Args:
        generator: Takes small images, and returns large ones.
        discriminator: Takes large images. None to train without the adversarial loss.
        losses: More terms of the generator, by name. Each takes generated images and their targets.
    """

    ranges = {"input": (-1, 1), "target": (-1, 1)}
    optimizers = {"G": {"beta1": 0.9, "beta2": 0.99, "average": 0.999}}
    goal = {"psnr": "maximize"}

    def __init__(self, generator, discriminator=None, *, losses=None):
        super().__init__()
        self.G = generator
        self.D = discriminator
        self.losses = OwnLosses(losses, taken=["l1"])
        self.psnr = PSNR()
        self.ssim = SSIM()
        if discriminator is None:
            self.d = None
        else:
            self.weights = {"adv": 0.1}

    @divco.update("G")
    def g(self, batch):
        fake = self.G(batch["input"])
        terms = {"l1": F.l1_loss(fake, batch["target"])}
        if self.D is not None:
            terms["adv"] = F.softplus(-logits_of(self.D(fake)))
        return terms | self.losses(fake, batch["target"])

    @divco.update("D")
    def d(self, batch):
        with torch.no_grad():
            fake = self.G(batch["input"])
        return {"real": F.softplus(-logits_of(self.D(batch["target"]))), "fake": F.softplus(logits_of(self.D(fake)))}

    def sample(self, batch):
        return {"target": self.G(batch["input"]).clamp(-1, 1)}

    def measure(self, batch, sample):
        target = batch["target"]
        bicubic = F.interpolate(batch["input"], target.shape[2:], mode="bicubic").clamp(-1, 1)
        return {
            "psnr": self.psnr(sample["target"], target),
            "psnr_bicubic": self.psnr(bicubic, target),
            "ssim": self.ssim(sample["target"], target),
        }
