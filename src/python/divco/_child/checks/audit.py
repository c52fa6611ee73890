"""Checks the promise of equal bits. Differing bits raise the alarm, and the walk over Python's objects names the cause.

A rehearsal trains one step on one shard, and then undoes it. An audit rehearses twice: as this child is, and as a new
child would be that has loaded the state. A checkpoint's proof is the result of a rehearsal too. It leaves out
tensors that never change, so a step can add a frozen network to its metrics, and still reproduce it.
"""

import collections
import contextlib
import dataclasses
import functools
import io
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.data.rows import checksum_batch
from divco._child.training import object_graph
from divco._child.training.losses import Outcome
from divco._child.training.state import State
from divco._child.training.updates import Training, refuse_write
from divco._core import messages, tensors
from divco._core.errors import LostStateError, StepError, format_names

_ADVICE = (
    'Keep what changes in a buffer, compute it from batch["step"], or return it from get_extra_state and change it in '
    "a method with @divco.after. To train on without the promise of equal bits, set exact: false"
)


@dataclasses.dataclass(frozen=True)
class Plan:
    """The updates of a rehearsal.

    Attributes:
        decays: Those of `Optimizers.end_step`. None to leave out the end of the step.
        read_rows: Returns new tensors for the shard.
        repeats: True to compute each update twice, as a worker with several shards does.
    """

    updates: list[messages.RehearsedUpdate]
    decays: Mapping[str, float] | None
    read_rows: Callable[[], Mapping[str, Any]]
    repeats: bool = False


class Auditor:
    """Create it before the first call of the step's methods: it remembers the Python objects of a new child."""

    def __init__(self, training: Training, state: State):
        self._training = training
        self._state = state
        self._first = self._take_snapshot([])
        self._rewound: dict[str, object] = {}
        self._originals: dict[str, Tensor] = {}
        """Host copies of the untrained weights that the step may change, but hasn't, such as the base of a LoRA."""

    def rewind(self) -> None:
        """Makes Python's objects those of a new child. Only a complete state may follow."""
        self._first.restore()

    @contextlib.contextmanager
    def preserve_objects(self) -> Iterator[None]:
        """Undoes afterwards what the block does to Python's objects and to loose tensors."""
        now = self._take_snapshot(list(self._state.capture().tensors.values()))
        try:
            yield
        finally:
            now.restore()
            self._training.step.prepare(None)

    @contextlib.contextmanager
    def experiment(self) -> Iterator[None]:
        """Undoes and mutes a block that computes updates, but applies none. Only an inexact step needs a copy."""
        if self._training.is_exact:
            weights = self._training.step.trained.values()
            versions = [weight._version for weight in weights]
            try:
                with self.preserve_objects(), contextlib.redirect_stdout(_Muted()):
                    yield
            finally:
                if versions != [weight._version for weight in weights]:
                    raise LostStateError("an update wrote to a weight while a skip was examined")
            return
        with self._undoing() as undo:
            try:
                yield
            finally:
                undo()

    def rehearse(self, plan: Plan, observe: Callable[[str, Outcome], None] = lambda *_: None) -> messages.StateProof:
        """Returns checksums of the rows, of each update's gradients, and of the state after the step."""
        with self._undoing() as undo:
            return self._run(plan, undo, observe=observe)

    def audit(self, plan: Plan) -> messages.StateProof:
        """Returns the result of `rehearse`. Raises StepError if a new child would compute other bits."""
        repeating = dataclasses.replace(plan, repeats=self._training.step.shards > 1)
        with self._undoing() as undo:
            proof = self._run(repeating, undo)
            self._rewound = {}
            new = self._try(plan, undo, is_rewound=lambda _: True)
            if new != proof:
                raise self._explain(repeating, undo, proof, new)
        if changed := self._state.list_changed_constants():
            raise StepError(
                f"an update writes to the frozen tensors {format_names(changed)}. Change a weight in a method with "
                "@divco.after, list a buffer in summed or per_shard, or set exact: false"
            )
        return proof

    def _take_snapshot(self, ignored: list[Tensor]) -> object_graph.Snapshot:
        training = self._training
        roots: dict[str, object] = {"step": training.step.module}
        for entry in training.optimizers.entries:
            roots[f"the optimizer of {entry.name}"] = entry.optimizer
            roots[f"the schedulers of {entry.name}"] = entry.schedulers
        return object_graph.Snapshot(
            roots, [*training.step.tensors.values(), *ignored], training.generators.by_path.values()
        )

    def _keep_originals(self) -> None:
        """Copies each of `_originals` only for the first rehearsal, and drops those that the training has changed."""
        step = self._training.step
        mutable = self._state.mutable
        untrained = [name for name in mutable if name in step.parameters and name not in step.trained]
        unchanged = self._state.list_unchanged([name for name in untrained if _is_writable(mutable[name])])
        self._originals = {name: self._originals[name] for name in unchanged if name in self._originals}
        for name in unchanged:
            if name not in self._originals:
                self._originals[name] = mutable[name].detach().to("cpu", copy=True)

    @contextlib.contextmanager
    def _undoing(self) -> Iterator[Callable[[], None]]:
        """Yields a function that returns to the present state. Mutes prints, which would show a step twice."""
        state = self._state
        self._keep_originals()
        changing = {name: tensor for name, tensor in state.mutable.items() if name not in self._originals}
        groups = [changing, state.capture().tensors, self._training.optimizers.averages]
        live = [tensor for group in groups for tensor in group.values() if _is_writable(tensor)]
        copies = [tensor.detach().to("cpu", copy=True) for tensor in live]
        now = self._take_snapshot(live)
        declared = self._training.step.declared.capture().copy_on_write()

        def undo() -> None:
            self._training.step.prepare(None)
            try:
                now.restore()
                with torch.no_grad():
                    for tensor, copy in zip(live, copies):
                        _restore(tensor, copy)
                    for name in self._originals.keys() - state.list_unchanged(self._originals):
                        _restore(state.mutable[name], self._originals[name])
                self._training.step.declared.install(declared.tree, declared.tensors.__getitem__)
            except (torch.OutOfMemoryError, MemoryError) as error:
                raise LostStateError("the step ran out of memory while it undid a rehearsal") from error

        muted = _Muted()
        try:
            with contextlib.redirect_stdout(muted):
                yield undo
        except Exception as error:
            if not isinstance(error, StepError):  # no real step will follow, and the user may be debugging
                print("".join(muted.last), end="")
            raise

    def _run(
        self,
        plan: Plan,
        undo: Callable[[], None],
        is_rewound: Callable[[str], bool] | None = None,
        observe: Callable[[str, Outcome], None] = lambda *_: None,
    ) -> messages.StateProof:
        """Rehearses and undoes a step. With `is_rewound`, it's a new child for each call of the user's code."""
        training = self._training
        try:
            rows = checksum_batch(plan.read_rows())
            updates = {}
            for update in plan.updates:
                name = update["name"]
                places = training.places[name]
                with self._refusing_writes(name, is_checked=is_rewound is None):
                    for _ in range(2 if plan.repeats else 1):
                        self._renew(is_rewound)
                        computed = training.compute(
                            update["step"], name, [0], lambda _: plan.read_rows(), functools.partial(observe, name)
                        )
                gradients = tensors.checksum(training.slots[0][places.start : places.end])
                buffers = training.buffers.checksum_changes(places.layout.split(training.slots[0]), places.buffers)
                updates[name] = tensors.combine([gradients, buffers])
                self._renew(is_rewound)
                training.apply(computed, 1, computed.unreached, update["rates"])
            if plan.decays is not None:
                training.optimizers.end_step(plan.updates[0]["step"], plan.decays)
            now = tensors.checksum_each(self._state.mutable)
            weights = [checksum for name, checksum in now.items() if checksum != self._state.initial.get(name)]
            state = tensors.combine([*weights, self._state.capture().checksum()])
            return {"rows": rows, "updates": updates, "state": state}
        finally:
            undo()

    def _try(
        self, plan: Plan, undo: Callable[[], None], is_rewound: Callable[[str], bool] | None
    ) -> messages.StateProof | str:
        """Like `_run`, but returns the error for a missing attribute and the like, which counts as other bits."""
        try:
            return self._run(plan, undo, is_rewound)
        except (
            ArithmeticError,
            AssertionError,
            AttributeError,
            LookupError,
            NameError,
            TypeError,
            ValueError,
        ) as error:
            return repr(error)

    def _renew(self, is_rewound: Callable[[str], bool] | None) -> None:
        """Rewinds Python's objects to those of a new child, and loads the present state into them."""
        if is_rewound is None:
            return
        captured = self._state.capture()
        kept = object_graph.list_storages(captured.tensors.values())
        for change in self._first.list_changes():
            is_state = isinstance(change.holder, Tensor) and object_graph.list_storages([change.holder]) <= kept
            if not is_state and is_rewound(change.name):
                self._rewound[change.name] = change.holder
                change.undo()
        self._state.install(captured.tree, captured.tensors.get)

    @contextlib.contextmanager
    def _refusing_writes(self, update: str, is_checked: bool) -> Iterator[None]:
        """Raises StepError if an update changes a weight, which only `apply` may do."""
        if not is_checked or not self._training.is_exact:
            yield
            return
        before = tensors.checksum_each(self._state.mutable)
        yield
        self._training.step.check_parameters(update)
        for name, checksum in tensors.checksum_each(self._state.mutable).items():
            if checksum != before[name]:
                raise refuse_write(update, name)

    def _explain(
        self, plan: Plan, undo: Callable[[], None], proof: messages.StateProof, new: messages.StateProof | str
    ) -> StepError:
        suspects = dict(self._rewound)
        again = self._try(plan, undo, None)
        is_repeatable = again == proof or again == self._try(plan, undo, None)
        if again == proof:
            names = self._find_guilty(plan, undo, proof, list(suspects))
        else:
            # An emptied functools.cache is the only rewinding that can't be undone.
            names = [name for name, holder in suspects.items() if is_repeatable and object_graph.is_memo(holder)]

        if names:
            cause = f"{format_names(names)}, which a checkpoint doesn't hold"
        elif again == proof:
            cause = "something that state_dict or get_extra_state doesn't restore"
        else:
            cause = "something without a name, such as the time, an iterator, or a generator without a seed"
        return StepError(
            f"step {plan.updates[0]['step']}: {_name_difference(proof, new)} depends on {cause}. "
            f"So the weights would depend on the number of workers, and on failures. {_ADVICE}"
        )

    def _find_guilty(
        self, plan: Plan, undo: Callable[[], None], proof: messages.StateProof, names: list[str]
    ) -> list[str]:
        """Halves the suspects for as long as rewinding one half alone changes the bits."""

        def changes_bits(rewound: list[str]) -> bool:
            return self._try(plan, undo, set(rewound).__contains__) != proof

        if changes_bits([]):
            return []
        while len(names) > 1:
            halves = [names[: len(names) // 2], names[len(names) // 2 :]]
            guilty = next(filter(changes_bits, halves), None)
            if guilty is None:
                break
            names = guilty
        return names


class _Muted(io.TextIOBase):
    def __init__(self) -> None:
        self.last: collections.deque[str] = collections.deque(maxlen=200)

    def write(self, text: str) -> int:
        self.last.append(text)
        return len(text)


def _name_difference(proof: messages.StateProof, new: messages.StateProof | str) -> str:
    """Returns the first part of a step that has given other bits."""
    if isinstance(new, str) or new["rows"] != proof["rows"]:
        return "the step"
    for name, checksum in proof["updates"].items():
        if new["updates"][name] != checksum:
            return f"the update {name}"
    return "an optimizer or a method with @divco.after"


def _is_writable(tensor: Tensor) -> bool:
    return tensor.layout == torch.strided and not object_graph.is_expanded(tensor) and not tensor.is_inference()


def _restore(tensor: Tensor, copy: Tensor) -> None:
    if tensor.shape == copy.shape:
        tensor.copy_(copy)
    else:
        tensor.data = copy.to(tensor.device, copy=True)
