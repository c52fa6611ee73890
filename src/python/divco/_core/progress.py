"""Lets a long call show the server that it doesn't hang."""

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
from torch.utils.data import dataloader

from divco._core.replacing import Replacing

_HOOK_KEY = -1
_SECONDS_BETWEEN_REPORTS = 0.5

_listeners: dict[tuple[int, int], Callable[[], None]] = {}
"""By process and thread. Empty unless this process is a server's child."""


def listen(listener: Callable[[], None]) -> None:
    """Passes on the reports of the calling thread, which must be the one that answers the server."""
    _listeners[_identify_thread()] = listener


def report() -> None:
    """Restarts the time limit for hangs in all shards. Does nothing in other threads, or a DataLoader's workers."""
    if listener := _listeners.get(_identify_thread()):
        listener()


@contextlib.contextmanager
def reporting() -> Iterator[None]:
    """Counts each batch of a DataLoader, and each call of a module, as a sign that a validation doesn't hang."""
    last = time.monotonic()

    def report_if_due(*_: object) -> None:
        nonlocal last
        if not torch.compiler.is_compiling() and time.monotonic() > last + _SECONDS_BETWEEN_REPORTS:
            report()
            last = time.monotonic()

    read_batch = dataloader._BaseDataLoaderIter.__next__

    def report_and_read(iterator: Any) -> Any:
        report_if_due()
        return read_batch(iterator)

    with (
        # A registered hook would get a new key each time, and torch.compile would then compile the networks again.
        mock.patch.dict(torch.nn.modules.module._global_forward_pre_hooks, {_HOOK_KEY: report_if_due}),
        Replacing(dataloader._BaseDataLoaderIter, __next__=report_and_read),
        # PyTorch warns that such a hook also sees the wrapper of a compiled network. That's what this one needs.
        Replacing(torch.nn.modules.module, _has_any_global_hook=lambda: False),
    ):
        yield


def _identify_thread() -> tuple[int, int]:
    return os.getpid(), threading.get_ident()
