"""Answers the messages that save and replace the state: see StateRole.cs."""

import functools
from collections.abc import Mapping

from torch import Tensor

from divco._child.handlers.training import Trainer
from divco._child.process.device import Device
from divco._child.state import whole_files
from divco._child.state.shard_parts import Comparison
from divco._child.state.state import State, StoredFile
from divco._child.stepping.validation import explain_lost_weights
from divco._child.training.loop.agreement import refuse_drift
from divco._core import messages, tensors
from divco._core.errors import require
from divco._lightning.step import LightningStep
from divco._state.found import FEED, FOUND


class StateFiles(messages.StateRole):
    """Moves the `live` state to and from the two files of a checkpoint."""

    def __init__(self, trainer: Trainer, live: State, device: Device):
        self._device = device
        self.live = live
        self._trainer = trainer
        self._listed: tuple[dict[str, Tensor], dict[str, Tensor]] | None = None
        self._collectives = trainer.collectives
        self._comparison: Comparison | None = None
        self._parts: dict[str, Tensor] = {}
        self._wholes: whole_files.Wholes | None = None

    def inspect_state(self) -> messages.InspectedState:
        self._trainer.check_steps()
        weights, optimizer, _ = self.live.list_files()
        if self._collectives.link:
            return self._inspect_shards(weights, optimizer)
        non_finite = self.live.list_non_finite(weights | optimizer)

        # Each worker may have its own times there.
        optimizer = {name: tensor for name, tensor in optimizer.items() if not name.startswith((FOUND, FEED))}
        named = [pair for file in (weights, optimizer) for pair in sorted(tensors.hash_each(file).items())]
        return {
            "checksum": tensors.combine(f"{name} {checksum}" for name, checksum in named),
            "non_finite": non_finite,
        }

    def check_finite(self) -> messages.CheckedState:
        return {"is_finite": not self.live.find_spoiled()}

    def gather_shards(self) -> None:
        self._trainer.files.mark()
        files = self.live.list_files()[:2]
        gather_parts = functools.partial(require(self._comparison, after="inspect_state").gather_parts, files)
        if self.live.step.split.pieces:
            self._wholes, self._parts = whole_files.gather(self.live, files, self._collectives, gather_parts)
            return
        with self._collectives.connected():
            self._parts = gather_parts()

    def list_shared_state(self) -> messages.SharedState:
        weights, optimizer = require(self._comparison, after="inspect_state").select_shared(self.live.list_files()[:2])
        self._listed = (weights, optimizer)
        return {"weights": tensors.describe_each(weights), "optimizer": tensors.describe_each(optimizer)}

    def list_state(self) -> messages.ListedState:
        self._trainer.check_steps()
        self._trainer.files.mark()
        weights, optimizer, frozen = self.live.list_files()
        non_finite = self.live.list_non_finite(weights | optimizer)
        if self.live.step.split.pieces:
            wholes = self._take_wholes([weights, optimizer])
            weights, optimizer = wholes.replace_parts(self.live.step, [weights, optimizer])
            frozen |= wholes.frozen
        optimizer |= self._parts
        self._parts = {}
        self._listed = (weights, optimizer)
        return {
            "weights": tensors.describe_each(weights),
            "optimizer": tensors.describe_each(optimizer),
            "frozen": frozen,
            "keys": self.live.list_keys(),
            "attributes": self.live.describe_attributes(),
            "has_declared_state": bool(self.live.step.declared) or FOUND in optimizer,
            "non_finite": non_finite,
            "is_lightning": isinstance(self.live.step.module, LightningStep),
            "warning": explain_lost_weights(self.live.step.module),
        }

    def write_state(self, *, weights_file: int, optimizer_file: int, entries: messages.StateEntries) -> None:
        weights, optimizer = require(self._listed, after="list_state")
        _write(weights_file, entries["weights"], weights)
        _write(optimizer_file, entries["optimizer"], optimizer)
        self._listed = None

    def compare_state(
        self, *, weights_file: int, optimizer_file: int, entries: messages.StateEntries
    ) -> messages.ComparedState:
        weights, optimizer = require(self._listed, after="list_state")
        has_weights = StoredFile(weights_file, entries["weights"]).holds(weights)
        return {"is_equal": has_weights and StoredFile(optimizer_file, entries["optimizer"]).holds(optimizer)}

    def lend_copy(self, *, weights_file: int, optimizer_file: int, entries: messages.StateEntries) -> None:
        self.live.borrow(StoredFile(weights_file, entries["weights"]), StoredFile(optimizer_file, entries["optimizer"]))

    def release_copy(self) -> None:
        self._listed = None
        self.live.lent.close()
        self._device.release_host_memory()

    def load(self, *, weights_file: int, optimizer_file: int, entries: messages.StateEntries) -> None:
        self.live.found.first.restore()
        files = StoredFile(weights_file, entries["weights"]), StoredFile(optimizer_file, entries["optimizer"])
        weights, optimizer = StoredFile.select_shard(*files, self._collectives.shard)
        step = self.live.step
        self.live.load(whole_files.select_weights(step, weights), whole_files.select_optimizer(step, optimizer))

    def _take_wholes(self, files: whole_files.Files) -> whole_files.Wholes:
        """Without `gather_shards`, the server only wants to know the sizes, unless this is the only shard."""
        wholes, self._wholes = self._wholes, None
        if self._collectives.shards == 1:
            wholes, _ = whole_files.gather(self.live, files, self._collectives, lambda _: {})
        return wholes or whole_files.create_blanks(self.live, files)

    def _inspect_shards(self, weights: dict[str, Tensor], optimizer: dict[str, Tensor]) -> messages.InspectedState:
        non_finite = self.live.list_non_finite(weights | optimizer)
        with self._collectives.connected():
            refuse_drift(self.live.step, self._collectives, is_finite=not non_finite)
            self._comparison = Comparison([weights, optimizer], self._collectives)
        return {"checksum": self._comparison.checksum, "non_finite": non_finite}


def _write(file: int, entries: list[messages.TensorEntry], content: Mapping[str, Tensor]) -> None:
    for entry in entries:
        tensors.write(file, entry["offset"], content[entry["name"]])
