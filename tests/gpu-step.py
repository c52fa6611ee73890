"""DivCo's class-conditional step in plain PyTorch, for comparison in tests/gpu.

Measures samples per second in eager mode, and then compiled.
Prints one line per mode: name and result.
All inputs are on the device from the start, and nothing is reported or saved.
The networks get as many rows as with DivCo's defaults: two images for each condition, and a positive and negatives for
one condition in eight.
Usage: gpu-step.py WIDTH IMAGE_SIZE BATCH float32|tf32|bf16 SECONDS
"""

import contextlib
import sys
import time

import torch
from torch import nn
from torch.nn import functional

width, size, batch = (int(argument) for argument in sys.argv[1:4])
device = "cuda"
precision = sys.argv[4]
seconds = float(sys.argv[5])
latent = 64
classes = 10
negatives = 10
features = 128
tau = 0.5
halvings = size.bit_length() - 3
channels = [width << i for i in range(halvings)]
judged_rows = 2 * batch
contrasted = batch // 8
rows = judged_rows + (negatives + 1) * contrasted


class Generator(nn.Module):
    def __init__(self):
        super().__init__()
        sizes = [latent + classes, *reversed(channels)]
        self.layers = nn.Sequential(
            *(
                nn.Sequential(
                    nn.ConvTranspose2d(inputs, outputs, 4, *((2, 1) if i else (1, 0))),
                    nn.InstanceNorm2d(outputs, affine=True),
                    nn.ReLU(),
                )
                for i, (inputs, outputs) in enumerate(zip(sizes, sizes[1:]))
            )
        )
        self.last = nn.ConvTranspose2d(channels[0], 1, 4, 2, 1)

    def forward(self, codes, labels):
        return torch.tanh(self.last(self.layers(torch.cat([codes, labels], 1)[:, :, None, None])))


class Discriminator(nn.Module):
    def __init__(self):
        super().__init__()
        sizes = [1 + classes, *channels]
        self.trunk = nn.Sequential(
            *(
                nn.Sequential(
                    nn.Conv2d(inputs, outputs, 4, 2, 1),
                    nn.InstanceNorm2d(outputs, affine=True) if i else nn.Identity(),
                    nn.LeakyReLU(0.2),
                )
                for i, (inputs, outputs) in enumerate(zip(sizes, sizes[1:]))
            )
        )
        self.last = nn.Conv2d(channels[-1], 1, 4)

    def forward(self, images, labels):
        trunk = self.trunk(torch.cat([images, labels[:, :, None, None].expand(-1, -1, size, size)], 1))
        return self.last(trunk).flatten(), trunk


torch.manual_seed(0)

# tf32 is the default of both sides, so it changes nothing.
if precision == "float32":
    torch.backends.cudnn.allow_tf32 = False


def arithmetic():
    return (
        torch.autocast(device, torch.bfloat16, cache_enabled=False) if precision == "bf16" else contextlib.nullcontext()
    )


generator = Generator().to(device)
discriminator = Discriminator().to(device)
head = torch.randn(channels[-1] * 16, features, device=device)
codes = torch.randn(rows, latent, device=device)
labels = functional.one_hot(torch.arange(rows, device=device) % classes, classes).float()
reals = torch.rand(batch, 1, size, size, device=device) * 2 - 1
of_generator, of_discriminator = (
    torch.optim.Adam(net.parameters(), 2e-4, (0.5, 0.999), fused=True) for net in (generator, discriminator)
)


def loss_of_discriminator(images):
    real = discriminator(reals, labels[:batch])[0]
    fake = discriminator(images, labels[:judged_rows])[0]
    return functional.softplus(-real).mean() + functional.softplus(fake).mean()


def loss_of_generator(images):
    logits, trunk = discriminator(images, labels)
    found = functional.normalize(trunk[judged_rows - contrasted :].flatten(1) @ head).view(
        negatives + 2, contrasted, features
    )
    similar = (found[:1] * found[1:]).sum(2) / tau
    return functional.softplus(-logits[:judged_rows]).mean() + (similar.logsumexp(0) - similar[0]).mean()


def measure(name, generate, judge, deceive):
    def step():
        with arithmetic():
            images = generate(codes, labels)
            judged = judge(images[:judged_rows].detach())
        of_discriminator.zero_grad()
        judged.backward()
        of_discriminator.step()
        of_generator.zero_grad()
        with arithmetic():
            deceived = deceive(images)
        deceived.backward(inputs=list(generator.parameters()))
        of_generator.step()

    for _ in range(5):
        step()
    torch.cuda.synchronize()
    began = time.perf_counter()
    steps = 0
    while steps == 0 or time.perf_counter() - began < seconds:
        for _ in range(5):
            step()
        torch.cuda.synchronize()
        steps += 5
    print(name, round(batch * steps / (time.perf_counter() - began)), flush=True)


functions = (generator, loss_of_discriminator, loss_of_generator)
measure("eager", *functions)
measure("compiled", *(torch.compile(function) for function in functions))
