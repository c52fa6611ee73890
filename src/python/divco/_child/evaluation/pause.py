"""Pauses a training while a checkpoint is measured, and checks that it gets the same state back."""

import functools
from collections.abc import Callable, Collection, Mapping

from divco._child.training.state import attributes, object_graph
from divco._child.training.state.attributes import Attribute
from divco._child.training.state.carried import Carried, find_needed
from divco._child.training.state.savepoint import Savepoint
from divco._child.training.step import CONSTANT, Step
from divco._core import tensors
from divco._core.errors import StepError, format_names, format_traceback, summarize
from divco._state import objects
from divco._state.found import ROOT

Attempt = Callable[[Collection[Attribute], Collection[Attribute]], Mapping[str, str] | Exception]
"""Measures a row while some attributes have the training's values, and others are blocked. Returns checksums."""


class _Blocked:
    """A value with which nothing can compute."""

    def __bool__(self) -> bool:
        raise TypeError("the attribute is blocked")

    def __eq__(self, other: object) -> bool:
        return bool(self)

    def clear(self) -> None:
        """Code that only empties a container doesn't read it."""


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
        if carried:
            self._savepoint = Savepoint(step, carried.take_snapshot, copied, copy=carried.state.lent.copy)
        else:
            take_snapshot = functools.partial(object_graph.Snapshot, {ROOT: step.module})
            self._savepoint = Savepoint(step, take_snapshot, copied)
        self._checksums = self._read_checksums()
        self._unsaved = carried.changes.read(carried.list_unsaved()) if carried else {}

    def rewind(self, kept: Collection[Attribute]) -> None:
        """Makes Python's objects those of a new child, so that the results depend only on the checkpoint."""
        if self._has_begun:
            self._savepoint.restore()
        self._has_begun = True
        self._step.reset_gradients()
        for change in self._carried.changes.list_all(kept) if self._carried else []:
            if not object_graph.is_memo(change.holder):  # nothing could fill it again
                change.undo()

    def block(self, blocked: Collection[Attribute]) -> None:
        """Makes each use of some attributes fail, until the next `rewind`."""
        for path in filter(None, (attribute.path for attribute in blocked)):
            owner, _, key = path.rpartition(".")
            holder = attributes.read_path(self._step.module, owner) if owner else self._step.module
            if (cell := objects.find_cells(holder).get(key)) is not None:
                cell.cell_contents = _Blocked()
            elif type(own := getattr(holder, "__dict__", None)) is dict:
                own[key] = _Blocked()

    def refuse_unsaved(self, attempt: Attempt, lost: Collection[str]) -> bool:
        """Raises StepError if the results depend on state that the checkpoint lacks. Call it with that one loaded.

        Args:
            lost: The names of such state that earlier children have found. This one may not have trained yet.

        Returns:
            True if it has made an attempt.
        """
        carried = self._carried
        if not carried:
            return False
        changes = carried.changes
        trained, self._unsaved = self._unsaved, {}
        loaded = changes.read(trained)
        changed = [one for one in trained if loaded[one] != trained[one]]
        unchanged = changes.read(carried.list_lost(lost, known=changed))
        trained |= unchanged
        loaded |= unchanged
        suspects = [*changed, *unchanged]
        if not suspects:
            return False

        def list_results(kept: list[Attribute]) -> set[tuple[str, str]]:
            results = attempt(kept, [])
            return set() if isinstance(results, Exception) else set(results.items())

        live = list_results(changed)
        unwritten = [one for one, now in changes.read(suspects).items() if now == trained[one]]
        new = attempt([], [])
        unwritten = [one for one, now in changes.read(unwritten).items() if now == loaded[one]]
        unnamed = [one for one in carried.drop_named(changed) if one.name not in lost]
        blockable = [one for one in unwritten if _can_block(one, is_lost=one not in unnamed)]
        needed = [] if isinstance(new, Exception) else _find_read(blockable, attempt)
        if live and new != dict(live):
            repeatable = live & list_results(changed)
            needed += find_needed(changed, lambda kept: repeatable <= list_results(kept))
        if needed:
            self._savepoint.restore()  # the advice depends on the training's own objects
            raise _refuse(carried.name(needed), carried.advise(), new)
        return True

    def end(self) -> None:
        """Gives the step its own state back. Raises StepError if that's impossible."""
        self._savepoint.restore()
        before = self._checksums
        now = self._read_checksums()
        if changed := [name for name in before | now if before.get(name) != now.get(name)]:
            raise StepError(
                f"sample, measure (in divco.Loop: validate) or eval() changes {format_names(changed)}, "
                "of which divco keeps no copy, so the "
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


def _refuse(names: list[str], advice: str, results: Mapping[str, str] | Exception) -> StepError:
    start = (
        f"sample or measure (in divco.Loop: validate) reads {format_names(names)}, "
        "which the training changes, but no checkpoint holds"
    )
    if isinstance(results, Exception):
        return StepError(
            f"{start}. Without that, it fails with {summarize(results)}. {advice}\n{format_traceback(results)}"
        )
    return StepError(f"{start}. So the metrics wouldn't be those of the trained model, and can't rank it. {advice}")


def _can_block(attribute: Attribute, is_lost: bool) -> bool:
    """Returns False for an attribute that's empty or missing. It may be a cache, unless it's known to be lost."""
    value = attribute.read()
    is_empty = isinstance(value, (dict, list, set)) and not value
    return attribute.path is not None and (is_lost or not (is_empty or value is object_graph.ABSENT))


def _find_read(suspects: list[Attribute], attempt: Attempt) -> list[Attribute]:
    """Returns the suspects that a measurement reads. One row's results rarely show that for a threshold or a limit."""

    def is_enough(spared: list[Attribute]) -> bool:
        return not isinstance(attempt([], [one for one in suspects if one not in spared]), Exception)

    return find_needed(suspects, is_enough)
