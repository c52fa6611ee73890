"""Sets a training aside while a checkpoint is measured, and checks that it gets the same state back."""

import functools
from collections.abc import Callable, Collection, Mapping

from divco._child.training import attributes, object_graph
from divco._child.training.attributes import Attribute
from divco._child.training.carried import Carried, find_needed
from divco._child.training.savepoint import Savepoint
from divco._child.training.step import CONSTANT, Step
from divco._core import tensors
from divco._core.errors import StepError, format_names, format_traceback, summarize

Attempt = Callable[[Collection[Attribute]], Mapping[str, str] | Exception]
"""Measures a row while some attributes have the training's values. Returns a checksum of each result."""


class Pause:
    """The state of a step before a session.

    Args:
        carried: None if this child doesn't train.
        written: The tensors that the session overwrites. Other weights can be huge, so they are only compared.
    """

    def __init__(self, step: Step, carried: Carried | None, written: Collection[str]):
        self._step = step
        self._carried = carried
        self._has_begun = False
        changing = {*written, *(name for name, buffer in step.buffers.items() if buffer.rule != CONSTANT)}
        copied = [tensor for name, tensor in step.tensors.items() if name in changing]
        take_snapshot = functools.partial(object_graph.Snapshot, {attributes.ROOT: step.module})
        self._savepoint = Savepoint(step, carried.take_snapshot if carried else take_snapshot, copied)
        self._checksums = self._read_checksums()
        self._suspects = (
            carried.read(carried.list_suspects(carried.list_changes(), is_measuring=True)) if carried else {}
        )

    def rewind(self, kept: Collection[Attribute]) -> None:
        """Makes Python's objects those of a new child, so that the results depend only on the checkpoint."""
        if self._has_begun:
            self._savepoint.restore()
        self._has_begun = True
        for change in self._carried.list_changes(kept) if self._carried else []:
            if not object_graph.is_memo(change.holder):  # nothing could fill it again
                change.undo()

    def name_missed(self, attempt: Attempt) -> bool:
        """Names the attributes with which the training would get other results. Call it with the checkpoint loaded.

        Audits take an attribute that each step overwrites for scratch, but `sample` may read it.
        Returns True if it has made an attempt.
        """
        carried = self._carried
        loaded = carried.read(self._suspects) if carried else {}
        suspects = [one for one in loaded if loaded[one] != self._suspects[one]]
        self._suspects = {}
        if not carried or not suspects:
            return False

        def list_results(kept: list[Attribute]) -> set[tuple[str, str]]:
            results = attempt(carried.named + kept)
            return set() if isinstance(results, Exception) else set(results.items())

        live = list_results(suspects)
        new = attempt(carried.named)
        if not live or new == dict(live):
            return True
        repeatable = live & list_results(suspects)
        names = carried.name(find_needed(suspects, lambda kept: repeatable <= list_results(kept)))
        if names and isinstance(new, Exception):
            raise StepError(
                f"sample or measure needs {format_names(names)}, which a checkpoint doesn't hold, and otherwise fails "
                f"with {summarize(new)}. {carried.advise()}\n{format_traceback(new)}"
            )
        return True

    def end(self) -> None:
        """Gives the step its own state back. Raises StepError if that's impossible."""
        self._savepoint.restore()
        before = self._checksums
        now = self._read_checksums()
        if changed := [name for name in before | now if before.get(name) != now.get(name)]:
            raise StepError(
                f"sample, measure or eval() changes {format_names(changed)}, of which divco keeps no copy, so the "
                "training would depend on its checkpoints. Work on a copy there: don't merge adapters into frozen "
                "tensors, convert them, or call an optimizer"
            )

    def _read_checksums(self) -> dict[str, str]:
        if self._carried is None:
            return {}
        uncopied = self._savepoint.objects.uncopied.items()
        huge = {name: value for name, value in uncopied if isinstance(value, object_graph.ARRAYS)}
        checksums = tensors.checksum_each(self._step.tensors) | object_graph.stamp_each(huge)
        return checksums | {"the declared state or an optimizer's": self._carried.state.capture().checksum()}
