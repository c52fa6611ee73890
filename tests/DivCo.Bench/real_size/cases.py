"""Four trainings at the sizes that people train on one A100."""

import dataclasses
import math
from collections.abc import Callable

import torch
from torch import nn
from torch.nn import functional as F


def conv(inputs, outputs, side=3, stride=1):
    return nn.Conv2d(inputs, outputs, side, stride, side // 2)


def attend(q, k, v, heads, **options):
    q, k, v = (x.unflatten(-1, (heads, -1)).transpose(1, 2) for x in (q, k, v))
    return F.scaled_dot_product_attention(q, k, v, **options).transpose(1, 2).flatten(2)


def descend(optimizer, loss):
    loss.backward(inputs=optimizer.param_groups[0]["params"])
    optimizer.step()
    optimizer.zero_grad()


class Trainer(nn.Module):
    """Trains all weights that aren't frozen with `compute_loss`: in bf16, with clipping, and perhaps an average."""

    ema_decay = None

    def prepare(self):
        """Creates the optimizer and the average, once the weights have left the device meta."""
        self.weights = [weight for weight in self.parameters() if weight.requires_grad]
        self.optimizer = torch.optim.AdamW(self.weights, fused=True)
        averages = [torch.empty_like(weight) for weight in self.weights if self.ema_decay]
        self.averages = nn.ParameterList(averages).requires_grad_(False)

    def train_step(self, batch):
        with torch.autocast("cuda", torch.bfloat16):
            loss = self.compute_loss(batch)
        loss.backward()
        nn.utils.clip_grad_norm_(self.weights, 1)
        self.optimizer.step()
        self.optimizer.zero_grad()
        if self.ema_decay:
            with torch.no_grad():
                torch._foreach_lerp_(list(self.averages), self.weights, 1 - self.ema_decay)
        return loss


# An autoencoder of Stable Diffusion's size (84 million weights), with VGG16 features and a patch discriminator


class Res(nn.Module):
    def __init__(self, inputs, outputs):
        super().__init__()
        self.body = nn.Sequential(
            nn.GroupNorm(32, inputs),
            nn.SiLU(),
            conv(inputs, outputs),
            nn.GroupNorm(32, outputs),
            nn.SiLU(),
            conv(outputs, outputs),
        )
        self.skip = nn.Identity() if inputs == outputs else conv(inputs, outputs, 1)

    def forward(self, x):
        return self.skip(x) + self.body(x)


class MapAttention(nn.Module):
    def __init__(self, width):
        super().__init__()
        self.norm = nn.GroupNorm(32, width)
        self.qkv = nn.Linear(width, 3 * width)
        self.out = nn.Linear(width, width)

    def forward(self, x):
        tokens = self.qkv(self.norm(x).flatten(2).transpose(1, 2))
        return x + self.out(attend(*tokens.chunk(3, -1), 1)).transpose(1, 2).reshape(x.shape)


class Autoencoder(nn.Module):
    def __init__(self, width=128):
        super().__init__()
        widths = [width, 2 * width, 4 * width, 4 * width]
        top = widths[-1]
        last = top
        down = [conv(3, width)]
        now = width
        for level, size in enumerate(widths):
            down += [Res(now, size), Res(size, size)] + [conv(size, size, 3, 2)] * (level < 3)
            now = size
        down += [Res(top, top), MapAttention(top), Res(top, top), nn.GroupNorm(32, top), nn.SiLU(), conv(top, 8)]
        up = [conv(4, top), Res(top, top), MapAttention(top), Res(top, top)]
        for level, size in enumerate(reversed(widths)):
            up += [Res(last, size), Res(size, size), Res(size, size)]
            up += [nn.Upsample(scale_factor=2), conv(size, size)] * (level < 3)
            last = size
        self.E = nn.Sequential(*down)
        self.G = nn.Sequential(*up, nn.GroupNorm(32, last), nn.SiLU(), conv(last, 3))
        judge = [nn.Conv2d(3, 64, 4, 2, 1), nn.LeakyReLU(0.2)]
        for a, b, stride in (64, 128, 2), (128, 256, 2), (256, 512, 1):
            judge += [nn.Conv2d(a, b, 4, stride, 1, bias=False), nn.BatchNorm2d(b), nn.LeakyReLU(0.2)]
        self.D = nn.Sequential(*judge, nn.Conv2d(512, 1, 4, 1, 1))
        self.vgg = nn.ModuleList()
        now = 3
        for size, count in (64, 2), (128, 2), (256, 3), (512, 3), (512, 3):
            stage = [nn.MaxPool2d(2)] * (now > 3)
            for _ in range(count):
                stage += [conv(now, size), nn.ReLU()]
                now = size
            self.vgg.append(nn.Sequential(*stage))
        self.vgg.requires_grad_(False).eval()

    def rebuild(self, images):
        mean, log_var = self.E(images).chunk(2, 1)
        kl = (mean.square() + log_var.exp() - log_var - 1).sum((1, 2, 3)) / 2
        return self.G(mean + (log_var / 2).exp() * torch.randn_like(mean)), kl

    def prepare(self):
        self.for_g = torch.optim.AdamW([*self.E.parameters(), *self.G.parameters()], fused=True)
        self.for_d = torch.optim.AdamW(self.D.parameters(), fused=True)

    def train_step(self, batch):
        with torch.autocast("cuda", torch.bfloat16):
            loss = self.compute_g_loss(batch)
        descend(self.for_g, loss)
        with torch.autocast("cuda", torch.bfloat16):
            d_loss = self.compute_d_loss(batch)
        descend(self.for_d, d_loss)
        return loss

    def compute_g_loss(self, batch):
        a = batch["image"]
        fake, kl = self.rebuild(a)
        b = fake
        error = F.l1_loss(fake, a)
        for stage in self.vgg:
            a = stage(a)
            b = stage(b)
            error = error + (F.normalize(a) - F.normalize(b)).square().sum(1).mean()
        adv = -self.D(fake).mean()
        sizes = [torch.autograd.grad(loss, self.G[-1].weight, retain_graph=True)[0].norm() for loss in (error, adv)]
        balance = (sizes[0] / (sizes[1] + 1e-4)).clamp(0, 1e4).detach()
        return error + 1e-6 * kl.mean() + balance * adv / 2

    def compute_d_loss(self, batch):
        with torch.no_grad():
            fake, _ = self.rebuild(batch["image"])
        return F.relu(1 - self.D(batch["image"])).mean() + F.relu(1 + self.D(fake)).mean()


# A diffusion transformer on latents, with patches of 2 x 2


class DiTBlock(nn.Module):
    def __init__(self, width, heads):
        super().__init__()
        self.heads = heads
        self.dials = nn.Linear(width, 6 * width)
        self.qkv = nn.Linear(width, 3 * width)
        self.out = nn.Linear(width, width)
        self.mlp = nn.Sequential(nn.Linear(width, 4 * width), nn.GELU("tanh"), nn.Linear(4 * width, width))

    def forward(self, x, condition):
        a, b, c, d, e, f = self.dials(F.silu(condition))[:, None].chunk(6, -1)
        x = x + c * self.out(attend(*self.qkv(F.layer_norm(x, x.shape[-1:]) * (1 + a) + b).chunk(3, -1), self.heads))
        return x + f * self.mlp(F.layer_norm(x, x.shape[-1:]) * (1 + d) + e)


class DiT(nn.Module):
    def __init__(self, width, depth, heads, side):
        super().__init__()
        self.patches = nn.Conv2d(4, width, 2, 2)
        self.labels = nn.Embedding(1001, width)
        self.time = nn.Sequential(nn.Linear(256, width), nn.SiLU(), nn.Linear(width, width))
        self.register_buffer("places", torch.randn(side * side // 4, width) / 50)
        self.blocks = nn.ModuleList(DiTBlock(width, heads) for _ in range(depth))
        self.last = nn.Linear(width, 16)

    def forward(self, latents, time, labels):
        angles = 1000 * time[:, None] * torch.exp(-math.log(1e4) / 128 * torch.arange(128, device=time.device))
        condition = self.time(torch.cat([angles.cos(), angles.sin()], 1)) + self.labels(labels)
        x = self.patches(latents).flatten(2).transpose(1, 2) + self.places
        for block in self.blocks:
            x = block(x, condition)
        x = self.last(F.layer_norm(x, x.shape[-1:]))
        return F.pixel_shuffle(x.transpose(1, 2).unflatten(2, (latents.shape[2] // 2, -1)), 2)


class Flow(Trainer):
    ema_decay = 0.9999

    def __init__(self):
        super().__init__()
        self.net = DiT(width=768, depth=12, heads=12, side=32)

    def compute_loss(self, batch):
        data = batch["latent"]
        labels = batch["label"]
        noise = torch.randn_like(data)
        time = torch.rand(len(data), device=data.device)
        labels = torch.where(torch.rand_like(time) < 0.1, 1000, labels)
        return F.mse_loss(self.net(data + time.view(-1, 1, 1, 1) * (noise - data), time, labels), noise - data)


# A transformer of GPT-2's size (124 million weights), with its usual dropout of 0.1


class GPTBlock(nn.Module):
    def __init__(self, width, dropout):
        super().__init__()
        self.dropout = dropout
        self.first = nn.LayerNorm(width)
        self.second = nn.LayerNorm(width)
        self.qkv = nn.Linear(width, 3 * width)
        self.out = nn.Linear(width, width)
        self.mlp = nn.Sequential(nn.Linear(width, 4 * width), nn.GELU(), nn.Linear(4 * width, width))

    def forward(self, x):
        parts = self.qkv(self.first(x)).chunk(3, -1)
        seen = attend(*parts, x.shape[-1] // 64, is_causal=True, dropout_p=self.dropout)
        x = x + F.dropout(self.out(seen), self.dropout)
        return x + F.dropout(self.mlp(self.second(x)), self.dropout)


class GPT(Trainer):
    def __init__(self, width=768, depth=12, words=50304, dropout=0.1):
        super().__init__()
        blocks = nn.Sequential(
            nn.Dropout(dropout), *(GPTBlock(width, dropout) for _ in range(depth)), nn.LayerNorm(width)
        )
        self.net = nn.ModuleDict(
            {"words": nn.Embedding(words, width), "places": nn.Embedding(1024, width), "blocks": blocks}
        )

    def compute_loss(self, batch):
        given = batch["tokens"][:, :-1]
        wanted = batch["tokens"][:, 1:]
        x = self.net["blocks"](self.net["words"](given) + self.net["places"].weight[: given.shape[1]])
        return F.cross_entropy(F.linear(x, self.net["words"].weight).flatten(0, 1), wanted.flatten())


# LoRA of rank 16 on the queries and values of a frozen transformer in Llama's shape


class Adapter(nn.Sequential):
    def __init__(self, inputs, outputs):
        super().__init__(nn.Linear(inputs, 16, bias=False), nn.Linear(16, outputs, bias=False))


class FrozenBlock(nn.Module):
    def __init__(self, width):
        super().__init__()
        sizes = {"q": width, "k": width // 4, "v": width // 4, "o": width, "gate": 4 * width, "up": 4 * width}
        for name, size in sizes.items():
            self.add_module(name, nn.Linear(width, size, bias=False))
        self.down = nn.Linear(4 * width, width, bias=False)
        self.first = nn.RMSNorm(width)
        self.second = nn.RMSNorm(width)

    def forward(self, x, cos, sin, adapters):
        def turn(y):
            return y * cos.to(y.dtype) + torch.cat([-y[..., 32:], y[..., :32]], -1) * sin.to(y.dtype)

        h = self.first(x)
        parts = self.q(h) + adapters[0](h), self.k(h), self.v(h) + adapters[1](h)
        q, k, v = (y.unflatten(-1, (-1, 64)).transpose(1, 2) for y in parts)
        seen = F.scaled_dot_product_attention(turn(q), turn(k), v, is_causal=True, enable_gqa=True)
        x = x + self.o(seen.transpose(1, 2).flatten(2))
        h = self.second(x)
        return x + self.down(F.silu(self.gate(h)) * self.up(h))


class LoRA(Trainer):
    def __init__(self, width=2048, depth=16, words=32000):
        super().__init__()
        blocks = nn.ModuleList(FrozenBlock(width) for _ in range(depth))
        base = nn.ModuleDict({"words": nn.Embedding(words, width), "blocks": blocks, "norm": nn.RMSNorm(width)})
        self.base = base.requires_grad_(False)
        self.lora = nn.ModuleList(nn.ModuleList([Adapter(width, width), Adapter(width, width // 4)]) for _ in blocks)

    def compute_loss(self, batch):
        base = self.base
        given = batch["tokens"][:, :-1]
        wanted = batch["tokens"][:, 1:]
        x = base["words"](given)
        speeds = 5e5 ** (-torch.arange(32, device=x.device).repeat(2) / 32)
        angles = torch.arange(given.shape[1], device=x.device)[:, None] * speeds
        turns = angles.cos(), angles.sin()
        for block, adapters in zip(base["blocks"], self.lora):
            x = block(x, *turns, adapters)
        return F.cross_entropy(F.linear(base["norm"](x), base["words"].weight).flatten(0, 1), wanted.flatten())


def draw_image():
    return {"image": 2 * torch.rand(3, 256, 256) - 1}


def draw_latent():
    return {"latent": torch.randn(4, 32, 32), "label": torch.randint(1000, ())}


def draw_tokens():
    return {"tokens": torch.randint(1000, (1025,))}


@dataclasses.dataclass(frozen=True)
class Case:
    """A training with its data. The `measured` steps lie between two audits."""

    create: Callable[[], nn.Module]
    draw_row: Callable[[], dict[str, torch.Tensor]]
    rows: int
    measured: range = range(5, 6)

    @property
    def steps(self):
        return self.measured.stop + 1


CASES = {
    "vae": Case(Autoencoder, draw_image, rows=8),
    "dit": Case(Flow, draw_latent, rows=32),
    "lora": Case(LoRA, draw_tokens, rows=4),
    "gpt": Case(GPT, draw_tokens, rows=4),
}
