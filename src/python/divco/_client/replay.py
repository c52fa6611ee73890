"""Runs one step in the user's own process: a worker there gets the messages that `divco replay` has recorded."""

import contextlib
import os
from collections.abc import Callable
from typing import Any

from torch import nn

from divco._child.process import channel
from divco._child.state import shard_parts, whole_files
from divco._child.training.exchange.link import Link
from divco._client.local_worker import LocalWorker
from divco._client.weights import read_file
from divco._core import messages, tensors
from divco._core.errors import format_names
from divco._program import write_notice
from divco._state.found import FEED

_EXAMINATION_SECONDS = 600


class Replayer(LocalWorker):
    """A worker that trains one step. A debugger also stops in the Dataset, unless the DataLoader has workers.

    Attributes:
        losses: See `divco.Replay`.
    """

    def __init__(self, using: Any, shard: int):
        super().__init__(using)
        self._shard = shard
        self._shards = 1
        self.losses: dict[str, float] = {}

    @property
    def hides_changes(self) -> bool:
        """True if other code than the trial's has run, and has got the trial's results from its collectives."""
        return self._using is not None and self._shards > 1

    def run(self, recorded: list[messages.RecordedMessage], before: Callable[[nn.Module], object] | None) -> None:
        """Handles the messages. Calls `before` when the step has its state. An exception of the step passes through."""
        shards = next((message["fields"]["shards"] for message in recorded if message["name"] == "join"), 1)
        self._shards = shards
        if self._shard not in range(shards):
            raise ValueError(f"shard: expected a number below {shards}, the number of shards, but found {self._shard}")

        self.keeps_new_files = self._using is not None or before is not None
        *setup, training = recorded
        with self.cleanup:
            for message in setup:
                self._send(message)
            if before is not None:
                before(self.step.module)
            self._train(training["fields"]["step"])

    def join(self, *, window_file: int, shard: int, shards: int, shares_device: bool = False) -> None:
        """In a recording, the file has the window's size, and then each collective's name and result."""
        results = self.cleanup.enter_context(open(os.dup(window_file), "rb"))
        window = tensors.create_memory_file()
        self.cleanup.callback(os.close, window)

        def read_length() -> int:
            if not (length := results.read(4)):
                raise RuntimeError("the recorded collectives end here; if another shard has failed, pass it as shard=")
            return int.from_bytes(length, "little")

        def announce(collective: messages.CollectiveCall) -> None:
            name = results.read(read_length()).decode()
            if name != collective["name"]:
                raise RuntimeError(f"your code calls {collective['name']}, but the trial has called {name} here")
            tensors.write_bytes(window, 0, memoryview(bytearray(results.read(read_length()))))

        os.ftruncate(window, read_length())
        self._link = Link(window, self._shard, shards, announce)

    def list_differing(self, files: list[str]) -> list[str]:
        """Returns the names of the tensors that differ from those in a checkpoint's two files."""
        names = []
        weights, optimizer = map(read_file, files)
        live = self.state.live.list_files()[:2]
        selected = whole_files.cut(self.step, shard_parts.select(weights, optimizer, self._shard), live)
        for file, own in zip(selected, live):
            stored = tensors.checksum_each(file)
            found = {name: tensors.checksum(tensor.cpu()) for name, tensor in own.items()}
            names += [name for name in found | stored if found.get(name) != stored.get(name)]
        return [name for name in names if not name.startswith(FEED)]  # this process may have more generators

    def _train(self, step: int) -> None:
        self.training.training.peek(step)
        start = self.checks.rehearsals.save()
        trained = self.training.train(step=step, end=step + 1, span_file=-1)
        self.collectives.link = None
        [record] = trained["records"]
        self.losses = record["curves"]
        if not self.state.live.find_spoiled():
            return

        # Undo the step for a moment, so that it can run with its own number again.
        after = self.checks.rehearsals.save()
        try:
            start.restore()
            write_notice(self._explain_spoiled(step))
        finally:
            after.restore()

    def _explain_spoiled(self, step: int) -> str:
        """Computes this shard of the step again, alone and under the tracer."""
        start = f"step {step + 1} left a NaN or an infinity in"
        found = self.checks.examine(
            step=step,
            present=step,
            source=step,
            places=None,
            redraw=0,
            seconds=_EXAMINATION_SECONDS,
            checks_gradients=False,
        )
        if found["blocker"]:
            return f"{start} the state; the examination is incomplete: {found['blocker']}"
        if not (fault := found["fault"]):
            return f"{start} the state, although shard {self._shard} is finite alone; pass another one as shard="
        lines = [f"{start} {fault['target']} in shard {self._shard}"]
        if origin := fault["origin"]:
            lines.append(f"it began{' in the backward pass' * origin['is_backward']}: {origin['event']}")
            lines += [f"  {place}" for place in origin["places"]]
        return "\n".join(lines)

    def _send(self, message: messages.RecordedMessage) -> None:
        with contextlib.ExitStack() as stack:
            files = {name: stack.enter_context(open(path, "r+b")).fileno() for name, path in message["files"].items()}
            channel.call(self, message["name"], message["fields"], files)
        if message["name"] == "configure":
            self.cleanup.callback(self.state.live.feed.close)
            self.checks.learn_wrappers()


def find_difference(replayer: Replayer, recorded: dict[str, Any]) -> str | None:
    """Returns why the state after a replay isn't known to have the trial's bits. None if it has them."""
    if recorded["result"] is None:
        return "the trial's own code raises an error in this step"
    if recorded["difference"] is not None:
        return f"this machine can't tell the trial's bits: {recorded['difference']}"
    names = replayer.list_differing(recorded["result"])
    if not names and replayer.hides_changes:
        return "with several shards, any code gets the trial's sum of the gradients, so the weights don't test yours"
    if not names:
        return None
    wanted = {one["name"]: one["value"] for one in recorded["variables"]} | {"PYTHONHASHSEED": "0"}
    missing = " ".join(f"{name}={value}" for name, value in wanted.items() if os.environ.get(name) != value)
    advice = f"; for the trial's kernels, start Python with {missing}" if missing else ""
    return f"{format_names(names)} have other bits than in the trial{advice}"
