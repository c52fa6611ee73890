"""Finds the code that asks for a process group, and so expects to reach the rows of other shards."""

import contextlib
import os
import sys
import traceback
import types
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
import torch.distributed
from torch import nn

_TORCH = os.path.dirname(torch.__file__) + os.sep
_LOADING = ("<module>", "from_pretrained")
"""Imports and Hugging Face's loading only ask which process should print or download."""


@contextlib.contextmanager
def watch(is_relevant: Callable[[types.FrameType], bool] = lambda _: True) -> Iterator[list[str]]:
    """Lists the lines outside PyTorch that ask for a process group during the block."""
    lines: list[str] = []
    if not torch.distributed.is_available():
        yield lines
        return

    # Replacing is_initialized would miss code that has imported it by name, so watch what that function reads.
    owner = type(torch.distributed.GroupMember)
    world = vars(owner)["WORLD"]

    def read(member: type) -> Any:
        caller = sys._getframe(2)
        if not caller.f_code.co_filename.startswith(_TORCH) and is_relevant(caller):
            lines.append(f"{caller.f_code.co_filename}:{caller.f_lineno}")
        return world.fget(member)

    with mock.patch.object(owner, "WORLD", world.getter(read)):
        yield lines


def is_in_constructor(caller: types.FrameType) -> bool:
    """Returns True if a module's constructor asks, by itself or through other functions."""
    for frame, _ in traceback.walk_stack(caller):
        if frame.f_code.co_name in _LOADING:
            return False
        instance = frame.f_locals.get(next(iter(frame.f_code.co_varnames), ""))
        if frame.f_code.co_name == "__init__" and isinstance(instance, nn.Module):
            return True
    return False
