"""Exports a PyTorch network (2.10 or newer) for training with DivCo.Cluster. docs/networks.md describes which networks work."""
import contextlib
import functools

from torch.export import Dim, export, save


def save_network(network, inputs, file, features=None):
    """Writes `network`, an nn.Module, to `file`. `inputs` are example inputs with 2 rows or more each.

    `features` is for a discriminator that returns only logits. It names a layer, such as "linear". The saved network also returns the input of that layer.
    """
    rows = {0: Dim("rows", min=1)}                      # allow any number of rows
    network = network.cpu().float().train()
    with _returning_input_of(network, features) if features else contextlib.nullcontext():
        save(export(network, tuple(inputs), dynamic_shapes=(rows,) * len(inputs)), file)


@contextlib.contextmanager
def _returning_input_of(network, layer):
    forward, seen = network.forward, []

    @functools.wraps(forward)
    def both(*inputs):
        return forward(*inputs), seen.pop()

    hook = network.get_submodule(layer).register_forward_pre_hook(lambda _, given: seen.append(given[0]))
    network.forward = both
    try:
        yield
    finally:
        hook.remove()
        del network.forward
