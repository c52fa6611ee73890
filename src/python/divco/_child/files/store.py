"""The folder `.divco-files`, which has the journals of all trials in a project. It only exists while it has any.

It lies beside the user's files, so a journal can keep a large one without a copy.
"""

import contextlib
import fcntl
import os
import shutil
import tempfile
import time
from collections.abc import Iterator

from divco._child.files import paths
from divco._child.process import user_warnings
from divco._core.errors import StepError

SHARED = "shared"
"""The writer of a log or a folder that several trials use, or that was there before them."""

_KEPT = "divco-kept-"
_OF_SERVER = (".deleting-", ".divco", ".feature-nets", ".uploads", "_simulated")  # a test compares ResultsLayout.cs
_LOCK_SECONDS = 5
_WRITERS = "writers"


class Store:
    """Also knows which trial has written each path last, for the sweeps of all results folders.

    Attributes:
        hides_sweeps: True if the user's code finds the results folder as it would be without divco.
        has_made_results: True once that code has tried to create the folder.
    """

    def __init__(self, project: str, results: str | None):
        self.project = project
        self.results = results and os.path.realpath(results)
        self.hides_sweeps = False
        self.has_made_results = False
        self._base = project if _can_hold_store(project) else os.path.realpath(os.path.expanduser("~"))
        self.folder = f"{self._base}/{paths.STORE}"

    def shorten(self, path: str) -> str:
        """Returns the name under which a path is stored. It stays right if the project moves, or is copied."""
        return path.removeprefix(f"{self._base}/")

    def expand(self, name: str) -> str:
        return os.path.join(self._base, name)

    def find_sweep(self, path: str) -> str:
        """Returns the folder of the sweep in the results that has a path. Empty for any other path."""
        if not self.results or not path.startswith(f"{self.results}/"):
            return ""
        name = path.removeprefix(f"{self.results}/").partition("/")[0]
        return f"{self.results}/{name}" if os.path.exists(f"{self.results}/{name}/spec.yaml") else ""

    def is_divcos(self, path: str) -> bool:
        """Returns True for an entry of a folder that the user's code mustn't see."""
        folder, name = os.path.split(path)
        if folder != self.results or not self.hides_sweeps:
            return name == paths.STORE
        return name.startswith((*_OF_SERVER, _KEPT)) or bool(self.find_sweep(path))

    def check_removal(self, path: str, name: str) -> None:
        """Raises StepError for a sweep, and for a folder around the results."""
        if path and self.results and (paths.is_within(self.results, path) or self.find_sweep(path) == path):
            raise self.explain_deletion(name)

    def explain_deletion(self, path: str) -> StepError:
        """Returns the error for code that deletes a sweep, or a folder around the results."""
        return StepError(
            f"your code moves or deletes {path}, but divco keeps its sweeps in {self.results}; "
            'give your code another folder, or give divco one, as in results="sweeps"'
        )

    def read_writer(self, path: str) -> str:
        """Returns the name of the trial that has written a path last, or SHARED. Empty if that's unknown."""
        try:
            return os.readlink(self._name_link(path))
        except OSError:
            return ""

    def set_writer(self, path: str, writer: str) -> None:
        """Call it with the lock."""
        link = self._name_link(path)
        with contextlib.suppress(FileNotFoundError):
            os.remove(link)
        if writer:
            self.create(_WRITERS)
            os.symlink(writer, link)

    def create(self, name: str) -> str:
        """Returns the path of a folder in the store, which only this user can read. Call it with the lock."""
        folder = f"{self.folder}/{name}"
        if not os.path.isdir(folder):
            os.makedirs(self.folder, mode=0o700, exist_ok=True)
            os.makedirs(folder, exist_ok=True)
        return folder

    def list_names(self, name: str = "") -> list[str]:
        """Returns the names in the store, or in one of its folders."""
        try:
            return sorted(set(os.listdir(f"{self.folder}/{name}")) - {_WRITERS})
        except OSError:
            return []

    def delete(self, name: str) -> None:
        """Deletes a folder, and the store if that was its last one. Call it with the lock."""
        shutil.rmtree(f"{self.folder}/{name}", ignore_errors=True)
        if not self.list_names():
            shutil.rmtree(self.folder, ignore_errors=True)

    def put_aside(self, path: str, is_moved: bool) -> None:
        """Saves a file that is in an undo's way, and that somebody else may have written. Tells the user its place."""
        can_use_results = self.results and os.access(self.results, os.W_OK)
        parent = self.results if can_use_results else self._base
        folder = tempfile.mkdtemp(prefix=f"{_KEPT}{time.strftime('%Y%m%d')}-", dir=parent)
        place = f"{folder}/{os.path.basename(path)}"
        if is_moved:
            shutil.move(path, place)
        else:
            shutil.copy2(path, place)
        user_warnings.alert(
            f"has returned {path} to an earlier state. It may not have made the last change there, "
            f"so that version is in {place}"
        )

    @contextlib.contextmanager
    def locking(self) -> Iterator[None]:
        """Lets one thread of all processes change the store. It goes on without the lock if its holder hangs."""
        with contextlib.ExitStack() as stack:
            with contextlib.suppress(OSError):  # the folder may be missing, or have no locks
                folder = os.open(self._base, os.O_RDONLY)
                stack.callback(unlock, folder)
                end = time.monotonic() + _LOCK_SECONDS
                while not try_lock(folder, fcntl.LOCK_EX) and time.monotonic() < end:
                    time.sleep(0.002)
            yield

    def _name_link(self, path: str) -> str:
        return f"{self.folder}/{_WRITERS}/{paths.digest(self.shorten(path))}"


def try_lock(file: int, kind: int) -> bool:
    """Returns False if somebody else has the lock. Some file systems have no locks, and then it returns True."""
    try:
        fcntl.flock(file, kind | fcntl.LOCK_NB)
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    return True


def unlock(file: int) -> None:
    """Also closes the file. That alone isn't enough, because DataLoader workers may have inherited it."""
    try_lock(file, fcntl.LOCK_UN)
    os.close(file)


def _can_hold_store(project: str) -> bool:
    """A store of another user could name any files."""
    with contextlib.suppress(FileNotFoundError):
        return os.lstat(f"{project}/{paths.STORE}").st_uid == os.geteuid()
    return os.access(project, os.W_OK)
