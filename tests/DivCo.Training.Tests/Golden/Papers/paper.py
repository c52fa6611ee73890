"""Connects PaperStepTests with the plain PyTorch loops in this folder.

Each GAN has a sweep file NAME.yaml with one shard, and a module NAME.py with small networks in the shape of its paper. The module has:

    create()                        returns the networks by their names in checkpoints
    export(**networks)              saves the files that NAME.yaml names; only this function may use our package
    step(inputs, **networks)        trains one step, and calls `update` for each update of an optimizer

`inputs` has the images and random numbers of our first step: lists of tensors, by their names in InputFeed. For example, "(0, 0)" has
the latents, conditions and real images of shard 0 and batch 0.
"""
import json
import pathlib
import re

import torch

_results = []


def export(gan):
    torch.manual_seed(0)
    gan.export(**gan.create())


def train(gan):
    given = json.loads(pathlib.Path("inputs.json").read_text())
    inputs = {name: [torch.tensor(one["values"], dtype=torch.float32).view(one["shape"]) for one in tensors] for name, tensors in given.items()}
    torch.manual_seed(0)
    gan.step(inputs, **gan.create())
    pathlib.Path("expected.json").write_text(json.dumps({name: values for update in _results for name, values in update.items()}))


def update(optimizer, total, losses, **networks):
    """Backpropagates `total` and steps the optimizer. Records `losses` by the names of our metrics, and the gradients of `networks`."""
    optimizer.zero_grad()
    total.backward()
    number = len(_results)
    _results.append({f"loss{number}.{name}": [loss.item()] for name, loss in losses.items()} | {
        f"gradient{number}.{prefix}.{name}": weight.grad.flatten().tolist()
        for prefix, network in networks.items() for name, weight in network.named_parameters()})
    optimizer.step()


def join_updates():
    """Records the updates so far as a single one. Our step has only one update if no gradient depends on an earlier update."""
    _results[:] = [{re.sub(r"\d+", "0", name, count=1): values for update in _results for name, values in update.items()}]


def use_masks(network, masks):
    """Makes the dropout layers of the network's next call use these masks, in the order in which the layers run."""
    waiting = list(masks)
    for layer in network.modules():
        if isinstance(layer, torch.nn.Dropout):
            layer.forward = lambda x: x * waiting.pop(0)


def settle(network):
    """Repeats the power iteration of each spectral norm until it has converged, as it has in a running training. Returns the network.

    PyTorch keeps one iteration for each call of a network, and we keep one for each update.
    """
    with torch.no_grad():
        for layer in network.modules():
            for _ in range(2000 if torch.nn.utils.parametrize.is_parametrized(layer) else 0):
                layer.weight
    return network
