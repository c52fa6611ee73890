"""What becomes of the changes that one part of a training makes to files: a setup, an extra call, or the real steps."""

import contextlib
import os
import shutil
import tempfile
import threading
from collections.abc import Callable, Iterator
from typing import Any

from divco._child.files import paths
from divco._child.files.handles import Handles
from divco._child.files.journal import Change, Journal
from divco._child.files.store import Store
from divco._child.files.view import View
from divco._core import audit_events

_MOST_COPIED_LOG_BYTES = 16 << 20
_MOST_LINKS = 8
_MOST_EDITED_BYTES = 64 << 20


class _Tail:
    """A private copy of a log, to which others may append meanwhile. For a large one, it only has the size."""

    def __init__(self, path: str):
        self.file = tempfile.TemporaryFile()  # noqa: SIM115
        self.place = f"/proc/self/fd/{self.file.fileno()}"
        self.is_whole = os.path.getsize(path) <= _MOST_COPIED_LOG_BYTES
        if self.is_whole:
            shutil.copyfile(path, self.place)
        else:
            self.file.truncate(os.path.getsize(path))
        self._start = os.path.getsize(self.place)

    def append_to(self, path: str) -> None:
        self.file.seek(self._start)
        with open(path, "ab") as target:
            shutil.copyfileobj(self.file, target)


class Scope:
    """Notes each real change in a journal. Subclasses override the methods that do nothing here.

    Args:
        view: Gets all changes of existing paths. None to let them happen.

    Attributes:
        created: The paths that were new, in their order.
        is_forgiving: True for steps whose changes the files have already, and that nothing could undo first.
        is_setup: True if libraries' threads belong to this scope too.
        is_visit: True if the process only repeats what a trial has done.
        guarded: The folders and files that no program may change, apart from those that its command names.
        programs: For each program that runs, the function to call after its end.
        successor: Gets the changes of the threads that outlast this scope.
    """

    def __init__(self, journal: Journal, handles: Handles, view: View | None = None):
        self.journal = journal
        self.handles = handles
        self.view = view
        self.project = journal.store.project
        self.created: dict[str, None] = {}
        self.is_forgiving = False
        self.guarded: list[str] = []
        self.is_setup = False
        self.is_visit = False
        self.programs: list[Callable[[], None]] = []
        self.has_ended = False
        self.successor: Scope | None = None
        self.tails: dict[str, _Tail] = {}
        self._pending: dict[int, dict[str, Change]] = {}
        """The changes that aren't sealed yet, by their threads."""

    def fork(self, journal: Journal) -> "Scope":
        """Returns a scope for an extra call, which starts with the files as this one sees them."""
        other = Scope(journal, self.handles, None if self.view is None else self.view.fork())
        other.tails = {path: _Tail(tail.place) for path, tail in self.tails.items()}
        other.is_forgiving = self.is_forgiving
        other.note_read = self.note_read  # type: ignore[method-assign]
        other.is_output = self.is_output  # type: ignore[method-assign]
        return other

    def holds_lines(self, path: str) -> bool:
        """Returns True if what is appended to an existing file goes to a private copy."""
        return path not in self.created

    def is_output(self, file: Any, is_folder: bool) -> bool:
        """Returns True for one of the latest files that the trial has written, and for a folder of its steps."""
        return False

    def note_read(self, file: Any) -> None: ...

    def note_missing(self, file: Any) -> None: ...

    def note_written(self, path: str, change: Change, is_new: bool) -> None:
        if is_new:
            self.created[path] = None

    def is_data(self, path: str, mode: str) -> bool:
        """Returns True if a mode such as "r+" counts as reading, because it's the default of numpy.memmap."""
        return path not in self.created and os.path.isfile(path) and os.path.getsize(path) > _MOST_EDITED_BYTES

    def find_answer(self, place: str, named: list[str]) -> Any:
        """Returns the result of a program that mustn't run. None to run it."""

    def note_answer(self, place: str, answer: Any, has_changed: bool, created: list[str]) -> None: ...

    def is_real(self, path: str) -> bool:
        """Returns True if a change of a path reaches the real files."""
        if self.view is None:
            return True
        return self.view.find(path) == path and (path in self.created or not os.path.lexists(path))

    def find(self, path: str) -> str:
        """Returns the place from which a path is read."""
        place = self.view.find(path) if self.view else path
        tail = self.tails.get(place)
        return tail.place if tail and tail.is_whole else place

    def list_names(self, folder: str) -> list[str]:
        """Returns what the user's code finds in a folder."""
        names = self.view.list_names(folder) if self.view else os.listdir(folder)
        listed = {name: os.path.join(folder, name) for name in names}
        return [name for name, path in listed.items() if not (self.journal.store.is_divcos(path) or self.lacks(path))]

    def lacks(self, path: str) -> bool:
        """Returns True for the results folder, as long as only divco uses it."""
        store = self.journal.store
        if path != store.results or not store.hides_sweeps or store.has_made_results:
            return False
        return os.path.isdir(self.find(path)) and not paths.is_within(self.project, path) and not self.list_names(path)

    def follow(self, path: str) -> str:
        """Returns the path to which a link leads, which may only exist in the view."""
        for _ in range(_MOST_LINKS):
            place = self.view.find(path) if self.view else path
            if not os.path.islink(place):
                break
            path = paths.resolve(os.path.join(os.path.dirname(path), os.readlink(place)), follows=False)
        return path

    def move_in_view(self, view: View, source: str, target: str) -> None:
        os.lstat(view.find(source))  # raises the error for a missing one
        if not os.path.lexists(view.find(target)):
            self.created[target] = None
        if self.is_real(source) or not paths.is_users(source, self.project):
            self.note_rename(source, "")
            shutil.move(source, view.hide(target))
        else:
            view.move(source, target)

    def locate(self, path: str, change: Change) -> str:
        """Returns the place at which a path is changed."""
        is_shown = not self.view or self.view.find(path) == path
        if change is Change.APPEND and is_shown and os.path.isfile(path) and self.holds_lines(path):
            self.tails[path] = self.tails.get(path) or _Tail(path)
            return self.tails[path].place
        if self.view is None or self.is_real(path):
            return path
        self.tails.pop(path, None)
        place = self.view.detach(path, needs_content=change in (Change.APPEND, Change.EDIT))
        if not os.path.lexists(place):
            self.created[path] = None
        return place

    def note(self, path: str, change: Change) -> None:
        """Call it before each real change."""
        pending = self.get_pending()
        if change is Change.APPEND and path in pending:
            return
        parent = os.path.dirname(path)
        if not paths.is_users(path, self.project) or not (os.path.isdir(parent) or parent in pending):
            return
        if change is not Change.APPEND and (tail := self.tails.pop(path, None)):
            self.journal.note(path, Change.EDIT)
            self.handles.flush()
            tail.append_to(path)
        self.note_written(path, change, is_new=not os.path.lexists(path))
        self.journal.note(path, change)
        pending[path] = change

    def note_rename(self, source: str, target: str) -> None:
        self.note(target, Change.UNLINK)
        self.note(source, Change.UNLINK)
        for path in paths.list_below(source):
            self.note(path, Change.UNLINK)
            self.note(target and target + path.removeprefix(source), Change.UNLINK)

    def get_pending(self) -> dict[str, Change]:
        return self._pending.setdefault(threading.get_ident(), {})

    def seal(self) -> dict[str, Change]:
        """Returns the changes of this thread. All else in their new folders counts as this scope's too."""
        self.end_programs()
        pending = self._pending.pop(threading.get_ident(), {})
        if pending:
            self.journal.seal({path: paths.stamp(path) for path in pending})
        new = {path for path in pending if path in self.created and pending[path] is not Change.APPEND}
        for folder in [path for path in new if os.path.dirname(path) not in new]:
            for path in paths.list_below(folder):
                if path not in self.created and paths.is_users(path, self.project) and self.journal.adopt(path):
                    self.note_written(path, Change.UNLINK, is_new=True)
        return pending

    def end_programs(self) -> None:
        while self.programs:
            self.programs.pop()()

    def end(self, successor: "Scope | None") -> None:
        """Seals the changes of all threads."""
        self.successor = successor
        self.has_ended = True
        changes = [change for pending in list(self._pending.values()) for change in list(pending.items())]
        self.get_pending().update(changes)
        self.handles.flush()
        self.seal()

    def release_tails(self) -> None:
        """Drops the private copies of logs. The files that stay open continue at the real ones."""
        if self.tails:
            for handle in self.handles.flush():
                if handle.path in self.tails:
                    self.handles.point(handle)
            self.tails.clear()


class Discarding(Scope):
    """Changes no real file at all."""

    def __init__(self, journal: Journal, view: View | None = None):
        super().__init__(journal, Handles(), view.fork() if view else View())

    def is_real(self, path: str) -> bool:
        return False

    def note(self, path: str, change: Change) -> None: ...


class _Thread(threading.local):
    scope: Scope | None = None


_thread = _Thread()


def find_current() -> Scope | None:
    """Returns the scope of this thread. None for divco's own use of files."""
    scope = _thread.scope
    if scope is None or audit_events.thread.is_paused:
        return None
    return scope.successor if scope.has_ended else scope


def leave() -> None:
    _thread.scope = None


@contextlib.contextmanager
def entering(scope: Scope | None) -> Iterator[None]:
    """Gives a scope the changes that this thread makes in a block."""
    outer, _thread.scope = _thread.scope, scope
    try:
        yield
    finally:
        _thread.scope = outer


def discarding() -> contextlib.AbstractContextManager[None]:
    """Surrounds an extra call in a fork that may be killed at any time."""
    return entering(Discarding(Journal(Store(os.getcwd(), results=None), "unused")))
