"""A base for test scripts that differ in a method or two. A script without such relatives is a plain `main`."""

import inspect
import types

import divco
import torch
from torch import nn


class Trainer(nn.Module):
    """Subclasses create their networks and optimizers, and define `load_data` and `train_step`."""

    validate = None
    validate_every = None
    separate = ()
    """The argument per_shard of the loop."""

    @classmethod
    def main(cls, **arguments):
        """The function that `divco.run` and `stand_in.Trial` get."""
        return cls(**arguments).create_loop()

    def create_loop(self):
        options = {"validate": self.validate, "validate_every": self.validate_every, "per_shard": self.separate}
        return divco.Loop(self.choose_body(), self.load_data(), **options)

    def choose_body(self):
        return self.train_step

    def load_data(self):
        """None if `divco.run` gets the data."""
        return None


class Numbering(Trainer):
    """Adds the step's number to each batch, as `batch["step"]`. So the methods of subclasses needn't pass it on."""

    def choose_body(self):
        return types.MethodType(train_step, self)


def train_step(self, batch, step):
    position = {"step": step} if "step" in inspect.signature(self.train_step).parameters else {}
    return self.train_step(batch | {"step": torch.tensor(float(step), device="cpu")}, **position)
