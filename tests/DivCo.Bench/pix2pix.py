"""The reference of `divco-bench memory`: the same pix2pix in PyTorch, on one thread. Prints one line of JSON.

usage: pix2pix.py FOLDER STEPS [--resume]
"""

import json
import os
import statistics
import sys
import time

import torch
import torch.nn.functional as F
from torch import nn

SIZE = 256
WIDTH = 64
LEVELS = 8


class UNet(nn.Module):
    def __init__(self):
        super().__init__()
        maps = [3] + [WIDTH << min(level, 3) for level in range(LEVELS)]
        joined = [2 * count for count in maps[1:-1]] + maps[-1:]
        self.down = nn.ModuleList(nn.Conv2d(maps[i], maps[i + 1], 4, 2, 1) for i in range(LEVELS))
        self.up = nn.ModuleList(nn.ConvTranspose2d(joined[i], maps[i], 4, 2, 1) for i in range(LEVELS))

    def forward(self, x):
        skips = []
        for level, convolve in enumerate(self.down):
            skips.append(x)
            x = convolve(F.leaky_relu(x, 0.2) if level else x)
            x = x if level in (0, LEVELS - 1) else F.instance_norm(x)
        for convolve in self.up[:0:-1]:
            x = torch.cat([F.instance_norm(convolve(x.relu())), skips.pop()], 1)
        return self.up[0](x.relu()).tanh()


class Patches(nn.Module):
    def __init__(self):
        super().__init__()
        self.whole = self.stack(WIDTH)
        self.half_size = self.stack(WIDTH // 2)

    @staticmethod
    def stack(width):
        layers = [nn.Conv2d(6, width, 4, 2, 1), nn.LeakyReLU(0.2)]
        for maps, stride in ((width, 2), (2 * width, 2), (4 * width, 1)):
            layers += [nn.Conv2d(maps, 2 * maps, 4, stride, 1), nn.InstanceNorm2d(2 * maps), nn.LeakyReLU(0.2)]
        return nn.Sequential(*layers, nn.Conv2d(8 * width, 1, 4, 1, 1))

    def forward(self, x):
        return self.whole(x), self.half_size(F.avg_pool2d(x, 3, 2, 1, count_include_pad=False))


def squares(maps, target):
    return sum((scores - target).square().mean() for scores in maps)


def step():
    inputs, targets = torch.rand(2, 1, 3, SIZE, SIZE)
    optimizer.zero_grad()
    images = generator(inputs)
    fakes = torch.cat([inputs, images], 1)
    reals = torch.cat([inputs, targets], 1)
    discriminator.requires_grad_(False)
    loss = 10 * F.l1_loss(images, targets) + squares(discriminator(fakes), 1)
    discriminator.requires_grad_(True)
    maps = discriminator(torch.cat([reals, fakes.detach()]))
    loss = loss + squares([scores[:1] for scores in maps], 1) + squares([scores[1:] for scores in maps], 0)
    loss.backward()
    optimizer.step()


def save():
    with open(path, "wb") as file:
        torch.save([networks.state_dict(), optimizer.state_dict()], file)
        file.flush()
        os.fsync(file.fileno())


def load():
    weights, moments = torch.load(path)
    networks.load_state_dict(weights)
    optimizer.load_state_dict(moments)


def seconds(work, clock):
    start = clock()
    work()
    return clock() - start


def peak_bytes():
    with open("/proc/self/status") as status:
        return next(int(line.split()[1]) * 1024 for line in status if line.startswith("VmHWM"))


torch.set_num_threads(1)
path = os.path.join(sys.argv[1], "pix2pix.pt")
steps = int(sys.argv[2])
generator, discriminator = networks = nn.ModuleList([UNet(), Patches()])
optimizer = torch.optim.Adam(networks.parameters(), 2e-4, (0.5, 0.999), fused=True)
figures = {"weights": sum(tensor.numel() for tensor in networks.parameters())}
if "--resume" in sys.argv:
    load()
    figures["loaded_at"] = time.time()
    step()
    figures["peak_bytes_after_resume"] = peak_bytes()
else:
    step()
    figures["step_seconds"] = statistics.median(seconds(step, time.process_time) for _ in range(steps - 1))
    figures["peak_bytes"] = peak_bytes()
    figures["durable_seconds"] = seconds(save, time.perf_counter)
    step()
    figures["peak_bytes_with_checkpoint"] = peak_bytes()
    load()
    figures["peak_bytes_with_save_and_load"] = peak_bytes()
print(json.dumps(figures), flush=True)
