"""The state that a step carries although no checkpoint holds it, and the advice on how to save it."""

import collections
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from torch import Tensor, nn

from divco._child.training.state import attributes, object_graph
from divco._child.training.state.attributes import Attribute, Content
from divco._child.training.state.object_graph import Change, Snapshot
from divco._child.training.state.state import State
from divco._child.training.step import advise_per_shard, is_inside
from divco._core import messages
from divco._core.compiled import name_layers
from divco._core.errors import StepError, format_names
from divco._state.declared import DeclaredState

_MOST_TRIES = 32


class Carried:
    """Audits compare the step with a new child's, and name here what that one lacks.

    Attributes:
        named: The attributes that are known to carry state which checkpoints don't hold.
        unrepeatable: The names of the attributes that get other values whenever a step is repeated.
        caches: The dictionaries that a step has left alone while a new child has filled them alike, with that content.
    """

    def __init__(self, state: State):
        self.state = state
        self.changes = state.changes
        self.named: list[Attribute] = []
        self.unrepeatable: set[str] = set()
        self.caches: dict[Attribute, Content] = {}
        self._step = state.step

    def take_snapshot(self, ignored: list[Tensor]) -> Snapshot:
        """Returns a snapshot for a `Savepoint`. It has all of the found state, however large that is."""
        return self.changes.take_snapshot(ignored, lambda: self.state.found.capture().live)

    def list_suspects(self, changes: Iterable[Change]) -> list[Attribute]:
        """Returns the changed attributes that aren't named yet, without the optimizers."""
        return [one for one in self.drop_named(self._find_changed(changes)) if one.name not in self.changes.optimizers]

    def list_irreversible(self) -> list[Attribute]:
        """Returns the attributes with changes that nothing undoes or saves: those of iterators and of huge tensors."""
        changed = self.changes.find_attributes(self.changes.list_irreversible())
        return _leave_out(changed, self.state.found.capture().attributes) if changed else []

    def drop_named(self, found: Iterable[Attribute]) -> list[Attribute]:
        return [one for one in found if not any(named.covers(one.name) for named in self.named)]

    def name(self, found: Iterable[Attribute]) -> list[str]:
        """Notes attributes that carry state. Returns their names, or those of the objects that stand for them."""
        found = list(found)
        if new := self.drop_named(found):
            inner = list(dict.fromkeys([*self.named, *new]))
            outer: list[Attribute] = []
            for attribute in sorted(inner, key=lambda one: one.name):
                if not any(one.covers(attribute.name) for one in outer):
                    outer.append(next(self._list_owners(attribute, inner), attribute))
            self.named = outer
        return [named.name for named in self.named if any(named.covers(one.name) for one in found)]

    def describe(self) -> messages.CarriedState | None:
        if not self.named:
            return None
        names = [attribute.name for attribute in self.named]
        warning = (
            f"carries {format_names(names)} from step to step, which checkpoints don't hold: "
            f"loading and a continued training get their initial values. {self.advise()}"
        )
        return {"names": names, "warning": warning}

    def advise(self) -> str:
        """Returns the sentences that say how to save all named attributes."""
        listed: list[str] = []
        others: dict[str, list[str]] = {}
        saved = self.state.found.capture().attributes
        for attribute in self.named:
            if fix := self._find_fix(attribute, is_saved=attribute in saved):
                others.setdefault(fix, []).append(attribute.name)
            elif attribute.path is not None:
                listed.append(attribute.path)

        sentences = [f"To save {format_names(names)}, {fix}" for fix, names in others.items()]
        if listed:
            sentences.append(f"To save {'the rest' if others else 'that'}, {advise_per_shard(self._step, listed)}")
        return ". ".join(sentences)

    def _find_fix(self, attribute: Attribute, is_saved: bool) -> str | None:
        """Returns None if it's enough to declare the attribute."""
        if is_saved:
            return "keep only values of its own there: a checkpoint has no graphs, no views, and nothing in functions"
        if any(map(attribute.covers, self.unrepeatable)):
            return "leave out its values that never repeat, such as times"
        if attribute.path is None:
            return "keep it as numbers or tensors, in a variable of main, or in an attribute of an object there"
        layer = name_layers(self._step.module).get(attribute.path)
        if layer is not None and id(layer) not in self.changes.trained:
            return "create all its modules before the training, and choose one by the step's number or a flag"
        if not self._can_declare(attribute.path):
            return "create its objects before the training, and keep what changes as numbers or tensors"
        return None

    def _find_changed(self, changes: Iterable[Change]) -> list[Attribute]:
        return self.changes.find_attributes(one for one in changes if not object_graph.is_memo(one.holder))

    def _list_owners(self, attribute: Attribute, carried: list[Attribute]) -> Iterator[Attribute]:
        """Yields the objects around an attribute that are better to declare, such as an EMA. The nearest comes last."""
        keys = (attribute.path or "").split(".")
        declared = self._step.declared
        for count in range(1, len(keys)):
            path = ".".join(keys[:count])
            owner = attributes.create_attribute(self._step.module, path)
            value = owner.read()
            inside = [one for one in carried if owner.covers(one.name)]
            branches = {one.name.split(".")[count + 1] for one in inside}
            is_unit = hasattr(type(value), "state_dict") and id(value) not in self.changes.trained
            if len(branches) == 1 and not is_unit:
                continue
            overlaps = any(is_inside(one, path) or is_inside(path, one) for one in declared.paths)
            if not overlaps and self._is_separate(owner) and self._can_declare(path):
                yield owner

    def _can_declare(self, path: str) -> bool:
        step = self._step
        try:
            with self.changes.first.visiting():
                declared = DeclaredState(step.module, step.device, step.steppers, paths=[path])
            declared.capture()
        except StepError:
            return False
        return True

    def _is_separate(self, owner: Attribute) -> bool:
        """Returns False for an object with the step's layers or optimizers. It may be a whole trainer."""
        value = owner.read()
        if isinstance(value, nn.Module) and id(value) in self.changes.trained:
            return not [*value.children(), *value.parameters(), *value.buffers()]  # such as a metric
        parts = self.changes.read([owner])[owner].values()
        return not any(id(part.value) in self.changes.trained for part in parts)


def _leave_out(changed: Iterable[Attribute], saved: Collection[Attribute]) -> list[Attribute]:
    own = set(saved)
    return [one for one in changed if one not in own and not any(other.covers(one.name) for other in saved)]


def find_needed(suspects: Sequence[Attribute], is_enough: Callable[[list[Attribute]], bool]) -> list[Attribute]:
    """Returns as few suspects as a limited search finds to be enough. All of them together must be enough."""
    needed = list(suspects)
    groups = collections.deque([needed] if needed else [])
    for _ in range(_MOST_TRIES):
        if not groups:
            break
        group = groups.popleft()
        rest = [one for one in needed if one not in group]
        if is_enough(rest):
            needed = rest
        elif len(group) > 1:
            groups += [group[: len(group) // 2], group[len(group) // 2 :]]
    return needed
