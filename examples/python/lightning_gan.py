"""Trains an unchanged Lightning GAN as an iteration, and searches its learning rate. Needs no download.

python lightning_gan.py
"""

import types

import divco
import lightning as L
import torch
from torch import nn
from torch.nn import functional as F


class Gan(L.LightningModule):
    """An ordinary module with manual optimization, which `L.Trainer` can fit too."""

    def __init__(self, lr):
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

    def configure_optimizers(self):
        networks = (self.generator, self.discriminator)
        return [torch.optim.Adam(network.parameters(), self.lr, betas=(0.5, 0.999)) for network in networks]


class Step(nn.Module):
    """Gives the module the four things that it uses of a Trainer."""

    goal = {"distance": "minimize"}

    def __init__(self, lr=1e-3):
        super().__init__()
        self.gan = Gan(lr)
        optimizers = self.gan.configure_optimizers()
        self.gan.trainer = types.SimpleNamespace(optimizers=optimizers)
        self.gan.optimizers = lambda: optimizers
        self.gan.manual_backward = torch.Tensor.backward

    @divco.iteration
    def run(self, batch):
        logs = {}
        self.gan.log_dict = logs.update
        self.gan.training_step(batch["point"])
        return logs

    def sample(self, batch):
        return {"point": self.gan.generator(torch.randn_like(batch["point"]))}

    def measure(self, batch, sample):
        return {"distance": (sample["point"].norm(dim=1) - 1).abs()}

    def load_data(self):
        """Returns points on the unit circle."""
        rows = [{"point": point} for point in F.normalize(torch.randn(2200, 2))]
        return divco.Data(rows[:2000], validation=rows[2000:])


if __name__ == "__main__":
    sweep = divco.run(step=Step, method="grid", parameters={"arguments.lr": [1e-3, 4e-3]}, steps=2000, batch_size=64)
    print(sweep.best.parameters, sweep.best.metrics["distance"])
