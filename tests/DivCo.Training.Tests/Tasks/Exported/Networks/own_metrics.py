"""Writes the metrics of OwnMetricTests. Run it in this folder, with src/python on PYTHONPATH."""

import io
import re
import zipfile

import torch
from divco.losses import Perceptual
from divco.metrics import PSNR, save_metric
from torch import nn


class Detached(nn.Module):
    def forward(self, generated):
        return generated.detach().mean((1, 2, 3))


class Layer(nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = nn.Sequential(
            nn.LeakyReLU(0.2, inplace=True), nn.Conv2d(1, 2, 3), nn.BatchNorm2d(2), nn.Dropout()
        )

    def forward(self, images):
        return [self.layers(images)]


torch.manual_seed(0)
images = torch.randn(2, 1, 32, 32)
for name, metric in dict(detached=Detached(), perceptual=Perceptual(Layer()), psnr=PSNR()).items():
    save_metric(metric, file := f"metric-{name}.pt2", generated=images, real=images)

    # The tests need neither the examples nor the folders of source files.
    with (
        open(file, "rb") as saved,
        zipfile.ZipFile(io.BytesIO(saved.read())) as source,
        zipfile.ZipFile(file, "w") as target,
    ):
        for entry in (entry for entry in source.namelist() if "sample_inputs" not in entry):
            content = source.read(entry)
            target.writestr(
                entry, re.sub(rb'(?<=File \\")[^"]*/', b"", content) if entry.endswith(".json") else content
            )
