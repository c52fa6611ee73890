"""Trains a GAN that is written for Lightning, and searches its learning rate. Needs no download.

python lightning_gan.py
"""

import divco
import lightning as L
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader


class Gan(L.LightningModule):
    """An ordinary module with manual optimization, which `L.Trainer` can fit too."""

    def __init__(self, lr=1e-3):
        super().__init__()
        self.automatic_optimization = False
        self.lr = lr
        self.generator = nn.Sequential(nn.Linear(2, 64), nn.SiLU(), nn.Linear(64, 2))
        self.discriminator = nn.Sequential(nn.Linear(2, 64), nn.SiLU(), nn.Linear(64, 1))

    def training_step(self, real):
        optimizer_g, optimizer_d = self.optimizers()

        self.toggle_optimizer(optimizer_g)
        fake = self.generator(torch.randn_like(real))
        loss_g = F.softplus(-self.discriminator(fake)).mean()
        optimizer_g.zero_grad()
        self.manual_backward(loss_g)
        optimizer_g.step()
        self.untoggle_optimizer(optimizer_g)

        loss_d = (F.softplus(self.discriminator(fake.detach())) + F.softplus(-self.discriminator(real))).mean()
        optimizer_d.zero_grad()
        self.manual_backward(loss_d)
        optimizer_d.step()
        self.log_dict({"g": loss_g, "d": loss_d})

    def on_train_epoch_end(self):
        for scheduler in self.lr_schedulers():
            scheduler.step()

    def validation_step(self, real):
        fake = self.generator(torch.randn_like(real))
        self.log("val_distance", (fake.norm(dim=1) - 1).abs().mean(), sync_dist=True)

    def configure_optimizers(self):
        networks = (self.generator, self.discriminator)
        optimizers = [torch.optim.Adam(network.parameters(), self.lr, betas=(0.5, 0.999)) for network in networks]
        epochs = self.trainer.max_epochs
        return optimizers, [torch.optim.lr_scheduler.CosineAnnealingLR(one, epochs) for one in optimizers]


class Circle(L.LightningDataModule):
    """Points on the unit circle."""

    def setup(self, stage):
        self.points = F.normalize(torch.randn(2248, 2))

    def train_dataloader(self):
        return DataLoader(self.points[:2048], batch_size=64, shuffle=True)

    def val_dataloader(self):
        return DataLoader(self.points[2048:], batch_size=100)


if __name__ == "__main__":
    search = {"method": "grid", "parameters": {"lr": [1e-3, 4e-3]}, "goal": {"val_distance": "minimize"}}
    sweep = divco.run(Gan, data=Circle(), epochs=50, **search)
    print(sweep.best.parameters, sweep.best.metrics["val_distance"])
    gan = sweep.best.load()
