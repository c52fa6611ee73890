"""Searches the learning rate of an ordinary training script: a VAE with an EMA, validation and samples.

python own_script.py
"""

import copy

import divco
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader

SIDE = 12
LATENTS = 4


def draw_spots(count):
    """Returns examples whose image [1, 12, 12] in [-1, 1] has a bright spot at a random place."""
    pixels = torch.cartesian_prod(torch.arange(SIDE), torch.arange(SIDE)).float()
    distances = torch.cdist(torch.rand(count, 2) * SIDE, pixels)
    images = (-distances.square() / 8).exp().view(count, 1, SIDE, SIDE) * 2 - 1
    return [{"image": image} for image in images]


class Autoencoder(nn.Module):
    def __init__(self):
        super().__init__()
        self.encoder = nn.Sequential(nn.Flatten(), nn.Linear(SIDE**2, 64), nn.SiLU(), nn.Linear(64, 2 * LATENTS))
        self.decoder = nn.Sequential(nn.Linear(LATENTS, 64), nn.SiLU(), nn.Linear(64, SIDE**2), nn.Tanh())

    def forward(self, images):
        mean, log_variance = self.encoder(images).chunk(2, dim=1)
        latents = mean + torch.randn_like(mean) * (log_variance / 2).exp() if self.training else mean
        divergence = (mean.square() + log_variance.exp() - log_variance - 1).mean() / 2
        return self.decoder(latents).view_as(images), divergence


def main(lr=0.003, kl_weight=0.01):
    train_loader = DataLoader(draw_spots(1024), batch_size=32, shuffle=True)
    validation_loader = DataLoader(draw_spots(128), batch_size=64)
    model = Autoencoder()
    ema = copy.deepcopy(model).requires_grad_(False).eval()
    optimizer = torch.optim.Adam(model.parameters(), lr)
    scheduler = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.9)
    updates = 0

    def update_ema():
        nonlocal updates
        updates += 1
        for average, weight in zip(ema.parameters(), model.parameters()):
            average.lerp_(weight.detach(), max(0.05, 1 / updates))

    def train_step(batch, is_last_batch):
        reconstruction, divergence = model(batch["image"])
        loss = F.mse_loss(reconstruction, batch["image"]) + kl_weight * divergence
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        update_ema()
        if is_last_batch:
            scheduler.step()
        return {"loss": loss, "divergence": divergence}

    @torch.no_grad()
    def validate():
        device = next(ema.parameters()).device
        errors = []
        for batch in validation_loader:
            images = batch["image"].to(device)
            reconstruction, _ = ema(images)
            errors.append(F.mse_loss(reconstruction, images))
        return {"error": torch.stack(errors).mean(), "real": images[:16], "reconstruction": reconstruction[:16]}

    return divco.Loop(train_step, train_loader, validate=validate)


if __name__ == "__main__":
    sweep = divco.run(main, epochs=8, parameters={"lr": [0.001, 0.01]}, goal={"error": "minimize"})
    sweep.best.picture().save("spots.png")
    trained = sweep.best.load()
    print(f"the best EMA has had {trained.updates} updates")
    torch.save(trained.ema.state_dict(), "ema.pt")
