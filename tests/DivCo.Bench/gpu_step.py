"""The default step of each task in eager PyTorch on a null GPU: the reference of `divco-bench gpu-step`.

Usage: gpu_step.py TASK WIDTH. Each line of input is a number of steps.
The answer is the GPU's counters before and after these steps, as JSON.
The networks have DivCo's layers, and get as many rows.
The inputs are ready in pinned memory, and the losses are read every ten steps.
"""

import ctypes
import sys

import torch
from torch import nn
from torch.nn import functional as F

NEGATIVES = 10
CONTRAST_EVERY = 8
REPORT_EVERY = 10
task = sys.argv[1]
width = int(sys.argv[2])


def pinned(*shapes):
    return [torch.randn(shape).pin_memory() for shape in shapes]


def upload(tensors):
    return [tensor.cuda(non_blocking=True) for tensor in tensors]


def adam(*networks):
    return torch.optim.Adam(
        [p for network in networks for p in network.cuda().parameters()], 2e-4, (0.5, 0.999), fused=True
    )


def update(optimizer, loss, clip=None):
    parameters = optimizer.param_groups[0]["params"]
    optimizer.zero_grad()
    loss.backward(inputs=parameters)
    if clip:
        nn.utils.clip_grad_norm_(parameters, clip)
    optimizer.step()
    return loss.detach()


def contrast(features):
    blocks = F.normalize(features.flatten(1)).unflatten(0, (NEGATIVES + 2, -1))
    similar = (blocks[:1] * blocks[1:]).sum(2)
    return (similar.logsumexp(0) - similar[0]).mean()


def join(maps, latents):
    return torch.cat([maps, latents[:, :, None, None].expand(-1, -1, *maps.shape[2:])], 1)


def sample(mean, log_variance, noise):
    return mean + noise * (log_variance / 2).exp()


def divergence(mean, log_variance):
    return (mean.square() + log_variance.exp() - log_variance - 1).sum() / 2


class Scales(nn.ModuleList):
    """A discriminator with one network for each size of the image, and the least-squares loss."""

    def maps(self, images):
        for scale, network in enumerate(self):
            images = F.avg_pool2d(images, 3, 2, 1, count_include_pad=False) if scale else images
            yield network(images)

    def deceive(self, fakes):
        return sum((logits - 1).square().mean() for logits in self.maps(fakes))

    def judge(self, reals, fakes):
        both = self.maps(torch.cat([reals, fakes.detach()]))
        return sum((logits[: len(reals)] - 1).square().mean() + logits[len(reals) :].square().mean() for logits in both)


class Sum(nn.ModuleList):
    def forward(self, x):
        return self[0](x) + self[1](x)


def class_conditional(batch=32, latent=100, classes=10):
    w = width
    few = batch // CONTRAST_EVERY

    def up(a, b, *rest):
        return [nn.ConvTranspose2d(a, b, 4, *rest), nn.BatchNorm2d(b), nn.ReLU()]

    def down(a, b):
        return [nn.Conv2d(a, b, 4, 2, 1), nn.BatchNorm2d(b), nn.LeakyReLU(0.2)]

    generator = nn.Sequential(
        *up(latent + classes, 4 * w),
        *up(4 * w, 2 * w, 2, 1),
        *up(2 * w, w, 2, 1),
        nn.ConvTranspose2d(w, 1, 4, 2, 1),
        nn.Tanh(),
    )
    trunk = nn.Sequential(nn.Conv2d(1 + classes, w, 4, 2, 1), nn.LeakyReLU(0.2), *down(w, 2 * w), *down(2 * w, 4 * w))
    last = nn.Conv2d(4 * w, 1, 4)
    head = torch.randn(64 * w, 128).cuda()
    of_generator = adam(generator)
    of_discriminator = adam(trunk, last)
    rows = 2 * batch + (NEGATIVES + 1) * few
    inputs = pinned((rows, latent), (rows, classes), (batch, 1, 32, 32))

    def step(_):
        codes, labels, reals = upload(inputs)

        def features(images):
            return trunk(join(images, labels[: len(images)]))

        images = generator(torch.cat([codes, labels], 1)[:, :, None, None])
        judged = (
            F.softplus(-last(features(reals))).mean() + F.softplus(last(features(images[: 2 * batch].detach()))).mean()
        )
        loss_d = update(of_discriminator, judged)
        found = features(images)
        deceived = F.softplus(-last(found[: 2 * batch])).mean() + contrast(
            found[-(NEGATIVES + 2) * few :].flatten(1) @ head
        )
        return loss_d, update(of_generator, deceived)

    return step


def paired(latent=8):
    w = width
    maps = [1, w, 2 * w, 4 * w, 8 * w, 8 * w]
    downs = nn.ModuleList(nn.Conv2d(a + latent, b, 4, 2, 1) for a, b in zip(maps, maps[1:]))
    ups = nn.ModuleList(nn.ConvTranspose2d(maps[i + 1] * (1 if i == 4 else 2), maps[i], 4, 2, 1) for i in range(5))

    def activate(c):
        return [nn.InstanceNorm2d(c), nn.LeakyReLU(0.2)]

    residual = nn.Sequential(
        *activate(w), nn.Conv2d(w, w, 3, 1, 1), *activate(w), nn.Conv2d(w, 2 * w, 3, 1, 1), nn.AvgPool2d(2)
    )
    block = Sum([residual, nn.Sequential(nn.AvgPool2d(2), nn.Conv2d(w, 2 * w, 1))])
    encoder = nn.Sequential(nn.Conv2d(1, w, 4, 2, 1), block, nn.LeakyReLU(0.2), nn.AvgPool2d(8), nn.Flatten())
    mean = nn.Linear(2 * w, latent)
    log_variance = nn.Linear(2 * w, latent)

    def patches(c):
        return nn.Sequential(
            nn.Conv2d(1, c, 4, 2, 1),
            nn.LeakyReLU(0.2),
            nn.Conv2d(c, 2 * c, 4, 2, 1),
            *activate(2 * c),
            nn.Conv2d(2 * c, 4 * c, 4, 1, 1),
            *activate(4 * c),
            nn.Conv2d(4 * c, 1, 4, 1, 1),
        )

    first, second = (Scales([patches(w), patches(w // 2)]) for _ in range(2))
    of_generator = adam(downs, ups, encoder, mean, log_variance)
    of_discriminators = adam(first, second)
    inputs = {rows: pinned((rows, latent), (1, latent), *[(1, 1, 32, 32)] * 3) for rows in (2, NEGATIVES + 3)}

    def generate(x, codes):
        skips = []
        for level, down in enumerate(downs):
            skips.append(x)
            x = down(F.leaky_relu(join(x, codes), 0.2) if level else join(x, codes))
            x = F.instance_norm(x) if 0 < level < 4 else x
        for level in range(4, 0, -1):
            x = torch.cat([F.instance_norm(ups[level](x.relu())), skips[level]], 1)
        return ups[0](x.relu()).tanh()

    def step(contrasts):
        codes, noise, condition, target, other = upload(inputs[NEGATIVES + 3 if contrasts else 2])
        pooled = encoder(target)
        posterior = mean(pooled), log_variance(pooled)
        images = generate(condition.expand(len(codes) + 1, -1, -1, -1), torch.cat([sample(*posterior, noise), codes]))
        encoded = images[:1]
        random = images[1:3]
        deceived = (
            first.deceive(encoded)
            + second.deceive(random)
            + 10 * F.l1_loss(encoded, target)
            + 0.01 * divergence(*posterior)
        )
        if contrasts:
            deceived = deceived + contrast(mean(encoder(images[2:])))
        return update(of_generator, deceived), update(
            of_discriminators, first.judge(target, encoded) + second.judge(other, random)
        )

    return step


def unpaired(latent=8, content_updates=3):
    w = width
    c = 4 * width
    both = (0, 1)

    def conv(a, b, kernel, stride, pad):
        return nn.Conv2d(a, b, kernel, stride, pad, padding_mode="reflect" if pad else "zeros")

    def normed(a, b, stride=1):
        return [conv(a, b, 3, stride, 1), nn.InstanceNorm2d(b)]

    def residual(n):
        return Sum([nn.Identity(), nn.Sequential(*normed(n, n), nn.ReLU(), *normed(n, n))])

    def blocks(n):
        return nn.Sequential(*(residual(n) for _ in range(3)))

    def halve(a, b):
        return Sum(
            [
                nn.Sequential(
                    nn.LeakyReLU(0.2), conv(a, a, 3, 1, 1), nn.LeakyReLU(0.2), conv(a, b, 3, 1, 1), nn.AvgPool2d(2)
                ),
                nn.Sequential(nn.AvgPool2d(2), nn.Conv2d(a, b, 1)),
            ]
        )

    def double(b):
        return nn.Sequential(nn.ConvTranspose2d(2 * b, b, 3, 2, 1, 1), nn.GroupNorm(1, b), nn.ReLU())

    shared_content = residual(c)
    shared_generator = residual(c)
    contents = nn.ModuleList(
        nn.Sequential(
            conv(1, w, 7, 1, 3),
            nn.LeakyReLU(),
            *normed(w, 2 * w, 2),
            nn.ReLU(),
            *normed(2 * w, c, 2),
            nn.ReLU(),
            blocks(c),
            shared_content,
        )
        for _ in both
    )
    attributes = nn.ModuleList(
        nn.Sequential(
            conv(1, w, 4, 2, 1),
            *(halve(i * w, (i + 1) * w) for i in (1, 2, 3)),
            nn.LeakyReLU(0.2),
            nn.AdaptiveAvgPool2d(1),
            nn.Flatten(),
            nn.Linear(c, 2 * latent),
        )
        for _ in both
    )
    generators = nn.ModuleList(
        nn.ModuleList(
            [blocks(c + latent), double(2 * w + latent), double(w + latent), nn.ConvTranspose2d(w + 2 * latent, 1, 1)]
        )
        for _ in both
    )

    def patches():
        return nn.Sequential(
            *(layer for a, b in ((1, w), (w, 2 * w), (2 * w, c)) for layer in (conv(a, b, 4, 2, 1), nn.LeakyReLU())),
            nn.Conv2d(c, 1, 1),
        )

    of_encoded, of_random = (nn.ModuleList(Scales(patches() for _ in range(3)) for _ in both) for _ in range(2))
    of_content = nn.Sequential(nn.Conv2d(c, c, 4), nn.LeakyReLU(), nn.Conv2d(c, 1, 1))
    for_content = adam(of_content)
    for_images = adam(of_encoded, of_random)
    for_translation = adam(contents, attributes, shared_generator, generators)
    for_diversity = adam(contents, shared_generator, generators)
    images_in = pinned(*[(1, 1, 32, 32)] * 2 * (content_updates + 1))
    codes_in = {rows: pinned((rows, latent)) for rows in (2, NEGATIVES + 3)}

    def content(domain, images):
        found = contents[domain](images)
        return found + torch.randn_like(found)

    def encode(domain, images):
        posterior = attributes[domain](images).chunk(2, 1)
        return content(domain, images), sample(*posterior, torch.randn_like(posterior[0])), posterior

    def generate(domain, x, codes):
        x = shared_generator(x)
        for layer in generators[domain]:
            x = layer(join(x, codes))
        return x.tanh()

    def judge_contents(a, b):
        logits = of_content(torch.cat([a, b]).detach())
        return update(for_content, F.softplus(logits[:1]).mean() + F.softplus(-logits[1:]).mean(), clip=5)

    def step(contrasts):
        images = upload(images_in)
        (codes,) = upload(codes_in[NEGATIVES + 3 if contrasts else 2])
        for i in range(content_updates - 1):
            with torch.no_grad():
                a, b = (content(d, images[4 + 2 * i + d]) for d in both)
            judge_contents(a, b)

        own = [encode(d, images[d]) for d in both]
        made = [
            generate(
                d,
                torch.cat([own[1 - d][0], own[d][0], own[1 - d][0], own[1 - d][0]]),
                torch.cat([own[d][1], own[d][1], codes[:2]]),
            )
            for d in both
        ]
        again = [encode(d, made[d][:1]) for d in both]
        cycled = [generate(d, again[1 - d][0], again[d][1]) for d in both]
        loss_d = update(
            for_images,
            sum(
                of_encoded[d].judge(images[d], made[d][:1]) + of_random[d].judge(images[2 + d], made[d][2:])
                for d in both
            ),
        )
        loss_content = judge_contents(own[0][0], own[1][0])
        confusion = [F.softplus(logits).mean() - logits.mean() / 2 for logits in (of_content(own[d][0]) for d in both)]
        loss_g = update(
            for_translation,
            sum(
                of_encoded[d].deceive(made[d][:1])
                + confusion[d]
                + 10 * (F.l1_loss(made[d][1:2], images[d]) + F.l1_loss(cycled[d], images[d]))
                + 0.01 * (own[d][0].square().mean() + divergence(*own[d][2]))
                for d in both
            ),
        )

        random = [generate(d, content(1 - d, images[1 - d]).expand(len(codes), -1, -1, -1), codes) for d in both]
        deceived = sum(of_random[d].deceive(random[d][:2]) for d in both)
        if contrasts:
            deceived = deceived + sum(contrast(F.avg_pool2d(contents[d](random[d][1:]), 2)) for d in both)
        return loss_d, loss_content, loss_g, update(for_diversity, deceived)

    return step


def print_counters():
    text = ctypes.create_string_buffer(1024)
    ctypes.CDLL("libnullgpu.so").nullgpu_counters(0, text, ctypes.c_size_t(len(text)))
    print(text.value.decode(), flush=True)


run = {"class_conditional": class_conditional, "paired": paired, "unpaired": unpaired}[task]()
print("{}", flush=True)
done = 0
for line in sys.stdin:
    print_counters()
    for _ in range(int(line)):
        losses = run(done % CONTRAST_EVERY == 0)
        done += 1
        if done % REPORT_EVERY == 0:
            values = [loss.item() for loss in losses]
    print_counters()
