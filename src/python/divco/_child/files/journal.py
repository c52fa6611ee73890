"""The record on disk from which any process can undo a block's changes to the user's files.

Each journal is a folder below the project's `.divco-spared`:

    files/PATH   a second name of each file that the block has replaced or deleted, so no content is copied
    new/HASH     the path of each file or folder that the block has created
    running-ID   one for each process that hasn't ended its block without a failure
    members      locked by the processes that use the journal
    janitors     locked by their janitors

A janitor runs this file as a script. It waits until its process has ended, and then undoes the journal. So this file
may only import Python's own modules.
"""

import contextlib
import fcntl
import glob
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

FOLDER = ".divco-spared"

SETUP = "setup"
"""The kind of a journal whose setup may still turn out to be the real one."""

CALL = "call"
"""The kind for a rehearsal. After a failure, its new files stay, because they may explain it."""

VISIT = "visit"
"""The kind for a process that only repeats what a trial has done. Its new files always go."""

REPEAT = "repeat"
"""The kind for the steps that a trial runs again after a failure. Their new files stay."""

_LOCK_SECONDS = 5
_EXIT_SECONDS = 1


class Journal:
    """One process's share of a journal. It only exists on disk between `join` and `close`.

    Args:
        token: The shards of a trial have the same one, and so share their journals.
    """

    def __init__(self, project: str, kind: str, token: str):
        self._project = project
        self._kind = kind
        self._folder = f"{project}/{FOLDER}/{kind}-{token}"
        self._name = f"running-{os.urandom(8).hex()}"
        self._membership: int | None = None
        self._janitor: subprocess.Popen[bytes] | None = None

    def join(self) -> None:
        """Keeps the other shards from undoing the journal before this one has closed it."""
        if self._membership is not None:
            return
        with _locking(self._project):
            try:
                os.makedirs(self._folder, exist_ok=True)
            except OSError:  # the project may be read-only
                self._folder = tempfile.mkdtemp(prefix=f"{self._kind}-")
            self._membership = _share(f"{self._folder}/members")
            os.mkdir(f"{self._folder}/{self._name}")

    def has(self, path: str) -> bool:
        """Returns True if a path is no longer the real one, for this journal or another of its kind."""
        rivals = {self._folder, *_list_journals(self._project, self._kind)}
        return any(os.path.lexists(_name_mark(one, path)) or _has_file(one, path) for one in rivals)

    def is_new_elsewhere(self, path: str) -> bool:
        return any(os.path.lexists(_name_mark(one, path)) for one in _list_journals(self._project, self._kind))

    def keep(self, path: str, is_copied: bool = False) -> None:
        """Saves a file, a link or a folder without its content. Leaves it to the journal that has had it first."""
        self._prepare()
        with _locking(self._project):
            if self.has(path):
                return
            kept = f"{self._folder}/files{path}"
            os.makedirs(kept if _is_folder(path) else os.path.dirname(kept), exist_ok=True)
            if not _is_folder(path) and (is_copied or not _try_link(path, kept)):
                copy_file(path, kept)

    def mark(self, path: str) -> None:
        """Notes that a path is about to be created, unless it's in place of one that the journal has kept."""
        self._prepare()
        if not os.path.lexists(f"{self._folder}/files{path}"):
            os.makedirs(f"{self._folder}/new", exist_ok=True)
            with contextlib.suppress(FileExistsError):
                os.symlink(path, _name_mark(self._folder, path))

    def release(self, path: str) -> None:
        """Lets the present form of a path stay."""
        if self._membership is not None:
            for entry in (_name_mark(self._folder, path), f"{self._folder}/files{path}"):
                with contextlib.suppress(OSError):
                    os.remove(entry)

    def close(self, restores: bool, removes: bool) -> None:
        """Ends the journal. That of a rehearsal lasts until its last shard has ended, which may still read the files.

        Args:
            restores: True to put back the files that were replaced or deleted.
            removes: True to remove the new ones, unless another shard has failed.
        """
        if self._membership is None:
            return
        with _locking(self._project):
            _unshare(self._membership)
            self._membership = None
            if removes:
                shutil.rmtree(f"{self._folder}/{self._name}", ignore_errors=True)
            if self._kind == SETUP:
                _undo(self._folder, restores, removes)
            elif not _is_locked(f"{self._folder}/members"):
                _undo(self._folder, restores, removes=not glob.glob(f"{glob.escape(self._folder)}/running-*"))
        if self._janitor:
            with self._janitor:
                self._janitor.kill()
            self._janitor = None

    def _prepare(self) -> None:
        self.join()
        if self._janitor is None:
            lock = _share(f"{self._folder}/janitors")
            with contextlib.suppress(OSError):  # the next process then rescues the files
                self._janitor = subprocess.Popen(
                    [sys.executable, "-I", "-S", __file__, self._project, self._folder],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    pass_fds=[lock],
                    start_new_session=True,
                )
            os.close(lock)


def claim(project: str, path: str) -> None:
    """Takes a path out of all journals, because a real step is about to write to it. So no block undoes that write."""
    if not os.path.isdir(f"{project}/{FOLDER}"):
        return
    with _locking(project):
        for folder in _list_journals(project):
            with contextlib.suppress(OSError):
                if _has_file(folder, path):
                    _put_back(f"{folder}/files{path}", path)
                os.remove(_name_mark(folder, path))
                if _read_kind(folder) != SETUP and not _is_folder(path):
                    os.remove(path)
            for parent in _list_parents(path):
                with contextlib.suppress(OSError):
                    os.remove(_name_mark(folder, parent))


def rescue(project: str) -> list[str]:
    """Undoes the journals of killed processes. Returns the folders with the files that couldn't return."""
    if not os.path.isdir(f"{project}/{FOLDER}"):
        return []
    with _locking(project):
        return [left for folder in _list_journals(project) if (left := _undo_abandoned(folder))]


def copy_file(path: str, target: str) -> None:
    """Copies a file or a link. `Reads` takes a file that is opened with O_CREAT for no input."""
    if os.path.islink(path):
        os.symlink(os.readlink(path), target)
        return
    with open(os.open(path, os.O_RDONLY | os.O_CREAT), "rb") as source, open(target, "wb") as copy:
        shutil.copyfileobj(source, copy)
    shutil.copystat(path, target)


def list_below(folder: str) -> list[str]:
    """Returns all paths in a folder. Each folder comes before its content."""
    return [os.path.join(parent, name) for parent, folders, files in os.walk(folder) for name in (*folders, *files)]


def _undo_abandoned(folder: str) -> str | None:
    """Without a janitor, the kill may be long ago. Somebody may have written the files since, so all of them stay."""
    if _is_locked(f"{folder}/members"):
        return None
    is_recent = _is_locked(f"{folder}/janitors")
    return _undo(folder, restores=True, removes=is_recent and _read_kind(folder) != CALL, replaces=is_recent)


def _undo(folder: str, restores: bool, removes: bool, replaces: bool = True) -> str | None:
    """Deletes a journal. Returns the folder with the files that couldn't return to their places, or else None."""
    root = f"{folder}/files"
    parent, name = os.path.split(folder)
    if removes:
        _remove_new(folder)
    is_complete = True
    for kept in list_below(root) if restores else ():
        try:
            _put_back(kept, kept.removeprefix(root), replaces)
        except OSError:
            is_complete = False

    visible = None if is_complete else f"{parent.removesuffix(f'/{FOLDER}')}/divco-kept-{name}-{time.time_ns()}"
    if visible:
        os.rename(root, visible)
    shutil.rmtree(folder, ignore_errors=True)
    if parent.endswith(FOLDER):
        with contextlib.suppress(OSError):  # it has another journal
            os.rmdir(parent)
    return visible


def _remove_new(folder: str) -> None:
    """A folder stays if it has files of others, or if another journal has marked it too."""
    others = [one for one in glob.glob(f"{glob.escape(os.path.dirname(folder))}/*-*") if one != folder]
    for path in sorted(map(os.readlink, glob.glob(f"{glob.escape(folder)}/new/*")), reverse=True):
        with contextlib.suppress(OSError):
            if not _is_folder(path):
                os.remove(path)
            elif not any(os.path.lexists(_name_mark(other, path)) for other in others):
                os.rmdir(path)


def _put_back(kept: str, path: str, replaces: bool = True) -> None:
    if _is_folder(kept):
        os.makedirs(path, exist_ok=True)
    elif os.path.lexists(path) and os.path.samestat(os.lstat(path), os.lstat(kept)):
        os.remove(kept)
    elif os.path.lexists(path) and not replaces:
        raise FileExistsError(path)
    else:
        os.makedirs(os.path.dirname(path), exist_ok=True)
        try:
            os.replace(kept, path)
        except OSError:  # they may be on different disks
            with contextlib.suppress(FileNotFoundError):
                os.remove(path)
            shutil.move(kept, path)


def _list_journals(project: str, kind: str = "*") -> list[str]:
    return glob.glob(f"{glob.escape(project)}/{FOLDER}/{kind}-*")


def _list_parents(path: str) -> Iterator[str]:
    while (path := os.path.dirname(path)) != "/":
        yield path


def _read_kind(folder: str) -> str:
    return os.path.basename(folder).partition("-")[0]


def _name_mark(folder: str, path: str) -> str:
    return f"{folder}/new/{hashlib.sha256(os.fsencode(path)).hexdigest()}"


def _has_file(folder: str, path: str) -> bool:
    return os.path.lexists(f"{folder}/files{path}") and not _is_folder(f"{folder}/files{path}")


def _is_folder(path: str) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def _try_link(path: str, link: str) -> bool:
    with contextlib.suppress(OSError):  # they may be on different disks
        os.link(path, link, follow_symlinks=False)
        return True
    return False


def _share(path: str) -> int:
    file = os.open(path, os.O_RDWR | os.O_CREAT, 0o666)
    with contextlib.suppress(OSError):  # some file systems have no locks
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    return file


def _unshare(file: int) -> None:
    """Closing isn't enough, because DataLoader workers have inherited the file."""
    with contextlib.suppress(OSError):
        fcntl.flock(file, fcntl.LOCK_UN)
    os.close(file)


def _is_locked(path: str) -> bool:
    try:
        with open(path, "ab") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


@contextlib.contextmanager
def _locking(project: str) -> Iterator[None]:
    """Lets one process at a time change the journals. It goes on without the lock if its holder hangs."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # the folder may be missing, or have no locks
            folder = os.open(project, os.O_RDONLY)
            stack.callback(_unshare, folder)
            end = time.monotonic() + _LOCK_SECONDS
            while time.monotonic() < end and not _try_lock(folder):
                time.sleep(0.002)
        yield


def _try_lock(file: int) -> bool:
    with contextlib.suppress(BlockingIOError):
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def _run_janitor(project: str, folder: str) -> None:
    sys.stdin.read()
    end = time.monotonic() + _EXIT_SECONDS  # a process closes its files one after the other
    while time.monotonic() < end and _is_locked(f"{folder}/members"):
        time.sleep(0.002)
    with _locking(project):
        _undo_abandoned(folder)


if __name__ == "__main__":
    _run_janitor(*sys.argv[1:])
