"""Exports the networks of AsWrittenTests: python3 written.py.

They take no labels, and have ten latents and grey images of 32 x 32.
"""

import io
import re
import zipfile

import torch
from divco.networks import save_network
from torch import nn


class Generator(nn.Module):
    """Takes latents as maps of one pixel, as DCGAN does."""

    def __init__(self):
        super().__init__()
        self.first = nn.ConvTranspose2d(10, 1, 4)

    def forward(self, latents):
        return nn.functional.interpolate(self.first(latents), scale_factor=8).tanh()


class Idle(Generator):
    """Has weights that never get a gradient, and others that only seem so."""

    def __init__(self):
        super().__init__()
        self.unused = nn.Linear(1, 1, bias=False)
        self.codes = nn.Embedding(3, 10)
        self.rounded = nn.Parameter(torch.ones(1))
        self.blocked = nn.Parameter(torch.ones(1))
        self.gate = nn.Parameter(torch.zeros(1))
        self.gated = nn.Parameter(torch.ones(1))
        self.frozen = nn.Parameter(torch.ones(1), requires_grad=False)

    def forward(self, latents):
        x = latents.flatten(1)
        nearest = self.codes((x[:, None] - self.codes.weight).square().sum(-1).argmin(-1))
        with torch.no_grad():
            shift = self.blocked * 2
        x = x + (nearest - x).detach() + self.rounded.round() + shift + self.gate * self.gated + self.frozen
        return super().forward(x[:, :, None, None])


class Discriminator(nn.Module):
    """Takes flat images, and has a second head that no adversarial loss trains.

    `end` computes the output from four logits.
    """

    def __init__(self, end):
        super().__init__()
        self.judge = nn.Linear(32, 4)
        self.head = nn.Linear(32, 2, bias=False)
        self.end = end

    def forward(self, images):
        columns = images.view(-1, 32, 32).mean(1)
        return self.end(self.judge(columns)), self.head(columns)


def write(network, example, name):
    file = f"written-{name}.pt2"
    save_network(network, (example,), file)

    # The tests need neither the examples nor the folders of source files.
    with open(file, "rb") as saved:
        source = zipfile.ZipFile(io.BytesIO(saved.read()))
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as target:
        for entry in source.namelist():
            content = source.read(entry)
            if entry.endswith(".json"):
                content = re.sub(rb'(?<=File \\")[^"]*/torch/', b"/torch/", content)
                content = re.sub(rb'(?<=File \\")[^"]*/(?=written.py)', b"", content)
            if "sample_inputs" not in entry:
                target.writestr(entry, content)


ENDS = {
    "logits": lambda x: x.view(-1, 2, 2)[:, :1].squeeze(1),
    "sigmoid": lambda x: x.sigmoid().view(-1, 2, 2)[:, :1].squeeze(1),
    "averaged": lambda x: x.sigmoid().mean(1),
    "gated": lambda x: x * x.sigmoid(),
}

torch.manual_seed(0)
write(Generator(), torch.randn(4, 10, 1, 1), "generator")
write(Idle(), torch.randn(4, 10, 1, 1), "idle")
for name, end in ENDS.items():
    torch.manual_seed(0)
    write(Discriminator(end), torch.randn(4, 1024), name)
