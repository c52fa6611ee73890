"""Trains a step with divco and with a plain PyTorch loop, on the same rows and with the same random numbers.

The loop is written from docs/steps.md. It uses torch.optim, and nothing of the package but the marks on the methods.
"""

import json
import math
import pathlib
import tempfile
from typing import NamedTuple

import divco
import numpy as np
import torch
from divco import _parity
from divco._program import call, to_changes
from safetensors.torch import load_file
from torch.utils._python_dispatch import TorchDispatchMode

EPOCH_ORDER = 2
OWN_STEP = 80
MAX_UPDATES = 16
DEFAULTS = {"type": "adam", "lr": 2e-4, "beta1": 0.5, "beta2": 0.999, "epsilon": 1e-8, "weight_decay": 0}


def philox(c0, c1, c2, c3, seed):
    """Returns the four words of Philox4x32-10 for each counter (Salmon et al., SC 2011)."""
    c0, c1, c2, c3 = (np.asarray(word, dtype=np.uint64) for word in np.broadcast_arrays(c0, c1, c2, c3))
    k0 = seed % 2**32
    k1 = seed >> 32
    for _ in range(10):
        p0 = c0 * 0xD2511F53
        p1 = c2 * 0xCD9E8D57
        c0 = (p1 >> 32) ^ c1 ^ k0
        c1 = p1 % 2**32
        c2 = (p0 >> 32) ^ c3 ^ k1
        c3 = p0 % 2**32
        k0 = (k0 + 0x9E3779B9) % 2**32
        k1 = (k1 + 0xBB67AE85) % 2**32
    return np.stack([c0, c1, c2, c3], 1)


def choose_rows(seed, step, count, batch_size):
    epoch, batch = divmod(step, count // batch_size)
    words = philox(0, EPOCH_ORDER << 24, np.arange(count), epoch, seed)
    order = np.argsort(words[:, 1] << 32 | words[:, 0], kind="stable")
    return torch.from_numpy(order[batch * batch_size : (batch + 1) * batch_size])


class Draws(TorchDispatchMode):
    """Gives PyTorch's random operators the trainer's numbers."""

    def __init__(self, seed, step, method, shard):
        super().__init__()
        self.address = (OWN_STEP << 24 | method, shard, step, seed)
        self.block = 0
        self.is_dropout = False

    def __torch_dispatch__(self, operator, types, args=(), kwargs=None):
        names = [argument.name for argument in operator._schema.arguments]
        given = dict(zip(names, args)) | (kwargs or {})
        result = operator(*args, **(kwargs or {}))
        name = operator.overloadpacket.__name__.removesuffix("_like")
        if torch.Tag.nondeterministic_seeded not in operator.tags or "attention" in name:
            return result

        u = self.draw(result.shape)
        low = given.get("low", given.get("from", 0))
        match name:
            case "randn" | "normal" | "normal_":
                values = (2 * u - 1).erfinv() * math.sqrt(2) * given.get("std", 1) + given.get("mean", 0)
            case "rand" | "uniform_":
                values = u * (given.get("to", 1) - low) + low
            case "randint" | "random_":
                values = (u * (given.get("high", given.get("to")) - low)).floor() + low
            case "randperm":
                values = u.argsort(stable=True)
            case "exponential_":
                values = -u.log() / given.get("lambd", 1)
            case "bernoulli_":
                values = u >= 1 - given.get("p", 0.5) if self.is_dropout else u < given.get("p", 0.5)
            case "bernoulli":
                values = u < given.get("p", given["self"])
        return result.copy_(values)

    def draw(self, shape):
        blocks = math.ceil(shape.numel() / 16) * 4
        words = philox(self.block + np.arange(blocks), *self.address).reshape(-1)[: shape.numel()]
        self.block += blocks
        return torch.from_numpy(((words >> 9) + 0.5) / 2**23).float().view(shape)


class DropoutCalls(torch.overrides.TorchFunctionMode):
    """Tells `Draws` whether bernoulli_ is the user's own call, or a part of dropout."""

    def __init__(self, draws):
        super().__init__()
        self.draws = draws

    def __torch_function__(self, function, types, args=(), kwargs=None):
        self.draws.is_dropout = function is not torch.Tensor.bernoulli_
        return function(*args, **(kwargs or {}))


class Loop:
    """Trains the module itself. The shards run one after the other, each from the same buffers."""

    def __init__(self, step, steps, shards, seed=0):
        self.step = step
        self.steps = steps
        self.shards = shards
        self.seed = seed
        owners = [*reversed(type(step).__mro__), step]
        members = (member for owner in owners for member in vars(owner).items())
        marks = {name: one.divco_method for name, one in members if hasattr(one, "divco_method")}
        self.marks = {name: mark for name, mark in marks.items() if getattr(step, name) is not None}
        self.updates = {name: mark for name, mark in self.marks.items() if mark.trains}
        named = list(step.named_parameters(remove_duplicate=False))
        self.weights = {
            network: {name: one for name, one in named if name.split(".")[0] == network and one.requires_grad}
            for mark in self.updates.values()
            for network in mark.trains
        }
        self.settings = {name: DEFAULTS | getattr(step, "optimizers", {}).get(name, {}) for name in self.weights}
        self.optimizers = {name: self.create_optimizer(name) for name in self.weights}
        self.trained = {weight for weights in self.weights.values() for weight in weights.values()}
        self.averages = {
            name: weight.detach().clone()
            for network, weights in self.weights.items()
            for name, weight in weights.items()
            if self.settings[network].get("average")
        }
        self.copies = {name: [step.get_buffer(name).clone() for _ in range(shards)] for name in self.list("per_shard")}

    def list(self, attribute):
        layers = self.step.named_modules()
        return [f"{path}.{name}".lstrip(".") for path, layer in layers for name in getattr(layer, attribute, ())]

    def create_optimizer(self, network):
        own = self.settings[network]
        kind = {"adam": torch.optim.Adam, "adamw": torch.optim.AdamW}[own["type"]]
        weights = list(dict.fromkeys(self.weights[network].values()))
        return kind(weights, own["lr"], (float(own["beta1"]), own["beta2"]), own["epsilon"], own["weight_decay"])

    def read_buffers(self):
        tensors = [*self.step.named_buffers(), *self.step.named_parameters()]
        return {name: tensor for name, tensor in tensors if tensor not in self.trained}

    def run(self, read_batch):
        """`read_batch` returns the whole batch of a step."""
        for number in range(self.steps):
            batch = read_batch(number)
            for index, (name, mark) in enumerate(self.updates.items()):
                if number % mark.every == 0:
                    self.update(name, index, number, batch)
            for name, average in self.averages.items():
                decay = min(self.settings[name.split(".")[0]]["average"], (2 + number) / (11 + number))
                average.lerp_(self.step.get_parameter(name).detach(), 1 - decay)

    def update(self, name, index, number, batch):
        trained = {weight for network in self.updates[name].trains for weight in self.weights[network].values()}
        start = {key: buffer.detach().clone() for key, buffer in self.read_buffers().items()}
        gradients = {weight: torch.zeros_like(weight) for weight in trained}
        ends = []
        for shard in range(self.shards):
            for weight in self.step.parameters():
                weight.requires_grad_(weight in trained)
                weight.grad = None
            for key, buffer in self.read_buffers().items():
                buffer.data = (self.copies[key][shard] if key in self.copies else start[key]).clone()
            rows = {key: tensor.chunk(self.shards)[shard].clone() for key, tensor in batch.items()}
            terms = self.call(name, number, index, shard, rows | {"step": torch.tensor(float(number))})
            if all(weight.grad is None for weight in trained):
                self.add_terms(name, terms).backward()
            for weight in (weight for weight in trained if weight.grad is not None):
                gradients[weight] += weight.grad / self.shards
            ends.append({key: buffer.detach().clone() for key, buffer in self.read_buffers().items()})

        self.combine_buffers(start, ends)
        for weight, gradient in gradients.items():
            weight.grad = gradient
        for network in self.updates[name].trains:
            self.optimize(network, number)
        for position, after in enumerate(key for key, mark in self.marks.items() if mark.follows == name):
            with torch.no_grad():
                self.call(after, number, index + (position + 1) * MAX_UPDATES, 0, torch.tensor(float(number)))

    def call(self, name, number, index, shard, argument):
        with Draws(self.seed, number, index, shard) as draws, DropoutCalls(draws):
            return getattr(self.step, name)(argument)

    def add_terms(self, name, terms):
        terms = {name: terms} if isinstance(terms, torch.Tensor) else terms
        weights = getattr(self.step, "weights", {})
        return sum(weights.get(f"{name}_{key}", weights.get(key, 1)) * one.float().mean() for key, one in terms.items())

    def combine_buffers(self, start, ends):
        summed = self.list("summed")
        for key, buffer in self.read_buffers().items():
            values = [end[key] for end in ends]
            if key in self.copies:
                self.copies[key] = values
            elif key in summed:
                buffer.data = start[key] + sum(value - start[key] for value in values)
            else:
                buffer.data = torch.stack(values).double().mean(0).to(buffer.dtype)

    def optimize(self, network, number):
        own = self.settings[network]
        warmup = own.get("warmup", 0)
        first = own.get("decay_from", warmup)
        progress = max(0, number - first) / max(1, self.steps - first)
        final = own.get("final_factor", 0)
        factor = {
            "constant": 1,
            "linear": 1 + (final - 1) * progress,
            "cosine": final + (1 - final) * (1 + math.cos(math.pi * progress)) / 2,
            "exponential": own.get("final_factor", 0.01) ** progress,
        }[own.get("schedule", "constant")]
        (group,) = self.optimizers[network].param_groups
        group["lr"] = own["lr"] * factor * min(1, (number + 1) / max(1, warmup))
        if own.get("clip"):
            torch.nn.utils.clip_grad_norm_(group["params"], own["clip"])
        self.optimizers[network].step()

    def read_state(self):
        """Returns all tensors by their names in a checkpoint."""
        state = dict(self.step.named_buffers(remove_duplicate=False))
        state |= self.step.named_parameters(remove_duplicate=False)
        state |= {name: torch.stack(copies) for name, copies in self.copies.items()}
        state |= {f"{name}.average": average for name, average in self.averages.items()}
        for network, weights in self.weights.items():
            for name, weight in weights.items():
                state[f"{name}.exp_avg"] = self.optimizers[network].state[weight]["exp_avg"]
        return {name: tensor.detach().clone() for name, tensor in state.items()}


class Errors(NamedTuple):
    """Relative L2 errors. Gradients are Adam's first moments. Each figure is that of the worst network or buffer."""

    gradients: float
    weights: float
    buffers: float


def measure_errors(expected, found):
    def measure(groups):
        errors = [0.0]
        for names in groups:
            ours, theirs = (
                torch.cat([state[name].double().flatten() for name in names]) for state in (expected, found)
            )
            errors.append(float((ours - theirs).norm() / ours.norm().clamp(min=1e-12)))
        return float(np.max(errors))  # unlike max, it keeps a NaN

    def group(names):
        return [[name for name in names if name.split(".")[0] == one] for one in {n.split(".")[0] for n in names}]

    moments = [name for name in found if name.endswith(".exp_avg")]
    weights = [name for name in found if name.removesuffix(".average") + ".exp_avg" in found]
    buffers = [[name] for name in found if name not in weights and ".exp_avg" not in name]
    return Errors(measure(group(moments)), measure(group(weights)), measure(buffers))


def train_in_pytorch(step, read_batch, steps, shards, nudge=False):
    """Returns the state after a training, and leaves the step as it was. `nudge` changes the weights' last bits."""
    flags = {weight: weight.requires_grad for weight in step.parameters()}
    with _parity._restored(step):
        for weight in (weight for weight, flag in flags.items() if flag and nudge):
            weight.data = torch.nextafter(weight.data, weight.data * 2 * torch.rand_like(weight))
        loop = Loop(step, steps, shards)
        loop.run(read_batch)
        state = loop.read_state()
    for weight, flag in flags.items():
        weight.requires_grad_(flag)
    return state


def read_checkpoint(results, trial):
    """Returns the weights, buffers and moments of a trial's last checkpoint."""
    manifests = pathlib.Path(results).rglob("manifest.json")
    folder = next(file.parent for file in manifests if trial.weights_sha256 in file.read_text())
    return load_file(folder / "weights.safetensors") | load_file(folder / "optimizer.safetensors")


def compare(step, source, *, rows=None, steps=1, batch_size=4, shards=2, workers=(1, 2), **settings):
    """Trains a step on `source`, which is as for divco.run, and checks that all numbers of workers give one hash.

    For more than one step, `rows` must have all training rows by name, and the source must neither crop nor mirror.
    Returns the errors against PyTorch, and PyTorch's against itself if the weights change in their last bits.
    """
    settings |= {"batch_size": batch_size, "steps": steps, "seed": 0}
    goal = f"loss_{next(iter(Loop(step, steps, shards).updates))}"
    with tempfile.TemporaryDirectory() as folder:
        trials = []
        for count in workers:
            options = {"results": f"{folder}/{count}", "devices": f"cpu:{count}", "resources": {"workers": count}}
            sweep = divco.run(
                source, step=step, goal=goal, shards={"data": shards}, progress=False, **options, **settings
            )
            trials.append(sweep[0])
        assert len({trial.weights_sha256 for trial in trials}) == 1, "the weights depend on the number of workers"
        found = read_checkpoint(folder, trials[0])
        first = None if rows else read_first_batch(source, settings, folder)

    def read_batch(number):
        if rows is None:
            assert number == 0, "more than one step needs rows="
            return first
        return {name: tensor[choose_rows(0, number, len(tensor), batch_size)] for name, tensor in rows.items()}

    expected = train_in_pytorch(step, read_batch, steps, shards)
    nudged = train_in_pytorch(step, read_batch, steps, shards, nudge=True)
    return measure_errors(expected, found), measure_errors(expected, {n: nudged[n] for n in found if n in nudged})


def read_first_batch(source, settings, folder):
    source = json.dumps(source) if isinstance(source, dict) else source
    changes = to_changes((settings | {"shards.data": 1}).items())
    shapes = call("shapes", source, *changes, "--missing", "step", "--examples", f"{folder}/batch")
    batch = load_file(f"{folder}/batch")
    return batch | {one["name"]: batch[one["name"]].long() for one in shapes["tensors"] if one["is_integer"]}
