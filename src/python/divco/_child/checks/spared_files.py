"""Undoes what an extra call does to the user's files. A loop may save latest.pt, or delete its older checkpoints.

Python announces each change of a file to an audit hook. The file then gets a second name in a hidden folder, and
returns to its place when the call has ended. So the user's code sees all its own changes, and no content is copied.
"""

import contextlib
import fcntl
import functools
import glob
import os
import re
import shutil
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

from divco._bundle.sources import is_own
from divco._child.process import scratch, user_warnings

_FOLDER = ".divco-spared"
_EVENTS = ("open", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.truncate")
_OTHER_FILES = re.compile(rf"^/(dev|proc|sys)/|/(__pycache__|{re.escape(_FOLDER)})(/|$)|\.lock$")
_WORKING_FOLDER = -1

_NATIVE_WRITERS = (
    ("torch.serialization", "_open_zipfile_writer", 0),
    ("torch.jit._script", "RecursiveScriptModule.save", 1),
    ("safetensors.torch", "serialize_file", 1),
)
"""These write without Python. Each has its module, its name, and the position of the path among its arguments."""

_blocks: list["_Block"] = []


@contextlib.contextmanager
def sparing_files(created: set[str] | None = None) -> Iterator[None]:
    """Puts back each file that this thread replaces or deletes in a block. New files, and appended lines, stay.

    Args:
        created: The paths that earlier blocks have created, and that needn't return. This block adds its own.
    """
    _install_audit_hook()
    block = _Block(set() if created is None else created)
    with _pausing():
        _rescue_abandoned(block.parent)
    with contextlib.ExitStack() as stack:
        for module, name, position in _NATIVE_WRITERS:
            if module in sys.modules:
                stack.enter_context(_announcing(sys.modules[module], name, position))
        _blocks.append(block)
        stack.callback(_blocks.pop)
        stack.callback(block.undo)
        yield


class _Block:
    """The files that one block has set aside. Each keeps its whole path, below a folder that the block has locked."""

    def __init__(self, created: set[str]):
        self.parent = os.path.abspath(_FOLDER)
        self._created = created
        self._caller = (os.getpid(), threading.get_ident())
        self._folder: str | None = None
        self._lock = contextlib.ExitStack()

    def note(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Runs before the change that an event announces."""
        if self._caller != (os.getpid(), threading.get_ident()) or isinstance(arguments[0], int):
            return
        with _pausing():
            if event == "open":
                self._note_open(os.path.realpath(os.fsdecode(arguments[0])), arguments[2])
            elif event == "os.truncate":
                self._keep(os.path.realpath(os.fsdecode(arguments[0])), is_copied=True)
            elif event == "os.mkdir":
                self._note_new(_locate(arguments[0], arguments[2]))
            elif event == "os.rename":
                self._note_rename(_locate(arguments[0], arguments[2]), _locate(arguments[1], arguments[3]))
            else:
                self._keep(_locate(*arguments))

    def undo(self) -> None:
        if self._folder is not None:
            with _pausing(), self._lock:
                _put_back(self._folder, replaces=True)

    def _note_open(self, path: str, flags: int) -> None:
        self._note_new(path)
        if flags & os.O_TRUNC and os.path.isfile(path) and _is_spared(path):
            self._keep(path, is_copied=not flags & os.O_CREAT)
            if flags & os.O_CREAT and os.stat(path).st_nlink > 1:
                os.remove(path)  # otherwise, its second name would lose the content too

    def _note_rename(self, source: str, target: str) -> None:
        self._keep(target)
        self._note_new(target)
        for path in [source] if os.path.islink(source) else [source, *_list_below(source)]:
            self._keep(path)

    def _note_new(self, path: str) -> None:
        if not os.path.lexists(path) and not (self._folder and os.path.lexists(f"{self._folder}/files{path}")):
            self._created.add(path)

    def _keep(self, path: str, is_copied: bool = False) -> None:
        """Leaves a file to the block that has kept it first. Several shards may write the same one."""
        if path in self._created or not os.path.lexists(path) or not _is_spared(path):
            return
        kept = f"{self._open_folder()}/files{path}"
        if os.path.isdir(path) and not os.path.islink(path):
            os.makedirs(kept, exist_ok=True)
        elif not os.path.lexists(kept) and not glob.glob(f"{glob.escape(self.parent)}/*/files{glob.escape(path)}"):
            os.makedirs(os.path.dirname(kept), exist_ok=True)
            if is_copied or not _try_link(path, kept):
                shutil.copy2(path, kept, follow_symlinks=False)

    def _open_folder(self) -> str:
        if self._folder is None:
            try:
                os.makedirs(self.parent, exist_ok=True)
                self._folder = tempfile.mkdtemp(dir=self.parent)
            except OSError:  # the project may be read-only
                self._folder = tempfile.mkdtemp(prefix="divco-spared-")
            with contextlib.suppress(OSError):  # some file systems have no locks
                fcntl.flock(self._lock.enter_context(open(f"{self._folder}/lock", "w")), fcntl.LOCK_EX)
        return self._folder


@contextlib.contextmanager
def _pausing() -> Iterator[None]:
    """Hides divco's own changes from all blocks."""
    running = _blocks.copy()
    _blocks.clear()
    try:
        yield
    finally:
        _blocks.extend(running)


def _is_spared(path: str) -> bool:
    is_special = not (os.path.isfile(path) or os.path.isdir(path) or os.path.islink(path))
    return not (is_special or _OTHER_FILES.search(path) or scratch.holds(path)) and is_own(os.path.dirname(path))


def _locate(file: Any, folder: int) -> str:
    """Returns the absolute path of a name in an open folder. If that is a link, it's the path of the link itself."""
    base = "" if folder == _WORKING_FOLDER else f"/proc/self/fd/{folder}"
    parent, name = os.path.split(os.path.join(base, os.fsdecode(file)).rstrip("/"))
    return os.path.normpath(os.path.join(os.path.realpath(parent), name))


def _list_below(folder: str) -> list[str]:
    """Returns all paths in a folder. Each folder comes before its content."""
    return [os.path.join(parent, name) for parent, folders, files in os.walk(folder) for name in (*folders, *files)]


def _try_link(path: str, link: str) -> bool:
    with contextlib.suppress(OSError):  # they may be on different disks
        os.link(path, link, follow_symlinks=False)
        return True
    return False


def _put_back(folder: str, replaces: bool) -> None:
    """Returns the files of a block's folder to their places. Those that can't return get a warning."""
    root = f"{folder}/files"
    is_complete = True
    for kept in _list_below(root):
        path = kept.removeprefix(root)
        try:
            if os.path.isdir(kept) and not os.path.islink(kept):
                os.makedirs(path, exist_ok=True)
            elif os.path.lexists(path) and os.path.samestat(os.lstat(path), os.lstat(kept)):
                os.remove(kept)
            elif os.path.lexists(path) and not replaces:
                is_complete = False
            else:
                _move(kept, path)
        except OSError:
            is_complete = False

    parent, name = os.path.split(folder)
    if not is_complete:
        visible = f"{parent.removesuffix(f'/{_FOLDER}')}/divco-kept-{name}"
        os.rename(root, visible)
        user_warnings.alert(
            f"couldn't put back some files that a check had replaced; the earlier ones are in {visible}"
        )
    shutil.rmtree(folder, ignore_errors=True)
    if parent.endswith(_FOLDER):
        with contextlib.suppress(OSError):  # another block still uses it
            os.rmdir(parent)


def _move(source: str, target: str) -> None:
    try:
        os.replace(source, target)
    except OSError:  # they may be on different disks
        with contextlib.suppress(FileNotFoundError):
            os.remove(target)
        shutil.move(source, target)


def _rescue_abandoned(parent: str) -> None:
    """Finishes the blocks of killed processes. It replaces no file, because somebody may have written that since."""
    for root in glob.glob(f"{glob.escape(parent)}/*/files"):
        folder = os.path.dirname(root)
        with contextlib.suppress(OSError), open(f"{folder}/lock", "r+") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)  # fails while that block runs
            _put_back(folder, replaces=False)


def _announcing(module: object, name: str, position: int) -> contextlib.AbstractContextManager[Any]:
    *owners, last = name.split(".")
    owner = functools.reduce(getattr, owners, module)
    write: Callable[..., Any] = getattr(owner, last)

    def announce_and_write(*arguments: Any, **options: Any) -> Any:
        file = arguments[position] if position < len(arguments) else None
        if isinstance(file, (str, os.PathLike)):
            _note("open", (file, "wb", os.O_WRONLY | os.O_CREAT | os.O_TRUNC))
        return write(*arguments, **options)

    return mock.patch.object(owner, last, announce_and_write)


def _note(event: str, arguments: tuple[Any, ...]) -> None:
    """Python also calls this while it shuts down, when all global variables are None."""
    if _blocks and event in _EVENTS and (event != "open" or arguments[2] & (os.O_CREAT | os.O_TRUNC)):
        _blocks[-1].note(event, arguments)


@functools.cache
def _install_audit_hook() -> None:
    """Python can't remove such a hook, so a process gets only one."""
    sys.addaudithook(_note)
