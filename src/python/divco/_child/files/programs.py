"""Notes the paths that another program may change, because nothing announces its writes."""

import collections
import glob
import itertools
import os
import re
from collections.abc import Iterable, Iterator
from typing import Any

from divco._child.files import paths
from divco._child.files.journal import MOST_COPIED_BYTES, Change
from divco._child.files.scope import Scope

_WORD = re.compile(r"""[^\s'",;<>&|=()]+""")
_MOST_PATHS = 1000
_MOST_VIEWED_PATHS = 20_000
_MOST_GUARDED_PATHS = 3000
_MOST_COPIED_BYTES = 32 << 20


def list_named(command: Any, folder: Any = None) -> list[str]:
    """Returns each word of a command as a path. `folder` is the one in which it runs."""
    parts = command if isinstance(command, (list, tuple)) else [command]
    texts = [os.fsdecode(part) for part in parts if isinstance(part, (str, bytes, os.PathLike))]
    words = [word for text in texts for word in _WORD.findall(os.path.expandvars(text))] + texts[1:]
    named = [os.path.join(os.fsdecode(folder or ""), os.path.expanduser(word)) for word in words if word[:1] != "-"]
    found = [path for name in named if "\0" not in name for path in glob.glob(name) or [name]]
    return list(dict.fromkeys(paths.resolve(name, follows=False) for name in found if len(name) < 256))


class Watch:
    """The paths that a command names, with their content, and the guarded ones. Create it before the program runs.

    Attributes:
        changed, created: Its results, which are valid after the scope's `end_programs`.
    """

    def __init__(self, scope: Scope, named: list[str]):
        self.changed: list[str] = []
        self.created: list[str] = []
        self._scope = scope
        self._added: set[str] = set()
        self._room = _MOST_COPIED_BYTES
        named = [path for path in named if paths.is_users(path, scope.project)]
        self._missing = sorted({one for path in named for one in paths.list_upwards(path) if not os.path.lexists(one)})
        self._folders = {path: _list_names(path) for path in named if paths.is_folder(path)}
        most = _MOST_PATHS if scope.view is None else _MOST_VIEWED_PATHS
        self._named = self._keep(itertools.islice(_walk(named), most))
        self._guarded = self._keep(itertools.islice(_walk(scope.guarded), _MOST_GUARDED_PATHS))
        self._sweeps = {path: scope.journal.store.find_sweep(path) for path in self._guarded | self._named}
        scope.programs.append(self._finish)

    def _finish(self) -> None:
        """A change of a path that the command doesn't name stays unsealed, because it may be somebody else's."""
        scope = self._scope
        store = scope.journal.store
        deleted = {sweep for sweep in set(self._sweeps.values()) if sweep and not store.find_sweep(sweep)}

        # The other changes in a sweep are those of its server.
        stamps = self._guarded | self._named
        own = [path for path in stamps if not self._sweeps[path] or self._sweeps[path] in deleted]
        self.changed = [path for path in own if paths.stamp(path) != stamps[path] and scope.journal.claim(path)]
        unchanged = self._added.difference(self.changed)
        scope.journal.release(lambda entry: entry.path in unchanged)
        for path in filter(self._named.__contains__, self.changed):
            scope.note_written(path, Change.REPLACE, is_new=False)
            scope.journal.seal({path: paths.stamp(path)})
            scope.get_pending()[path] = Change.REPLACE

        listed = [f"{path}/{name}" for path, names in self._folders.items() for name in _list_names(path) - names]
        new = [path for path in (*self._missing, *listed) if os.path.lexists(path) and not store.find_sweep(path)]
        self.created = [path for path in new if paths.is_users(path, scope.project) and scope.journal.adopt(path)]
        for path in self.created:
            scope.note_written(path, Change.UNLINK, is_new=True)
            scope.get_pending()[path] = Change.UNLINK
        self._repair()
        if deleted:
            raise store.explain_deletion(min(deleted))

    def _repair(self) -> None:
        """Moves the changes of existing paths into the view, if there is one."""
        view = self._scope.view
        if view is None:
            return
        existing = {path for path in self.changed if path not in self._scope.created}
        for path in sorted(existing):
            if view.find(path) == path and not os.path.lexists(path):
                view.hide(path)
            elif view.find(path) == path and not paths.is_folder(path):
                view.detach(path, needs_content=True)
        self._scope.journal.undo(lambda entry: entry.path in existing)

    def _keep(self, found: Iterable[str]) -> dict[str, str]:
        """A second name would stop some programs, such as gzip. So large files only get one if they mustn't change."""
        scope = self._scope
        stamps = {}
        for path in found:
            if not paths.is_users(path, scope.project) or not os.access(os.path.dirname(path), os.W_OK):
                continue
            status = os.lstat(path)
            may_link = scope.view is not None and status.st_dev == os.stat(scope.project).st_dev
            is_copied = status.st_size <= min(MOST_COPIED_BYTES, self._room)
            if not is_copied and not may_link and path not in scope.created:
                continue
            self._room -= status.st_size * is_copied
            if scope.journal.has(path) and path not in self._added:
                scope.get_pending().setdefault(path, Change.APPEND)
            else:
                self._added.add(path)
            stamps[path] = paths.stamp(path)
            scope.journal.note(path, Change.ANY if is_copied else Change.ANY_NAME)
        return stamps


def _list_names(folder: str) -> set[str]:
    return set(os.listdir(folder)) if os.access(f"{folder}/.", os.R_OK) else set()


def _walk(roots: Iterable[str]) -> Iterator[str]:
    """Yields the upper levels first. Leaves out hidden files in folders."""
    waiting = collections.deque(filter(os.path.lexists, roots))
    while waiting:
        yield (path := waiting.popleft())
        if paths.is_folder(path):
            waiting.extend(f"{path}/{name}" for name in sorted(_list_names(path)) if name[0] != ".")
