"""Loops with state outside their networks. Those with `named` are refused with those words; the others are saved."""

import collections
import functools
import itertools
import random

import numpy as np
import torch
from ordinary_steps import Base, Rows
from torch import nn


class AverageInAttribute(Base):
    """A running mean in a plain tensor, as in LeCam's regulariser or a policy gradient's baseline."""

    def setup(self):
        self.anchor = torch.zeros(())

    def loss(self, x, y, batch):
        out = self.G(x)
        self.anchor = self.anchor.lerp(out.detach().mean(), 0.001)
        return (out - y).square().mean() + (out - self.anchor).square().mean()


class CounterInAttribute(Base):
    """A warm-up of a term over 10,000 steps, counted in a plain tensor."""

    def setup(self):
        self.count = torch.zeros(())

    def loss(self, x, y, batch):
        self.count = self.count + 1
        out = self.G(x)
        return (out - y).square().mean() + (self.count / 10_000).clamp(max=1) * out.square().mean()


class ScaleFromFirstBatch(Base):
    """Like scale_by_std in latent diffusion."""

    def setup(self):
        self.is_ready = False
        self.register_buffer("scale", torch.ones(()))

    def loss(self, x, y, batch):
        if not self.is_ready:
            self.scale.copy_(1 / x.std())
            self.is_ready = True
        return (self.G(x * self.scale) - y).square().mean()


class AnchorAtFirstCall(Base):
    """A penalty on the distance from the pretrained weights."""

    start = None

    def loss(self, x, y, batch):
        if self.start is None:
            self.start = [weight.detach().clone() for weight in self.G.parameters()]
        penalty = sum((weight - old).square().sum() for weight, old in zip(self.G.parameters(), self.start))
        return super().loss(x, y, batch) + 0.1 * penalty


class SchedulerAsAnnealer(Base):
    """A library's object counts the steps."""

    def setup(self):
        self.dial = torch.optim.SGD([torch.zeros(1, requires_grad=True)], lr=1.0)
        self.scheduler = torch.optim.lr_scheduler.StepLR(self.dial, 3, 0.1)

    def loss(self, x, y, batch):
        self.scheduler.step()
        return super().loss(x, y, batch) + self.dial.param_groups[0]["lr"] * self.G(x).square().mean()


class AnnealedFloat(Base):
    def setup(self):
        self.temperature = 1.0

    def loss(self, x, y, batch):
        self.temperature *= 0.9999
        return (self.G(x) / self.temperature - y).square().mean()


class BranchOnMeanOfLog(Base):
    """Like skipping a discriminator while its recent accuracy is high."""

    def setup(self):
        self.recent = []

    def loss(self, x, y, batch):
        error = super().loss(x, y, batch)
        self.recent = [*self.recent[-9:], error.item()]
        return error * 0 if error < np.mean(self.recent) else error


class Benchmark(Base):
    named = "cudnn.benchmark"

    def loss(self, x, y, batch):
        torch.backends.cudnn.benchmark = True
        return super().loss(x, y, batch)


class LazyGenerator(Base):
    named = "self.rng"

    rng = None

    def loss(self, x, y, batch):
        self.rng = self.rng or np.random.default_rng(0)
        return super().loss(x * self.rng.random(), y, batch)


class Entropy(Base):
    named = "without a name"

    def loss(self, x, y, batch):
        return super().loss(x * np.random.default_rng().random(), y, batch)


class FirstBatchScale(Base):
    scale = None

    def loss(self, x, y, batch):
        self.scale = self.scale or 1 / x.std().item()
        return super().loss(x * self.scale, y, batch)


@functools.cache
def projection(length):
    return torch.randn(length)


class RandomCache(Base):
    named = "projection"

    def setup(self):
        projection.cache_clear()  # a real child is a new process, but the stand-in's children share this one

    def loss(self, x, y, batch):
        return super().loss(x * projection(8), y, batch)


class DrawsAfterCache(Base):
    """A cache of a constant, which uses up random numbers when it's filled."""

    fixed = None

    def loss(self, x, y, batch):
        self.fixed = self.fixed or nn.init.ones_(nn.Linear(1, 1).weight).item()
        return super().loss(x + torch.randn_like(x), y, batch)


class LateCounter(Base):
    calls = 0

    def loss(self, x, y, batch):
        self.calls += 1
        return super().loss(x, y, batch) * (2 if self.calls > 6 else 1)


class LateObject(Base):
    """Counts in what looks like a library's cache, and in an object that a checkpoint can't create."""

    named = "self.calls"

    def setup(self):
        self.calls = torch.distributions.Normal(0, 1)

    def loss(self, x, y, batch):
        calls = vars(self.calls).setdefault("_all", collections.UserList())
        calls.append(1)
        return super().loss(x, y, batch) * (2 if len(calls) > 14 else 1)


class LooseMean(Base):
    def setup(self):
        self.mean = torch.zeros(8)

    def loss(self, x, y, batch):
        return super().loss(x - self.mean.lerp_(x.mean(0), 1e-3), y, batch)


class Pool(Base):
    def setup(self):
        self.pool = []

    def loss(self, x, y, batch):
        self.pool.append(x)
        return super().loss(random.choice(self.pool) if len(self.pool) > 6 else x, y, batch)


class LazyModule(Base):
    named = "G.0.weight"

    def setup(self):
        self.G[0] = nn.LazyLinear(16)


class NormalisesWeights(Base):
    def loss(self, x, y, batch):
        with torch.no_grad():
            self.G[0].weight.copy_(nn.functional.normalize(self.G[0].weight))
        return super().loss(x, y, batch)


class InitialisesFromData(Base):
    def setup(self):
        self.register_buffer("ready", torch.tensor(0, dtype=torch.uint8))

    def loss(self, x, y, batch):
        if not self.ready:
            self.G[0].weight.data.div_(self.G[0](x).std().item())
            self.ready.fill_(1)
        return super().loss(x, y, batch)


class LoaderInside(Base):
    named = "the iterator self.others"

    def setup(self):
        self.others = itertools.cycle(torch.utils.data.DataLoader(Rows(), 4, shuffle=True))

    def loss(self, x, y, batch):
        return super().loss(x + next(self.others)["x"], y, batch)


class CachingDataset(Base):
    named = "in a cache"

    def load_data(self):
        class Cached(Rows):
            @functools.cache  # noqa: B019
            def __getitem__(self, row):
                return super().__getitem__(row) | {"x": torch.randn(8)}

        return Cached()


class RareBranch(Base):
    """The state only matters in step 5, which has no audit."""

    last = 1.0

    def loss(self, x, y, batch):
        factor = self.last if batch["step"] == 5 else 1
        self.last = x.abs().mean().item()
        return super().loss(x * factor, y, batch)


CASES = [case for case in Base.__subclasses__() if case.__module__ == __name__]
REFUSED_CASES = [case for case in CASES if hasattr(case, "named")]
SAVED_CASES = [case for case in CASES if case not in REFUSED_CASES]
