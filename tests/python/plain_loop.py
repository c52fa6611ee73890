"""A plain PyTorch loop for any step, written from docs/modules.md, and the distance of its result from divco's.

It uses nothing of the package but the marks on the methods, and the child's seeds, which give it the same numbers.
"""

import copy
import functools
import inspect
import math
from collections.abc import Mapping
from typing import NamedTuple

import divco
import torch
from divco._child.training.seeds import Generators
from divco.steps import After, Update
from torch.utils.data import DataLoader, DistributedSampler

DEFAULTS = {"type": "adam", "lr": 2e-4, "beta1": 0.5, "beta2": 0.999, "epsilon": 1e-8, "weight_decay": 0}


def train(main, steps, shards=1, shard=0, seed=0):
    """Returns the Loop of `main` after the script's own `for`. Only the seeds come from divco.

    The body must have the name train_step. A Dataset gets the batches of `stand_in.Trial`: four examples, in order.
    For several shards, call this in each rank of `forked_shards.run_with_gloo`, with a `main` that uses DDP.
    """
    divco.manual_seed(seed)
    loop = main()
    wanted = inspect.signature(loop.train_step).parameters
    step = 0
    epoch = 0
    while step < steps:
        batches = _list_batches(loop.load_data(), epoch, shards, shard)
        for index, batch in enumerate(batches[: steps - step]):
            position = {"step": step, "epoch": epoch, "batch_idx": index, "is_last_batch": index == len(batches) - 1}
            divco.manual_seed(seed, step, module=loop)
            divco.manual_seed(seed, step, shard)
            loop.train_step(batch, **{name: value for name, value in position.items() if name in wanted})
            step += 1
        epoch += 1
    return loop


def _list_batches(data, epoch, shards, shard):
    if isinstance(data, divco.Data):
        data = data.train
    loader = data if isinstance(data, DataLoader) else DataLoader(data, batch_size=4, drop_last=True)
    if isinstance(loader.sampler, DistributedSampler):
        loader.sampler.set_epoch(epoch)
        return list(loader)
    batches = list(loader)
    return batches[shard::shards][: len(batches) // shards]


def construct(create, seed=0):
    """Returns the step that a child would get from a class or a function."""
    Generators().seed(seed, "construction")
    return create()


def flatten(nested):
    if isinstance(nested, Mapping):
        nested = list(nested.values())
    if isinstance(nested, (list, tuple)):
        return [leaf for part in nested for leaf in flatten(part)]
    return [nested]


class DatasetReader:
    """Reads the batches of a step's own Dataset, whose rows are dictionaries, or have the given names."""

    def __init__(self, step, names=None, seed=0):
        Generators().seed("data")
        data = step.load_data()
        self.dataset = getattr(data, "train", None) if hasattr(data, "validation") else data
        self.names = names
        self.seed = seed
        self.generators = Generators({"data": data if hasattr(data, "validation") else {"train": data}})

    def read(self, indexes, epoch):
        rows = []
        for index in indexes:
            self.generators.seed(self.seed, "row", index, epoch)
            rows.append(self.dataset[index])
        batch = torch.utils.data.default_collate(rows)
        named = batch if self.names is None else dict(zip(self.names, flatten(batch)))
        return {name: value.contiguous() if torch.is_tensor(value) else value for name, value in named.items()}


class Loop:
    """Trains the module itself. The shards run one after the other, each from the same buffers."""

    def __init__(self, step, steps, shards, seed=0, precision="float32"):
        self.step = step
        self.steps = steps
        self.shards = shards
        self.seed = seed
        self.is_bf16 = precision == "bf16"
        owners = [*reversed(type(step).__mro__), step]
        members = (member for owner in owners for member in vars(owner).items())
        marks = {name: one.divco_method for name, one in members if hasattr(one, "divco_method")}
        marks = {name: mark for name, mark in marks.items() if getattr(step, name) is not None}
        self.updates = {name: mark for name, mark in marks.items() if isinstance(mark, Update)}
        self.afters = {name: mark.update for name, mark in marks.items() if isinstance(mark, After)}
        named = list(step.named_parameters(remove_duplicate=False))
        self.weights = {
            network: {name: one for name, one in named if name.split(".")[0] == network and one.requires_grad}
            for mark in self.updates.values()
            for network in mark.networks
        }
        self.trained = {weight for weights in self.weights.values() for weight in weights.values()}
        self.settings = {name: DEFAULTS | self.read_attribute("optimizers").get(name, {}) for name in self.weights}

        own = flatten(step.create_optimizers()) if hasattr(step, "create_optimizers") else []
        self.schedulers = [one for one in own if hasattr(one, "optimizer")]
        self.own = [one for one in own if hasattr(one, "param_groups")]
        self.own += [one.optimizer for one in self.schedulers if one.optimizer not in self.own]
        owned = {weight for one in self.own for weight in list_weights(one)}
        remaining = [name for name, weights in self.weights.items() if owned.isdisjoint(weights.values())]
        self.adams = {name: self.create_adam(name) for name in remaining}
        self.generators = Generators({"self": step, "optimizers": [*self.own, *self.adams.values()]})

        self.averages = {
            name: weight.detach().clone()
            for network, weights in self.weights.items()
            for name, weight in weights.items()
            if self.settings[network].get("ema_decay")
        }
        buffers = dict(step.named_buffers())
        separate = self.list("per_shard")
        self.copies = {name: [buffers[name].clone() for _ in range(shards)] for name in separate if name in buffers}
        attributes = {name: getattr(*self.locate(name), None) for name in separate if name not in buffers}
        self.attributes = [copy.deepcopy(attributes) if shards > 1 else {} for _ in range(shards)]
        self.first = {name: tensor.detach().clone() for name, tensor in named if tensor in self.trained}

    def read_attribute(self, name):
        value = getattr(self.step, name, None)
        return value if isinstance(value, Mapping) else {}

    def list(self, attribute):
        layers = self.step.named_modules()
        return [f"{path}.{name}".lstrip(".") for path, layer in layers for name in getattr(layer, attribute, ())]

    def locate(self, path):
        *holders, name = path.split(".")
        return functools.reduce(getattr, holders, self.step), name

    def write_attributes(self, shard):
        for path, value in self.attributes[shard].items():
            setattr(*self.locate(path), value)

    def create_adam(self, network):
        own = self.settings[network]
        kind = {"adam": torch.optim.Adam, "adamw": torch.optim.AdamW}[own["type"]]
        weights = list(dict.fromkeys(self.weights[network].values()))
        return kind(weights, own["lr"], (float(own["beta1"]), own["beta2"]), own["epsilon"], own["weight_decay"])

    def find_start(self, weights):
        """Returns the step of the first update that trains any of these weights."""
        return min(mark.start for mark in self.updates.values() if not self.find_trained(mark).isdisjoint(weights))

    def find_trained(self, mark):
        return {weight for network in mark.networks for weight in self.weights[network].values()}

    def run(self, read_shard):
        """`read_shard` takes the numbers of a step and a shard, and returns new tensors."""
        for number in range(self.steps):
            for name, mark in self.updates.items():
                if number >= mark.start and (number - mark.start) % mark.every == 0:
                    self.update(name, number, read_shard)
            self.end_step(number)
        return self

    def end_step(self, number):
        for scheduler in self.schedulers:
            if number >= self.find_start(list_weights(scheduler.optimizer)):
                scheduler.step()
        for name, average in self.averages.items():
            weight = self.step.get_parameter(name)
            count = max(0, number - self.find_start([weight]))
            decay = min(self.settings[name.split(".")[0]]["ema_decay"], (2 + count) / (11 + count))
            average.lerp_(weight.detach(), 1 - decay)

    def update(self, name, number, read_shard):
        mark = self.updates[name]
        trained = self.find_trained(mark)
        start = self.copy_buffers()
        gradients = {}
        ends = []
        for shard in range(self.shards):
            for weight in self.step.parameters():
                weight.requires_grad_(weight in trained)
                weight.grad = None
            if self.shards > 1:
                self.write_buffers(start | {key: copies[shard] for key, copies in self.copies.items()})
            self.write_attributes(shard)
            batch = read_shard(number, shard) | {"step": torch.tensor(float(number))}
            self.generators.seed(self.seed, number, name, shard)
            with torch.autocast("cpu", torch.bfloat16, enabled=self.is_bf16, cache_enabled=False):
                terms = getattr(self.step, name)(batch)
            if all(weight.grad is None for weight in trained):
                self.add_terms(name, terms).backward()
            for weight in (weight for weight in trained if weight.grad is not None):
                gradients[weight] = gradients.get(weight, 0) + weight.grad.to_dense() / self.shards
            ends.append(self.copy_buffers())
            self.attributes[shard] = {path: getattr(*self.locate(path)) for path in self.attributes[shard]}

        self.write_attributes(0)
        if self.shards > 1:
            self.combine_buffers(start, ends)
        for weight in self.step.parameters():
            weight.grad = gradients.get(weight)
        self.generators.seed(self.seed, number, name, "apply")
        self.optimize(mark, number, gradients)
        with torch.no_grad():
            for after in (after for after, update in self.afters.items() if update == name):
                getattr(self.step, after)(torch.tensor(float(number)))

    def add_terms(self, name, terms):
        terms = terms if isinstance(terms, Mapping) else {name: terms}
        weights = self.read_attribute("loss_weights")
        tensors = {key: term for key, term in terms.items() if torch.is_tensor(term)}
        return sum(
            weights.get(f"{name}_{key}", weights.get(key, 1)) * one.float().mean() for key, one in tensors.items()
        )

    def copy_buffers(self):
        return {name: buffer.detach().clone() for name, buffer in self.step.named_buffers()}

    def write_buffers(self, values):
        for name, value in values.items():
            self.step.get_buffer(name).data = value.clone()

    def combine_buffers(self, start, ends):
        summed = self.list("summed")
        combined = {}
        for name, first in start.items():
            values = [end[name] for end in ends]
            if name in self.copies:
                self.copies[name] = values
                combined[name] = values[0]
            elif name in summed:
                combined[name] = first + sum(value - first for value in values)
            else:
                combined[name] = values[0]
        self.write_buffers(combined)

    def optimize(self, mark, number, gradients):
        if mark.max_grad_norm:
            torch.nn.utils.clip_grad_norm_(list(gradients), mark.max_grad_norm)
        for network in mark.networks:
            if limit := self.settings[network].get("max_grad_norm"):
                torch.nn.utils.clip_grad_norm_(set(self.weights[network].values()), limit)
            if network in self.adams:
                self.adams[network].param_groups[0]["lr"] = self.compute_rate(network, number)
        for optimizer in [*self.own, *self.adams.values()]:
            if any(weight in gradients for weight in list_weights(optimizer)):
                optimizer.step()

    def compute_rate(self, network, number):
        own = self.settings[network]
        start = self.find_start(self.weights[network].values())
        warmup = own.get("warmup", 0)
        first = own.get("decay_from", start + warmup)
        progress = max(0, number - first) / max(1, self.steps - first)
        final = own.get("final_factor", 0)
        factor = {
            "constant": 1,
            "linear": 1 + (final - 1) * progress,
            "cosine": final + (1 - final) * (1 + math.cos(math.pi * progress)) / 2,
            "exponential": own.get("final_factor", 0.01) ** progress,
        }[own.get("schedule", "constant")]
        return own["lr"] * factor * min(1, (number - start + 1) / max(1, warmup))

    def read_state(self):
        """Returns all tensors by their names in a checkpoint. Call it after `run`."""
        named = dict(self.step.named_parameters(remove_duplicate=False))
        state = dict(self.step.named_buffers(remove_duplicate=False)) | named
        state |= {f"shard{i}.{name}": all[i] for name, all in self.copies.items() for i in range(1, self.shards)}
        state |= {f"{name}.average": average for name, average in self.averages.items()}
        for optimizer in [*self.own, *self.adams.values()]:
            for name, weight in named.items():
                if "exp_avg" in optimizer.state.get(weight, {}):
                    state[f"{name}.exp_avg"] = optimizer.state[weight]["exp_avg"]
        state = {name: tensor.detach().clone() for name, tensor in state.items()}
        for optimizer in (optimizer for optimizer in self.own if hasattr(optimizer, "eval")):
            optimizer.eval()
            own = set(list_weights(optimizer))
            state |= {f"{name}.average": weight.detach().clone() for name, weight in named.items() if weight in own}
            optimizer.train()
        return state


def list_weights(optimizer):
    return [weight for group in optimizer.param_groups for weight in group["params"]]


class Errors(NamedTuple):
    """Relative L2 errors. Each figure is that of the worst network or buffer.

    Attributes:
        gradients: The error of Adam's first moments.
        weights: The error of the weights and their averages, as a share of the distance that they have moved.
        buffers: The error of all other tensors.
    """

    gradients: float
    weights: float
    buffers: float


def measure_errors(loop, weights, optimizer):
    """Compares a finished loop with the tensors of a checkpoint's two files."""
    expected = loop.read_state()
    found = weights | {name: one for name, one in optimizer.items() if name.endswith(".exp_avg") or name in expected}
    moments = [name for name in found if name.endswith(".exp_avg")]
    trained = [name for name in weights if name.removesuffix(".average") in loop.first]
    assert trained, "the checkpoint has no trained weight"

    def join(tensors):
        real = [torch.view_as_real(one) if one.is_complex() else one for one in tensors]
        return torch.cat([one.double().flatten() for one in real])

    def measure(names):
        ours = join(expected[name] for name in names)
        theirs = join(found[name] for name in names)
        origin = join(loop.first[name.removesuffix(".average")] for name in names) if names[0] in trained else 0
        difference = torch.where(ours == theirs, 0, ours - theirs)  # masks have infinities
        return difference.norm() / (ours - origin).norm().clamp(min=1e-12)

    def find_worst(groups):
        return float(torch.tensor([0.0, *map(measure, groups)]).max())  # unlike Python's max, it keeps a NaN

    def group(names):
        return [[name for name in names if name.split(".")[0] == one] for one in {n.split(".")[0] for n in names}]

    buffers = [[name] for name in found if name not in trained and name not in moments]
    return Errors(find_worst(group(moments)), find_worst(group(trained)), find_worst(buffers))
