"""Loop bodies as people write them."""

import copy
import os
import random
import signal

import divco
import markers
import numpy
import torch
from torch import nn
from torch.nn import functional as F
from torch.optim import lr_scheduler, swa_utils
from trainers import Numbering

ROWS = 48


def create_network():
    return nn.Sequential(nn.Linear(4, 8), nn.Tanh(), nn.Dropout(0.2), nn.Linear(8, 4))


class Data(Numbering):
    bad_row = None
    validate_every = 1000

    def load_data(self):
        points = torch.arange(4.0 * ROWS).view(ROWS, 4)
        if self.bad_row is not None:
            points[self.bad_row] = torch.nan
        rows = [{"x": point.sin(), "y": point.cos()} for point in points]
        return divco.Data(rows, batch_sampler=torch.arange(ROWS).view(-1, 4).tolist())

    def predict(self, x):
        return self.G(x)

    @torch.no_grad()
    def validate(self):
        self.eval()
        points = torch.arange(8.0, device=next(self.parameters()).device).view(2, 4)
        return {"error": F.mse_loss(self.predict(points.sin()), points.cos())}


class Plain(Data):
    def __init__(self, lr=0.05, bad_row=None):
        super().__init__()
        self.bad_row = bad_row
        self.G = self.create_network()
        self.optimizer = self.create_optimizer(lr)

    def create_network(self):
        return create_network()

    def create_optimizer(self, lr):
        return torch.optim.Adam(self.G.parameters(), lr)

    def backward(self, batch):
        loss = F.mse_loss(self.G(batch["x"]), batch["y"])
        loss.backward()
        return loss

    def train_step(self, batch):
        self.optimizer.zero_grad()
        loss = self.backward(batch)
        self.optimizer.step()
        return loss


class Accumulating(Plain):
    def create_optimizer(self, lr):
        optimizer = super().create_optimizer(lr)
        parts = [lr_scheduler.LinearLR(optimizer, 0.1, total_iters=1), lr_scheduler.ExponentialLR(optimizer, 0.5)]
        self.scheduler = lr_scheduler.SequentialLR(optimizer, parts, [1])
        return optimizer

    def train_step(self, batch):
        logs = {"mse": self.backward(batch).item()}
        if batch["step"] % 2 == 1:
            logs["norm"] = nn.utils.clip_grad_norm_(self.G.parameters(), 0.1)
            self.optimizer.step()
            self.scheduler.step()
            self.optimizer.zero_grad(set_to_none=False)
        return logs


class NeverCleared(Plain):
    def train_step(self, batch):
        self.backward(batch)
        self.optimizer.step()


class Scaled(Plain):
    fused = False

    def create_optimizer(self, lr):
        self.scaler = torch.amp.GradScaler("cpu", init_scale=2.0**19, growth_interval=2)
        return torch.optim.Adam(self.G.parameters(), lr, fused=self.fused)

    def train_step(self, batch):
        self.optimizer.zero_grad()
        with torch.autocast("cpu", torch.float16):
            loss = F.mse_loss(self.G(batch["x"]), batch["y"])
        self.scaler.scale(loss).backward()
        self.scaler.step(self.optimizer)
        self.scaler.update()
        return loss


class ScaledAndFused(Scaled):
    fused = True


class Switching(Plain):
    def create_network(self):
        first = nn.Linear(4, 8).requires_grad_(False)
        return nn.Sequential(first, nn.BatchNorm1d(8), nn.Dropout(0.5).eval(), nn.Linear(8, 4))

    def train_step(self, batch):
        if batch["step"] == 1:
            self.G[0].requires_grad_(True)
            self.G[1].eval()
            self.G[2].train()
            self.G[3].requires_grad_(False)
        return super().train_step(batch)


class Averaged(Plain):
    def __init__(self):
        super().__init__()
        self.average = swa_utils.AveragedModel(self.G, multi_avg_fn=swa_utils.get_ema_multi_avg_fn(0.5))
        self.register_buffer("last", torch.zeros(()))
        self.register_buffer("before_last", torch.zeros(()))

    def train_step(self, batch):
        self.before_last = self.last
        self.last = super().train_step(batch).detach()
        self.average.update_parameters(self.G)

    def predict(self, x):
        return self.average(x)


class WithClosure(Plain):
    def create_optimizer(self, lr):
        return torch.optim.LBFGS(self.G.parameters(), lr, max_iter=3, history_size=2)

    def train_step(self, batch):
        def closure():
            self.optimizer.zero_grad()
            return self.backward(batch)

        return self.optimizer.step(closure)


class Sparse(Plain):
    def create_optimizer(self, lr):
        self.table = nn.Embedding(3, 4, sparse=True)
        return torch.optim.SparseAdam(self.table.parameters(), lr)

    def train_step(self, batch):
        F.mse_loss(self.table(torch.randint(3, [4])), batch["y"]).backward()
        if batch["step"] % 3 == 2:
            self.optimizer.step()
            self.optimizer.zero_grad()


class ByHand(Plain):
    def create_optimizer(self, lr):
        self.generator = torch.Generator()

    def train_step(self, batch):
        self.backward(batch)
        for weight in self.G.parameters():
            weight.data = weight.data - weight.grad * torch.rand((), generator=self.generator)
        self.zero_grad()


class WithInnerLoop(Plain):
    def train_step(self, batch):
        x = batch["x"].clone().requires_grad_()
        inner = torch.optim.Adam([x], 0.1, maximize=True)
        self.backward(batch | {"x": x})
        inner.step()
        return super().train_step(batch | {"x": x.detach()})


class Wrapper(torch.optim.Optimizer):
    """It shares its groups with an inner optimizer, as SAM does."""

    def __init__(self, weights, lr):
        super().__init__(weights, {"lr": lr})
        self.inner = torch.optim.SGD(self.param_groups, momentum=0.5)
        self.param_groups = self.inner.param_groups

    def step(self):
        self.inner.step()


class Wrapped(Plain):
    def create_optimizer(self, lr):
        return Wrapper(self.G.parameters(), lr)

    def train_step(self, batch):
        self.optimizer.param_groups[0]["lr"] *= 0.9
        return super().train_step(batch)


class GanModel:
    """A GAN with a pool and an average, whose discriminator steps twice."""

    def __init__(self, lr):
        self.netG = create_network()
        self.critics = [nn.utils.spectral_norm(nn.Linear(4, 1))]
        self.average = copy.deepcopy(self.netG)
        self.optimizers = [torch.optim.Adam(network.parameters(), lr) for network in (self.netG, *self.critics)]
        self.schedulers = [lr_scheduler.LambdaLR(one, lambda epoch: 0.8**epoch) for one in self.optimizers]
        self.pool = []

    def optimize_parameters(self, x, y):
        [critic] = self.critics
        self.fake = self.netG(x + numpy.random.rand())
        self.pool = [*self.pool[-2:], self.fake.detach()]
        critic.requires_grad_(True)
        for _ in range(2):
            self.optimizers[1].zero_grad()
            self.loss_d = (F.softplus(critic(random.choice(self.pool))) + F.softplus(-critic(y))).mean()
            self.loss_d.backward()
            self.optimizers[1].step()
        critic.requires_grad_(False)
        self.optimizers[0].zero_grad()
        self.loss_g = F.softplus(-critic(self.fake)).mean()
        self.loss_g.backward()
        self.optimizers[0].step()
        for average, weight in zip(self.average.parameters(), self.netG.parameters()):
            average.data.lerp_(weight.data, 0.5)


class WithTrainer(Data):
    """The files kill and raise each make it fail once, after the optimizers of an unaudited step."""

    def __init__(self, lr=0.05):
        super().__init__()
        self.model = GanModel(lr)
        self.G = self.model.netG
        self.D = self.model.critics[0]
        self.average = self.model.average

    def train_step(self, batch):
        self.model.optimize_parameters(batch["x"], batch["y"])
        if batch["step"] == 6 and markers.take("kill"):
            os.kill(os.getpid(), signal.SIGKILL)
        if batch["step"] == 9 and markers.take("raise"):
            raise TimeoutError("the logger doesn't answer")
        if batch["step"] % 3 == 2:
            for scheduler in self.model.schedulers:
                scheduler.step()
        return {"g": self.model.loss_g, "d": self.model.loss_d}

    def predict(self, x):
        return self.average(x)


class Normalized(Plain):
    def create_network(self):
        return nn.Sequential(nn.Linear(4, 4), nn.BatchNorm1d(4))


def create_with_bad_row(kind):
    return globals()[kind].main(bad_row=9)
