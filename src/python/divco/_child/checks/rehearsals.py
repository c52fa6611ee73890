"""A rehearsal trains one step on one shard, and then undoes it.

Its checksums are a checkpoint's proof. They leave out tensors that never change, so a step can add a frozen network
to its metrics, and still reproduce the proof.
"""

import collections
import contextlib
import io
import sys
from collections.abc import Callable, Iterator

from torch import Tensor

from divco._child.data.batch_values import checksum_batch
from divco._child.files.trial_files import TrialFiles
from divco._child.state.savepoint import Savepoint
from divco._child.state.state import State, StoredFile
from divco._child.stepping.runner import Runner
from divco._child.training.results import Record
from divco._core import messages, tensors
from divco._core.errors import StepError
from divco._state.object_graph import TensorCopy, is_writable

_MOST_HELD_WRITES = 100_000
_WRITES_BEFORE_ERROR = 200


Observe = Callable[[Record], None]


class Rehearsals:
    """Runs the step's code without a trace in the training."""

    def __init__(self, training: Runner, state: State, files: TrialFiles):
        self.files = files
        self.training = training
        self.state = state
        self._originals: dict[str, TensorCopy] = {}
        """Host copies of the untrained weights that the step may change, but hasn't, such as the base of a LoRA."""

    @contextlib.contextmanager
    def undoing(self, savepoint: Savepoint) -> Iterator[None]:
        """Surrounds an extra call. The savepoint comes back first, which closes the files that the call has opened."""
        with self.files.undoing():
            try:
                yield
            finally:
                savepoint.restore()

    @contextlib.contextmanager
    def experiment(self) -> Iterator[None]:
        """Undoes and mutes a block that runs the user's code."""
        savepoint = self.save()
        with self.undoing(savepoint), contextlib.redirect_stdout(MutedOutput()):
            yield

    def rehearse(
        self, step: int, observe: Observe = lambda _: None, prepare: Callable[[], None] = lambda: None
    ) -> messages.StateProof:
        """Returns checksums of the next step's batch, and of the state after it. Call the training's `peek` first.

        Args:
            step: The number of completed steps.
            observe: Runs after the step.
            prepare: Runs before the step.
        """
        with muting(), self.undoing(self.save()):
            proof, _ = self.run(step, observe, prepare)
        return proof

    def prove_trained(self) -> messages.StateProof:
        """Returns the proof of the step that has left the current state, without its batch. Calls no step."""
        return {"rows": "", "state": self._checksum_state()}

    def save(self) -> Savepoint:
        """Returns a savepoint with all that a step may change."""
        state = self.state
        self._keep_originals()
        changing = {name: tensor for name, tensor in state.mutable.items() if name not in self._originals}
        written = [*changing.values(), *state.capture().tensors.values()]
        originals = [(copy, state.initial[name]) for name, copy in self._originals.items()]
        return Savepoint(state.step, state.feed, state.found.take_snapshot, written, originals, state.lent.copy)

    def list_originals(self) -> dict[str, Tensor]:
        """Returns the untrained weights that the step may change, but hasn't."""
        step = self.training.step
        mutable = self.state.mutable
        unchanged = self.state.list_unchanged([name for name in step.frozen if is_writable(mutable[name])])
        return {name: mutable[name] for name in unchanged}

    def borrow_originals(self, file: StoredFile) -> None:
        """Uses a file with some of `list_originals` instead of own copies. The file must stay open."""
        self._originals |= {name: TensorCopy(self.state.mutable[name], file.locate(name)) for name in file.entries}

    def run(self, step: int, observe: Observe, prepare: Callable[[], None]) -> tuple[messages.StateProof, Record]:
        """Like `rehearse`, but undoes nothing, so that it's a real step. Also returns its record."""
        training = self.training
        checksum = checksum_batch(training.feed.peek(step).item.batch)
        prepare()
        record = training.run(step, is_checked=True)
        training.check()
        observe(record)
        return {"rows": checksum, "state": self._checksum_state()}, record

    def _checksum_state(self) -> str:
        now = tensors.checksum_each(self.state.mutable)
        weights = [checksum for name, checksum in now.items() if checksum != self.state.initial.get(name)]
        return tensors.combine([*weights, self.state.capture().checksum()])

    def _keep_originals(self) -> None:
        """Copies each of `_originals` only for the first rehearsal, and drops those that the training has changed."""
        unchanged = self.list_originals().items()
        self._originals = {name: self._originals.get(name) or TensorCopy(weight) for name, weight in unchanged}


class MutedOutput(io.TextIOBase):
    """Takes the place of the standard output, and holds the latest prints back."""

    def __init__(self) -> None:
        self.held: collections.deque[str] = collections.deque(maxlen=_MOST_HELD_WRITES)
        self._target = sys.stdout
        self._is_released = False

    def write(self, text: str) -> int:
        if self._is_released:
            return self._target.write(text)
        self.held.append(text)
        return len(text)

    def release(self) -> None:
        """Prints what it holds, and all that follows: a logger may have kept this stream."""
        self._is_released = True
        self.write("".join(self.held))


@contextlib.contextmanager
def muting() -> Iterator[MutedOutput]:
    """Mutes prints, which would show a step twice."""
    muted = MutedOutput()
    try:
        with contextlib.redirect_stdout(muted):
            yield muted
    except Exception as error:
        if not isinstance(error, StepError):  # no real step will follow, and the user may be debugging
            print("".join(list(muted.held)[-_WRITES_BEFORE_ERROR:]), end="")
        raise
