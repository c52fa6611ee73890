"""An image tokenizer: VQ-VAE (van den Oord et al., NeurIPS 2017), optionally with a discriminator as in VQGAN."""

import torch
from torch import nn
from torch.nn import functional as F

import divco
from divco.metrics import PSNR
from divco.recipes.arguments import OwnLosses, logits_of


class Tokenizer(nn.Module):
    """A step for batches with `image`.

    Args:
        encoder: Takes images, and returns maps [rows, code_dim, h, w].
        decoder: Takes such maps, and returns images.
        discriminator: Takes images. None to train without the adversarial loss.
        codes: The number of different tokens.
        losses: More terms of encoder and decoder, by name. Each takes reconstructions and their originals.
    """

    ranges = {"image": (-1, 1)}
    goal = {"psnr": "maximize"}

    def __init__(self, encoder, decoder, discriminator=None, *, codes=512, code_dim=8, losses=None):
        super().__init__()
        self.encoder = encoder
        self.decoder = decoder
        self.D = discriminator
        self.codebook = Codebook(codes, code_dim)
        self.losses = OwnLosses(losses, taken=["l1", "commitment"])
        self.psnr = PSNR()
        self.weights = {"commitment": 0.25}
        if discriminator is None:
            self.d = None
        else:
            self.weights["adv"] = 0.1

    def encode(self, images):
        """Returns the tokens of images: integers [rows, h, w]."""
        return self.codebook.find_nearest(self.encoder(images))

    def decode(self, tokens):
        """Returns the images of tokens [rows, h, w]."""
        return self.decoder(self.codebook(tokens))

    @divco.update("encoder", "decoder")
    def g(self, batch):
        encoded = F.normalize(self.encoder(batch["image"]))
        tokens = self.codebook.find_nearest(encoded)
        self.codebook.observe(encoded, tokens)
        codes = self.codebook(tokens)
        fake = self.decoder(encoded + (codes - encoded).detach())  # the gradient skips the rounding
        terms = {"l1": F.l1_loss(fake, batch["image"]), "commitment": (encoded - codes).square()}
        if self.D is not None:
            terms["adv"] = -logits_of(self.D(fake))
        return terms | self.losses(fake, batch["image"])

    @divco.after("g")
    def refresh(self, step):
        self.codebook.refresh()

    @divco.update("D")
    def d(self, batch):
        with torch.no_grad():
            fake = self.decode(self.encode(batch["image"]))
        return {"real": F.relu(1 - logits_of(self.D(batch["image"]))), "fake": F.relu(1 + logits_of(self.D(fake)))}

    def sample(self, batch):
        return {"image": self.decode(self.encode(batch["image"])).clamp(-1, 1)}

    def measure(self, batch, sample):
        return {"psnr": self.psnr(sample["image"], batch["image"])} | self.codebook.measure_use()


class Codebook(nn.Module):
    """Codes of length 1 (Yu et al., ICLR 2022). Each follows the moving average of the vectors that chose it.

    A code that no vector chose for `patience` steps restarts near the encoder's outputs (Dhariwal et al., 2020).
    """

    summed = ("counts", "sums", "candidates")

    def __init__(self, codes, code_dim, patience=50):
        super().__init__()
        self.patience = patience
        self.decay = divco.number("codebook_decay", 0.99)
        self.register_buffer("mean_sums", F.normalize(torch.randn(codes, code_dim)))
        self.register_buffer("mean_counts", torch.zeros(codes))
        self.register_buffer("idle_steps", torch.full([codes], float(patience)))
        self.register_buffer("counts", torch.zeros(codes))
        self.register_buffer("sums", torch.zeros(codes, code_dim))
        self.register_buffer("candidates", torch.zeros(codes, code_dim))

    def forward(self, tokens):
        """Returns the codes [rows, code_dim, ...] of tokens [rows, ...]."""
        return F.embedding(tokens, F.normalize(self.mean_sums)).movedim(-1, 1)

    def find_nearest(self, encoded):
        """Returns the tokens [rows, ...] of maps [rows, code_dim, ...]."""
        return F.linear(encoded.detach().movedim(1, -1), F.normalize(self.mean_sums)).argmax(-1)

    def observe(self, encoded, tokens):
        """Adds a shard's vectors to the sums of their tokens. Call it in an update."""
        vectors = encoded.detach().movedim(1, -1).flatten(0, -2)
        is_chosen = torch.arange(len(self.counts), device=tokens.device)[:, None] == tokens.flatten()
        self.counts.add_(is_chosen.sum(1))
        self.sums.add_(is_chosen.to(vectors.dtype) @ vectors)
        drawn = torch.randint(len(vectors), self.counts.shape, device=tokens.device)
        self.candidates.add_(vectors.index_select(0, drawn))

    def refresh(self):
        """Moves the codes by the sums of all shards. Call it in a method with `divco.after`."""
        self.mean_counts.lerp_(self.counts, 1 - self.decay)
        self.mean_sums.lerp_(self.sums, 1 - self.decay)
        is_idle = self.counts == 0
        restarts = is_idle & (self.idle_steps > 0) & (self.idle_steps % self.patience == 0)
        self.mean_sums.copy_(torch.where(restarts[:, None], F.normalize(self.candidates), self.mean_sums))
        self.idle_steps.copy_(is_idle * (self.idle_steps + 1))
        for name in self.summed:
            getattr(self, name).zero_()

    def measure_use(self):
        """Returns the share of the codes that the last `patience` steps chose, and the perplexity of recent tokens."""
        shares = F.normalize(self.mean_counts, p=1, dim=0)
        return {
            "codebook_use": (self.idle_steps < self.patience).sum() / len(shares),
            "perplexity": (-torch.xlogy(shares, shares).sum()).exp(),
        }
