"""Exports the networks in this folder with PyTorch 2.14: python3 networks.py.

They have ten latents, four classes and grey images of 32 x 32.
"""

import torch
from torch import nn
from torch.export import Dim, export, save
from torch.nn.utils.parametrizations import spectral_norm


class Up(nn.ConvTranspose2d):
    """A layer of the built-in generator, with the same tensor names."""

    def __init__(self, inputs, outputs, first=False, norm=True):
        super().__init__(inputs, outputs, 4, 1 if first else 2, 0 if first else 1)
        self.norm = nn.InstanceNorm2d(outputs, affine=True) if norm else nn.Identity()


class Down(nn.Conv2d):
    def __init__(self, inputs, outputs, norm=True):
        super().__init__(inputs, outputs, 4, 2, 1)
        self.norm = nn.InstanceNorm2d(outputs, affine=True) if norm else nn.Identity()


class DcganGenerator(nn.Module):
    def __init__(self):
        super().__init__()
        self.layer1 = Up(14, 16, first=True)
        self.layer2 = Up(16, 8)
        self.layer3 = Up(8, 4)
        self.layer4 = Up(4, 1, norm=False)

    def forward(self, latents, labels):
        x = torch.cat([latents, labels], 1).view(latents.shape[0], -1, 1, 1)
        for layer in (self.layer1, self.layer2, self.layer3):
            x = torch.relu(layer.norm(layer(x)))
        return torch.tanh(self.layer4(x))


class DcganDiscriminator(nn.Module):
    def __init__(self):
        super().__init__()
        self.layer1 = Down(5, 4, norm=False)
        self.layer2 = Down(4, 8)
        self.layer3 = Down(8, 16)
        self.layer4 = nn.Conv2d(16, 1, 4)

    def forward(self, images, labels):
        x = torch.cat([images, labels[:, :, None, None].expand(-1, -1, *images.shape[2:])], 1)
        for layer in (self.layer1, self.layer2, self.layer3):
            x = nn.functional.leaky_relu(layer.norm(layer(x)), 0.2)
        return self.layer4(x).flatten(), x


class LogitsAlone(DcganDiscriminator):
    """Returns only logits, as most published discriminators do."""

    def forward(self, images, labels):
        return super().forward(images, labels)[0]


class Attention(nn.Module):
    """Self-attention, as in SAGAN (Zhang et al., ICML 2019)."""

    def __init__(self, channels):
        super().__init__()
        self.query = nn.Conv2d(channels, 2, 1)
        self.key = nn.Conv2d(channels, 2, 1)
        self.value = nn.Conv2d(channels, channels, 1)
        self.gamma = nn.Parameter(torch.full([1], 0.5))

    def forward(self, x):
        weights = torch.softmax(self.query(x).flatten(2).transpose(1, 2) @ self.key(x).flatten(2), -1)
        return x + self.gamma * (self.value(x).flatten(2) @ weights.transpose(1, 2)).view(x.shape)


class Generator(nn.Module):
    """Upsampling, batch norm and attention."""

    def __init__(self, share=0.0):
        super().__init__()
        self.net = nn.Sequential(
            nn.Linear(14, 8 * 8 * 8),
            nn.Unflatten(1, (8, 8, 8)),
            nn.BatchNorm2d(8),
            nn.ReLU(),
            Attention(8),
            nn.Upsample(scale_factor=2),
            nn.Conv2d(8, 4, 3, 1, 1),
            nn.BatchNorm2d(4),
            nn.ReLU(),
            nn.Dropout(share),
            nn.Upsample(scale_factor=2, mode="bilinear"),
            nn.Conv2d(4, 1, 3, 1, 1),
            nn.Tanh(),
        )

    def forward(self, latents, labels):
        return self.net(torch.cat([latents, labels], 1))


class GeneratorOfNumbers(Generator):
    """Takes classes as numbers, as most published networks do."""

    def forward(self, latents, numbers):
        return super().forward(latents, nn.functional.embedding(numbers, torch.eye(4)))


class Discriminator(nn.Module):
    """Spectral norm, batch norm and a projection of the label, as in SNGAN (Miyato and Koyama, ICLR 2018)."""

    def __init__(self):
        super().__init__()
        self.trunk = nn.Sequential(
            spectral_norm(nn.Conv2d(1, 4, 4, 2, 1)),
            nn.LeakyReLU(0.2),
            Attention(4),
            spectral_norm(nn.Conv2d(4, 8, 4, 2, 1)),
            nn.BatchNorm2d(8),
            nn.LeakyReLU(0.2),
            nn.AvgPool2d(2),
        )
        self.judge = spectral_norm(nn.Linear(128, 1))
        self.embed = nn.Linear(4, 128, bias=False)

    def forward(self, images, labels):
        x = self.trunk(images)
        return self.judge(x.flatten(1)).flatten() + (self.embed(labels) * x.flatten(1)).sum(1), x


class Translator(nn.Module):
    """A small U-Net from an image and a latent, as in pix2pix (Isola et al., CVPR 2017)."""

    def __init__(self):
        super().__init__()
        self.down = nn.Conv2d(4, 4, 4, 2, 1)
        self.inner = nn.Conv2d(4, 8, 4, 2, 1)
        self.up = nn.ConvTranspose2d(8, 4, 4, 2, 1)
        self.out = nn.ConvTranspose2d(8, 1, 4, 2, 1)
        self.norm = nn.BatchNorm2d(8)

    def forward(self, inputs, latents):
        x = torch.cat([inputs, latents[:, :, None, None].expand(-1, -1, *inputs.shape[2:])], 1)
        x = nn.functional.leaky_relu(self.down(x), 0.2)
        return torch.tanh(self.out(torch.cat([x, torch.relu(self.up(torch.relu(self.norm(self.inner(x)))))], 1)))


class PatchDiscriminator(nn.Module):
    """Judges patches of an image beside its input."""

    def __init__(self):
        super().__init__()
        self.trunk = nn.Sequential(
            spectral_norm(nn.Conv2d(2, 4, 4, 2, 1)),
            nn.LeakyReLU(0.2),
            spectral_norm(nn.Conv2d(4, 8, 4, 2, 1)),
            nn.LeakyReLU(0.2),
        )
        self.judge = nn.Conv2d(8, 1, 3, 1, 1)

    def forward(self, images, inputs):
        x = self.trunk(torch.cat([images, inputs], 1))
        return self.judge(x), nn.functional.avg_pool2d(x, 4)


class Encoder(nn.Module):
    """Describes an image by 16 numbers."""

    def __init__(self):
        super().__init__()
        self.net = nn.Sequential(nn.Conv2d(1, 4, 4, 4), nn.BatchNorm2d(4), nn.ReLU(), nn.Flatten(), nn.Linear(256, 16))

    def forward(self, images):
        return 10 * self.net(images)


ANY_ROWS = Dim("rows", min=1)


def write(network, inputs, file, rows=ANY_ROWS):
    save(export(network.train(), inputs, dynamic_shapes=({0: rows},) * len(inputs) if rows else None), file)


class NoisyGenerator(Generator):
    def forward(self, latents, labels):
        images = super().forward(latents, labels)
        return (images + 0.1 * torch.randn_like(images)).tanh()


torch.manual_seed(1)
latents = torch.linspace(-1, 1, 40).view(4, 10)
labels = torch.eye(4)
images = torch.linspace(-1, 1, 4096).view(4, 1, 32, 32)
generator = Generator()
write(DcganGenerator(), (latents, labels), "dcgan-generator.pt2")
write(DcganDiscriminator(), (images, labels), "dcgan-discriminator.pt2")
write(generator, (latents, labels), "generator.pt2")
write(Discriminator(), (images, labels), "discriminator.pt2")
write(Generator(share=0.5), (latents, labels), "dropout.pt2")
write(DcganGenerator(), (latents, labels), "four-rows.pt2", rows=None)
write(Translator(), (images, latents[:, :3]), "translator.pt2")
write(PatchDiscriminator(), (images, -images), "patches.pt2")
write(PatchDiscriminator(), (images, images), "one-input.pt2")
write(Encoder(), (images,), "encoder.pt2")
torch.save(generator.state_dict(), "state-dict.pt2")
of_numbers = GeneratorOfNumbers()
of_numbers.load_state_dict(generator.state_dict())
write(of_numbers, (latents, torch.arange(4)), "numbers.pt2")
write(LogitsAlone(), (images, labels), "logits.pt2")
with torch.no_grad():
    generator.eval()(latents, labels).numpy().astype("<f4").tofile("generator.images")
write(NoisyGenerator(share=0.5), (latents, labels), "dropout-and-noise.pt2")
