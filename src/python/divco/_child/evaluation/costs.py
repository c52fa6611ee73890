"""Watches a call for what makes it expensive. The server chooses tiles and the steps of checkpoints from that."""

import collections
import contextlib
from collections.abc import Iterator

import torch
from torch import Tensor, nn
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves

_SOFTMAX = ("softmax", "_softmax", "_safe_softmax")
_FUSED_LAYERS = ("_native_multi_head_attention", "_transformer_encoder_layer_fwd")


class CostWatch(TorchDispatchMode):
    """A context that looks at the shapes of all operators.

    Attributes:
        largest: The most values in any new tensor.
        attended: The different numbers of positions over which attention or a softmax was computed.
    """

    def __init__(self):
        super().__init__()
        self.largest = 0
        self.attended: set[int] = set()

    def __torch_dispatch__(self, operator, types, args=(), kwargs=None):
        result = operator(*args, **kwargs or {})
        if not operator.is_view:
            sizes = [tensor.numel() for tensor in tree_leaves(result) if isinstance(tensor, Tensor)]
            self.largest = max([self.largest, *sizes])

        name = operator.overloadpacket.__name__
        if name in _SOFTMAX and args[0].ndim > 0:
            self.attended.add(args[0].shape[args[1]])
        elif "scaled_dot_product" in name:
            self.attended.add(args[1].shape[-2])
        elif name in _FUSED_LAYERS:
            self.attended.add(args[0].size(-2))
        return result


@contextlib.contextmanager
def counting_calls(module: nn.Module) -> Iterator[collections.Counter[int]]:
    """Yields the number of calls of each layer that has weights, by its id. Scripted layers can't be counted."""
    calls = collections.Counter()
    with contextlib.ExitStack() as hooks:
        for layer in module.modules():
            if not isinstance(layer, torch.jit.ScriptModule) and next(layer.parameters(), None) is not None:
                hooks.enter_context(layer.register_forward_pre_hook(lambda called, _: calls.update([id(called)])))
        yield calls
