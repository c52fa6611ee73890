"""Tells the scope of a thread about each real use of a file, which Python announces to an audit hook."""

import functools
import os
from typing import Any

from divco._bundle.sources import Caller, find_caller
from divco._child.files import paths, programs, scope
from divco._child.files.journal import Change
from divco._child.files.scope import Discarding, Scope
from divco._core import audit_events

_CHANGES = ("os.link", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.symlink", "os.truncate")
_EVENTS = ("open", *_CHANGES, "subprocess.Popen", "tempfile.mkdtemp", "tempfile.mkstemp")


@functools.cache
def listen() -> None:
    audit_events.listen(_EVENTS, _hear)
    os.register_at_fork(after_in_child=scope.leave)  # a DataLoader worker outlasts the scope


def read_flags(flags: int) -> Change | None:
    """Returns what the flags of `os.open` do to a file. None if they only read it."""
    if flags & os.O_TRUNC:
        return Change.REPLACE
    if flags & os.O_ACCMODE == os.O_RDONLY and not flags & os.O_CREAT:
        return None
    return Change.APPEND if flags & os.O_APPEND else Change.EDIT


def note_open(current: Scope, file: Any, change: Change | None) -> None:
    if change is None:
        current.note_read(file)
        return
    path = paths.resolve(file)
    if not os.path.isdir(path) and (change is not Change.EDIT or path not in current.handles.data):
        current.note(path, change)


def _hear(event: str, arguments: tuple[Any, ...]) -> None:
    """Python also calls this while it shuts down, when all global variables are None."""
    if not _EVENTS or not (current := scope.find_current()) or isinstance(arguments[0], int):
        return
    with audit_events.pausing():
        if event == "open":
            note_open(current, arguments[0], read_flags(arguments[2]))
        elif event.startswith("tempfile"):
            paths.note_temporary(paths.resolve(arguments[0]))
        elif event == "subprocess.Popen":
            if not current.programs and not isinstance(current, Discarding) and find_caller() is Caller.USER:
                programs.Watch(current, programs.list_named(arguments[1], arguments[2]))
        else:
            _note_change(current, event, arguments)


def _note_change(current: Scope, event: str, arguments: tuple[Any, ...]) -> None:
    if event == "os.truncate":
        current.note(paths.resolve(arguments[0]), Change.EDIT)
        return
    if event == "os.rename":
        current.note_rename(*(paths.resolve(arguments[at], arguments[at + 2], follows=False) for at in (0, 1)))
        return
    path = paths.resolve(arguments[1 if event in ("os.link", "os.symlink") else 0], arguments[-1], follows=False)
    if os.path.lexists(path) == (event in ("os.remove", "os.rmdir")):  # otherwise, the call fails
        current.note(path, Change.UNLINK)
    elif event == "os.mkdir":
        current.journal.share(path)
    if event in ("os.remove", "os.rmdir"):
        paths.temporary.discard(path)
