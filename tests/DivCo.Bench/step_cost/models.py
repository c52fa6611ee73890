"""The trainings of the benchmark, as a plain script has them. The width of a layer doesn't matter for the host."""

import meter
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, Dataset

VOCABULARY = 512


class Pictures(Dataset):
    def __len__(self):
        return 1 << 16

    def __getitem__(self, index):
        return torch.full((3, 64, 64), index % 7 / 7)


class Tokens(Dataset):
    def __len__(self):
        return 1 << 14

    def __getitem__(self, index):
        return (torch.arange(129) + index) % VOCABULARY


class Block(nn.Module):
    def __init__(self, width):
        super().__init__()
        self.attention_norm = nn.LayerNorm(width)
        self.qkv = nn.Linear(width, 3 * width)
        self.out = nn.Linear(width, width)
        self.mlp_norm = nn.LayerNorm(width)
        self.mlp = nn.Sequential(nn.Linear(width, 4 * width), nn.GELU(), nn.Linear(4 * width, width))

    def forward(self, x):
        query, key, value = self.qkv(self.attention_norm(x)).unflatten(-1, (3, -1, 32)).permute(2, 0, 3, 1, 4)
        attended = F.scaled_dot_product_attention(query, key, value, is_causal=True)
        x = x + self.out(attended.transpose(1, 2).flatten(2))
        return x + self.mlp(self.mlp_norm(x))


def create_gpt(width=64):
    """Returns a network with the twelve layers of GPT-2 small."""
    blocks = [Block(width) for _ in range(12)]
    return nn.Sequential(nn.Embedding(VOCABULARY, width), *blocks, nn.LayerNorm(width), nn.Linear(width, VOCABULARY))


def compute_gpt_loss(gpt, tokens):
    with torch.autocast("cuda", torch.bfloat16):
        return F.cross_entropy(gpt(tokens[:, :-1]).flatten(0, 1), tokens[:, 1:].flatten())


def load_tokens():
    return DataLoader(Tokens(), 8, shuffle=True, pin_memory=True)


def create_generator():
    layers = [nn.ConvTranspose2d(100, 128, 4, bias=False)]
    for inputs, outputs in [(128, 64), (64, 32), (32, 16), (16, 3)]:
        layers += [nn.BatchNorm2d(inputs), nn.ReLU(True), nn.ConvTranspose2d(inputs, outputs, 4, 2, 1, bias=False)]
    return nn.Sequential(*layers, nn.Tanh())


def create_discriminator():
    layers = [nn.Conv2d(3, 16, 4, 2, 1, bias=False), nn.LeakyReLU(0.2, True)]
    for inputs, outputs in [(16, 32), (32, 64), (64, 128)]:
        layers += [nn.Conv2d(inputs, outputs, 4, 2, 1, bias=False), nn.BatchNorm2d(outputs), nn.LeakyReLU(0.2, True)]
    return nn.Sequential(*layers, nn.Conv2d(128, 1, 4))


def create_dcgan_loop(wrap):
    """Returns the body and the loader of PyTorch's tutorial, which has the default Adam."""
    generator = wrap(create_generator())
    discriminator = wrap(create_discriminator())
    g_optimizer = torch.optim.Adam(generator.parameters(), 2e-4, (0.5, 0.999))
    d_optimizer = torch.optim.Adam(discriminator.parameters(), 2e-4, (0.5, 0.999))

    def train_step(real, step):
        meter.record_step("dcgan", step)
        fake = generator(torch.randn(len(real), 100, 1, 1, device=real.device))
        d_optimizer.zero_grad()
        d_real = F.softplus(-discriminator(real)).mean()
        d_real.backward()
        d_fake = F.softplus(discriminator(fake.detach())).mean()
        d_fake.backward()
        d_optimizer.step()

        g_optimizer.zero_grad()
        g_loss = F.softplus(-discriminator(fake)).mean()
        g_loss.backward()
        g_optimizer.step()
        return {"d": d_real.detach() + d_fake.detach(), "g": g_loss.detach()}

    return train_step, DataLoader(Pictures(), 16, shuffle=True, num_workers=1, pin_memory=True)


def create_gpt_loop(wrap):
    """Returns a body with bf16, clipping, fused AdamW and a schedule, and its loader."""
    gpt = wrap(create_gpt())
    optimizer = torch.optim.AdamW(gpt.parameters(), 1e-4, fused=True)
    scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, 1000)

    def train_step(tokens, step):
        meter.record_step("gpt", step)
        loss = compute_gpt_loss(gpt, tokens)
        loss.backward()
        nn.utils.clip_grad_norm_(gpt.parameters(), 1.0)
        optimizer.step()
        optimizer.zero_grad()
        scheduler.step()
        return {"loss": loss.detach()}

    return train_step, load_tokens()


def create_lightning_module():
    import lightning

    class Language(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.gpt = create_gpt()

        def training_step(self, tokens, batch_idx):
            meter.record_step("lightning", batch_idx)
            loss = compute_gpt_loss(self.gpt, tokens)
            self.log_dict({"loss": loss, "perplexity": loss.exp()})
            return loss

        def configure_optimizers(self):
            return torch.optim.AdamW(self.parameters(), 1e-4, fused=True)

        def train_dataloader(self):
            return load_tokens()

    return Language()


def create_large_loop(width):
    """Returns the body and the loader of a wide GPT. Its weights are zeros, because drawing them takes seconds."""
    with torch.device("meta"):
        gpt = create_gpt(width)
    gpt.to_empty(device="cpu")
    for weight in gpt.parameters():
        nn.init.zeros_(weight)
    optimizer = torch.optim.AdamW(gpt.parameters(), 1e-4, fused=True)
    meter.save("weights", sum(weight.numel() for weight in gpt.parameters()))

    def train_step(tokens, step):
        meter.record_counters(step)
        loss = compute_gpt_loss(gpt, tokens)
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return train_step, load_tokens()


LOOPS = {"dcgan": create_dcgan_loop, "gpt": create_gpt_loop}
