"""Exports a PyTorch network (2.10 or newer) for training with DivCo.Cluster. docs/networks.md describes which networks work."""
import contextlib
import functools
import io
import pathlib
import warnings

import torch
from torch.export import Dim

from . import _parity


class ExportError(ValueError):
    """The saved network would train differently than the module does in PyTorch."""


def save_network(network, inputs, file, features=None):
    """Writes `network`, an nn.Module, to the path `file`. `inputs` are example inputs with 2 rows or more each.

    `features` is for a discriminator that returns only logits. It names a layer, usually the last one, such as "linear". The saved network also
    returns the input of that layer. The contrastive term compares images by these features.

    torch.export saves only the tensor operations of one forward pass. So this function runs both the module and the saved network on the CPU, and
    compares their outputs, buffers and gradients. The module and the state of the random number generators stay as they were.

    Raises ExportError, and writes nothing, if the two differ. The message names the layers, and says how to write them.
    Warns about code that isn't saved, if it made no difference in the comparison.
    """
    arguments, saved = (tuple(inputs), {}), io.BytesIO()
    rows = ({0: Dim("rows", min=1)},) * len(inputs)     # allow any number of rows
    with torch.inference_mode(False), torch.enable_grad(), _returning_input_of(network, features) if features else contextlib.nullcontext():
        try:
            program = _parity.export(network, arguments, rows, saved)
        except RuntimeError as error:
            if causes := _parity.explain_failure(network, arguments):
                raise ExportError("\n".join([f"{file} wasn't written, because torch.export failed:", *causes])) from error
            raise
        differences, doubts = _parity.check(network, arguments, program)
    if differences:
        raise ExportError("\n".join([f"{file} wasn't written, because it would train differently than in PyTorch:", *differences]))
    for doubt in doubts:
        warnings.warn(f"{file}: {doubt}", stacklevel=2)
    pathlib.Path(file).write_bytes(saved.getbuffer())


@contextlib.contextmanager
def _returning_input_of(network, layer):
    layers = dict(network.named_modules(remove_duplicate=False))
    if layer not in layers:
        last = [name for name, module in layers.items() if name and list(module.parameters(recurse=False))][-3:]
        raise ValueError(f"features: {type(network).__name__} has no layer {layer!r}; its last layers with weights are {', '.join(map(repr, last))}")
    forward, replaced, seen = network.forward, vars(network).get("forward"), []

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
