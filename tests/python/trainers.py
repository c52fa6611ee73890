"""A base for test scripts that differ in a method or two. A script without such relatives is a plain `main`."""

import divco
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
        return divco.Loop(self.train_step, self.load_data(), **options)

    def load_data(self):
        """None if `divco.run` gets the data."""
        return None
