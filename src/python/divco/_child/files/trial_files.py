"""Keeps the user's files as one run of their script would leave them, although divco calls their code more often.

A trial's first setup and its steps write for real. A journal undoes an extra call at once, and a resume undoes the
steps since the checkpoint. Any other setup changes no existing file.
"""

import contextlib
import os
import uuid
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import torch

from divco._bundle.bundle import Bundle
from divco._child.files import hooks, paths, scope
from divco._child.files.handles import Handles
from divco._child.files.journal import Change, Journal
from divco._child.files.ledger import Ledger
from divco._child.files.scope import Discarding, Scope
from divco._child.files.setups import Setup
from divco._child.files.steps import Steps, delete_abandoned
from divco._child.files.store import SHARED, Store
from divco._child.files.view import View
from divco._child.patches import tensorboard_logs, wandb_logs
from divco._core import messages
from divco._core.audit_events import pausing
from divco._core.errors import StepError
from divco._core.replacing import Replacing


class Seat(NamedTuple):
    """The place of a process among the shards.

    Attributes:
        token: A name that the shards share. None if this process has no others.
        is_alone: True for shard 0 without the others, which will never train.
    """

    shard: int
    token: str | None
    is_alone: bool = False


class TrialFiles:
    """The files of one worker. Call `reach` before a step or its rehearsal, and `count` once a step counts.

    Args:
        ledgers: Those that may belong to the trial, the newest first. A trial that resumes has one, even if it's empty.
        folder: The trial's folder, if this worker trains it.

    Attributes:
        has_trained: True once a real step has begun.
    """

    def __init__(
        self,
        source: Bundle,
        results: str | None,
        use: messages.FileUse,
        ledgers: list[str],
        folder: str | None,
        seat: Seat,
    ):
        self.has_trained = False
        self._source = source
        self._shard = seat.shard
        self._is_visit = use == "visit"
        self._is_strict = source.rules > 1 and not self._is_visit
        self._has_shards = seat.token is not None
        self._position: int | None = None
        self._handles = Handles()
        self._past: Scope | None = None
        is_of_sweep = folder or os.path.exists(f"{results}/spec.yaml")
        self._store = Store(
            os.path.realpath(source.reads.project), os.path.dirname(results) if results and is_of_sweep else results
        )
        self._store.hides_sweeps = source.rules > 1
        self._steps = self._create_steps(folder, seat.token or uuid.uuid4().hex)
        with pausing():
            delete_abandoned(self._store)
            self._setup = self._create_setup(use, ledgers, results, seat.is_alone)
        hooks.install()

    @property
    def may_become_first(self) -> bool:
        """True if the first trial may go on with this check's setup."""
        return self._setup.may_become_first

    def list_refusals(self) -> list[str]:
        """Call it after a check's setup. All trials find its caches, so none would equal the script's first run."""
        if not (cache := self._setup.random_cache):
            return []
        return [
            f"your setup draws random numbers after it has missed the cache {cache}, and before it reads that, so a "
            "trial that finds the cache may get other numbers than your script. The cache exists now: repeat the call "
            "to train as your script's next run would. Or give these draws a generator of their own"
        ]

    def setting_up(self) -> contextlib.AbstractContextManager[None]:
        return scope.entering(self._setup)

    def finish_setup(self, module: torch.nn.Module) -> None:
        with pausing():
            self._setup.name_outputs(module)
            for path in self._handles.list_binary(lambda path: paths.is_users(path, self._store.project)):
                self._handles.data.setdefault(path, paths.stamp(path))
        self._release_stored()

    def attach(self, counts_file: int, ledger_file: int, folder: str, is_exact: bool) -> None:
        """Takes the files in the trial's folder. Only now does the child of a check learn that folder."""
        with pausing():
            self._steps = self._create_steps(folder, "")
            self._steps.attach(counts_file, ledger_file, is_exact)

    def reach(self, step: int, meet: Callable[[], object]) -> None:
        """Brings the files to their state after `step` completed steps. `meet` waits for the other shards."""
        if step == self._position:
            return
        is_new = self._position is None
        self._position = step
        if self._is_visit:
            self._visit(step)
            return
        setup, steps = self._setup, self._steps

        # Only a check learns of its trial's past that late. For a shard, the ledger may have the lines of a faster one.
        has_past = setup.view is not None and any(steps.ledger.facts.values())
        is_first = is_new and step == 0 and setup.may_become_first and not has_past
        with pausing():
            steps.rewind(step)
            if is_first:
                self._accept_setup()
            elif is_new:
                setup.merge(steps.ledger)
        if not is_first:
            meet()
        with pausing():
            if is_new:
                self._record_setup()
            for handle in () if is_first else self._handles.flush():
                self._handles.point(handle)
            steps.go_on()
            self._release_stored()

    @contextlib.contextmanager
    def stepping(self) -> Iterator[None]:
        """Surrounds a real step. Flushes the user's open files, so that a kill loses no line of an earlier one."""
        steps = self._steps
        self.has_trained = not self._is_visit
        with contextlib.ExitStack() as stack:
            with pausing():
                current = self._find_scope()
                if steps.position < steps.done:
                    stack.enter_context(self._handles.muting(current.holds_lines))
                if current is steps.scope:
                    steps.scope.note_logs()
            if steps.position < steps.done or self._is_visit:
                stack.enter_context(wandb_logs.muting())
            if steps.position < max(steps.done, steps.begun) or self._is_visit:
                stack.enter_context(tensorboard_logs.muting(keeps_missing=not self._is_visit))
            try:
                with scope.entering(current):
                    yield
            finally:
                with pausing():
                    current.seal()
                    if not self._is_visit:
                        current.release_tails()

    def count(self, step: int) -> None:
        self._position = step + 1
        self._steps.count(step)

    def mark(self) -> None:
        """Call it before the state leaves this process."""
        if self._position is not None and not self._is_visit:
            with pausing():
                self._refuse_open_files()
                self._steps.mark()

    @contextlib.contextmanager
    def undoing(self) -> Iterator[None]:
        """Surrounds an extra call. After an error, its new files stay, because they may explain that."""
        name = self._steps.name
        with contextlib.ExitStack() as stack:
            with pausing():
                self._refuse_open_files()
                outer = self._find_scope()
                call = outer.fork(Journal(self._store, f"{name}-call", name, f"{name}-call"))
                if self._has_shards:
                    call.journal.join()  # the others may still read its files when this shard has ended
                stack.enter_context(self._handles.muting(lambda _: True))
                known = [handle.file for handle in self._handles.flush()]
            stack.enter_context(tensorboard_logs.muting(keeps_missing=False))
            stack.enter_context(wandb_logs.muting())
            stack.enter_context(Replacing(self._store, has_made_results=self._store.has_made_results))
            has_failed = True
            try:
                with scope.entering(call):
                    yield
                has_failed = False
            finally:
                with pausing():
                    self._undo_call(call, known, keeps_new=has_failed)
        with pausing():
            self._refuse_open_files()

    def list_lost(self) -> set[str]:
        """Returns the logs that the running step has emptied so far, and the earlier outputs that it has deleted."""
        current = scope.find_current()
        if current is None or not self._is_strict:
            return set()
        changes = {path: change for path, change in current.get_pending().items() if change is not Change.APPEND}
        with pausing():
            deleted = {path for path in changes.keys() & self._steps.outputs if not os.path.lexists(path)}
        lost = deleted | (changes.keys() & self._steps.logs)
        return lost if current is self._steps.scope else lost - current.created.keys()

    def close(self, keeps_new: bool = False) -> None:
        """Undoes a setup that no real step has followed, except for its caches."""
        with pausing():
            self._end_past()
            if not self._setup.has_ended:
                self._setup.abandon()
            if keeps_new:
                self._setup.journal.release(lambda entry: not entry.before)
            self._setup.journal.leave()
            if self._setup.view is not None:
                self._setup.view.close()
            self._handles.flush()
            if self._position is not None and not self._is_visit:
                self._steps.close()

    def _create_steps(self, folder: str | None, token: str) -> Steps:
        folder = folder and os.path.realpath(folder)
        name = paths.digest(self._store.shorten(folder) if folder else token)
        return Steps(self._store, self._handles, name, folder, self._shard, self._is_strict)

    def _create_setup(self, use: messages.FileUse, texts: list[str], results: str | None, is_alone: bool) -> Setup:
        ledgers = [Ledger(self._store.project, text) for text in texts]
        if use == "check":  # another script may have a main with the same arguments
            ledgers = [one for one in ledgers if list(one.facts["origin"]) == self._source.list_scripts()]
        earlier = next(iter(ledgers), None)
        is_real = use == "trial" and earlier is None and not is_alone
        trial = self._steps.name
        rivals = f"{trial}-alone" if is_alone and use == "trial" else ""
        name = f"{trial}-setup" if is_real else f"{rivals or trial}-{uuid.uuid4().hex}"
        setup = Setup(Journal(self._store, name, trial, name), self._handles, self._shard, earlier, is_real, rivals)
        setup.is_visit = self._is_visit
        setup.is_strict = self._source.rules > 1
        if earlier or self._is_visit:
            outputs = [*earlier.facts["setup"], *earlier.facts["step"]] if earlier else []
            setup.guarded = [*outputs, *_list_project(self._store.project, results)]
        return setup

    def _accept_setup(self) -> None:
        setup, steps = self._setup, self._steps
        setup.accept()
        steps.variables = setup.variables
        for path in filter(os.path.lexists, setup.written):
            if not paths.is_below_any(path, setup.caches):
                steps.claim(path)
                steps.outputs.add(path)
        for path, tail in setup.tails.items():
            steps.enter_store()
            with self._store.locking():
                self._store.set_writer(path, SHARED)
            tail.append_to(path)
        setup.release_tails()
        setup.journal.leave()
        steps.mark()

    def _record_setup(self) -> None:
        ledger = self._steps.ledger
        self._steps.variables = self._setup.variables
        self._setup.record(ledger)
        ledger.add("origin", dict.fromkeys(self._source.list_scripts()))

    def _visit(self, step: int) -> None:
        """The steps of a visit may read the outputs of the earlier ones."""
        setup = self._setup
        setup.is_forgiving = True
        if step > 0:
            setup.view = View(setup.earlier.list_step_outputs(step) if setup.earlier else ())

    def _find_scope(self) -> Scope:
        """Returns the scope of the next step."""
        if self._position is None or self._is_visit:
            return self._setup
        if self._position >= self._steps.first_undoable:
            self._end_past()
            return self._steps.scope
        if self._past is None:
            name = f"{self._steps.name}-{uuid.uuid4().hex}"
            self._past = Scope(Journal(self._store, name, self._steps.name, name), self._handles, View())
            self._past.is_forgiving = True
        return self._past

    def _end_past(self) -> None:
        """Ends the steps that have run again in a view, because no journal had their first changes."""
        if past := self._past:
            self._past = None
            past.end(Discarding(past.journal, past.view))
            past.journal.release(lambda entry: not entry.before)
            past.journal.leave()
            for handle in self._handles.flush():
                self._handles.point(handle)
            self._steps.go_on()

    def _undo_call(self, call: Scope, known: list[Any], keeps_new: bool) -> None:
        call.end(Discarding(call.journal, call.view))
        if keeps_new:
            call.journal.release(lambda entry: not entry.before)
        call.journal.leave()

        # A logger may have opened its file in this call.
        for handle in self._handles.list_logs():
            if not any(handle.file is file for file in known) and not self._is_visit:
                with contextlib.suppress(OSError), open(handle.path, "ab"):
                    self._handles.point(handle)

    def _release_stored(self) -> None:
        """Lets the loop write to the real files, because no journal undoes an extra call's write to a stored copy."""
        if self._is_strict:
            self._source.reads.release_stored(self._may_change, self._steps.ledger.facts["step"])

    def _may_change(self, path: str, is_unchanged: bool) -> None:
        """Raises StepError if the loop would replace the rows of others in a table that its sweep stores."""
        if not is_unchanged and not self._steps.ledger.has_written(path):
            raise StepError(
                f"the loop replaces {path}, which has changed since the sweep's start, while your setup has got the "
                "text from that time; append to the file, or give each trial its own"
            )

    def _refuse_open_files(self) -> None:
        """A trial that has got further has passed this check."""
        if not self._is_strict or self._steps.position < self._steps.done:
            return
        setup = self._setup
        if changed := [path for path, stamp in self._handles.data.items() if paths.stamp(path) not in (stamp, "")]:
            raise StepError(
                f"the loop changes {changed[0]} in place, which divco can't undo for a file that is large, or that "
                "your setup has opened. Write a new file instead, or open it wherever you write, and close it there"
            )

        def is_output(path: str) -> bool:
            is_of_setup = path in setup.created and not paths.is_below_any(path, setup.caches)
            return is_of_setup or path in self._steps.outputs

        if held := self._handles.list_binary(is_output):
            raise StepError(
                f"the loop keeps {held[0]} open for writing, but only a text file from open() can continue after a "
                'resume. Open it wherever you write, and close it there; if you only read it, use the mode "r"'
            )


def _list_project(project: str, results: str | None) -> list[str]:
    """Returns the visible paths in the project, without divco's results."""
    found = [f"{project}/{name}" for name in os.listdir(project) if name[0] != "."] if os.path.isdir(project) else []
    return [path for path in found if not (results and paths.is_within(os.path.realpath(results), path))]
