"""Leaves the user's files as one run of their script would, although divco calls their code more often.

Python announces each change of a file to an audit hook. A change belongs to the innermost block of its thread.
Outside all blocks, it's that of a real step, and no other process may undo it.
"""

import contextlib
import functools
import os
import sys
import threading
import uuid
from collections.abc import Callable, Iterator
from typing import IO, Any
from unittest import mock

from divco._child.files import handles, journal, opening
from divco._child.files.block import Block, is_spared, list_paths
from divco._child.patches import wandb_logs
from divco._child.process import user_warnings
from divco._core import audit_events

_EVENTS = ("open", "os.link", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.symlink", "os.truncate")
_CREATING = ("os.link", "os.mkdir", "os.symlink")

_NATIVE_WRITERS = (
    ("torch.serialization", "_open_zipfile_writer", 0),
    ("torch.jit._script", "RecursiveScriptModule.save", 1),
    ("safetensors.torch", "serialize_file", 1),
    ("cv2", "imwrite", 0),
)
"""These write without Python. Each has its module, its name, and the position of the path among its arguments."""

_EVENT_WRITERS = ("torch.utils.tensorboard.writer", "tensorboardX.writer")
"""These pass their events to another thread, which writes them later."""


class _Thread(threading.local):
    block: Block | None = None
    is_busy = False
    """True while divco's own code changes files."""
    watched: list[str] | None = None
    """The paths that the real step has created or removed. None outside of one."""


_thread = _Thread()
_project: str | None = None
_token: str | None = None

REPLACED = [(sys.modules[__name__], "_project"), (sys.modules[__name__], "_token")]
"""The attributes that `enter_project` sets for the rest of the process."""


def enter_project(project: str, token: str | None) -> None:
    """Sets the folder that gets the journals.

    Args:
        token: A name that the shards of a trial share. None if this process has no other shards.
    """
    global _project, _token
    _project = os.path.realpath(project)
    _token = token


def watch_paths() -> None:
    """Begins to list the paths that this thread creates or removes outside all blocks, other than by opening them."""
    _thread.watched = []


def take_watched_paths() -> list[str]:
    paths, _thread.watched = _thread.watched, None
    return paths or []


@contextlib.contextmanager
def sparing_files(kind: str = journal.CALL, keeps_new: bool = False) -> Iterator[None]:
    """Undoes what this thread does to files in an extra call. After an error of a rehearsal, its new files stay."""
    block = _begin(kind)
    has_failed = True

    # TensorBoard's thread may not have written the events of the first try.
    events = contextlib.nullcontext() if kind == journal.REPEAT else _dropping_events()
    try:
        with handles.muting_logs(is_spared), events, wandb_logs.muting(), _noting(block):
            yield
        has_failed = False
    finally:
        with _pausing():
            block.undo(keeps_new or (has_failed and kind == journal.CALL))


class Setup:
    """What a setup has done to files. That only stays if its process then trains from the first step."""

    def __init__(self) -> None:
        self._block: Block | None = None

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Surrounds the setup. Within an extra call, its changes belong to that."""
        if _thread.block is not None:
            yield
            return
        self._block = _begin(journal.SETUP)
        with _noting(self._block):
            yield

    def accept(self) -> None:
        """Call it before each real step. If the process ends without one, its janitor undoes the setup."""
        self._end(Block.accept)

    def undo(self) -> None:
        """Call it before a checkpoint is loaded: an earlier setup has begun the files that its steps continue."""
        self._end(Block.undo)

    def _end(self, end: Callable[[Block], None]) -> None:
        block, self._block = self._block, None
        if block:
            with _pausing():
                end(block)


class _Diversion:
    """Hides a block's own use of files from it."""

    def __init__(self, block: Block):
        self._block = block

    def locate(self, file: Any, mode: str) -> str | None:
        with _pausing(), contextlib.suppress(OSError, ValueError):  # the user's own call reports these
            return self._block.locate(file, mode)
        return None

    def note_opened(self, file: Any, mode: str, opened: IO[Any]) -> None:
        with _pausing():
            self._block.note_opened(file, mode, opened)


def _begin(kind: str) -> Block:
    _install_audit_hook()
    opening.install(_find_diversion)
    project = _project or os.getcwd()
    is_shared = _token is not None and kind in (journal.SETUP, journal.CALL)
    block = Block(project, kind, _token if _token and is_shared else uuid.uuid4().hex)
    with _pausing():
        for folder in journal.rescue(project):
            user_warnings.alert(
                f"couldn't put back some files that a check had replaced; the earlier ones are in {folder}"
            )
        if is_shared and kind == journal.CALL:
            block.journal.join()
    return block


@contextlib.contextmanager
def _noting(block: Block) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for module, name, position in _NATIVE_WRITERS:
            if module in sys.modules:
                with contextlib.suppress(AttributeError):  # another version may lack it
                    stack.enter_context(_announcing(sys.modules[module], name, position))
        stack.callback(setattr, _thread, "block", _thread.block)
        _thread.block = block
        yield


@contextlib.contextmanager
def _dropping_events() -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for module in filter(sys.modules.__contains__, _EVENT_WRITERS):
            stack.enter_context(mock.patch.object(sys.modules[module].FileWriter, "add_event", return_value=None))
        yield


@contextlib.contextmanager
def _pausing() -> Iterator[None]:
    was_busy, _thread.is_busy = _thread.is_busy, True
    try:
        yield
    finally:
        _thread.is_busy = was_busy


def _find_diversion() -> _Diversion | None:
    return _Diversion(_thread.block) if _thread and _thread.block and not _thread.is_busy else None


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
    if not _EVENTS or _thread.is_busy or isinstance(arguments[0], int):
        return
    block = _thread.block
    is_change = event != "open" or arguments[2] & (os.O_CREAT | os.O_TRUNC)
    if block or (is_change and _project):
        with _pausing(), contextlib.suppress(ValueError):  # the user's own call reports an impossible name
            _pass_on(block, event, arguments, bool(is_change))
    if not block and event != "open" and _thread.watched is not None:
        with contextlib.suppress(ValueError):
            path = list_paths(event, arguments)[0]
            if os.path.lexists(path) != (event in _CREATING):  # otherwise, the call fails
                _thread.watched.append(path)


def _pass_on(block: Block | None, event: str, arguments: tuple[Any, ...], is_change: bool) -> None:
    if block and is_change:
        block.note(event, arguments)
    elif block:
        block.note_read(arguments[0])
    elif _project and os.path.isdir(f"{_project}/{journal.FOLDER}"):
        for path in filter(is_spared, list_paths(event, arguments)):
            journal.claim(_project, path)


def _leave_block() -> None:
    """A fork, such as a DataLoader worker, outlasts the block."""
    _thread.block = None


@functools.cache
def _install_audit_hook() -> None:
    audit_events.listen(_EVENTS, _note)
    os.register_at_fork(after_in_child=_leave_block)
