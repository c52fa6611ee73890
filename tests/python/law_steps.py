"""The loops of test_laws.py: every example, and each kind of state that real trainings carry."""

import copy
import os
import pathlib
import random
import signal
import sys
from unittest import mock

import divco
import iteration_steps
import markers
import torch
from divco import Loop
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, StackDataset
from trainers import Trainer

EXAMPLE_FOLDER = pathlib.Path(__file__).resolve().parents[2] / "examples/python"
sys.path.append(str(EXAMPLE_FOLDER))

EVERY = 3
KILLED_IN = 4


class Fit(Trainer):
    """A file such as kill-Fit makes it kill its process once."""

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(nn.Linear(4, 8), nn.Tanh(), nn.Linear(8, 4))
        self.optimizer = torch.optim.SGD(self.G.parameters(), 0.2, momentum=0.5)

    def load_data(self):
        return DataLoader(StackDataset(x=torch.randn(24, 4), y=torch.randn(24, 4)), batch_size=4, shuffle=True)

    def train_step(self, batch, step):
        if step == KILLED_IN and markers.take(f"kill-{type(self).__name__}"):
            os.kill(os.getpid(), signal.SIGKILL)
        loss = self.loss(batch["x"], batch["y"])
        self.optimizer.zero_grad()
        loss.backward()
        self.optimizer.step()
        with torch.no_grad():
            self.follow(step)
        return loss

    def loss(self, x, y):
        return F.mse_loss(self.G(x), y)

    def follow(self, step):
        pass

    def predict(self, x):
        return self.G(x)

    @torch.no_grad()
    def validate(self):
        x = torch.eye(4)
        return {"error": F.mse_loss(self.predict(x), x.cos())}


class OwnAverage(Fit):
    def __init__(self):
        super().__init__()
        self.shadow = {name: weight.detach().clone() for name, weight in self.G.named_parameters()}

    def follow(self, step):
        for name, weight in self.G.named_parameters():
            self.shadow[name].lerp_(weight, 0.5)

    def predict(self, x):
        return torch.func.functional_call(self.G, self.shadow, x)


class History:
    """Keeps rows until it's full, and then trades new ones for old ones at random."""

    def __init__(self, size):
        self.size = size
        self.images = []

    def query(self, rows):
        return torch.cat([self.trade(row) for row in rows.detach().split(1)])

    def trade(self, row):
        if len(self.images) < self.size:
            self.images.append(row)
            return row
        place = random.randrange(self.size)
        old = self.images[place]
        self.images[place] = row
        return old


class Pool(Fit):
    """Its pool fills up in the second step."""

    def __init__(self):
        super().__init__()
        self.pool = History(6)

    def loss(self, x, y):
        return super().loss(x, y + self.pool.query(self.G(x)))

    def predict(self, x):
        return self.G(x) + sum(self.pool.images)


class EpochEnd(Fit):
    present_rate = 0.2

    def follow(self, step):
        if (step + 1) % 2 == 0:
            self.present_rate /= 2
            self.optimizer.param_groups[0]["lr"] = self.present_rate

    def validate(self):
        return {"rate": self.present_rate}


class Copy:
    def __init__(self, network):
        self.network = copy.deepcopy(network).requires_grad_(False)


class Taught(Fit):
    """Its teacher's parameters lie outside its modules."""

    def __init__(self):
        super().__init__()
        self.teacher = Copy(self.G)

    def loss(self, x, y):
        return super().loss(x, y) + super().loss(x, self.teacher.network(x))

    def follow(self, step):
        for old, new in zip(self.teacher.network.parameters(), self.G.parameters()):
            old.lerp_(new, 0.1)

    def predict(self, x):
        return self.teacher.network(x)


class TeacherInExtraState(Taught):
    def get_extra_state(self):
        return self.teacher.network.state_dict()

    def set_extra_state(self, state):
        self.teacher.network.load_state_dict(state)


class Frequencies(Fit):
    """Has random constants outside its trained network."""

    def __init__(self):
        super().__init__()
        self.embed = nn.Linear(4, 4).requires_grad_(False)
        self.embed.register_buffer("frequencies", torch.randn(4))

    def loss(self, x, y):
        return F.mse_loss(self.predict(x), y)

    def predict(self, x):
        return self.G(torch.sin(self.embed(x) * self.embed.frequencies))


class Codebook(Fit):
    """Replaces a code by a row of each batch, and counts the rows in a buffer that no state_dict has."""

    def __init__(self):
        super().__init__()
        self.register_buffer("codes", torch.randn(3, 4))
        self.register_buffer("seen", torch.ones(()), persistent=False)

    def loss(self, x, y):
        self.codes[random.randrange(3)] = y[0]
        self.seen += len(x)
        return super().loss(x, self.quantize(y))

    def quantize(self, rows):
        return self.codes[torch.cdist(rows, self.codes).argmin(1)]

    def predict(self, x):
        return self.quantize(self.G(x)) / self.seen


def run_on_noise(example, width, has_labels=True):
    """Calls the `main` of an example, with noise instead of Fashion-MNIST."""
    images = torch.randint(256, (400, 1, 28, 28), dtype=torch.uint8, generator=torch.Generator().manual_seed(0))
    data = (images, torch.arange(400) % 10) if has_labels else images
    main = mock.patch.object(example, "read_fashion_mnist", mock.Mock(return_value=data))(example.main)
    return main(batch_size=4, width=width)


def create_classes():
    import divco_classes

    return run_on_noise(divco_classes, width=4)


def create_domains():
    import divco_domains

    return run_on_noise(divco_domains, width=4)


def create_flow():
    import flow_matching

    return run_on_noise(flow_matching, width=4)


def create_pairs():
    import divco_pairs

    return run_on_noise(divco_pairs, width=4)


def create_script():
    import own_script

    return own_script.main()


def create_stylegan2():
    import stylegan2

    return run_on_noise(stylegan2, width=2, has_labels=False)


TRAINERS = [OwnAverage, Pool, EpochEnd, Taught, TeacherInExtraState, Frequencies, Codebook]
TRAINERS += [iteration_steps.Accumulating, iteration_steps.Switching, iteration_steps.WithTrainer]
STATEFUL = {kind.__name__: kind.main for kind in TRAINERS}
EXAMPLES = {
    "divco_classes": create_classes,
    "divco_domains": create_domains,
    "divco_pairs": create_pairs,
    "flow_matching": create_flow,
    "own_script": create_script,
    "stylegan2": create_stylegan2,
}
"""By the name of their file."""

CASES = STATEFUL | EXAMPLES


def main(case):
    """Gives a case a short period, and the metric `trace`, which depends on all that its validation returns."""

    def create_traced_loop(train_step, data, *, validate, **options):
        def validate_with_trace():
            results = validate()
            values = torch.cat([torch.as_tensor(value).flatten().double() for value in results.values()])
            return results | {"trace": values @ torch.arange(len(values)).double().cos()}

        return Loop(train_step, data, validate=validate_with_trace, **options | {"validate_every": EVERY})

    return mock.patch.object(divco, "Loop", create_traced_loop)(CASES[case])()


def measure(loop):
    """Returns the numbers of a validation in plain PyTorch, with the seed of shard 0."""
    torch.manual_seed(0)
    return {name: float(value) for name, value in loop.validate().items() if torch.as_tensor(value).numel() == 1}
