"""Counts the passes through a step's networks. The server chooses the steps of checkpoints from that."""

import collections
import contextlib
from collections.abc import Iterator

import torch
from torch import nn


@contextlib.contextmanager
def counting_calls(module: nn.Module) -> Iterator[collections.Counter[int]]:
    """Yields the number of calls of each layer that has weights, by its id. Scripted layers can't be counted."""
    calls: collections.Counter[int] = collections.Counter()
    with contextlib.ExitStack() as hooks:
        for layer in module.modules():
            if not isinstance(layer, torch.jit.ScriptModule) and next(layer.parameters(), None) is not None:
                hooks.enter_context(layer.register_forward_pre_hook(lambda called, _: calls.update([id(called)])))
        yield calls
