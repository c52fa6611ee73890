"""Small conditional GANs in widely used forms. They have ten latents, four classes and grey images of 32 x 32."""

import torch
from torch import nn
from torch.nn import functional as F
from torch.nn.utils.parametrizations import spectral_norm


class UNet(nn.Module):
    """pix2pix (Isola et al., CVPR 2017): one input, skip connections, and dropout instead of a latent."""

    def __init__(self):
        super().__init__()
        self.down1 = nn.Conv2d(1, 4, 4, 2, 1)
        self.down2 = nn.Sequential(nn.LeakyReLU(0.2, True), nn.Conv2d(4, 8, 4, 2, 1), nn.BatchNorm2d(8))
        self.inner = nn.Sequential(
            nn.LeakyReLU(0.2, True),
            nn.Conv2d(8, 8, 4, 2, 1),
            nn.ReLU(True),
            nn.ConvTranspose2d(8, 8, 4, 2, 1),
            nn.BatchNorm2d(8),
            nn.Dropout(0.5),
        )
        self.up2 = nn.Sequential(nn.ReLU(True), nn.ConvTranspose2d(16, 4, 4, 2, 1), nn.BatchNorm2d(4), nn.Dropout(0.5))
        self.up1 = nn.Sequential(nn.ReLU(True), nn.ConvTranspose2d(8, 1, 4, 2, 1), nn.Tanh())

    def forward(self, image):
        first = self.down1(image)
        second = self.down2(first)
        return self.up1(torch.cat([first, self.up2(torch.cat([second, self.inner(second)], 1))], 1))


class ConditionalNorm(nn.Module):
    """Batch norm whose scale and shift come from the class."""

    def __init__(self, channels):
        super().__init__()
        self.norm = nn.BatchNorm2d(channels, affine=False)
        self.embed = nn.Embedding(4, 2 * channels)

    def forward(self, x, numbers):
        scale, shift = self.embed(numbers)[:, :, None, None].chunk(2, 1)
        return (1 + scale) * self.norm(x) + shift


class UpBlock(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.norm1 = ConditionalNorm(inputs)
        self.norm2 = ConditionalNorm(outputs)
        self.conv1 = nn.Conv2d(inputs, outputs, 3, 1, 1)
        self.conv2 = nn.Conv2d(outputs, outputs, 3, 1, 1)
        self.skip = nn.Conv2d(inputs, outputs, 1)

    def forward(self, x, numbers):
        y = self.conv1(F.interpolate(F.relu(self.norm1(x, numbers)), scale_factor=2))
        return self.conv2(F.relu(self.norm2(y, numbers))) + self.skip(F.interpolate(x, scale_factor=2))


class ResNetGenerator(nn.Module):
    """SNGAN with projection (Miyato and Koyama, ICLR 2018): residual blocks with conditional batch norm."""

    def __init__(self):
        super().__init__()
        self.first = nn.Linear(10, 8 * 64)
        self.block1 = UpBlock(8, 8)
        self.block2 = UpBlock(8, 4)
        self.norm = nn.BatchNorm2d(4)
        self.last = nn.Conv2d(4, 1, 3, 1, 1)

    def forward(self, latents, numbers):
        x = self.block2(self.block1(self.first(latents).view(-1, 8, 8, 8), numbers), numbers)
        return torch.tanh(self.last(F.relu(self.norm(x))))


class ProjectionDiscriminator(nn.Module):
    """The discriminator for ResNetGenerator: every layer has spectral norm, the embedding too."""

    def __init__(self):
        super().__init__()
        self.conv1 = spectral_norm(nn.Conv2d(1, 8, 3, 1, 1))
        self.conv2 = spectral_norm(nn.Conv2d(8, 16, 3, 1, 1))
        self.skip = spectral_norm(nn.Conv2d(8, 16, 1))
        self.last = spectral_norm(nn.Linear(16, 1))
        self.embed = spectral_norm(nn.Embedding(4, 16))

    def forward(self, images, numbers):
        x = F.avg_pool2d(self.conv1(images), 4)
        x = F.relu(F.avg_pool2d(self.conv2(F.relu(x)), 2) + self.skip(F.avg_pool2d(x, 2))).sum((2, 3))
        return self.last(x) + (self.embed(numbers) * x).sum(1, keepdim=True)


class ShuffleGenerator(nn.Module):
    """Classes multiply the latents, as in ACGAN (Odena et al., ICML 2017), and pixel shuffle enlarges the images."""

    def __init__(self):
        super().__init__()
        self.embed = nn.Embedding(4, 10)
        self.first = nn.Sequential(nn.Linear(10, 8 * 64), nn.BatchNorm1d(8 * 64))
        self.net = nn.Sequential(
            nn.BatchNorm2d(8),
            nn.Conv2d(8, 16, 3, 1, 1),
            nn.PixelShuffle(2),
            nn.PReLU(4),
            nn.BatchNorm2d(4, 0.8),
            nn.Conv2d(4, 8, 3, 1, 1),
            nn.PixelShuffle(2),
            nn.PReLU(),
            nn.Conv2d(2, 1, 3, 1, 1),
            nn.Tanh(),
        )

    def forward(self, latents, numbers):
        return self.net(self.first(latents * self.embed(numbers)).view(-1, 8, 8, 8))


class DenseDiscriminator(nn.Module):
    """The discriminator of the first conditional GANs (Mirza and Osindero, 2014), with dropout."""

    def __init__(self):
        super().__init__()
        self.embed = nn.Embedding(4, 4)
        self.model = nn.Sequential(
            nn.Linear(1028, 8),
            nn.LeakyReLU(0.2, True),
            nn.Linear(8, 16),
            nn.Dropout(0.4),
            nn.LeakyReLU(0.2, True),
            nn.Linear(16, 16),
            nn.Dropout(0.4),
            nn.LeakyReLU(0.2, True),
            nn.Linear(16, 1),
        )

    def forward(self, images, numbers):
        return self.model(torch.cat((images.view(images.size(0), -1), self.embed(numbers)), -1))


class Excitation(nn.Module):
    """Attention over channels from their means and largest values, as in CBAM (Woo et al., ECCV 2018)."""

    def __init__(self, channels):
        super().__init__()
        self.mean = nn.AdaptiveAvgPool2d(1)
        self.largest = nn.AdaptiveMaxPool2d(1)
        self.net = nn.Sequential(nn.Conv2d(channels, 2, 1), nn.ReLU(), nn.Conv2d(2, channels, 1))

    def forward(self, x):
        return x * torch.sigmoid(self.net(self.mean(x)) + self.net(self.largest(x)))


class PooledGenerator(nn.Module):
    """Makes one-hot labels itself, by scatter_, and lets small maps choose among the channels of large ones, as in
    FastGAN (Liu et al., ICLR 2021).
    """

    def __init__(self):
        super().__init__()
        self.first = nn.Linear(14, 8 * 64)
        self.attention = Excitation(8)
        self.large = nn.Sequential(
            nn.Upsample(scale_factor=2),
            nn.Conv2d(8, 8, 3, 1, 1),
            nn.BatchNorm2d(8),
            nn.GLU(1),
            nn.Upsample(scale_factor=2),
            nn.Conv2d(4, 4, 3, 1, 1),
        )
        self.choice = nn.Sequential(
            nn.AdaptiveAvgPool2d(4), nn.Conv2d(8, 4, 4), nn.SiLU(), nn.Conv2d(4, 4, 1), nn.Sigmoid()
        )
        self.last = nn.Conv2d(4, 1, 3, 1, 1)

    def forward(self, latents, numbers):
        labels = torch.zeros(numbers.shape[0], 4, device=numbers.device).scatter_(1, numbers.unsqueeze(1), 1)
        small = self.attention(self.first(torch.cat([latents, labels], 1)).view(-1, 8, 8, 8))
        return torch.tanh(self.last(self.large(small) * self.choice(small)))


class PooledDiscriminator(nn.Module):
    """Drops whole maps, and takes images of any size."""

    def __init__(self):
        super().__init__()
        self.embed = nn.Embedding(4, 1024)
        self.trunk = nn.Sequential(
            nn.Conv2d(2, 8, 3, 2, 1),
            nn.LeakyReLU(0.2),
            nn.Dropout2d(0.25),
            nn.Conv2d(8, 16, 3, 2, 1),
            nn.LeakyReLU(0.2),
            nn.Dropout2d(0.25),
            nn.AdaptiveMaxPool2d(3),
            nn.Flatten(),
        )
        self.last = nn.Linear(144, 1)

    def forward(self, images, numbers):
        return self.last(self.trunk(torch.cat([images, self.embed(numbers).view(-1, 1, 32, 32)], 1))).squeeze(1)


class MapsGenerator(nn.Module):
    """DCGAN with labels: latents and labels are maps of one pixel, each with a transposed convolution of its own."""

    def __init__(self):
        super().__init__()
        self.latent = nn.ConvTranspose2d(10, 8, 4)
        self.label = nn.ConvTranspose2d(4, 8, 4)
        self.net = nn.Sequential(
            nn.BatchNorm2d(16),
            nn.ReLU(True),
            nn.ConvTranspose2d(16, 8, 4, 2, 1),
            nn.BatchNorm2d(8),
            nn.ReLU(True),
            nn.ConvTranspose2d(8, 4, 4, 2, 1),
            nn.ReLU(True),
            nn.ConvTranspose2d(4, 1, 4, 2, 1),
            nn.Tanh(),
        )

    def forward(self, latents, labels):
        return self.net(torch.cat([self.latent(latents), self.label(labels)], 1))


class MapsDiscriminator(nn.Module):
    """The discriminator for MapsGenerator: labels are maps as large as the image, and the last layer is a sigmoid."""

    def __init__(self):
        super().__init__()
        self.image = nn.Conv2d(1, 4, 4, 2, 1)
        self.label = nn.Conv2d(4, 4, 4, 2, 1)
        self.net = nn.Sequential(
            nn.LeakyReLU(0.2),
            nn.Conv2d(8, 8, 4, 2, 1),
            nn.BatchNorm2d(8),
            nn.LeakyReLU(0.2),
            nn.Conv2d(8, 16, 4, 2, 1),
            nn.LeakyReLU(0.2),
        )
        self.last = nn.Conv2d(16, 1, 4)

    def forward(self, images, labels):
        return torch.sigmoid(self.last(self.net(torch.cat([self.image(images), self.label(labels)], 1)))).view(-1)


GANS = {
    "resnet": (ResNetGenerator, ProjectionDiscriminator),
    "shuffle": (ShuffleGenerator, DenseDiscriminator),
    "pooled": (PooledGenerator, PooledDiscriminator),
    "maps": (MapsGenerator, MapsDiscriminator),
}
