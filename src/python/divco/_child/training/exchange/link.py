"""Moves the bytes of a shard's collectives: see ShardGroup.cs.

The shard announces each piece to its server, which waits for all shards and compares their calls. The bytes then pass
through a file that the server shares, or take the direct route.
"""

import contextlib
import mmap
import os
import sys
import types
from collections.abc import Callable, Iterator

import torch
from torch import Tensor

from divco._child.process.device import Device
from divco._child.training.exchange.direct_route import Route
from divco._core import messages
from divco._core.errors import PRIVATE_FILES

Announce = Callable[[messages.CollectiveCall], None]
"""Returns when the server has done its part."""

_CALLING_FILES = (PRIVATE_FILES, os.path.dirname(torch.__file__) + os.sep, contextlib.__file__)


class Link:
    """One shard's connection to all others.

    Attributes:
        route: None while all bytes travel through the servers.
        calls: The number of announcements so far.
        is_agreed: True while all shards are known to make the same calls. The direct route then announces none.
        before_collective: Called before each collective, which it may precede with others.
    """

    def __init__(self, window_file: int, shard: int, shards: int, announce: Announce):
        self.shard = shard
        self.route: Route | None = None
        self.calls = 0
        self.is_agreed = False
        self.before_collective: Callable[[], None] = lambda: None
        self._shards = shards
        self._announce = announce
        self._window = torch.frombuffer(mmap.mmap(window_file, 0), dtype=torch.uint8)
        self._is_pinned = False

    def add_up(self, name: str, vector: Tensor) -> None:
        """Replaces a float32 vector with the sum of all shards. On the direct route, only a GPU's stream waits."""
        self.before_collective()
        if self.route and self.route.carries(vector):
            with self._going_direct(self.route, name):
                self.route.queue_sum(vector)
            return

        window = self._get_window(vector).view(torch.float32)
        for piece in vector.split(len(window)):
            shared = window[: len(piece)].copy_(piece)
            self._call("sum", name, piece.nbytes)
            piece.copy_(shared)

    def scatter_sum(self, name: str, parts: Tensor) -> Tensor | None:
        """Returns this shard's row of the sum of [shards, length]. None if only `add_up` can compute that."""
        if not (self.route and self.route.carries(parts)):
            return None
        self.before_collective()
        own = parts.new_empty(parts.shape[1])
        with self._going_direct(self.route, name):
            self.route.queue_scattered_sum(parts, own)
        return own

    def gather(self, name: str, data: Tensor, source: int | None) -> Tensor:
        """Returns the bytes [shards, length] of all shards, or [1, length] of `source`. Their lengths must be equal."""
        self.before_collective()
        width = len(self._window) // self._shards
        if len(data) <= width:
            return self._gather_piece(name, data, source).to(data.device, copy=True)

        result = data.new_empty(self._shards if source is None else 1, len(data))
        for piece, target in zip(data.split(width), result.split(width, dim=1)):
            target.copy_(self._gather_piece(name, piece, source))
        return result

    def meet(self) -> None:
        """Waits until all shards have ended their step."""
        self._call("step_end", "the end of a step")

    def _gather_piece(self, name: str, piece: Tensor, source: int | None) -> Tensor:
        if self.route and piece.is_cuda and len(piece):
            with self._going_direct(self.route, name):
                gathered = self.route.queue_gather(piece)
            return gathered if source is None else gathered[source : source + 1]

        window = self._get_window(piece)
        is_sent = source in (None, self.shard)
        if is_sent:
            window[: len(piece)].copy_(piece)
        self._call("gather", name, len(piece) if is_sent else 0)
        senders = self._shards if source is None else 1
        return window[: senders * len(piece)].view(senders, len(piece))

    def _get_window(self, sent: Tensor) -> Tensor:
        if sent.is_cuda and not self._is_pinned:
            Device("cuda").pin(self._window)
            self._is_pinned = True
        return self._window

    @contextlib.contextmanager
    def _going_direct(self, route: Route, name: str) -> Iterator[None]:
        if not self.is_agreed:
            self._call("direct", name)
        try:
            yield
        except torch.OutOfMemoryError:
            raise
        except RuntimeError as error:
            self._call("route_fault", route.explain(error))
            raise

    def _call(self, kind: messages.CollectiveKind, name: str, length: int = 0) -> None:
        self.calls += 1
        self._announce({"kind": kind, "name": name, "bytes": length, "place": locate_caller()})


def locate_caller() -> str:
    """Returns the innermost line outside PyTorch and divco."""
    frame: types.FrameType | None = sys._getframe()
    while frame:
        if not frame.f_code.co_filename.startswith(_CALLING_FILES):
            return f"{frame.f_code.co_filename}:{frame.f_lineno}"
        frame = frame.f_back
    return "divco"
