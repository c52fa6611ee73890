"""Exports a PyTorch network (2.10 or newer) for training with DivCo.Cluster. docs/networks.md describes which networks
work.
"""

import contextlib
import functools
import io
import pathlib
import warnings

import torch
from torch.utils._pytree import tree_leaves

from . import _parity, _rows


class ExportError(ValueError):
    """The saved network would train differently than the module does in PyTorch."""


def save_network(network, inputs, file, features=None):
    """Writes `network`, an nn.Module, to the path `file`. `inputs` are example inputs with 2 rows or more each.

    `features` is for a discriminator that returns only logits.
    It names a layer, usually the last one, such as "linear". The saved network also
    returns the input of that layer. The contrastive term compares images by these features.

    Layers that you have put in evaluation mode, such as a frozen batch norm, train in that mode.
    If all layers are in it, train() is called first.

    torch.export saves only the tensor operations of one forward pass.
    So this function runs both the module and the saved network on the CPU, and
    compares their outputs, buffers and gradients.
    The module and the state of the random number generators stay as they were.

    Raises ExportError, and writes nothing, if the two differ. The message names the layers, and says how to write them.
    Warns about code that isn't saved, if it made no difference in the comparison.
    """
    with torch.inference_mode(False):
        _check_outputs(network, inputs, features)
    with _returning_input_of(network, features) if features else contextlib.nullcontext():
        _save(network, inputs, file)


def _check_outputs(network, inputs, features):
    outputs = tree_leaves(_parity.try_out(network, (tuple(inputs), {})))
    has_second_scale = len(outputs) == 2 and outputs[1].shape[1:2] in ((), (1,))
    if len(outputs) > 2 or has_second_scale:
        raise ValueError(
            f"{type(network).__name__} returns {len(outputs)} tensors, "
            "but a discriminator may only return logits, or logits and features; "
            "for several scales or other outputs, write a step, as docs/steps.md shows"
        )
    if features and len(outputs) == 2:
        raise ValueError(
            f"features: {type(network).__name__} already returns features as its second output; "
            f"leave out features={features!r}"
        )


def _save(module, inputs, file, roles=None):
    arguments = (tuple(inputs), {})
    saved = io.BytesIO()
    with torch.inference_mode(False), torch.enable_grad():
        try:
            program, batches = _rows.export(module, arguments, saved, roles)
        except RuntimeError as error:
            if causes := _parity.explain_failure(module, arguments):
                raise ExportError(
                    "\n".join([f"{file} wasn't written, because torch.export failed:", *causes])
                ) from error
            raise
        differences, doubts = _parity.check(module, batches, program)
    if differences:
        raise ExportError(
            "\n".join([f"{file} wasn't written, because it would train differently than in PyTorch:", *differences])
        )
    for doubt in doubts:
        warnings.warn(f"{file}: {doubt}", stacklevel=3)
    pathlib.Path(file).write_bytes(saved.getbuffer())


@contextlib.contextmanager
def _returning_input_of(network, layer):
    layers = dict(network.named_modules(remove_duplicate=False))
    if layer not in layers:
        last = [name for name, module in layers.items() if name and list(module.parameters(recurse=False))][-3:]
        raise ValueError(
            f"features: {type(network).__name__} has no layer {layer!r}; "
            f"its last layers with weights are {', '.join(map(repr, last))}"
        )
    forward = network.forward
    replaced = vars(network).get("forward")
    seen = []

    @functools.wraps(forward)
    def both(*inputs):
        return forward(*inputs), seen.pop()

    hook = layers[layer].register_forward_pre_hook(lambda _, given: seen.append(given[0]))
    network.forward = both
    try:
        yield
    finally:
        hook.remove()
        del network.forward
        if replaced:
            network.forward = replaced
