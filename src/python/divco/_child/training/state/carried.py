"""What a step carries in Python without declaring it, and the line that declares it.

A child remembers its Python objects as the constructor has left them. Rewinding them, and loading the state, shows
what a new child would have. Audits and measurements compare with that, and name here what they find.
"""

import collections
import contextlib
import json
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from torch import Tensor, nn

from divco._child.training.state import attributes, object_graph
from divco._child.training.state.attributes import ROOT, Attribute, Content, WriteWatch
from divco._child.training.state.object_graph import Change, Snapshot
from divco._child.training.state.state import State
from divco._child.training.step import is_inside
from divco._child.training.training import Training
from divco._core import messages
from divco._core.compiled import name_layers
from divco._core.errors import StepError, format_names
from divco._state.declared import DeclaredState
from divco._state.places import PER_SHARD, REPLICATED

_MOST_TRIES = 32


class Carried:
    """Create it before the first call of the step's methods.

    Attributes:
        named: The attributes that are known to carry undeclared state.
        written: The paths of the values that updates have been seen to change.
        unrepeatable: The names of the attributes that get other values whenever a step is repeated.
    """

    def __init__(self, training: Training, state: State):
        self.state = state
        self.named: list[Attribute] = []
        self.written: set[str] = set()
        self.unrepeatable: set[str] = set()
        self._step = step = training.step
        self._seeded = list(training.generators.by_path.values())

        entries = training.optimizers.entries
        self._optimizers: dict[str, object] = {f"the optimizer of {one.name}": one.optimizer for one in entries}
        self._optimizers |= {f"the schedulers of {one.name}": one.schedulers for one in entries}
        self._optimizers["the scalers"] = training.optimizers.scalers
        self._roots = {ROOT: step.module, **self._optimizers}
        self._custom_optimizers = {id(vars(one.optimizer)) for one in entries if not one.is_plain}
        self._steppers = training.optimizers.list_objects()
        steppers = set(map(id, self._steppers))
        self._reaches_optimizers = any(id(one) in steppers for _, one in object_graph.walk({ROOT: step.module}))
        self._trained = steppers | set(map(id, [*step.module.modules(), *step.tensors.values()]))
        self._linked = self._trained | set(map(id, self._seeded))

        self._first = Snapshot(self._roots, step.tensors.values(), self._seeded)
        self._stamps = object_graph.stamp_each(self._first.uncopied)
        has_other_writers = any(step.afters.values()) or self._custom_optimizers
        self._watch = WriteWatch(step) if has_other_writers else None

    def take_snapshot(self, ignored: list[Tensor]) -> Snapshot:
        """Returns a snapshot that can also undo `rewind`. It leaves out the tensors of the state."""
        saved = self.state.capture().tensors.values()
        return Snapshot(self._roots, [*ignored, *saved], self._seeded, earlier=self._first)

    def watching_update(self) -> contextlib.AbstractContextManager[None]:
        """Adds to `written` what a real update changes, if other code might have done so too."""
        return self._watch.noting(self.written) if self._watch else contextlib.nullcontext()

    def reset(self) -> None:
        """Makes all of Python's objects those of a new child. Only a complete state may follow."""
        self._first.restore()

    def list_changes(self, kept: Collection[Attribute] = ()) -> list[Change]:
        """Returns the changes since the constructor, except those of `kept` and of the state's tensors."""
        changes = self._first.list_changes()
        has_tensors = any(isinstance(change.holder, Tensor) for change in changes)
        saved = object_graph.list_storages(self.state.capture().tensors.values() if has_tensors else [])

        def is_kept(change: Change) -> bool:
            is_saved = isinstance(change.holder, Tensor) and object_graph.list_storages([change.holder]) <= saved
            return is_saved or any(attribute.covers(change.name) for attribute in kept)

        return [change for change in changes if not is_kept(change)]

    def is_as_constructed(self) -> bool:
        """Returns True if no Python object has changed, apart from the optimizers' state."""
        return all(one.name in self._optimizers for one in self.find_attributes(self.list_changes()))

    def find_attributes(self, changes: Iterable[Change]) -> list[Attribute]:
        return list(dict.fromkeys(map(self._find_attribute, changes)))

    def list_suspects(self, changes: Iterable[Change], is_measuring: bool = False) -> list[Attribute]:
        """Returns the changed attributes that aren't named yet. Measurements don't even get the optimizers' state."""
        changed = self.find_attributes(one for one in changes if not object_graph.is_memo(one.holder))
        has_optimizers = is_measuring and self._reaches_optimizers
        return [one for one in self.drop_named(changed) if has_optimizers or one.name not in self._optimizers]

    def list_irreversible(self) -> list[Attribute]:
        """Returns the attributes with changes that nothing undoes or saves: those of iterators and of huge tensors."""
        uncopied = self._first.uncopied
        stamps = object_graph.stamp_each(uncopied)
        changed = [name for name in stamps if stamps[name] != self._stamps[name]]
        saved = set(object_graph.stamp_each(self.state.capture().tensors).values()) if changed else set()
        declared = set(map(id, self._step.declared.list_objects())) if changed else set()
        lost = [name for name in changed if stamps[name] not in saved and id(uncopied[name]) not in declared]
        return [attributes.find_attribute(self._step.module, name, uncopied[name], lambda: None) for name in lost]

    def read(self, looked_at: Iterable[Attribute]) -> dict[Attribute, Content]:
        return {one: attributes.read_content(one.read(), self._linked) for one in looked_at}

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
        remark = (
            f"carries {format_names(names)} from step to step, which checkpoints don't hold: samples, metrics, "
            f"loading and a continued training get the values of __init__. {self.advise()}"
        )
        return {"names": names, "remark": remark}

    def advise(self) -> str:
        """Returns the sentences that say how to save all named attributes."""
        listed: dict[str, list[str]] = {PER_SHARD: [], REPLICATED: []}
        others: dict[str, list[str]] = {}
        for attribute in self.named:
            rule = self._choose_rule(attribute)
            if fix := self._find_fix(attribute, rule):
                others.setdefault(fix, []).append(attribute.name)
            elif attribute.path is not None:
                listed[rule].append(attribute.path)

        sentences = [f"To save {format_names(names)}, {fix}" for fix, names in others.items()]
        if rules := [rule for rule, paths in listed.items() if paths]:
            is_of_instance = any(rule in vars(self._step.module) for rule in rules)
            place = f"end {self._step.name}.__init__ with" if is_of_instance else f"give the class {self._step.name}"
            prefix = "self." if is_of_instance else ""
            line = "; ".join(prefix + self._format_declaration(rule, listed[rule]) for rule in rules)
            sentences.append(f"To save {'the rest' if others else 'that'}, {place} the line `{line}`")
        return ". ".join(sentences)

    def _find_fix(self, attribute: Attribute, rule: str) -> str | None:
        """Returns None if it's enough to declare the attribute."""
        if attribute.path is None:
            return f"keep it in an attribute that __init__ assigns to self, and list that in {rule}"
        if any(map(attribute.covers, self.unrepeatable)):
            return f"leave out its values that never repeat, such as times, and list it in {rule}"
        layer = name_layers(self._step.module).get(attribute.path)
        if layer is not None and id(layer) not in self._trained:
            return "create all its modules in __init__, and choose one by the step's number or a declared flag"
        if not self._can_declare(attribute.path):
            return f"keep it as numbers or tensors, and list those in {rule}"
        return None

    def _format_declaration(self, rule: str, paths: list[str]) -> str:
        declared = getattr(self._step.module, rule, ())
        old = [declared] if isinstance(declared, str) else declared
        quoted = [json.dumps(path, ensure_ascii=False) for path in dict.fromkeys([*old, *paths])]
        return f"{rule} = ({', '.join(quoted)}{',' if len(quoted) == 1 else ''})"

    def _choose_rule(self, attribute: Attribute) -> str:
        return PER_SHARD if self._watch is None or any(map(attribute.covers, self.written)) else REPLICATED

    def _find_attribute(self, change: Change) -> Attribute:
        root = next((root for root in self._optimizers if is_inside(change.name, root)), None)
        if root is None:
            return attributes.find_attribute(self._step.module, change.name, change.holder, change.read)
        is_standard = change.name.rpartition(".")[2] in ("state", "param_groups", "defaults")
        if id(change.holder) in self._custom_optimizers and not is_standard:
            return Attribute(change.name, None, change.read)
        return Attribute(root, None, change.read)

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
            is_unit = hasattr(type(value), "state_dict") and id(value) not in self._trained
            if len(branches) == 1 and not is_unit:
                continue
            has_one_rule = all(self._choose_rule(one) == self._choose_rule(owner) for one in inside)
            overlaps = any(is_inside(one, path) or is_inside(path, one) for one in declared.paths)
            if has_one_rule and not overlaps and self._is_separate(value) and self._can_declare(path):
                yield owner

    def _can_declare(self, path: str) -> bool:
        try:
            DeclaredState(self._step.module, self._step.device, self._steppers, paths={path: PER_SHARD}).capture()
        except StepError:
            return False
        return True

    def _is_separate(self, value: object) -> bool:
        """Returns False for an object with the step's layers or optimizers. It may be a whole trainer."""
        if isinstance(value, nn.Module) and id(value) in self._trained:
            return not [*value.children(), *value.parameters(), *value.buffers()]  # such as a metric
        parts = attributes.read_content(value, self._linked).values()
        return not any(id(part.value) in self._trained for part in parts)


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
