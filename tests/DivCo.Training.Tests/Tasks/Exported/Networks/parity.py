"""Saves generators that each have one layer which torch.export may not keep: python3 parity.py [NAME...].

For each layer, NAME.json has the error and the warnings of save_network, and what save_network changed.
If NAME.pt2 was written, NAME.json also has
PyTorch's results of one training call.
The generators take ten latents and four classes, and each layer gets [rows, 16].
"""

import json
import pickle
import random
import sys
import warnings

import numpy
import torch
from divco.networks import save_network
from torch import nn
from torch.nn import functional as F
from torch.utils.checkpoint import checkpoint


class Layer(nn.Module):
    """Calls a function with itself and the result of a linear layer. Tensors among the attributes become buffers."""

    def __init__(self, function, **attributes):
        super().__init__()
        self.function = function
        self.linear = nn.Linear(16, 16)
        for name, value in attributes.items():
            if type(value) is torch.Tensor:
                self.register_buffer(name, value)
            else:
                setattr(self, name, value)

    def forward(self, x):
        return self.function(self, self.linear(x))


def own(name, forward, backward):
    """Returns a layer with an autograd.Function. `backward` gets the gradient and the input."""

    def keep(context, x):
        context.save_for_backward(x)
        return forward(x)

    members = dict(
        forward=staticmethod(keep),
        backward=staticmethod(lambda context, gradient: backward(gradient, *context.saved_tensors)),
    )
    function = type(name, (torch.autograd.Function,), members)
    return Layer(lambda _, x: function.apply(x))


def with_hook(register):
    layer = nn.Linear(16, 16)
    register(layer)
    return layer


def hooked(hook):
    def function(_, x):
        if x.requires_grad:
            x.register_hook(hook)
        return x

    return Layer(function)


def round_in_place(_, x):
    with torch.no_grad():
        x.mul_(4).round_().div_(4)
    return x


def round_part_in_place(_, x):
    with torch.no_grad():
        x[:, :8].mul_(4).round_()
    return x


def round_data(_, x):
    x.data = (4 * x.data).round()
    return x


def scale_without_gradient(layer, x):
    with torch.no_grad():
        scale = layer.linear(x).abs()
        with torch.enable_grad():
            shift = layer.linear(x)
    return x * scale + shift


def average(layer, x):
    with torch.no_grad():
        layer.mean.lerp_(x.mean(0), 0.5)
    return x - layer.mean


def assigned_average(layer, x):
    layer.mean = 0.5 * layer.mean + 0.5 * x.detach().mean(0)
    return x - layer.mean


def average_data(layer, x):
    layer.mean.data = 0.5 * layer.mean.data + 0.5 * x.data.mean(0)
    return x - layer.mean


def fade(layer, x):
    layer.calls += 1
    return x * (layer.calls / 10)


def switch_late(layer, x):
    layer.calls += 1
    return x if layer.calls < 1000 else -x


def switch_late_in_tensors(layer, x):
    layer.calls += 1
    return torch.where(layer.calls < 1000, x, -x)


def initialise_once(layer, x):
    if not layer.is_ready:
        layer.mean.copy_(x.detach().mean(0))
        layer.is_ready = True
    return x - layer.mean


def keep_activations(layer, x):
    layer.shape = x.shape
    layer.seen.append("called")
    return x


def with_plain_tensor(layer):
    layer.calls = torch.zeros(())
    return layer


LAYERS = dict(
    # The saved network trains like these layers.
    straight_through=lambda: Layer(lambda _, x: ((4 * x).round() / 4).detach() + (x - x.detach())),
    reversal=lambda: Layer(lambda _, x: x.detach() - 0.5 * (x - x.detach())),
    round_in_place=lambda: Layer(round_in_place),
    round_part_in_place=lambda: Layer(round_part_in_place),
    no_grad=lambda: Layer(scale_without_gradient),
    norm_in_no_grad=lambda: Layer(
        lambda layer, x: x + torch.no_grad()(layer.norm.forward)(x), norm=nn.BatchNorm1d(16, affine=False)
    ),
    average=lambda: Layer(average, mean=torch.zeros(16)),
    float_counter=lambda: Layer(fade, calls=torch.zeros(())),
    cache=lambda: Layer(keep_activations, seen=[]),
    frozen=lambda: nn.Linear(16, 16).requires_grad_(False),
    forward_hook=lambda: with_hook(lambda layer: layer.register_forward_hook(lambda _, given, result: 2 * result)),
    checkpoint=lambda: Layer(lambda layer, x: checkpoint(layer.norm, x, use_reentrant=False), norm=nn.BatchNorm1d(16)),
    batch_norm=lambda: nn.BatchNorm1d(16),
    spectral_norm=lambda: nn.utils.parametrizations.spectral_norm(nn.Linear(16, 16)),
    old_spectral_norm=lambda: nn.utils.spectral_norm(nn.Linear(16, 16)),
    old_weight_norm=lambda: nn.utils.weight_norm(nn.Linear(16, 16)),
    dropout=lambda: nn.Sequential(
        nn.Dropout(0.5), nn.AlphaDropout(0.5), Layer(lambda layer, x: F.dropout(x, 0.5, layer.training))
    ),
    transformer=lambda: Layer(
        lambda layer, x: layer.block(x.view(-1, 4, 4)).flatten(1),
        block=nn.TransformerEncoderLayer(4, 2, 8, batch_first=True),
    ),
    # save_network warns about these.
    true_derivative=lambda: own(
        "Swish", F.silu, lambda gradient, x: gradient * x.sigmoid() * (1 + x * (1 - x.sigmoid()))
    ),
    watching_hook=lambda: hooked(lambda gradient: None),
    training_flag=lambda: Layer(lambda layer, x: x if layer.training else x / 2),
    # save_network refuses these.
    own_rounding=lambda: own("Round", lambda x: (4 * x).round() / 4, lambda gradient, x: gradient),
    own_reversal=lambda: own("Reverse", lambda x: x.view_as(x), lambda gradient, x: -gradient),
    own_clamp=lambda: own("Clamp", lambda x: x.clamp(-2, 2), lambda gradient, x: gradient),
    behind_a_gate=lambda: Layer(
        lambda layer, x: x + layer.gate * layer.branch(x),
        gate=nn.Parameter(torch.zeros(1)),
        branch=own("Sign", torch.sign, lambda gradient, x: gradient),
    ),
    clipping_hook=lambda: hooked(lambda gradient: gradient.clamp(-1000, 1000)),
    weight_hook=lambda: with_hook(lambda layer: layer.weight.register_hook(torch.triu)),
    backward_hook=lambda: with_hook(
        lambda layer: layer.register_full_backward_hook(lambda _, gradients, __: (-gradients[0],))
    ),
    reentrant_checkpoint=lambda: Layer(lambda layer, x: checkpoint(layer.linear, x, use_reentrant=True)),
    inference_mode=lambda: Layer(lambda _, x: x + torch.inference_mode()(torch.sin)(x)),
    inference_weights=lambda: torch.inference_mode()(lambda: nn.Linear(16, 16))(),
    half=lambda: Layer(lambda layer, x: layer.linear(x.half()).float()),
    data=lambda: Layer(round_data),
    counter=lambda: Layer(switch_late, calls=0),
    integer_counter=lambda: Layer(switch_late_in_tensors, calls=torch.tensor(0)),
    plain_counter=lambda: with_plain_tensor(Layer(fade)),
    assigned_average=lambda: Layer(assigned_average, mean=torch.zeros(16)),
    assigned_data=lambda: Layer(average_data, mean=nn.Parameter(torch.zeros(16), requires_grad=False)),
    first_call=lambda: Layer(initialise_once, is_ready=False, mean=torch.zeros(16)),
    python_chance=lambda: Layer(lambda _, x: x if random.random() < 0.999 else -x),
    numpy_chance=lambda: Layer(lambda _, x: x * numpy.random.uniform()),
    own_generator=lambda: Layer(lambda layer, x: x * layer.chance.uniform(), chance=numpy.random.default_rng(0)),
)


class Generator(nn.Module):
    def __init__(self, layer):
        super().__init__()
        self.net = nn.Sequential(nn.Linear(14, 16), layer, nn.Linear(16, 1024), nn.Tanh(), nn.Unflatten(1, (1, 32, 32)))

    def forward(self, latents, labels):
        return self.net(torch.cat([latents, labels], 1))


def describe(network):
    """Returns all that save_network must leave as it is, in a form that can be compared."""

    def plain(value):
        if isinstance(value, torch.Tensor):
            return (
                id(value),
                value.data_ptr(),
                value.dtype,
                value.tolist(),
                value.is_leaf and value.grad is not None and value.grad.tolist(),
            )
        if isinstance(value, dict):
            return {key: plain(item) for key, item in value.items()}
        return pickle.dumps(value) if isinstance(value, (list, numpy.random.Generator)) else value

    state = {
        f"{path}.{name}": plain(value) for path, layer in network.named_modules() for name, value in vars(layer).items()
    }
    return {
        **state,
        "torch": torch.get_rng_state().tolist(),
        "random": random.getstate(),
        "numpy": pickle.dumps(numpy.random.get_state()),
    }


def train(network, latents, labels):
    """Returns the results of a call whose loss is the sum of the squared pixels."""
    latents = latents.clone().requires_grad_()
    images = network.float().train()(latents, labels)
    results = dict(
        images=images,
        **{name: buffer.clone() for name, buffer in network.named_buffers() if buffer.is_floating_point()},
    )
    network.zero_grad()
    images.square().sum().backward()
    results.update(
        {name: weight.grad for name, weight in network.named_parameters() if weight.requires_grad}, latents=latents.grad
    )
    return {name: tensor.flatten().tolist() for name, tensor in results.items()}


for name in sys.argv[1:] or LAYERS:
    torch.manual_seed(0)
    network = Generator(LAYERS[name]()).eval()
    network.net[0].double().bias.grad = torch.ones(16, dtype=torch.float64)
    before = describe(network)
    report = dict(error="")
    with warnings.catch_warnings(record=True) as caught, torch.no_grad():  # the caller's mode must not matter
        warnings.simplefilter("always")
        try:
            save_network(network, (torch.zeros(2, 10), torch.eye(4)[:2]), f"{name}.pt2")
        except ValueError as error:
            report["error"] = str(error)
    report["warnings"] = "\n".join(
        str(warning.message) for warning in caught if warning.category is UserWarning and not report["error"]
    )
    report["changed"] = [key for key, value in describe(network).items() if key not in before or before[key] != value]
    if not report["error"]:
        report["results"] = train(network, torch.arange(40.0).sin().view(4, 10), torch.eye(4))
    with open(f"{name}.json", "w") as file:
        json.dump(report, file)
