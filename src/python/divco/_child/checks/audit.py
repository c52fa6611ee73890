"""An audit rehearses a step twice: as this child is, and as a new child would be that has loaded the state.

Different bits fail the audit. Otherwise it compares the Python objects: saved ones are equal, scratch attributes and
caches become equal in both rehearsals, and whatever stays different is carried from step to step. If it helps to save
more or less of the found state, the audit corrects that choice and begins again.

This child's rehearsal computes just what the real step would. So if the audit finds nothing, it may keep that
rehearsal as the step.

Several shards run both rehearsals together. Only if one of them finds something, each records the collectives of
a third rehearsal, and looks for the cause alone.
"""

import collections
import contextlib
import dataclasses
import numbers
from collections.abc import Collection, Mapping

from torch import Tensor

from divco._child.checks.rehearsals import Plan, Rehearsals, muting
from divco._child.checks.spared_files import sparing_files
from divco._child.process.device import Device
from divco._child.training.exchange.collectives import Collectives, RollCall
from divco._child.training.results import Record, download_records
from divco._child.training.state import found_state, object_graph
from divco._child.training.state.attributes import Attribute, Content, create_attribute
from divco._child.training.state.carried import find_needed
from divco._child.training.state.changes import leave_out
from divco._core import messages, tensors
from divco._core.errors import StepError, format_names, format_traceback, summarize
from divco._script.loop import Loop

_WAY_OUT = "To train on without the promise of equal bits, set exact: false"


@dataclasses.dataclass
class _Result:
    """The observations of one rehearsal. It has either a proof or an error.

    Attributes:
        curves: The checksum of each returned value, by its name.
        contents: Those of each watched attribute, at the start and after each call.
        rewound: The changes that it has undone to be a new child.
        saved: The contents of the found state at its end.
    """

    proof: messages.StateProof | None = None
    error: Exception | None = None
    record: Record | None = None
    curves: dict[str, str] = dataclasses.field(default_factory=dict)
    contents: dict[Attribute, list[Content]] = dataclasses.field(default_factory=dict)
    rewound: list[object_graph.Change] = dataclasses.field(default_factory=list)
    saved: dict[Attribute, Content] = dataclasses.field(default_factory=dict)

    @property
    def has_validated(self) -> bool:
        return self.record is not None and self.record.validation is not None


class Audit:
    """One audit of the present state."""

    def __init__(self, rehearsals: Rehearsals, plan: Plan, device: Device, collectives: Collectives):
        self._collectives = collectives
        self._rehearsals = rehearsals
        self._carried = rehearsals.carried
        self._changes = rehearsals.carried.changes
        self._found = rehearsals.carried.state.found
        self._device = device
        self._plan = plan
        self._savepoint = rehearsals.save()
        self._has_changed_state = False

    def run(self, may_train: bool, expected: messages.StateProof | None) -> messages.AuditResult:
        """Names the carried state, and returns the proof. Raises StepError if a new child would compute other bits.

        Args:
            may_train: True if the plan is the next step. After an exception, the state is the old one anyway.
            expected: A new child's proof of this step, if it's known already.
        """
        changes = self._changes.list_all()
        suspects = self._carried.list_suspects(changes)

        # A new child empties a functools.cache for good, so this child must then come first.
        has_memo = any(object_graph.is_memo(change.holder) for change in changes)
        if self._collectives.link:
            with self._collectives.repeating_together() as roll_call:
                is_ready = roll_call.agree(f"{has_memo=} {may_train=}") and not has_memo
                if is_ready and (result := self._compare_together(roll_call, suspects, may_train)):
                    return result
        elif may_train and not has_memo:
            return self._train(suspects, None if suspects else expected)
        with muting(), sparing_files():
            return self._judge(self._rehearse(self._plan, watched=suspects), None, suspects)

    def _compare_together(
        self, roll_call: RollCall, suspects: list[Attribute], may_train: bool
    ) -> messages.AuditResult | None:
        """Like `_train`, for all shards at once. Returns None in all of them if any has something to look into."""
        result = None
        with muting() as output, contextlib.ExitStack() as undo:
            undo.callback(self._savepoint.restore)
            try:
                with muting(), sparing_files():
                    new = self._rehearse(self._plan, kept=[], watched=suspects)
                with contextlib.nullcontext() if may_train else sparing_files():
                    old = self._run_step(self._plan, watched=suspects)
                self._carried.caches |= _find_refilled(old, new)
                if old.proof and _are_alike(old, new):
                    result = self._accept(old.proof, old.record if may_train else None)
            except StepError as error:
                # Its subclasses are faults of a row or of this machine. Any other comes again, with its explanation.
                if type(error) is not StepError:
                    raise
            if not roll_call.agree("differs" if result is None else "is alike"):
                return None
            if result and may_train:
                output.release()
                undo.pop_all()
        return result

    def _train(self, suspects: list[Attribute], expected: messages.StateProof | None) -> messages.AuditResult:
        """Runs the step as a new child, and then as this one. Only undoes that if there is something to look into."""
        with muting():
            new = None if expected else self._rehearse(self._plan, kept=[], watched=suspects)
        with muting() as output:
            with contextlib.ExitStack() as undo:
                undo.callback(self._savepoint.restore)
                old = self._run_step(self._plan, watched=suspects)
                self._carried.caches |= _find_refilled(old, new) if new else {}
                if old.proof and (_are_alike(old, new) if new else old.proof == expected and not old.saved):
                    result = self._accept(old.proof, old.record)
                    output.release()
                    undo.pop_all()
                    return result
            return self._judge(old, new, suspects)

    def _judge(self, old: _Result, new: _Result | None, suspects: list[Attribute]) -> messages.AuditResult:
        """Looks into all that differs between this child and a new one. `new` is None if that hasn't rehearsed yet."""
        carried = self._carried
        if old.error:
            raise old.error
        new = new or self._rehearse(self._plan, kept=[], watched=suspects)
        carried.name(carried.list_irreversible())
        carried.caches |= _find_refilled(old, new)
        assert old.proof is not None
        if new.proof != old.proof:
            if self._found.add(self._find_guilty(old, new)) or self._found.drop(self._find_harmful(old)):
                return self._judge_again(suspects)
            raise self._explain(old, new)

        # A time looks like state in the steps that leave it alone.
        idle = [
            one for one, contents in old.contents.items() if contents[0] == contents[-1] and self._found.is_dropped(one)
        ]
        missing = self._find_carried([one for one in _list_unequal(old, new) if one not in idle], kept=[])
        if new.curves != old.curves:
            missing += self._find_logged(old, new, missing)
        if self._found.add(missing) or self._found.drop(self._list_clocks(old, new)):
            return self._judge_again(suspects)

        # An unused cache looks like state. Only this child knows its caches, so they must not change a checkpoint.
        unused = _list_unused(carried.caches, old, new)
        carried.name([one for one in missing if one not in unused])
        return self._conclude(old.proof, record=None)

    def _list_clocks(self, old: _Result, new: _Result) -> list[Attribute]:
        """Returns the drifting state without the histories. The training may read those, so they keep their times."""
        before = self._changes.read(_list_drifting(old, new))
        return [one for one, content in before.items() if not _is_history(one, content, old, new)]

    def _judge_again(self, suspects: list[Attribute]) -> messages.AuditResult:
        self._has_changed_state = True
        return self._judge(self._rehearse(self._plan, watched=suspects), None, suspects)

    def _accept(self, proof: messages.StateProof, record: Record | None) -> messages.AuditResult:
        """Returns the result of rehearsals that are alike. `record` is None unless the last one is kept."""
        self._carried.name(self._carried.list_irreversible())
        described = None if record is None else download_records([record])[0].describe()
        return self._conclude(proof, described)

    def _conclude(self, proof: messages.StateProof, record: messages.ChildRecord | None) -> messages.AuditResult:
        carried = self._carried.describe()
        self._device.check()  # while the step can still be undone
        return {
            "proof": proof,
            "failure": None,
            "carried": carried,
            "record": record,
            "has_changed_state": self._has_changed_state,
        }

    def _rehearse(
        self,
        plan: Plan,
        kept: Collection[Attribute] | None = None,
        watched: Collection[Attribute] = (),
        lacking: Collection[Attribute] = (),
    ) -> _Result:
        """Calls `_run_step`, and undoes it."""
        try:
            return self._run_step(plan, kept, watched, lacking)
        finally:
            self._savepoint.restore()

    def _run_step(
        self,
        plan: Plan,
        kept: Collection[Attribute] | None = None,
        watched: Collection[Attribute] = (),
        lacking: Collection[Attribute] = (),
    ) -> _Result:
        """Runs a step on one shard.

        Args:
            kept: None to be this child. Otherwise the step gets a new child, which only takes over these attributes.
            lacking: The parts of the found state that a new child doesn't get.
        """
        result = _Result(contents={attribute: [] for attribute in watched})

        def look() -> None:
            for attribute, content in self._changes.read(watched).items():
                result.contents[attribute].append(content)

        def prepare() -> None:
            if kept is not None:
                result.rewound = self._renew(kept, lacking)
            look()

        def observe(record: Record) -> None:
            result.curves |= tensors.checksum_each(record.curves)
            look()

        try:
            result.proof, result.record = self._rehearsals.run(plan, observe, prepare)
        except Exception as error:
            if isinstance(error, (StepError, OSError)) or self._device.explain(error):
                raise
            result.error = error
        else:
            result.saved = self._changes.read(self._found.capture().attributes)
        return result

    def _renew(self, kept: Collection[Attribute], lacking: Collection[Attribute]) -> list[object_graph.Change]:
        """Rewinds Python's objects to those of a new child, and loads the present state into them."""
        state = self._carried.state
        captured = state.capture()
        saved = self._found.capture(without=[*kept, *lacking])
        changes = leave_out(self._changes.list_all(kept), saved.tensors.values())
        for change in changes:
            change.undo()
        found_state.install(state.step, saved.values)
        state.install(captured.tree, captured.tensors.get)
        return changes

    def _find_carried(self, suspects: list[Attribute], kept: list[Attribute]) -> list[Attribute]:
        """Returns the suspects that a new child still lacks after a whole step, unless they are caches or clocks."""
        if not suspects:
            return []
        old = self._rehearse(self._plan, watched=suspects).contents
        new = self._rehearse(self._plan, kept, suspects).contents
        unequal = [one for one in suspects if not _become_equal(old[one], new[one]) and old[one][-1] != new[one][-1]]
        tables = _list_grown_tables({one: old[one] for one in unequal}, new)
        unequal = [one for one in unequal if one not in tables]
        if not unequal:
            return []

        two_steps = dataclasses.replace(self._plan, calls=2)
        twice = self._rehearse(two_steps, kept, unequal)
        if twice.error:
            return unequal
        self._carried.unrepeatable.update(one.name for one in unequal if new[one][-1] not in twice.contents[one])
        return [one for one in unequal if not _is_harmless(old[one], new[one], twice.contents[one])]

    def _find_logged(self, old: _Result, new: _Result, missing: list[Attribute]) -> list[Attribute]:
        """Returns the attributes on which only curves depend. A curve that never repeats, such as a time, has none."""
        named = self._carried.named + missing
        suspects = [
            one for one in self._carried.drop_named(self._changes.find_attributes(new.rewound)) if one not in missing
        ]
        repeatable = old.curves.items() & self._rehearse(self._plan, named + suspects).curves.items()
        if repeatable <= new.curves.items():
            return []

        def is_enough(kept: list[Attribute]) -> bool:
            return repeatable <= self._rehearse(self._plan, named + kept).curves.items()

        return find_needed(suspects, is_enough)

    def _find_harmful(self, old: _Result) -> list[Attribute]:
        """Returns the found state that a new child must compute itself, such as a flag for a cache that isn't data."""
        if not old.saved:
            return []
        bare = self._rehearse(self._plan, kept=[], lacking=old.saved)
        computed = [one for one in old.saved if bare.saved.get(one) == old.saved[one]]

        def is_enough(lacking: list[Attribute]) -> bool:
            return self._rehearse(self._plan, kept=[], lacking=lacking).proof == old.proof

        return find_needed(computed, is_enough) if computed and is_enough(computed) else []

    def _explain(self, old: _Result, new: _Result) -> Exception:
        carried = self._carried
        again = self._rehearse(self._plan)
        if again.proof == old.proof:
            if new.error and not self._rehearse(self._plan, kept=[]).error:
                return new.error  # it has passed, so it says nothing about the state
            guilty = self._find_guilty(old, new)
            carried.name([*guilty, *self._find_carried([one for one in old.contents if one not in guilty], guilty)])
            cause = "something that state_dict or get_extra_state doesn't restore"
        elif clocks := self._find_declared_clocks():
            return StepError(
                f"the declared {format_names(clocks)} gets other values whenever a step is repeated, so no two "
                f"checkpoints would be equal. Keep values such as times out of it, or don't declare it. {_WAY_OUT}"
            )
        else:
            # A functools.cache that the new child has emptied stays so.
            memos = [change for change in new.rewound if object_graph.is_memo(change.holder)]
            is_repeatable = again.proof == self._rehearse(self._plan).proof
            guilty = self._changes.find_attributes(memos if is_repeatable else []) or carried.list_irreversible()
            cause = "something without a name, such as the time, an iterator, or a generator without a seed"

        advice = "Keep what changes in a variable of main, or compute it from the parameter step"
        if guilty:
            cause = f"{format_names(carried.name(guilty))}, which a checkpoint doesn't hold"
            advice = carried.advise()
        step = self._rehearsals.training.step
        start = f"step {self._plan.step}: {step.body}()"
        if isinstance(step.module, Loop) and old.has_validated:
            start += " or validate()"
        if new.error:
            return StepError(
                f"{start} needs {cause}. A new worker would fail there with {summarize(new.error)}. {advice}. "
                f"{_WAY_OUT}\n{format_traceback(new.error)}"
            )
        return StepError(
            f"{start} depends on {cause}. So the training would depend on the number of workers, and on failures. "
            f"{advice}. {_WAY_OUT}"
        )

    def _find_declared_clocks(self) -> list[str]:
        """Returns the declared attributes that differ between two rehearsals with equal curves."""
        step = self._rehearsals.training.step
        declared = [create_attribute(step.module, path) for path in step.declared.paths]
        if not declared:
            return []
        first, second = (self._rehearse(self._plan, watched=declared) for _ in range(2))
        if not first.proof or not second.proof or first.curves != second.curves:
            return []
        return [one.name for one in declared if first.contents[one][-1] != second.contents[one][-1]]

    def _find_guilty(self, old: _Result, new: _Result) -> list[Attribute]:
        """Returns the attributes that a new child needs for the same bits. Empty if even all of them don't help."""
        suspects: list[Attribute] = []
        result = new

        # With more attributes, a new child gets further, and may change others.
        while result.proof != old.proof:
            more = [one for one in self._changes.find_attributes(result.rewound) if one not in suspects]
            if not more:
                return []
            suspects += more
            result = self._rehearse(self._plan, suspects)
        return find_needed(suspects, lambda kept: self._rehearse(self._plan, kept).proof == old.proof)


def _are_alike(old: _Result, new: _Result) -> bool:
    return (
        old.proof == new.proof and old.curves == new.curves and old.saved == new.saved and not _list_unequal(old, new)
    )


def _find_refilled(old: _Result, new: _Result) -> dict[Attribute, Content]:
    """Returns the dictionaries that this child has left alone, and that a new child has filled with the same items."""
    return {
        one: own[0]
        for one, own in old.contents.items()
        if isinstance(own[0][()].value, dict) and own[0] == own[-1] == new.contents[one][-1] != new.contents[one][0]
    }


def _list_unused(caches: Mapping[Attribute, Content], old: _Result, new: _Result) -> list[Attribute]:
    """Returns the caches that still have their known content, if a new child gets the same results without them."""
    if (old.proof, old.curves) != (new.proof, new.curves):
        return []
    return [one for one, own in old.contents.items() if own[0] == own[-1] == caches.get(one)]


def _list_drifting(old: _Result, new: _Result) -> list[Attribute]:
    """Returns the found state that depends on something else than a checkpoint, such as the time."""
    return [one for one in old.saved | new.saved if old.saved.get(one) != new.saved.get(one)]


def _is_history(attribute: Attribute, before: Content, old: _Result, new: _Result) -> bool:
    """Returns True if an attribute has gained the same number in both rehearsals.

    An overwritten number counts too in a sequence, such as a window, and after a validation, as in a best result.
    """
    own = old.saved.get(attribute, {})
    other = new.saved.get(attribute, {})
    may_overwrite = old.has_validated or isinstance(before[()].value, (list, collections.deque))
    gained = [keys for keys in own if keys not in before or (may_overwrite and own[keys] != before[keys])]
    repeatable = [own[keys].value for keys in gained if own[keys] == other.get(keys)]
    return any(isinstance(value, (numbers.Number, *object_graph.ARRAYS)) for value in repeatable)


def _list_unequal(old: _Result, new: _Result) -> list[Attribute]:
    return [one for one in old.contents if not _become_equal(old.contents[one], new.contents[one])]


def _become_equal(old: list[Content], new: list[Content]) -> bool:
    """Returns True if loading the state restores an attribute, or if a call overwrites it."""
    return old[0] == new[0] or any(own == other != new[0] for own, other in zip(old, new))


def _is_harmless(old: list[Content], new: list[Content], twice: list[Content]) -> bool:
    """Returns True for a clock, and for a cache by keys. `twice` comes from a new child that repeats its step."""
    first = twice[len(twice) // 2]
    second = twice[-1]
    if first != new[-1]:
        return len(first) == len(old[-1])

    added = [keys for keys in first if keys not in twice[0]]
    if not added or first != second or not first.items() <= old[-1].items():
        return False
    is_hit = old[0] == old[-1]
    arrays = [keys for keys in added if isinstance(first[keys].value, object_graph.ARRAYS)]
    return is_hit or (bool(arrays) and all(first[keys].value is second[keys].value for keys in arrays))


def _list_grown_tables(
    old: Mapping[Attribute, list[Content]], new: Mapping[Attribute, list[Content]]
) -> list[Attribute]:
    """Returns the tables that were long enough, and of which a new child has made a shorter one, with their lengths."""
    refilled = [one for one in old if old[one][0] == old[one][-1] and new[one][0] != new[one][-1]]
    values = {one: (old[one][-1][()].value, new[one][-1][()].value) for one in refilled}
    tables = [one for one in refilled if _starts_with(*values[one])]
    sides = {pair for one in tables for pair in zip(values[one][0].shape, values[one][1].shape)}
    return tables + [one for one, pair in values.items() if set(map(type, pair)) == {int} and pair in sides]


def _starts_with(long: object, short: object) -> bool:
    if not isinstance(long, Tensor) or not isinstance(short, Tensor) or long.dim() != short.dim():
        return False
    start = long[tuple(map(slice, short.shape))]
    return long.shape != short.shape == start.shape and start.allclose(short.to(start))
