"""Writes the losses and metrics of OwnLossTests. Run it in this folder, with src/python on PYTHONPATH."""
import io
import re
import zipfile

import torch
from torch import nn
from torch.nn import functional as F

from divco.losses import PSNR, Perceptual, save_loss


class Relative(nn.Module):
    update = "both"

    def forward(self, generated_outputs, real_outputs, condition, latents):
        return F.softplus(generated_outputs - real_outputs) * F.cross_entropy(latents[:, :4], condition, reduction="none")


class Detached(nn.Module):
    def forward(self, generated):
        return generated.detach().mean((1, 2, 3))


class Layer(nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = nn.Sequential(nn.LeakyReLU(0.2, inplace=True), nn.Conv2d(1, 2, 3), nn.BatchNorm2d(2), nn.Dropout())

    def forward(self, images):
        return [self.layers(images)]


torch.manual_seed(0)
images, logits = torch.randn(2, 1, 32, 32), torch.randn(2)
examples = dict(generated=images, real=images, generated_outputs=logits, real_outputs=logits, condition=torch.arange(2), latents=torch.randn(2, 10))
for name, loss in dict(relative=Relative(), detached=Detached(), perceptual=Perceptual(Layer()), psnr=PSNR()).items():
    save_loss(loss, file := f"loss-{name}.pt2", **examples)

    # The tests need neither the examples nor the folders of source files.
    with open(file, "rb") as saved, zipfile.ZipFile(io.BytesIO(saved.read())) as source, zipfile.ZipFile(file, "w") as target:
        for entry in (entry for entry in source.namelist() if "sample_inputs" not in entry):
            content = source.read(entry)
            target.writestr(entry, re.sub(rb'(?<=File \\")[^"]*/', b"", content) if entry.endswith(".json") else content)
