"""The files of a trial's real steps. Each possible checkpoint begins a journal, and a resume undoes the later ones."""

import contextlib
import itertools
import os
import pathlib
import re
import threading
import time
from typing import Any

from divco._child.files import names, paths
from divco._child.files.handles import Handles
from divco._child.files.journal import MOST_COPIED_BYTES, Change, Journal
from divco._child.files.ledger import Ledger
from divco._child.files.scope import Scope
from divco._child.files.store import Store
from divco._child.process import user_warnings
from divco._core.audit_events import pausing
from divco._core.errors import StepError

_COUNT_BYTES = 8
_SHARD_BYTES = 4096 * _COUNT_BYTES
_MOST_CONTENTS = 1024
_OWNER = "owner"
_UNSEALED = "unsealed"
_UNSEEN_CHECKPOINTS = 3


class Steps:
    """The journals of one trial, and what it knows about its outputs.

    Args:
        name: The trial's name as a writer.
        folder: Its folder in the results. None if it has none.

    Attributes:
        position: The number of completed steps.
        done: The number of steps whose lines have reached the logs, in any process.
        begun: The number of steps that an earlier process may have begun.
        outputs: The paths that this thread has created or emptied.
        logs: The files to which the steps have appended in this process.
        refusal: Raised again after the step, because the user's code may have caught it.
    """

    def __init__(self, store: Store, handles: Handles, name: str, folder: str | None, shard: int, is_strict: bool):
        self.store = store
        self.handles = handles
        self.name = name
        self.ledger = Ledger(store.project)
        self.position = 0
        self.done = 0
        self.begun = 0
        self.outputs: set[str] = set()
        self.logs: set[str] = set()
        self.refusal: StepError | None = None
        self.variables: list[names.Variable] = []
        self._folder = folder
        self._shard = shard
        self._is_strict = is_strict
        self._counts: int | None = None
        self._lost_time = (0.0, 0.0)
        self._contents: dict[str, str | None] = {}
        self._file_names: set[str] = set()
        self._membership: Journal | None = None
        self._marks: list[int] = []
        self.scope = _Journaled(self)

    @property
    def first_undoable(self) -> int:
        """The earlier steps have ended before, and no journal has their changes."""
        return min(self.done, int(self.ledger.facts["journals"].get("from", self.done)))

    def attach(self, counts_file: int, ledger_file: int, is_exact: bool) -> None:
        """Takes the trial's files. A step that isn't exact may write something else the second time."""
        self._counts = os.dup(counts_file)
        self.done = self._read_counts().get(self._shard, 0) if is_exact else 0
        self.ledger.attach(ledger_file)
        self.begun = self.done + 1 if self.done else 0
        if not self.ledger.facts:  # a deleted trial may have had the same folder
            self._delete_journals(self._list_journals())

    def rewind(self, step: int) -> None:
        """Brings the files back to their state after `step` completed steps."""
        self.position = step
        self.ledger.refresh()
        first = self.first_undoable
        self.ledger.add("journals", {"from": first if step < self.done else min(first, step)})
        if self._counts is not None and (began := self.ledger.facts["time"].get(str(step))):
            self._lost_time = (began, os.fstat(self._counts).st_mtime)
        later = [start for start in self._list_journals() if start >= step]
        furthest = max([self.done, *self._read_counts().values()])  # a kill may find the shards a step apart
        shared = dict(log for start in later for log in self.open_journal(start).list_shared().items())
        for path in [path for path, stamp in shared.items() if paths.stamp(path) not in (stamp, "")]:
            user_warnings.alert(f"repeats an interrupted step, so the shared log {path} may get some lines twice")
        for start in reversed(later):
            self.ledger.add("undone", dict.fromkeys(self.open_journal(start).undo(), furthest))
        self._delete_journals(later)

    def go_on(self) -> None:
        """Call it once all shards have rewound."""
        self.ledger.refresh()
        self._contents = dict(self.ledger.facts["content"])
        self._file_names = set(map(os.path.basename, self._contents))
        self.scope = _Journaled(self)

    def count(self, step: int) -> None:
        self.position = step + 1
        if self.refusal:
            raise self.refusal
        if step >= self.done and self._counts is not None:
            self.done = step + 1
            with contextlib.suppress(OSError):  # a lower count only repeats some lines
                os.pwrite(self._counts, self.done.to_bytes(_COUNT_BYTES, "little"), self._shard * _SHARD_BYTES)

    def mark(self) -> None:
        """Begins a new journal, because the present state may become a checkpoint."""
        if self.position in self._marks[-1:]:
            return
        self._marks = [*self._marks[-_UNSEEN_CHECKPOINTS:], self.position]
        for path in self.scope.logs:
            is_own = self.store.read_writer(path).startswith(self.name)
            self.remember(path, paths.fingerprint(path) if is_own else None, is_log=True)
        self.ledger.add("content", dict(self._contents))
        self.ledger.add("time", {str(self.position): time.time()})
        self._prune()
        self.scope = _Journaled(self)

    def close(self) -> None:
        """Leaves only the journals that a resume needs."""
        self._prune()
        if self._folder is None or not self._list_journals():
            (self._membership or Journal(self.store, self.name)).leave()

    def open_journal(self, start: int) -> Journal:
        return Journal(self.store, f"{self.name}/{start}", self.name, is_lasting=True)

    def claim(self, path: str) -> None:
        """Makes a path of the setup this trial's."""
        self.enter_store()
        with self.store.locking():
            self.store.set_writer(path, self.name)
        self.remember(path, paths.fingerprint(path))
        self.name_output(path)

    def enter_store(self) -> None:
        if self._membership is None:
            self._membership = Journal(self.store, self.name)
            self._membership.join()
            if self._folder:
                pathlib.Path(self.store.folder, self.name, _OWNER).write_text(self.store.shorten(self._folder))

    def remember(self, path: str, content: str | None, is_log: bool = False) -> None:
        """Keeps the fingerprints of the latest outputs. That of a log only tells if it's still this trial's alone."""
        if self._contents.pop(path, None) or content:
            self._contents[path] = content and f"{'log ' * is_log}{content}"
            self._file_names.add(os.path.basename(path))
        for old in list(itertools.islice(self._contents, max(0, len(self._contents) - _MOST_CONTENTS))):
            del self._contents[old]

    def reclaim(self, path: str) -> None:
        """The store forgets its writers when no trial runs. A file is still this trial's if it hasn't changed since."""
        known = self._contents.get(path)
        if known and not self.store.read_writer(path) and known.removeprefix("log ") == paths.fingerprint(path):
            with self.store.locking():
                self.store.set_writer(path, self.name)

    def name_output(self, path: str) -> None:
        named = [variable for variable in self.variables if names.is_part(variable.text, path)]
        self.ledger.add("name", {f"{self._shard} {one.name}": [one.text, path] for one in named})
        self.variables = [variable for variable in self.variables if variable not in named]

    def is_output(self, file: Any, is_folder: bool) -> bool:
        if not self._is_strict or isinstance(file, int):
            return False
        if not is_folder and os.path.basename(os.fsdecode(file)) not in self._file_names:
            return False
        with pausing():
            path = paths.resolve(file)
        return self.ledger.has_written(path) if is_folder else path in self._contents

    def check_read(self, file: Any) -> None:
        """Raises StepError for a file that the loop's script wouldn't find with its present content."""
        is_repeated = self.position < self.done
        if not self._is_strict or not (is_repeated or os.path.basename(os.fsdecode(file)) in self._file_names):
            return
        path = paths.resolve(file)
        writer = self.store.read_writer(path)
        if writer.startswith(self.name) or not os.path.isfile(path):
            return
        known = self._contents.get(path)
        if known and not known.startswith("log ") and paths.fingerprint(path) != known:
            self.refusal = StepError(
                f"the loop reads {os.fsdecode(file)}, but another trial has replaced what this one had written there; "
                "give each trial its own file, for example with the hyperparameters in its name"
            )
            raise self.refusal
        if is_repeated and not writer and not known and self._is_from_lost_steps(path):
            self.refusal = StepError(
                f"the loop reads {os.fsdecode(file)}, which has changed after the checkpoint in a way that divco can't "
                "undo, for example through an extension or a program; write it with open() or torch.save"
            )
            raise self.refusal

    def _read_counts(self) -> dict[int, int]:
        """Returns `done` of each shard."""
        if self._counts is None:
            return {}
        starts = range(0, os.fstat(self._counts).st_size, _SHARD_BYTES)
        counts = [os.pread(self._counts, _COUNT_BYTES, start) for start in starts]
        return {shard: int.from_bytes(count, "little") for shard, count in enumerate(counts)}

    def _is_from_lost_steps(self, path: str) -> bool:
        began, ended = self._lost_time
        is_beside_outputs = os.path.dirname(path) == self.store.project or paths.is_below_any(
            path, self._list_folders()
        )
        return began < os.path.getmtime(path) <= ended and is_beside_outputs and not self.ledger.has_written(path)

    def _list_folders(self) -> set[str]:
        return self.ledger.facts["setup"].keys() - self.ledger.facts["cache"].keys()

    def _prune(self) -> None:
        """Deletes the journals before the last checkpoint."""
        if self._folder is None:
            return
        try:
            found = [re.match(r"step-(\d+)", name) for name in os.listdir(f"{self._folder}/checkpoints")]
            steps = [int(match[1]) for match in found if match]
        except OSError:  # a server may run this process as a user who can't read the results
            steps = [] if os.access(self._folder, os.R_OK) else self._marks[:-_UNSEEN_CHECKPOINTS]
        if last := max((step for step in steps if step <= self.position), default=0):
            self.ledger.add("journals", {"from": max(last, self.first_undoable)})
            self._delete_journals([start for start in self._list_journals() if start < last])

    def _list_journals(self) -> list[int]:
        return sorted(int(name) for name in self.store.list_names(self.name) if name.isdigit())

    def _delete_journals(self, starts: list[int]) -> None:
        for start in starts:
            with self.store.locking():
                self.store.delete(f"{self.name}/{start}")


class _Journaled(Scope):
    """The steps from one possible checkpoint to the next.

    Attributes:
        logs: The files to which they have appended.
    """

    def __init__(self, steps: Steps):
        super().__init__(steps.open_journal(steps.position), steps.handles)
        self.logs: set[str] = set()
        self._steps = steps
        self._thread = threading.get_ident()
        self._held: dict[str, str] = {}

    def holds_lines(self, path: str) -> bool:
        """A resume cuts no shared log, so a repeated step adds no line there."""
        steps = self._steps
        return steps.position < steps.done and steps.ledger.facts["undone"].get(path, 0) < steps.done

    def is_output(self, file: Any, is_folder: bool) -> bool:
        return self._steps.is_output(file, is_folder)

    def note_read(self, file: Any) -> None:
        self._steps.check_read(file)

    def note_written(self, path: str, change: Change, is_new: bool) -> None:
        super().note_written(path, change, is_new)
        steps = self._steps
        steps.enter_store()
        if not steps.ledger.has_written(path):
            steps.ledger.add("step", {path: steps.position if is_new else None})
        if steps.variables:
            steps.name_output(path)
        if change is Change.APPEND and path not in self.logs:
            self.logs.add(path)
            steps.logs.add(path)
            steps.reclaim(path)
        if steps.position < steps.done and (is_new or change is Change.REPLACE):
            steps.ledger.add("undone", {path: steps.done})
        if change is Change.REPLACE:
            steps.remember(path, _UNSEALED)  # another trial may replace it within this step
        if threading.get_ident() == self._thread and (is_new or change is Change.REPLACE):
            steps.outputs.add(path)

    def note_logs(self) -> None:
        """Call it before a step, because nothing announces the writes to a file that is open already."""
        for file, path, _ in self.handles.list_logs():
            if path not in self._held and not self.holds_lines(path):
                self.note(path, Change.APPEND)
                is_own = self._steps.store.read_writer(path) == self._steps.name
                if is_own and "a" not in getattr(file, "mode", "a") and os.path.getsize(path) <= MOST_COPIED_BYTES:
                    self.journal.note(path, Change.ANY)  # the loop may seek
                self._held[path] = ""
        self.get_pending().update(dict.fromkeys(self._held, Change.APPEND))

    def seal(self) -> dict[str, Change]:
        pending = self.get_pending()
        open_logs = {handle.path for handle in self.handles.list_logs()}
        for path in [path for path in pending if path in self._held and pending[path] is Change.APPEND]:
            stamp = paths.stamp(path)
            if self._held[path] == stamp:
                del pending[path]
            self._held[path] = stamp
        self._held = {path: stamp for path, stamp in self._held.items() if path in open_logs}
        sealed = super().seal()
        for path, change in sealed.items():
            if change is Change.APPEND or path in open_logs:
                self._steps.remember(path, None)
            elif self._steps.store.read_writer(path).startswith(self._steps.name):
                self._steps.remember(path, paths.fingerprint(path))
        return sealed


def delete_abandoned(store: Store) -> None:
    """Undoes the setups and extra calls of killed processes, and deletes the journals of deleted trials."""
    for name in store.list_names():
        with contextlib.suppress(FileNotFoundError):
            folder = store.expand(pathlib.Path(store.folder, name, _OWNER).read_text())
            if os.path.isdir(folder) and not os.path.exists(f"{folder}/deleted"):
                continue
        Journal(store, name).leave()
