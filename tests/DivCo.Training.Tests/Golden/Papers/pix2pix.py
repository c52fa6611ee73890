"""pix2pix (Isola et al., CVPR 2017): a U-Net with dropout and without latents, a patch discriminator, cross entropy and L1."""
import torch
from torch import nn
from torch.nn import functional as F

import paper


class UNet(nn.Module):
    def __init__(self, width=4):
        super().__init__()
        self.down = nn.ModuleList([
            nn.Conv2d(1, width, 4, 2, 1),
            nn.Sequential(nn.LeakyReLU(0.2), nn.Conv2d(width, 2 * width, 4, 2, 1, bias=False), nn.BatchNorm2d(2 * width)),
            nn.Sequential(nn.LeakyReLU(0.2), nn.Conv2d(2 * width, 4 * width, 4, 2, 1))])
        self.up = nn.ModuleList([
            nn.Sequential(nn.ReLU(), nn.ConvTranspose2d(4 * width, 2 * width, 4, 2, 1, bias=False), nn.BatchNorm2d(2 * width), nn.Dropout(0.5)),
            nn.Sequential(nn.ReLU(), nn.ConvTranspose2d(4 * width, width, 4, 2, 1, bias=False), nn.BatchNorm2d(width), nn.Dropout(0.5))])
        self.last = nn.Sequential(nn.ReLU(), nn.ConvTranspose2d(2 * width, 1, 4, 2, 1), nn.Tanh())

    def forward(self, x):
        skips = []
        for layer in self.down:
            skips.append(x := layer(x))
        for layer, skip in zip(self.up, skips[-2::-1]):
            x = torch.cat([layer(x), skip], 1)
        return self.last(x)


def create(width=4):
    return dict(generator=UNet(), discriminator=nn.Sequential(
        nn.Conv2d(2, width, 4, 2, 1), nn.LeakyReLU(0.2),
        nn.Conv2d(width, 2 * width, 4, 2, 1, bias=False), nn.BatchNorm2d(2 * width), nn.LeakyReLU(0.2),
        nn.Conv2d(2 * width, 4 * width, 4, 1, 1, bias=False), nn.BatchNorm2d(4 * width), nn.LeakyReLU(0.2),
        nn.Conv2d(4 * width, 1, 4, 1, 1)))


def export(generator, discriminator):
    from divco.networks import save_network
    save_network(generator, (torch.randn(4, 1, 32, 32),), "generator.pt2")
    save_network(discriminator, (torch.randn(4, 2, 32, 32),), "discriminator.pt2")


def step(inputs, generator, discriminator):
    for_g, for_d = (torch.optim.Adam(network.parameters(), 2e-4, (0.5, 0.999)) for network in (generator, discriminator))
    _, x, y = inputs["(0, 0)"]

    def cost(images, is_real):
        logits = discriminator(torch.cat([x, images], 1))
        return F.binary_cross_entropy_with_logits(logits, torch.full_like(logits, is_real))

    paper.use_masks(generator, inputs["(GeneratorDropout, 0, 0)"])
    fake = generator(x)

    # The paper halves this loss. That doesn't change Adam's step, which divides by the size of the gradient.
    loss_d = cost(y, True) + cost(fake.detach(), False)
    paper.update(for_d, loss_d, dict(loss_d=loss_d), discriminator=discriminator)

    adversarial, distance = cost(fake, True), F.l1_loss(fake, y)
    loss_g = adversarial + 100 * distance
    paper.update(for_g, loss_g, dict(loss_g=loss_g, loss_adv=adversarial, loss_l1=distance), generator=generator)
