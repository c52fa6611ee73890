"""The steps in which one discriminator and one generator take turns: classes, and pairs with the modulated U-Net."""

from collections.abc import Callable
from functools import partial
from itertools import pairwise

import torch
from parts import Augmentation, Average, Optimizer, Step, Trial, check_weights
from torch import Tensor, nn
from torch.nn import functional as F


class Enlargement(nn.Module):
    """Doubles the size with a transposed convolution. That is the fastest form of a resize convolution too."""

    def __init__(self, inputs: int, outputs: int, size: list[int], resizes: bool, bias: bool = True) -> None:
        super().__init__()
        kernel = 3 if resizes else 4
        self.weight = nn.Parameter(0.02 * torch.randn(inputs, outputs, kernel, kernel))
        self.bias = nn.Parameter(torch.zeros(outputs)) if bias else None
        self.odd = [side % 2 for side in size]
        self.resizes = resizes

    def forward(self, x: Tensor) -> Tensor:
        weight = F.avg_pool2d(self.weight, 2, 1, 1, divisor_override=2) if self.resizes else self.weight
        return F.conv_transpose2d(x, weight, self.bias, 2, 1, self.odd)


class ModulatedUNet(nn.Module):
    def __init__(self, trial: Trial) -> None:
        super().__init__()
        depth = trial.levels - 2
        maps = [trial.width << min(max(level - 1, 0), 3) for level in range(depth + 1)]
        joined = [2 * count for count in maps[1:-1]] + [maps[-1]]
        self.downs = nn.ModuleList(nn.Conv2d(a, b, 4, 2, 1) for a, b in pairwise([trial.channels, *maps[1:]]))
        self.ups = nn.ModuleList(Enlargement(joined[i], maps[i], trial.halve(i), True, False) for i in range(depth))
        self.styles = nn.ModuleList(nn.Linear(trial.latent_dim, 2 * count) for count in maps[:-1])
        self.last = nn.Conv2d(trial.width, trial.channels, 3, 1, 1)

    def forward(self, x: Tensor, latents: Tensor) -> Tensor:
        levels = [x]
        for down in self.downs:
            levels.append(F.leaky_relu_(down(levels[-1]), 0.2))
        x = levels[-1]
        for i in reversed(range(len(self.ups))):
            scale, shift = (0.3 * self.styles[i](latents))[:, :, None, None].chunk(2, 1)
            x = torch.addcmul(shift, F.instance_norm(self.ups[i](x)), scale + 1).relu_()
            x = torch.cat([x, levels[i]], 1) if i else x
        return self.last(x).tanh()


def create_trunk(maps: list[int], norm: type[nn.Module]) -> nn.Sequential:
    layers: list[nn.Module] = []
    for i, (inputs, outputs) in enumerate(pairwise(maps)):
        layers += [nn.Conv2d(inputs, outputs, 4, 2, 1), norm(outputs) if i else nn.Identity(), nn.LeakyReLU(0.2, True)]
    return nn.Sequential(*layers)


def create_class_generator(trial: Trial, maps: list[int], resizes: bool) -> nn.Sequential:
    layers: list[nn.Module] = [nn.ConvTranspose2d(trial.latent_dim + trial.classes, maps[-1], trial.halve(len(maps)))]
    for level, (outputs, inputs) in reversed(list(enumerate(pairwise([trial.channels, *maps])))):
        layers += [nn.BatchNorm2d(inputs), nn.ReLU(True), Enlargement(inputs, outputs, trial.halve(level), resizes)]
    return nn.Sequential(*layers, nn.Tanh())


def alternate(
    trial: Trial,
    generate: Callable[[int], Tensor],
    judge: Callable[[Tensor], Tensor],
    deceive: Callable[[Tensor, int], Tensor],
    of_generator: Optimizer,
    of_discriminator: Optimizer,
) -> Step:
    """Returns the step in which the discriminator minimizes `judge`, and then the generator `deceive`."""
    average = Average(trial, of_generator.weights)

    def step(contrasted: int) -> tuple[Tensor, ...]:
        made = generate(trial.count_rows(contrasted))
        loss_d = of_discriminator.minimize(judge(made[: trial.judged].detach()))
        loss_g = of_generator.minimize(deceive(made, contrasted))
        average.update()
        return loss_d, loss_g

    return step


def create_classes(trial: Trial) -> Step:
    projects = trial.networks == "projection"
    maps = [trial.width << min(level, 5) for level in range(trial.levels - 2)]
    smallest = trial.halve(len(maps))
    generator = create_class_generator(trial, maps, resizes=projects)
    trunk = create_trunk([trial.channels + (0 if projects else trial.classes), *maps], nn.BatchNorm2d)
    last = nn.Conv2d(maps[-1], 1, smallest)
    vectors = nn.Linear(trial.classes, maps[-1], bias=False) if projects else nn.Identity()
    head = nn.Conv2d(maps[-1], 128, smallest).requires_grad_(False)
    check_weights(trial, generator, trunk, last, vectors)
    trial.place(generator, trunk, last, vectors, head)
    if trial.compiles:
        # The layer's input is 1 x 1. With the channels last, PyTorch 2.11 fails an assertion on a gradient's strides.
        generator[0].to(memory_format=torch.contiguous_format)
    of_generator, of_discriminator = Optimizer(trial, generator), Optimizer(trial, trunk, last, vectors)
    augment = Augmentation(trial)
    labels = F.one_hot(torch.arange(trial.most_rows) % trial.classes, trial.classes).float().to(trial.device)
    reals = trial.draw_images(trial.batch)

    def see(images: Tensor) -> Tensor:
        return trunk(augment(images) if projects else trial.join(augment(images), labels[: len(images)]))

    def rate(found: Tensor) -> Tensor:
        logits = last(found).flatten()
        return logits + (vectors(labels[: len(found)]) * found.mean((2, 3))).sum(1) if projects else logits

    @trial.compile
    def generate(rows: int) -> Tensor:
        return generator(torch.cat([trial.draw_latents(rows), labels[:rows]], 1)[:, :, None, None])

    @trial.compile
    def judge(fakes: Tensor) -> Tensor:
        return F.softplus(-rate(see(reals))).mean() + F.softplus(rate(see(fakes))).mean()

    @partial(trial.compile, frozen=[trunk, last, vectors])
    def deceive(made: Tensor, contrasted: int) -> Tensor:
        found = see(made)
        loss = F.softplus(-rate(found[: trial.judged])).mean()
        return loss + trial.contrast(head(trial.select_compared(found, contrasted))) if contrasted else loss

    return alternate(trial, generate, judge, deceive, of_generator, of_discriminator)


def create_modulated(trial: Trial) -> Step:
    generator = ModulatedUNet(trial)
    maps = [trial.width << level for level in range(4 if min(trial.size) >= 256 else 3)]
    trunk = create_trunk([trial.channels, *maps], nn.InstanceNorm2d)
    last = nn.Conv2d(maps[-1], 1, 3, 1, 1)
    head = nn.Conv2d(maps[-1], 128, trial.halve(len(maps))).requires_grad_(False)
    check_weights(trial, generator, trunk, last)
    trial.place(generator, trunk, last, head)
    of_generator, of_discriminator = Optimizer(trial, generator), Optimizer(trial, trunk, last)
    augment = Augmentation(trial)
    conditions, reals = trial.draw_images(trial.most_rows), trial.draw_images(trial.batch)

    @trial.compile
    def generate(rows: int) -> Tensor:
        return generator(conditions[:rows], trial.draw_latents(rows))

    @trial.compile
    def judge(fakes: Tensor) -> Tensor:
        real, fake = last(trunk(augment(torch.cat([reals, fakes])))).split([trial.batch, trial.judged])
        return (1 - real).relu().mean() + (1 + fake).relu().mean()

    @partial(trial.compile, frozen=[trunk, last])
    def deceive(made: Tensor, contrasted: int) -> Tensor:
        found = trunk(augment(made))
        loss = 10 * F.l1_loss(made[: trial.batch], reals) - last(found[: trial.judged]).mean()
        return loss + trial.contrast(head(trial.select_compared(found, contrasted))) if contrasted else loss

    return alternate(trial, generate, judge, deceive, of_generator, of_discriminator)
