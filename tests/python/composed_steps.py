"""Small steps, composed of kinds of state, of the places that write it, and of those that read it."""

import collections
import dataclasses
import re

import divco
import numpy as np
import torch
from ordinary_steps import Rows
from torch import nn

EPOCH = 3
PLACES = ["update", "second update", "update at an epoch's end", "after", "epoch's end", "sample", "measure"]


class Meter:
    def __init__(self):
        self.total = 0.0
        self.count = 1

    def add(self, number):
        self.total += number
        self.count += 1


class Average:
    """Like the EMAs of libraries, it saves copies."""

    def __init__(self):
        self.shadow = [nn.Parameter(torch.zeros(()), requires_grad=False)]

    def state_dict(self):
        return {"shadow": self.shadow[0].clone()}

    def load_state_dict(self, state):
        self.shadow[0].data = state["shadow"].clone()


@dataclasses.dataclass
class Kind:
    """`write` gets a value and a number, and returns the next value. `read` returns a value as a number."""

    create: object
    write: object
    read: object = float


def in_place(change):
    def write(value, number):
        change(value, number)
        return value

    return write


def rotate(queue, number):
    oldest = next(iter(queue))
    queue[oldest] = queue.pop(oldest) + number


KINDS = {
    "counter": Kind(int, lambda old, _: old + 1),
    "toggle": Kind(bool, lambda old, _: not old),
    "flag": Kind(bool, lambda *_: True),
    "first value": Kind(lambda: None, lambda old, new: old or new, lambda value: value or 0),
    "last value": Kind(float, lambda _, new: new),
    "two last values": Kind(lambda: (0, 0), lambda old, new: (old[1], new), sum),
    "list": Kind(list, in_place(list.append), sum),
    "deque": Kind(lambda: collections.deque(maxlen=3), in_place(collections.deque.append), sum),
    "set": Kind(set, in_place(lambda old, _: old.add(len(old))), len),
    "dictionary": Kind(dict, in_place(lambda old, new: old.setdefault(len(old), torch.tensor(new))), len),
    "queue": Kind(lambda: {"a": 0, "b": 1, "c": 2}, in_place(rotate), lambda value: next(iter(value.values()))),
    "tensor": Kind(lambda: torch.zeros(()), torch.Tensor.add_),
    "growing tensor": Kind(lambda: torch.zeros(0), lambda old, new: torch.cat([old, torch.tensor([new])]), sum),
    "cache buffer": Kind(lambda: nn.Buffer(torch.zeros(()), persistent=False), torch.Tensor.add_),
    "array": Kind(lambda: np.zeros(2), np.ndarray.__iadd__, sum),
    "object": Kind(Meter, in_place(Meter.add), lambda meter: meter.total / meter.count),
    "state_dict": Kind(Average, in_place(lambda old, new: old.shadow[0].data.add_(new)), lambda one: one.shadow[0]),
    "outer module": Kind(
        lambda: [nn.Linear(1, 1).requires_grad_(False)],
        in_place(lambda old, new: old[0].bias.add_(new)),
        lambda value: value[0].bias,
    ),
}


@dataclasses.dataclass
class Piece:
    """One attribute of a step."""

    kind: str
    writers: list[str]
    readers: list[str]
    is_declared: bool = False

    @property
    def rule(self):
        return "per_shard" if any("update" in place for place in self.writers) else "replicated"


class Composed(nn.Module):
    optimizers = {"G": {"lr": 0.05}}
    pieces = {}

    def __init__(self):
        super().__init__()
        self.G = nn.Linear(8, 4)
        for name, piece in self.pieces.items():
            setattr(self, name, KINDS[piece.kind].create())

    def load_data(self):
        return Rows()

    def visit(self, place, source):
        """Reads the state of a place, and then writes it. Returns a factor that depends on what it has read."""
        factor = 1.0
        for name, piece in self.pieces.items():
            kind = KINDS[piece.kind]
            if place in piece.readers:
                factor += 0.01 * float(kind.read(getattr(self, name)))
            if place in piece.writers:
                setattr(self, name, kind.write(getattr(self, name), source.abs().mean().item()))
        return factor

    @divco.update("G")
    def g(self, batch):
        out = self.G(batch["x"])
        if (batch["step"] + 1) % EPOCH == 0:
            out = out * self.visit("update at an epoch's end", out)
        return (out * self.visit("update", out) - batch["y"]).square()

    @divco.update("G", every=2)
    def shrink(self, batch):
        out = self.G(batch["x"])
        return (out * self.visit("second update", out)).square()

    @divco.after("g")
    def follow(self, step):
        self.G.bias.mul_(self.visit("after", self.G.weight))
        if (step + 1) % EPOCH == 0:
            self.G.bias.mul_(self.visit("epoch's end", self.G.weight))

    def sample(self, batch):
        return {"y": self.G(batch["x"]) * self.visit("sample", batch["x"])}

    def measure(self, batch, sample):
        return {"error": (sample["y"] * self.visit("measure", batch["x"]) - batch["y"]).square()}


def compose(pieces):
    named = {f"state{position}": piece for position, piece in enumerate(pieces)}
    members = {"pieces": named, "per_shard": (), "replicated": ()}
    for name, piece in named.items():
        members[piece.rule] += (name,) if piece.is_declared else ()
    return type("Step", (Composed,), members)


def find_line(message):
    """Returns the line that a message asks for, or None."""
    match = re.search("the line `(.*?)`", message)
    return match and match[1]


def paste(create, message):
    """Returns a subclass with the line of a message."""
    members = {}
    exec(find_line(message), {}, members)
    return type(create.__name__, (create,), members)
