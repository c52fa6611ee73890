"""Adapters for the labels, discriminators and losses that users give to the recipes."""

import contextlib

import torch
from torch import Tensor, nn


def read_labels(batch, classes):
    """Returns one-hot labels or attributes, [rows, classes]. None if `classes` is 0."""
    if classes == 0:
        return None
    labels = batch["label"]
    if labels.is_floating_point():
        return labels
    return torch.eye(classes, device=labels.device).index_select(0, labels)


def draw_latents(like, latent_dim):
    """Returns latents from N(0, I), [rows, latent_dim], with the rows and the device of a tensor."""
    return torch.randn(len(like), latent_dim, device=like.device)


def logits_of(outputs):
    """Returns the logits in a discriminator's result. Raises ValueError unless it's logits, or logits and features."""
    if isinstance(outputs, Tensor):
        return outputs
    is_pair = len(outputs) == 2 and all(isinstance(output, Tensor) for output in outputs)
    if not is_pair or outputs[1].shape[1:2] in ((), (1,)):
        raise ValueError(
            "discriminator: expected logits, or logits and features with several channels; "
            "for several scales or other outputs, copy the recipe and change its updates"
        )
    return outputs[0]


def features_of(outputs):
    """Returns the features in a discriminator's result. Raises ValueError if it has none."""
    if isinstance(outputs, Tensor):
        raise ValueError(
            "discriminator: a term needs its features; return (logits, features), or name a layer: features="
        )
    return outputs[1]


@contextlib.contextmanager
def watch_input(network, layer):
    """Yields a list that gets the input of each call of a network's layer.

    Raises ValueError if the network has no layer of that name, or if the block doesn't call it.
    """
    layers = dict(network.named_modules(remove_duplicate=False))
    owner = type(network).__name__
    if layer not in layers:
        weighted = [name for name, module in layers.items() if name and list(module.parameters(recurse=False))]
        raise ValueError(f"features: {owner} has no layer {layer!r}; its last layers with weights are {weighted[-3:]}")
    inputs = []
    with layers[layer].register_forward_pre_hook(lambda _, given: inputs.append(given[0])):
        yield inputs
    if not inputs:
        raise ValueError(f"features: {owner} doesn't call its layer {layer!r}; name another one")


class Frozen(nn.Module):
    """Keeps a network in evaluation mode."""

    def __init__(self, network):
        super().__init__()
        self.network = network
        self.eval()

    def train(self, mode=True):
        return super().train(False)

    def forward(self, images):
        return self.network(images)


class OwnLosses(nn.Module):
    """The user's losses: modules or functions, by the names of their terms.

    Raises ValueError if a name is among `taken`, the recipe's own terms.
    """

    def __init__(self, losses, taken):
        super().__init__()
        self.by_name = dict(losses or {})
        if twice := self.by_name.keys() & {"real", "fake", "adv", *taken}:
            raise ValueError(f"losses: the recipe already has {', '.join(sorted(twice))}; choose other names")
        self.networks = nn.ModuleList(loss for loss in self.by_name.values() if isinstance(loss, nn.Module))
        self.eval()

    def train(self, mode=True):
        """Keeps the losses in evaluation mode."""
        return super().train(False)

    def forward(self, generated, other):
        return {name: loss(generated, other) for name, loss in self.by_name.items()}
