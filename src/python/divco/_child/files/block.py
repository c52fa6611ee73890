"""The changes that one extra call, or one setup, makes to the user's files.

What it appends goes to a private copy, because other trials may append to the same file meanwhile. All other changes
happen in place, where extensions and the other shards see them too, and a journal undoes them.
"""

import contextlib
import os
import re
import shutil
import tempfile
import weakref
from collections.abc import Iterator
from typing import IO, Any

from divco._bundle.sources import is_own
from divco._child.files import handles, journal
from divco._child.process import scratch

_OTHER_FILES = re.compile(rf"^/(dev|proc|sys)/|/(__pycache__|{re.escape(journal.FOLDER)})(/|$)|\.lock$")
_WORKING_FOLDER = -1
_MOST_COPIED_BYTES = 16 << 20


class _Copy:
    """A private copy of a file. For a large one, it only has the size, and what is appended."""

    def __init__(self, path: str):
        self._file = tempfile.TemporaryFile()  # noqa: SIM115
        self.path = f"/proc/self/fd/{self._file.fileno()}"
        self._name = os.readlink(self.path)
        handles.copies.add(self._name)
        self.is_whole = os.path.getsize(path) <= _MOST_COPIED_BYTES
        if self.is_whole:
            journal.copy_file(path, self.path)
        else:
            self._file.truncate(os.path.getsize(path))
        self._start = os.path.getsize(self.path)

    def append_to(self, path: str) -> None:
        self._file.seek(self._start)
        with open(path, "ab") as target:
            shutil.copyfileobj(self._file, target)

    def close(self) -> None:
        handles.copies.discard(self._name)
        self._file.close()


class Block:
    """Call `note` before each change, and end it with `undo` or `accept`.

    Args:
        kind: One of those of `journal`.
    """

    def __init__(self, project: str, kind: str, token: str):
        self.journal = journal.Journal(project, kind, token)
        self._project = project
        self._kind = kind
        self._created: set[str] = set()
        self._written: set[str] = set()
        self._read_back: set[str] = set()
        self._copies: dict[str, _Copy] = {}
        self._opened: weakref.WeakKeyDictionary[IO[Any], str] = weakref.WeakKeyDictionary()

    def locate(self, file: Any, mode: str) -> str | None:
        """Returns the copy to open in place of a file. None to open the file itself."""
        is_reading = set(mode) <= set("rbt")
        if is_reading and not self._copies:
            return None
        path = _resolve(file)
        is_edit = "r" in mode and not is_reading and self._kind != journal.SETUP
        is_foreign = path not in self._copies and path not in self._written
        if ("a" in mode or is_edit) and is_foreign and os.path.isfile(path) and is_spared(path):
            self._copies[path] = _Copy(path)
        copy = self._copies.get(path)
        return copy.path if copy and ("a" in mode or ("r" in mode and copy.is_whole)) else None

    def note_opened(self, file: Any, mode: str, opened: IO[Any]) -> None:
        if set(mode) & set("awx") and is_spared(path := _resolve(file)):
            self._opened[opened] = path

    def note(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Runs before the change that an event of Python's audit hook announces."""
        paths = list_paths(event, arguments)
        if event == "open":
            self._note_open(paths[0], arguments[2])
        elif event == "os.truncate":
            self._keep(paths[0], is_copied=True)
        elif event == "os.rename":
            self._note_rename(*paths)
        elif event in ("os.remove", "os.rmdir"):
            self._keep(paths[0])
        else:
            self._note_new(paths[0])

    def note_read(self, file: Any) -> None:
        if self._written and (path := _resolve(file)) in self._written:
            self._read_back.add(path)

    def undo(self, keeps_new: bool = False) -> None:
        """Brings back the earlier files. Those that are still open, such as a logger's, then append to the real ones.

        A file that a setup has written and then read is its input, such as a download. It stays as it is now.
        """
        if self._kind == journal.SETUP:
            for path in self._read_back:
                self.journal.release(path)
        elif self._kind == journal.VISIT:
            for path in self._list_caches():
                self.journal.release(path)
        self._flush()
        self.journal.close(restores=True, removes=not keeps_new)
        self._end(reopens=self._kind != journal.VISIT)

    def accept(self) -> None:
        """Lets all changes stay, and appends to the real files what their copies have got."""
        self._flush()
        self.journal.close(restores=False, removes=False)
        for path, copy in self._copies.items():
            journal.claim(self._project, path)
            with contextlib.suppress(FileNotFoundError):  # the setup has removed its folder since
                copy.append_to(path)
        self._end(reopens=True)

    def _flush(self) -> None:
        for file in list(self._opened):
            with contextlib.suppress(OSError, ValueError):  # it may be closed
                file.flush()

    def _end(self, reopens: bool) -> None:
        for file, path in list(self._opened.items()) if reopens else ():
            handles.point(file, path)
        for copy in self._copies.values():
            copy.close()

    def _list_caches(self) -> Iterator[str]:
        """Yields each new file that was read again, and all else in its new folders."""
        for path in self._read_back & self._created:
            while os.path.dirname(path) in self._created:
                path = os.path.dirname(path)
            yield from (one for one in self._created if f"{one}/".startswith(f"{path}/"))

    def _note_open(self, path: str, flags: int) -> None:
        self._note_new(path, is_log=bool(flags & os.O_APPEND))
        if flags & os.O_TRUNC and os.path.isfile(path) and is_spared(path):
            self._keep(path, is_copied=not flags & os.O_CREAT)
            self._written.add(path)
            if flags & os.O_CREAT and os.stat(path).st_nlink > 1:
                os.remove(path)  # otherwise, its second name would lose the content too

    def _note_rename(self, source: str, target: str) -> None:
        copy = self._copies.pop(source, None)
        self._keep(target)
        for path in [source] if os.path.islink(source) else [source, *journal.list_below(source)]:
            self._keep(path)
            moved = target + path.removeprefix(source)
            self._note_new(moved)
            if path in self._written:
                self._written.add(moved)
            else:
                self._written.discard(moved)  # it shares its content with the kept file
        if copy and os.path.isfile(source):  # the new name gets the appended lines
            self._flush()
            journal.copy_file(source, f"{source}{journal.FOLDER}")
            copy.append_to(f"{source}{journal.FOLDER}")
            os.replace(f"{source}{journal.FOLDER}", source)

    def _note_new(self, path: str, is_log: bool = False) -> None:
        """A setup's new files stay, because other trials may already use them as a cache."""
        if not is_spared(path) or (os.path.lexists(path) and not self._is_borrowed(path)):
            return
        self._created.add(path)
        self._written.add(path)
        if (is_log or self._kind != journal.SETUP) and not self._is_of_library(path):
            self.journal.mark(path)

    def _is_borrowed(self, path: str) -> bool:
        """Returns True for a folder that another trial's block would remove, although this one needs it too."""
        return os.path.isdir(path) and self.journal.is_new_elsewhere(path)

    def _is_of_library(self, path: str) -> bool:
        """Libraries remember their temporary folders, and keep their caches in hidden ones."""
        is_outside = not path.startswith(f"{self._project}/")
        return is_outside and ("/." in path or path.startswith(f"{os.path.realpath(tempfile.gettempdir())}/"))

    def _keep(self, path: str, is_copied: bool = False) -> None:
        if copy := self._copies.pop(path, None):
            copy.close()
        if path not in self._created and os.path.lexists(path) and is_spared(path):
            self.journal.keep(path, is_copied)


def list_paths(event: str, arguments: tuple[Any, ...]) -> list[str]:
    """Returns the absolute paths that an event changes."""
    if event in ("open", "os.truncate"):
        return [_resolve(arguments[0])]
    if event == "os.rename":
        return [locate(arguments[0], arguments[2]), locate(arguments[1], arguments[3])]
    return [locate(arguments[1 if event in ("os.link", "os.symlink") else 0], arguments[-1])]


def is_spared(path: str) -> bool:
    """Returns True for a path of the user that has a file, a folder, a link or nothing."""
    if _OTHER_FILES.search(path) or scratch.holds(path) or not is_own(os.path.dirname(path)):
        return False
    return not os.path.lexists(path) or os.path.isfile(path) or os.path.isdir(path) or os.path.islink(path)


def _resolve(file: Any) -> str:
    path = os.path.abspath(os.fsdecode(file))
    return path if path.startswith(("/dev/", "/proc/")) else os.path.realpath(os.fsdecode(file))


def locate(file: Any, folder: int = _WORKING_FOLDER) -> str:
    """Returns the absolute path of a name in an open folder. If that is a link, it's the path of the link itself."""
    base = "" if folder == _WORKING_FOLDER else f"/proc/self/fd/{folder}"
    parent, name = os.path.split(os.path.join(base, os.fsdecode(file)).rstrip("/"))
    return os.path.normpath(os.path.join(os.path.realpath(parent), name))
