"""Finds the code that asks for a process group, and so expects to reach the rows of other shards."""

import contextlib
import dataclasses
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


@dataclasses.dataclass
class GroupUsers:
    """The lines outside PyTorch that have asked for a process group, and whether any has found one."""

    lines: list[str] = dataclasses.field(default_factory=list)
    has_found_group: bool = False


@contextlib.contextmanager
def watch(is_relevant: Callable[[types.FrameType], bool] = lambda _: True) -> Iterator[GroupUsers]:
    users = GroupUsers()

    # Replacing is_initialized would miss code that has imported it by name, so watch what that function reads.
    owner = type(torch.distributed.GroupMember)
    world = vars(owner)["WORLD"]

    def read(member: type) -> Any:
        caller = sys._getframe(2)
        group = world.fget(member)
        if is_relevant(caller):
            users.has_found_group = users.has_found_group or group is not None
            if not caller.f_code.co_filename.startswith(_TORCH):
                users.lines.append(f"{caller.f_code.co_filename}:{caller.f_lineno}")
        return group

    with mock.patch.object(owner, "WORLD", world.getter(read)):
        yield users


def is_in_constructor(caller: types.FrameType) -> bool:
    """Returns True if a module's constructor asks, by itself or through other functions."""
    for frame, _ in traceback.walk_stack(caller):
        if frame.f_code.co_name in _LOADING:
            return False
        instance = frame.f_locals.get(next(iter(frame.f_code.co_varnames), ""))
        if frame.f_code.co_name == "__init__" and isinstance(instance, nn.Module):
            return True
    return False
