"""Loops with planted faults. A comment marks the line that an explanation must name."""

import copy
import inspect
import math
import pathlib

import divco
import numpy
import PIL.Image
import torch
from torch import nn, optim
from torch.nn import functional as F
from torch.utils.checkpoint import checkpoint
from trainers import Numbering

BAD_ROW = 13
LAST_STEP = 12


class Clips(torch.utils.data.Dataset):
    """Positive values with a file name. One row has the same value everywhere."""

    def __init__(self, bad_value):
        self.bad_value = bad_value

    def __len__(self):
        return 48

    def __getitem__(self, row):
        x = 1.5 + torch.sin(torch.arange(1.0, 9.0) * (row + 1))
        if row == BAD_ROW and self.bad_value is not None:
            x.fill_(self.bad_value)
        return {"x": x, "path": f"clip{row}.wav"}


class Base(Numbering):
    bad_value = 0.0

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(nn.Linear(8, 8), nn.Linear(8, 8))
        self.register_buffer("level", torch.zeros(()))
        self.optimizer = self.create_optimizer()

    def create_optimizer(self):
        return optim.Adam(self.G.parameters(), 2e-4)

    def load_data(self):
        return Clips(self.bad_value)

    def term(self, x, batch):
        return self.G(x).square()

    def train_step(self, batch):
        plain = self.G(torch.ones_like(batch["x"])).square().mean()
        odd = self.term(batch["x"], batch).mean()
        (plain + odd).backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return {"plain": plain, "odd": odd}


class BlankImage(Base):
    def term(self, x, batch):
        standard = (x - x.mean(1, keepdim=True)) / x.std(1, keepdim=True)  # fault
        return self.G(standard).square()


class Photos(torch.utils.data.Dataset):
    """Lists its files as torchvision's ImageFolder does."""

    def __init__(self, root):
        self.root = root
        self.samples = [(str(file), 0) for file in sorted(pathlib.Path(root).glob("*/*.png"))]

    def __len__(self):
        return len(self.samples)

    def __getitem__(self, row):
        pixels = numpy.array(PIL.Image.open(self.samples[row][0]))
        return {"image": torch.from_numpy(pixels).permute(2, 0, 1) / 255}


def train_on_folder():
    G = nn.Conv2d(3, 3, 1)
    optimizer = optim.Adam(G.parameters())

    def train_step(batch):
        centred = batch["image"] - batch["image"].mean((1, 2, 3), keepdim=True)
        loss = G(centred / centred.std((1, 2, 3), keepdim=True)).square().mean()  # fault
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, Photos("images"))


class SilentClip(Base):
    def term(self, x, batch):
        spectrum = torch.fft.rfft(x).abs().log()  # fault
        return (self.G(x)[:, :5] - spectrum).square()


class RootInLastStep(Base):
    def term(self, x, batch):
        error = self.G(x).square().mean() * (LAST_STEP - 1 - batch["step"])
        return error.sqrt()  # fault


class HalfOverflow(Base):
    bad_value = 300.0

    def term(self, x, batch):
        with torch.autocast("cpu", torch.float16):
            power = F.linear(x, x)  # fault
        return self.G(power.float().diagonal()[:, None].expand(-1, 8) / 1000).square()


class BufferOnly(Base):
    def term(self, x, batch):
        self.level = self.level.lerp(x.sum(1).log().mean(), 0.1)  # fault
        return self.G(x).square()


class GuardedLoss(Base):
    def term(self, x, batch):
        loss = self.G(x / x.sum(1, keepdim=True)).square().mean()  # fault
        return torch.where(loss.isfinite(), loss, 0)


class GuardedRoot(Base):
    def term(self, x, batch):
        energy = (self.G(x) * x).square().sum(1)
        root = energy.sqrt()  # fault
        return torch.where(energy > 0, root, 0)


class Angle(Base):
    """The backward pass of acos makes its own NaN."""

    def term(self, x, batch):
        cosine = self.G(x).tanh() / 2 + 2 * (x == 0)
        return cosine.acos()  # fault


class MaskBesideFault(Base):
    def term(self, x, batch):
        out = self.G(x)
        harmless = torch.where(x < 0, (-x).log(), 0)
        mask = torch.full((8,), -math.inf).index_fill(0, torch.arange(4), 0)
        scores = out + mask + harmless
        gain = x.sum(1, keepdim=True).reciprocal()  # fault
        return ((scores + gain).softmax(1) * out).square()


class NanInData(Base):
    bad_value = math.nan

    def term(self, x, batch):
        return self.G(x).square()  # fault


class Checkpointed(Base):
    def block(self, x):
        return self.G(x / x.sum(1, keepdim=True))  # fault

    def term(self, x, batch):
        return checkpoint(self.block, x, use_reentrant=False).square()


class Compiled(Base):
    def __init__(self):
        super().__init__()
        self.normalize = torch.compile(self.normalize, backend="aot_eager")

    def normalize(self, x):
        return self.G(x / x.sum(1, keepdim=True))  # fault

    def term(self, x, batch):
        return self.normalize(x).square()


class OwnFunction(Base):
    class Scale(torch.autograd.Function):
        @staticmethod
        def forward(context, out, x):
            context.save_for_backward(x)
            return out * x

        @staticmethod
        def backward(context, gradient):
            return gradient / context.saved_tensors[0], None  # fault

    def term(self, x, batch):
        return self.Scale.apply(self.G(x), x).square()


class HighRate(Base):
    bad_value = None

    def create_optimizer(self):
        return optim.SGD(self.G.parameters(), lr=1e25)

    def term(self, x, batch):
        return self.G(x).square()  # fault

    def train_step(self, batch):
        loss = self.term(batch["x"], batch).mean()
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss


class OverflowingRate(Base):
    bad_value = None

    def create_optimizer(self):
        return optim.SGD(self.G.parameters(), lr=1e38)

    def term(self, x, batch):
        return 1000 * self.G(x).square()


class SpoiledTeacher(Base):
    bad_value = None

    def __init__(self):
        super().__init__()
        self.teacher = copy.deepcopy(self.G[0]).requires_grad_(False)

    def train_step(self, batch):
        losses = super().train_step(batch)
        with torch.no_grad():
            self.teacher.weight += (self.G[0].weight - self.teacher.weight) / (6 - batch["step"])  # fault
        return losses


class DroppedWords(Base):
    """The short row is ordinary, but the dropout sometimes takes its only word."""

    def term(self, x, batch):
        is_word = (x > 0) | (torch.arange(8) == 0)
        kept = is_word & ((torch.rand_like(x) > 0.6) | (torch.arange(8) == 7))
        return (self.G(x).square() * kept).sum(1) / kept.sum(1)  # fault


class NanInTable(Base):
    def __init__(self):
        super().__init__()
        self.register_buffer("table", (LAST_STEP - 2 - torch.arange(LAST_STEP)).sqrt())

    def term(self, x, batch):
        return self.G(x).square() * self.table[int(batch["step"])]  # fault


def find_line(case):
    """Returns the start of the place that an explanation must name for a case."""
    lines, first = inspect.getsourcelines(case)
    [offset] = [offset for offset, line in enumerate(lines) if line.rstrip().endswith("# fault")]
    return f"faulty_steps.py:{first + offset},"


def create(fault):
    """Returns a case by its name, for a sweep over all of them."""
    return globals()[fault].main()
