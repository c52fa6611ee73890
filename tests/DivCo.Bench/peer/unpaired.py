"""The step of DRIT, with three updates of the content discriminator."""

from collections.abc import Callable
from itertools import pairwise

import torch
from parts import (
    Augmentation,
    Average,
    Optimizer,
    Scales,
    Step,
    Sum,
    Trial,
    call_frozen,
    check_weights,
    measure_divergence,
    sample,
)
from torch import Tensor, nn
from torch.nn import functional as F

DOMAINS = (0, 1)


def convolve(inputs: int, outputs: int, kernel: int, stride: int, padding: int) -> nn.Conv2d:
    return nn.Conv2d(inputs, outputs, kernel, stride, padding, padding_mode="reflect")


def normalize(inputs: int, outputs: int, stride: int = 1) -> list[nn.Module]:
    return [convolve(inputs, outputs, 3, stride, 1), nn.InstanceNorm2d(outputs)]


def create_blocks(maps: int, count: int) -> nn.Sequential:
    inner = (nn.Sequential(*normalize(maps, maps), nn.ReLU(), *normalize(maps, maps)) for _ in range(count))
    return nn.Sequential(*(Sum([nn.Identity(), layers]) for layers in inner))


def create_content_encoder(trial: Trial, shared: nn.Module) -> nn.Sequential:
    width = trial.width
    return nn.Sequential(
        convolve(trial.channels, width, 7, 1, 3),
        nn.LeakyReLU(inplace=True),
        *normalize(width, 2 * width, 2),
        nn.ReLU(),
        *normalize(2 * width, 4 * width, 2),
        nn.ReLU(),
        create_blocks(4 * width, 3),
        shared,
    )


def create_attribute_encoder(trial: Trial) -> nn.Sequential:
    def create_block(a: int, b: int) -> Sum:
        inner = [nn.LeakyReLU(0.2), convolve(a, a, 3, 1, 1), nn.LeakyReLU(0.2, True), convolve(a, b, 3, 1, 1)]
        return Sum([nn.Sequential(*inner, nn.AvgPool2d(2)), nn.Sequential(nn.AvgPool2d(2), nn.Conv2d(a, b, 1))])

    return nn.Sequential(
        convolve(trial.channels, trial.width, 4, 2, 1),
        *(create_block(i * trial.width, (i + 1) * trial.width) for i in (1, 2, 3)),
        nn.LeakyReLU(0.2, True),
        nn.AdaptiveAvgPool2d(1),
        nn.Flatten(),
        nn.Linear(4 * trial.width, 2 * trial.latent_dim),
    )


def create_generator(trial: Trial) -> nn.ModuleList:
    """Returns the parts of a domain's generator. The latent is joined before each."""

    def double(maps: int) -> nn.Sequential:
        return nn.Sequential(nn.ConvTranspose2d(2 * maps, maps, 3, 2, 1, 1), nn.GroupNorm(1, maps), nn.ReLU(True))

    width, latent = trial.width, trial.latent_dim
    last = nn.ConvTranspose2d(width + 2 * latent, trial.channels, 1)
    return nn.ModuleList(
        [create_blocks(4 * width + latent, 3), double(2 * width + latent), double(width + latent), last]
    )


def create_image_discriminator(trial: Trial) -> Scales:
    def create_scale() -> nn.Sequential:
        layers = [part for a, b in pairwise(maps) for part in (convolve(a, b, 4, 2, 1), nn.LeakyReLU(inplace=True))]
        return nn.Sequential(*layers, nn.Conv2d(maps[-1], 1, 1))

    maps = [trial.channels] + [trial.width << layer for layer in range(min(4, trial.levels - 2))]
    return Scales(create_scale() for _ in range(3))


def create_content_discriminator(trial: Trial) -> nn.Sequential:
    maps, side = 4 * trial.width, min(trial.halve(2))
    layers: list[nn.Module] = []
    while (side := (side - 5) // 2 + 1) >= 4:
        layers += [convolve(maps, maps, 7, 2, 1), nn.LeakyReLU(inplace=True)]
    return nn.Sequential(*layers, nn.Conv2d(maps, maps, 4), nn.LeakyReLU(inplace=True), nn.Conv2d(maps, 1, 1))


def create_for_each(create: Callable[[Trial], nn.Module], trial: Trial) -> nn.ModuleList:
    return nn.ModuleList(create(trial) for _ in DOMAINS)


class Drit:
    def __init__(self, trial: Trial) -> None:
        shared_encoder = create_blocks(4 * trial.width, 1)
        self.trial = trial
        self.contents = nn.ModuleList(create_content_encoder(trial, shared_encoder) for _ in DOMAINS)
        self.attributes = create_for_each(create_attribute_encoder, trial)
        self.shared = create_blocks(4 * trial.width, 1)
        self.generators = create_for_each(create_generator, trial)
        self.of_encoded = create_for_each(create_image_discriminator, trial)
        self.of_random = create_for_each(create_image_discriminator, trial)
        self.of_content = create_content_discriminator(trial)
        networks = [value for value in vars(self).values() if isinstance(value, nn.Module)]
        check_weights(trial, *networks)
        trial.place(*networks)

        self.for_content = Optimizer(self.of_content, clip=5)
        self.for_images = Optimizer(self.of_encoded, self.of_random)
        self.for_translation = Optimizer(self.contents, self.attributes, self.shared, self.generators)
        self.for_diversity = Optimizer(self.contents, self.shared, self.generators)
        self.average = Average(trial, self.for_diversity.weights)
        self.augment = Augmentation(trial)
        self.get_images = trial.prepare_images(trial.batch)

    def step(self, done: int) -> tuple[Tensor, ...]:
        for _ in range(2):
            with torch.no_grad():
                contents = [self.encode_content(d, self.get_images()) for d in DOMAINS]
            self.train_content_discriminator(contents)

        reals = [self.get_images() for _ in DOMAINS]
        losses = (*self.train_translation(reals), self.train_diversity(reals, done))
        self.average.update()
        return losses

    def encode_content(self, domain: int, images: Tensor) -> Tensor:
        content = self.contents[domain](images)
        return content + torch.randn_like(content)

    def generate(self, domain: int, x: Tensor, latents: Tensor) -> Tensor:
        x = self.shared(x)
        for part in self.generators[domain]:
            x = part(self.trial.join(x, latents))
        return x.tanh()

    def train_content_discriminator(self, contents: list[Tensor]) -> Tensor:
        a, b = self.of_content(torch.cat(contents).detach()).chunk(2)
        return self.for_content.minimize(F.softplus(a).mean() + F.softplus(-b).mean())

    def train_translation(self, reals: list[Tensor]) -> tuple[Tensor, ...]:
        """Trains all discriminators, and then the encoders and the generator on images with encoded attributes."""
        batch, judged, augment = self.trial.batch, self.trial.judged, self.augment
        contents = [self.encode_content(d, reals[d]) for d in DOMAINS]
        posteriors = [self.attributes[d](reals[d]) for d in DOMAINS]
        latents = self.trial.draw_latents(judged)
        made = []
        for d in DOMAINS:
            attribute = sample(posteriors[d])
            given = torch.cat([contents[1 - d], contents[d], *[contents[1 - d]] * (judged // batch)])
            made.append(
                self.generate(d, given, torch.cat([attribute, attribute, latents])).split([batch, batch, judged])
            )
        translated, rebuilt, random = zip(*made)
        again = [self.encode_content(d, translated[d]) for d in DOMAINS]
        cycled = [self.generate(d, again[1 - d], sample(self.attributes[d](translated[d]))) for d in DOMAINS]

        def judge(d: int) -> Tensor:
            encoded = self.of_encoded[d].judge(augment(reals[d]), augment(translated[d].detach()))
            return encoded + self.of_random[d].judge(augment(self.get_images()), augment(random[d].detach()))

        def deceive(d: int) -> Tensor:
            logits = self.of_content(contents[d])
            adversarial = self.of_encoded[d].deceive(augment(translated[d])) + (F.softplus(logits) - logits / 2).mean()
            distance = F.l1_loss(rebuilt[d], reals[d]) + F.l1_loss(cycled[d], reals[d])
            return (
                adversarial + 10 * distance + 0.01 * (contents[d].square().mean() + measure_divergence(posteriors[d]))
            )

        loss_d = self.for_images.minimize(judge(0) + judge(1))
        loss_content = self.train_content_discriminator(contents)
        return loss_d, loss_content, self.for_translation.minimize(deceive(0) + deceive(1))

    def train_diversity(self, reals: list[Tensor], done: int) -> Tensor:
        trial = self.trial
        rows = trial.count_rows(done)
        latents = trial.draw_latents(rows)

        def compute_loss(d: int) -> Tensor:
            content = self.encode_content(1 - d, reals[1 - d])
            repeated = torch.cat([content] * -(-rows // trial.batch))[:rows]
            random = self.generate(d, repeated, latents)
            loss = self.of_random[d].deceive(self.augment(random[: 2 * trial.batch]))
            if rows > trial.judged:
                loss = loss + trial.contrast(self.compute_features(d, trial.select_compared(random, done)))
            return loss

        return self.for_diversity.minimize(compute_loss(0) + compute_loss(1))

    def compute_features(self, domain: int, images: Tensor) -> Tensor:
        if self.trial.compares_contents:
            return F.adaptive_avg_pool2d(call_frozen(self.contents[domain], images), 4)
        return self.attributes[domain](images)[:, : self.trial.latent_dim]


def create_unpaired(trial: Trial) -> Step:
    return Drit(trial).step
