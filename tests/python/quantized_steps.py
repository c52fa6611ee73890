"""A LoRA on a quantized base, with an optimizer whose state is quantized: torchao's, bitsandbytes' or small ones."""

import functools
import os
import signal

import markers
import torch
from iteration_steps import Data
from torch import nn
from torch.nn import functional as F

WIDTH = 64
"""The libraries only quantize the state of at least 4,096 weights."""


class Quantized(torch.Tensor):
    """Like torchao's tensors, it has few operators, and its copies share its memory."""

    def __new__(cls, codes, scale, levels):
        return torch.Tensor._make_wrapper_subclass(cls, codes.shape, device=codes.device)

    def __init__(self, codes, scale, levels):
        self.codes = codes
        self.scale = scale
        self.levels = levels

    def __tensor_flatten__(self):
        return ["codes", "scale"], [self.levels]

    @classmethod
    def __tensor_unflatten__(cls, parts, context, size, stride):
        return cls(parts["codes"], parts["scale"], *context)

    @classmethod
    def __torch_dispatch__(cls, operator, types, arguments, keywords=None):
        if operator not in (torch.ops.aten.detach.default, torch.ops.aten._to_copy.default):
            raise NotImplementedError(operator)
        [old] = arguments
        device = (keywords or {}).get("device")
        return cls(old.codes.to(device), old.scale.to(device), old.levels)

    def read(self):
        return self.codes * self.scale

    def write(self, values):
        self.scale.copy_(values.abs().max() / self.levels + 1e-12)
        self.codes.copy_((values / self.scale).round())
        return self


def quantize(values):
    return Quantized(torch.empty_like(values, dtype=torch.int8), values.new_empty(()), 127).write(values.detach())


class QuantizedLinear(nn.Linear):
    def __init__(self):
        super().__init__(WIDTH, WIDTH)
        self.weight = nn.Parameter(quantize(self.weight), requires_grad=False)
        self.register_buffer("gain", quantize(torch.rand(WIDTH)))

    def forward(self, x):
        return F.linear(x, self.weight.read(), self.bias) * self.gain.read()


class Codes(nn.Parameter):
    pass


class ScaledLinear(nn.Module):
    """Like bitsandbytes' 8-bit layer, its first call takes the scale from its weight, and each one assigns the data."""

    def __init__(self):
        super().__init__()
        self.weight = Codes(torch.randint(-9, 9, (WIDTH, WIDTH), dtype=torch.int8), requires_grad=False)
        self.weight.scale = 0.01
        self.scale = 1.0

    def forward(self, x):
        self.scale = vars(self.weight).pop("scale", self.scale)
        self.weight.data = self.weight.data
        return F.linear(x, self.weight * self.scale)


class MovingLinear(nn.Module):
    """Like `ScaledLinear`, but its first call leaves None on the weight, which a checkpoint could hold."""

    def __init__(self):
        super().__init__()
        self.weight = Codes(torch.ones(WIDTH, WIDTH, dtype=torch.int8), requires_grad=False)
        self.weight.scale = 0.01
        self.scale = 1.0

    def forward(self, x):
        if self.weight.scale is not None:
            self.scale = self.weight.scale
            self.weight.scale = None
        return F.linear(x, self.weight * self.scale)


class QuantizedMomentum(torch.optim.Optimizer):
    def __init__(self, weights, lr):
        super().__init__(weights, {"lr": torch.tensor(lr)})

    @torch.no_grad()
    def step(self):
        [group] = self.param_groups
        for weight in (one for one in group["params"] if one.grad is not None):
            momentum = self.state[weight].setdefault("momentum", quantize(torch.zeros_like(weight)))
            momentum.scale = momentum.scale * 0.9
            weight -= group["lr"] * momentum.write(momentum.read() + weight.grad).read()


def create_parts(library, base, optimizer):
    """Returns a quantized layer, and the class of an optimizer."""
    if library == "torchao":
        from torchao import optim, quantization

        layer = nn.Sequential(nn.Linear(WIDTH, WIDTH))
        quantization.quantize_(layer, getattr(quantization, base)(set_inductor_config=False))
        return layer, getattr(optim, optimizer)
    if library == "bitsandbytes":
        import bitsandbytes

        layers = {
            "4": bitsandbytes.nn.LinearNF4,
            "8": functools.partial(bitsandbytes.nn.Linear8bitLt, has_fp16_weights=False),
        }
        return layers[base](WIDTH, WIDTH).to("cpu"), getattr(bitsandbytes.optim, optimizer)
    return QuantizedLinear(), QuantizedMomentum


class Adapted(nn.Module):
    def __init__(self, base):
        super().__init__()
        self.base = base.requires_grad_(False)
        self.down = nn.Linear(WIDTH, WIDTH, bias=False)
        self.up = nn.Linear(WIDTH, WIDTH, bias=False)

    def forward(self, x):
        x = x.repeat(1, WIDTH // 4)
        for _ in range(2):
            x = (self.base(x) + self.up(self.down(x))).tanh()
        return x[:, :4]


class Lora(Data):
    """The file kill makes it die once."""

    def __init__(self, library=None, base=None, optimizer=None, lr=0.01):
        super().__init__()
        with torch.random.fork_rng([]):
            torch.default_generator.manual_seed(1)  # as if the base came from a file
            layer, kind = create_parts(library, base, optimizer)
        self.G = self.create_network(layer)
        self.optimizer = self.create_optimizer(kind, lr)
        self.scheduler = torch.optim.lr_scheduler.ExponentialLR(self.optimizer, 0.9)

    def create_network(self, layer):
        return Adapted(layer)

    def create_optimizer(self, kind, lr):
        return kind(self.G.parameters(), lr=lr)

    def compute_loss(self, batch):
        if batch["step"] == 5 and markers.take("kill"):
            os.kill(os.getpid(), signal.SIGKILL)
        return F.mse_loss(self.G(batch["x"]), batch["y"])

    def train_step(self, batch):
        self.optimizer.zero_grad()
        loss = self.compute_loss(batch)
        loss.backward()
        self.optimizer.step()
        self.scheduler.step()
        return loss


class Merging(Lora):
    """Moves its adapter into the base once, as ReLoRA does."""

    def train_step(self, batch):
        loss = super().train_step(batch)
        if batch["step"] == 2:
            with torch.no_grad():
                self.G.base.weight.write(self.G.base.weight.read() + self.G.up.weight @ self.G.down.weight)
        return loss
