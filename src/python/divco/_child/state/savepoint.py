"""The one way to undo the user's code, be it a rehearsal, an experiment or the validation that closes a run."""

from collections.abc import Callable, Collection, Iterable

from torch import Tensor

from divco._child.data.feed import Feed
from divco._child.training.step import Step
from divco._core import oom, tensors
from divco._core.errors import LostStateError, StepError, format_names
from divco._state.found import ROOT
from divco._state.object_graph import ARRAYS, Snapshot, TensorCopy, is_writable


class Savepoint:
    """A step's Python objects, its modes, its declared state, its feed and some of its tensors, as they are now.

    Args:
        take_snapshot: Returns a snapshot of the Python objects, without the given tensors.
        written: The tensors to copy to the host.
        originals: Earlier copies of tensors that hardly ever change, with their checksums.
        copy: Copies a tensor, or finds it in a file.
    """

    def __init__(
        self,
        step: Step,
        feed: Feed,
        take_snapshot: Callable[[list[Tensor]], Snapshot],
        written: Iterable[Tensor] = (),
        originals: Collection[tuple[TensorCopy, str]] = (),
        copy: Callable[[Tensor], TensorCopy] = TensorCopy,
    ):
        self._step = step
        self._feed = feed
        self._progress = feed.progress
        self._originals = dict(originals)
        self._leftovers = step.leftovers.capture()
        self._declared = step.declared.capture()
        self._checksum = self._declared.checksum()
        copied = dict.fromkeys([*written, *self._declared.tensors.values()])
        self._copies = {tensor: copy(tensor) for tensor in copied if is_writable(tensor)}
        self._borrowed = self._checksum_borrowed()
        self._modes = [(layer, layer.training) for layer in step.module.modules()]  # a snapshot skips scripted ones
        self.objects = take_snapshot([*step.tensors.values(), *copied])

    def restore(self) -> None:
        """Returns to the savepoint, as often as needed."""
        self._step.reset_gradients()
        self._feed.restore(self._progress)
        try:
            self.objects.restore()
            self._restore_tensors()
            self._step.leftovers.install(self._leftovers)

            # A state_dict may return copies, of tensors that the snapshot can't reach or has no room for.
            if self._step.declared.capture().checksum() != self._checksum:
                self._step.declared.install(self._declared.tree, self._declared.tensors.__getitem__)
        except (RuntimeError, MemoryError) as error:
            if not oom.is_out_of_memory(error):
                raise
            raise LostStateError("the loop ran out of memory while it undid a rehearsal or a validation") from error
        for layer, mode in self._modes:
            if layer.training != mode:
                layer.training = mode
        if huge := [path for path, value in self.objects.list_irreversible() if isinstance(value, ARRAYS)]:
            raise StepError(
                f"the loop changes {format_names(path.removeprefix(f'{ROOT}.') for path in huge)}, which is too large "
                "for divco to undo a test run of a step; keep it in a buffer of an nn.Module"
            )

    def _checksum_borrowed(self) -> dict[TensorCopy, str]:
        return tensors.checksum_each({copy: copy.tensor for copy in self._copies.values() if copy.place})

    def _restore_tensors(self) -> None:
        for copy in self._copies.values():
            copy.restore()

        # A damaged file would give all workers the same wrong state, so comparing them wouldn't show it.
        if self._checksum_borrowed() != self._borrowed:
            raise LostStateError("the host's copy of the state is damaged: a device or the main memory is faulty")
        for copy, checksum in tensors.checksum_each({copy: copy.tensor for copy in self._originals}).items():
            if checksum != self._originals[copy]:
                copy.restore()
