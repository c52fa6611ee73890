"""Undoes changes of the user's files. One form serves an extra call, a setup, and the steps since a checkpoint.

An undo needs two proofs for each path. No other trial has written it since, or it stays as it is. And it's still as
the journal has sealed it after its own write, or its present version is put aside first.
"""

import contextlib
import dataclasses
import enum
import fcntl
import filecmp
import json
import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from divco._child.files import paths
from divco._child.files.store import SHARED, Store, try_lock, unlock

MOST_COPIED_BYTES = 1 << 20
"""A larger file gets a second name instead, and its path a new file."""

_linked: set[int] = set()
"""The inodes to which the journals of this process have given a second name."""


class Change(enum.Enum):
    APPEND = enum.auto()
    EDIT = enum.auto()
    REPLACE = enum.auto()  # the file is emptied first
    UNLINK = enum.auto()  # only the name changes
    ANY = enum.auto()  # a program may do anything, or nothing
    ANY_NAME = enum.auto()  # the same, but there is only room to undo a change of the name


@dataclasses.dataclass
class Entry:
    """The first change of a path. Its earlier content lies beside the log, unless it has only grown.

    Attributes:
        before, after: Its stamps. `after` is None until the write is sealed.
        writer, previous: Its writer in the store since the change, and before it.
        folder_time: The mtime of its folder before the change, in nanoseconds.
    """

    path: str
    before: str
    after: str | None
    writer: str
    previous: str
    inode: int | None = None
    folder_time: int | None = None


class Journal:
    """A folder in the store with a log of entries. The shards of a trial share it.

    Args:
        trial: The start of all names under which the trial writes.
        writer: The name under which this journal writes.
        is_lasting: True for steps. Any other journal is undone once no living process has joined it.
    """

    def __init__(self, store: Store, name: str, trial: str = "", writer: str = "", is_lasting: bool = False):
        self.store = store
        self._name = name
        self._is_lasting = is_lasting
        self._trial = trial
        self._writer = writer or trial
        self._folder = f"{store.folder}/{name}"
        self._entries: dict[str, Entry] = {}
        self._read_bytes = 0
        self._membership: int | None = None

    def note(self, path: str, change: Change) -> None:
        """Call it before a change."""
        with self._editing():
            now = paths.stamp(path)
            found = self.store.read_writer(path)
            entry = self._entries.get(path)
            is_continued = entry is not None and entry.writer == found
            writer = found if change in (Change.ANY, Change.ANY_NAME) else self._writer
            if change is Change.APPEND and now:
                has_gap = entry is not None and entry.after not in (None, now)
                writer = SHARED if has_gap or not found.startswith(self._trial) else writer
            if entry is None or not is_continued:
                entry = Entry(path, now, None, writer, found, _read_inode(path), _read_folder_time(path))
                _remove(self._name_kept(path))
            if entry.before and now and change is not Change.APPEND:
                self._keep(path, change)
            self._add(dataclasses.replace(entry, after=None, writer=writer))
            if writer != found:
                self.store.set_writer(path, writer)
            if change in (Change.EDIT, Change.REPLACE):
                _separate(path, has_content=change is Change.EDIT)

    def share(self, folder: str) -> None:
        """Keeps another trial from removing its new folder, which this one needs too."""
        found = self.store.read_writer(folder)
        if found not in ("", SHARED) and not found.startswith(self._trial):
            with self.store.locking():
                self.store.set_writer(folder, SHARED)

    def has(self, path: str) -> bool:
        return path in self._entries

    def seal(self, stamps: dict[str, str]) -> None:
        """Call it after the changes, with the stamps that they have left."""
        with self._editing():
            for path, stamp in stamps.items():
                if (entry := self._entries.get(path)) is None:
                    continue
                self._add(dataclasses.replace(entry, after=stamp))

    def claim(self, path: str) -> bool:
        """Takes a change after `Change.ANY` for this journal's own. Returns False if another trial may have made it."""
        with self._editing():
            found = self.store.read_writer(path)
            entry = self._entries.get(path)
            is_foreign = bool(found) and not found.startswith(self._trial) and os.path.lexists(path)
            if entry is None or entry.writer != found or is_foreign:
                return False
            self._add(dataclasses.replace(entry, writer=self._writer))
            self.store.set_writer(path, self._writer)
            return True

    def adopt(self, path: str) -> bool:
        """Notes a new path that nobody has announced. Returns False if another trial has written it."""
        with self._editing():
            found = self.store.read_writer(path)
            if found and not found.startswith(self._trial):
                return False
            entry = self._entries.get(path) or Entry(path, "", None, found, found)
            self._add(dataclasses.replace(entry, after=paths.stamp(path), writer=self._writer))
            self.store.set_writer(path, self._writer)
            return True

    def undo(self, select: Callable[[Entry], bool] = lambda _: True) -> list[str]:
        """Brings back some paths, and drops their entries. Returns those that it could. After a kill, it can go on."""
        if not os.path.isdir(self._folder):
            return []
        with self._editing():
            return self._undo([entry for entry in self._entries.values() if select(entry)])

    def list_shared(self) -> dict[str, str]:
        """Returns the logs that no undo cuts, each with its last known stamp."""
        with self._editing():
            return {path: one.after or one.before for path, one in self._entries.items() if one.writer == SHARED}

    def release(self, select: Callable[[Entry], bool]) -> None:
        """Lets the changes of some paths stay."""
        if os.path.isdir(self._folder):
            with self._editing():
                self._drop([entry for entry in self._entries.values() if select(entry)])

    def join(self) -> None:
        """Keeps all other processes from undoing the journal, as long as this one lives and hasn't left it."""
        with self.store.locking():
            self._join()

    def leave(self) -> None:
        """Undoes and deletes the journal, unless another process has joined it, and so may still need its files."""
        if self._membership is None and not os.path.isdir(self._folder):
            return
        with self._editing():
            if self._membership is not None:
                unlock(self._membership)
                self._membership = None
            with open(f"{self._folder}/members", "ab") as members:
                is_last = try_lock(members.fileno(), fcntl.LOCK_EX)
            if is_last:
                self._undo(list(self._entries.values()))
                self.store.delete(self._name)

    @contextlib.contextmanager
    def _editing(self) -> Iterator[None]:
        """Takes the lock, and reads the entries that other processes have added."""
        with self.store.locking(), open(f"{self.store.create(self._name)}/log", "a+b") as self._log:
            self._log.seek(self._read_bytes)
            for line in self._log:
                with contextlib.suppress(ValueError):  # a kill has cut it short
                    name, *fields = json.loads(line)
                    self._apply(self.store.expand(name), fields)
            yield
            self._read_bytes = self._log.seek(0, os.SEEK_END)

    def _join(self) -> None:
        if self._membership is None and not self._is_lasting:
            self._membership = os.open(f"{self.store.create(self._name)}/members", os.O_RDWR | os.O_CREAT, 0o600)
            try_lock(self._membership, fcntl.LOCK_SH)

    def _apply(self, path: str, fields: list[Any]) -> None:
        if fields:
            self._entries[path] = Entry(path, *fields)
        else:
            self._entries.pop(path, None)

    def _add(self, entry: Entry) -> None:
        self._join()
        self._entries[entry.path] = entry
        path, *fields = vars(entry).values()
        self._write([self.store.shorten(path), *fields])

    def _drop(self, entries: Iterable[Entry]) -> None:
        for entry in entries:
            del self._entries[entry.path]
            self._write([self.store.shorten(entry.path)])
            _remove(self._name_kept(entry.path))

    def _write(self, fields: list[Any]) -> None:
        self._log.write(f"\n{json.dumps(fields)}".encode())
        self._log.flush()

    def _keep(self, path: str, change: Change) -> None:
        kept = self._name_kept(path)
        if os.path.lexists(kept):
            return
        if paths.is_folder(path):
            os.mkdir(kept)
            shutil.copystat(path, kept)
            return
        status = os.lstat(path)
        is_large = status.st_size > MOST_COPIED_BYTES and status.st_nlink == 1
        if change in (Change.UNLINK, Change.ANY_NAME) or (is_large and change is Change.REPLACE):
            with contextlib.suppress(OSError):  # they may be on different disks
                os.link(path, kept, follow_symlinks=False)
                _linked.add(status.st_ino)
                return
        shutil.copy2(path, f"{kept}.part", follow_symlinks=False)
        os.rename(f"{kept}.part", kept)

    def _undo(self, entries: list[Entry]) -> list[str]:
        own = [entry for entry in sorted(entries, key=lambda one: one.path) if self._is_undoable(entry)]
        for entry in reversed(own):
            self._clear(entry)
        for entry in own:
            self._put_back(entry)
            self.store.set_writer(entry.path, entry.previous)
        self._date_folders(own)
        self._drop(entries)
        return [entry.path for entry in own]

    def _date_folders(self, undone: list[Entry]) -> None:
        """Gives the trial's folders, and those that have come back, their times again. Loops rotate them by age."""
        restored = {entry.path for entry in undone if entry.before}
        times: dict[str, int] = {}
        for entry in undone:
            if entry.folder_time is not None:
                folder = os.path.dirname(entry.path)
                times[folder] = min(entry.folder_time, times.get(folder, entry.folder_time))
        for folder, time in times.items():
            if folder in restored or (self._trial and self.store.read_writer(folder).startswith(self._trial)):
                with contextlib.suppress(OSError):
                    os.utime(folder, ns=(time, time))

    def _is_undoable(self, entry: Entry) -> bool:
        has_moved = paths.resolve(entry.path, follows=False) != entry.path  # its folder has become a link
        is_shared = entry.writer == SHARED and os.path.lexists(entry.path)
        return self.store.read_writer(entry.path) == entry.writer and not is_shared and not has_moved

    def _clear(self, entry: Entry) -> None:
        """Removes what mustn't be at a path. A file stays for `_put_back` if the path has had one before."""
        path = entry.path
        now = paths.stamp(path)
        had_file = bool(entry.before) and not entry.before.startswith("folder")
        if not now or (paths.is_folder(path) and entry.before.startswith("folder")):
            return
        if paths.is_folder(path):
            left = list(paths.list_below(path))
            if not left:
                os.rmdir(path)
            elif entry.after in (None, now) and not any(map(self.store.read_writer, left)):
                self.store.put_aside(path, is_moved=True)
        elif now not in (entry.before, entry.after):
            self.store.put_aside(path, is_moved=not had_file)
        elif not had_file:
            os.remove(path)

    def _put_back(self, entry: Entry) -> None:
        path = entry.path
        kept = self._name_kept(path)
        if paths.is_folder(kept) and not os.path.lexists(path):
            os.makedirs(path)
            shutil.copystat(kept, path)
        if not entry.before or entry.before.startswith("folder") or paths.is_folder(path):
            return
        if os.path.lexists(kept) and _read_inode(path) == entry.inode != _read_inode(kept):
            if paths.stamp(path) != entry.before or not filecmp.cmp(kept, path, shallow=False):
                shutil.copy2(kept, path)  # the file may be open, or have other names
        elif os.path.lexists(kept):
            _move_back(kept, path)
        size, nanoseconds = map(int, entry.before.split())
        if os.path.isfile(path) and not os.path.islink(path) and os.path.getsize(path) > size:
            os.truncate(path, size)
            os.utime(path, ns=(nanoseconds, nanoseconds))

    def _name_kept(self, path: str) -> str:
        return f"{self._folder}/{paths.digest(self.store.shorten(path))}"


def _separate(path: str, has_content: bool) -> None:
    """Gives a path a file of its own, with the same rights, if it shares its present one with a journal."""
    if not os.path.isfile(path) or (status := os.stat(path)).st_nlink == 1 or status.st_ino not in _linked:
        return
    draft = f"{path}{paths.STORE}"
    os.close(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600))
    with contextlib.suppress(PermissionError):
        os.chown(draft, status.st_uid, status.st_gid)
    if has_content:
        shutil.copyfile(path, draft)
    shutil.copystat(path, draft)
    os.replace(draft, path)


def _move_back(kept: str, path: str) -> None:
    if os.path.lexists(path) and os.path.samestat(os.lstat(kept), os.lstat(path)):
        return
    _remove(path)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    shutil.move(kept, path)


def _read_inode(path: str) -> int | None:
    """Returns None for anything but a file."""
    return os.stat(path).st_ino if os.path.isfile(path) and not os.path.islink(path) else None


def _read_folder_time(path: str) -> int | None:
    try:
        return os.stat(os.path.dirname(path)).st_mtime_ns
    except OSError:
        return None


def _remove(path: str) -> None:
    if paths.is_folder(path):
        os.rmdir(path)
    elif os.path.lexists(path):
        os.remove(path)
