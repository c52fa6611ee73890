"""Replaces Python's functions for files, so that a scope can give the user's code other files than those it names."""

import atexit
import builtins
import codecs
import concurrent.futures
import contextlib
import errno
import functools
import glob
import io
import os
import pathlib
import posix
import shutil
import stat
import subprocess
import threading
from collections.abc import Callable
from typing import IO, Any

from divco._child.files import activities, events, listing, paths, scope
from divco._child.files.journal import Change
from divco._child.files.scope import Scope
from divco._child.patches import imports
from divco._core.audit_events import pausing
from divco._core.replacing import NOTHING, Replacing

Function = Callable[..., Any]

_EXTENSIONS = (
    ("torch.serialization", "_open_zipfile_writer", 0, "w"),
    ("torch.jit._script", "RecursiveScriptModule.save", 1, "w"),
    ("safetensors.torch", "serialize_file", 1, "w"),
    ("safetensors.torch", "safe_open", 0, "r"),
    ("cv2", "imwrite", 0, "w"),
    ("h5py._hl.files", "make_fid", 0, None),
    ("sqlite3", "connect", 0, "r+"),
)
"""These open files without Python. Each has its module, its name, its path's position, and its fixed mode."""

_PATH_FUNCTIONS: dict[str, Change | None] = {
    **dict.fromkeys(("access", "lstat", "readlink", "stat")),
    **dict.fromkeys(("mkdir", "remove", "rmdir", "unlink"), Change.UNLINK),
    **dict.fromkeys(("chmod", "truncate", "utime"), Change.EDIT),
}
_FOLLOWING_LINKS = ("access", "chmod", "stat", "truncate", "utime")

_SIGNS_OF_A_DONE_CHANGE: dict[str, type[OSError]] = {
    **dict.fromkeys(("link", "mkdir", "symlink"), FileExistsError),
    **dict.fromkeys(("remove", "rename", "replace", "rmdir", "rmtree", "unlink"), FileNotFoundError),
}

_installed: list[contextlib.ExitStack] = []


def install() -> None:
    """Does nothing if the functions are replaced already. Outside all scopes, they act as before."""
    if _installed:
        return
    _installed.append(stack := contextlib.ExitStack())
    events.listen()
    wrappers: dict[str, Function] = {
        **{name: functools.partial(_use_path, change) for name, change in _PATH_FUNCTIONS.items()},
        **dict.fromkeys(("link", "symlink"), _link),
        **dict.fromkeys(("rename", "replace"), _rename),
        **dict.fromkeys(("listdir", "scandir"), _list_folder),
        "chdir": _enter_folder,
        "open": _open_descriptor,
        "system": activities.run_program,
    }

    # A pickled script gets `from os import remove` from posix, and some versions of pathlib keep the functions.
    owners = (os, posix, getattr(pathlib, "_NormalAccessor", None), getattr(glob, "_StringGlobber", None))
    for name, wrapper in wrappers.items():
        _patch(stack, name, wrapper, *owners)
    _patch(stack, "open", _open, builtins, io)
    _patch(stack, "open", _open_encoded, codecs)
    _patch(stack, "rmtree", _remove_tree, shutil)
    _patch(stack, "call", activities.run_program, subprocess)
    _patch(stack, "run", activities.run_program, subprocess)
    _patch(stack, "wait", activities.wait_for_program, subprocess.Popen)
    _patch(stack, "start", activities.start_thread, threading.Thread)
    _patch(stack, "submit", activities.submit_task, concurrent.futures.ThreadPoolExecutor)
    _patch(stack, "register", activities.register_exit, atexit)
    stack.enter_context(imports.patching(dict.fromkeys([one[0] for one in _EXTENSIONS], _patch_extension)))


def uninstall() -> None:
    while _installed:
        _installed.pop().close()


def _patch_extension(module: Any) -> contextlib.ExitStack:
    stack = contextlib.ExitStack()
    for _, name, position, mode in [one for one in _EXTENSIONS if one[0] == module.__name__]:
        *classes, last = name.split(".")
        owner = functools.reduce(getattr, classes, module)
        if hasattr(owner, last):  # another version may lack it
            _patch(stack, last, functools.partial(_open_natively, position, mode), owner)
    return stack


def _patch(stack: contextlib.ExitStack, name: str, wrapper: Function, *owners: Any) -> None:
    """Replaces the first owner's function in all that have it. `wrapper` also gets a scope and that function."""
    function = getattr(owners[0], name)

    def call(*arguments: Any, **options: Any) -> Any:
        current = scope.find_current()
        if current is None:
            return function(*arguments, **options)
        is_forgiven = current.is_forgiving and name in _SIGNS_OF_A_DONE_CHANGE
        with contextlib.suppress(_SIGNS_OF_A_DONE_CHANGE[name]) if is_forgiven else NOTHING:
            return wrapper(current, function, *arguments, **options)

    is_method = isinstance(owners[0], type)
    replacement = functools.update_wrapper(call if is_method else _Builtin(call), function)
    for owner in owners:
        if getattr(owner, name, None) is function:
            stack.enter_context(Replacing(owner, **{name: replacement}))
    for table in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if function in table:
            table.add(replacement)
            stack.callback(table.discard, replacement)


class _Builtin:
    """Like a built-in function, it's pickled by its name, and a class that keeps it doesn't bind it."""

    __qualname__: str

    def __init__(self, call: Function):
        self._call = call

    def __call__(self, /, *arguments: Any, **options: Any) -> Any:
        return self._call(*arguments, **options)

    def __reduce__(self) -> str:
        return self.__qualname__


def _divert(current: Scope, file: Any, change: Change | None, folder: int | None = None, follows: bool = True) -> Any:
    """Returns the place to use, or `file` itself."""
    if not current.tails and change is not Change.APPEND and (current.view is None or not (change or current.view)):
        return file
    with pausing():
        named = paths.resolve(file, folder, follows=False)
        path = current.follow(named) if follows else named
        is_other = change and not paths.is_users(path, current.project)  # such as a lock
        if not path or (is_other and os.path.isdir(os.path.dirname(path))):
            return file
        place = current.locate(path, change) if change and not is_other else current.find(path)
    if place == named:
        return file
    return os.fsencode(place) if isinstance(file, bytes) else place


def _read_mode(current: Scope, file: Any, mode: str) -> Change | None:
    if not set(mode) & set("wax+"):
        return None
    if "w" in mode or "a" in mode:
        return Change.REPLACE if "w" in mode else Change.APPEND
    with pausing():
        path = paths.resolve(file)
        if "r" in mode and current.is_data(path, mode):
            current.handles.data.setdefault(path, paths.stamp(path))
            return None
        current.handles.data.pop(path, None)
    return Change.EDIT


def _open(current: Scope, function: Function, /, file: Any, mode: str = "r", *more: Any, **options: Any) -> IO[Any]:
    change = _read_mode(current, file, mode)
    place = file if options.get("opener") else _divert(current, file, change)
    if place is file:
        opened: IO[Any] = function(file, mode, *more, **options)
    else:
        with pausing():  # the open file keeps its name
            events.note_open(current, place if change else file, change)
            opened = function(file, mode, *more, **options | {"opener": lambda _, flags: os.open(place, flags, 0o666)})
    if change:
        with pausing():
            is_named = place is not file or not (isinstance(file, int) or options.get("opener"))
            path = paths.resolve(file if is_named else os.readlink(f"/proc/self/fd/{opened.fileno()}"))
            if is_named and change is Change.APPEND:
                opened = current.handles.renew(opened, path)
            if paths.is_users(path, current.project) and (is_named or os.path.isfile(path)):
                current.handles.add(opened, path, is_text="b" not in mode)
    return opened


def _open_encoded(current: Scope, function: Function, /, *arguments: Any, **options: Any) -> Any:
    opened = function(*arguments, **options)
    current.handles.mark_as_text(getattr(opened, "stream", None))
    return opened


def _open_descriptor(current: Scope, function: Function, /, path: Any, flags: int, *more: Any, **options: Any) -> Any:
    if current.view is not None and flags & os.O_TMPFILE != os.O_TMPFILE:
        path = _divert(current, path, events.read_flags(flags), options.get("dir_fd"))
    return function(path, flags, *more, **options)


def _open_natively(at: int, mode: str | None, current: Scope, function: Function, *given: Any, **options: Any) -> Any:
    file = given[at] if at < len(given) else None
    if not isinstance(file, (str, bytes, os.PathLike)) or os.fsdecode(file).startswith((":memory:", "file:")):
        return function(*given, **options)
    change = _read_mode(current, file, mode or {"r": "r", "w": "w"}.get(given[at + 1], "r+"))
    place = _divert(current, file, change)
    with pausing():
        events.note_open(current, place, change)
    return function(*given[:at], place, *given[at + 1 :], **options)


def _use_path(
    change: Change | None, current: Scope, function: Function, /, path: Any, *more: Any, **options: Any
) -> Any:
    name = function.__name__
    if name in ("mkdir", "stat") and _is_unused_results(current, path):
        if name == "stat":
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        current.journal.store.has_made_results = True
        return None
    follows = options.get("follow_symlinks", name in _FOLLOWING_LINKS)
    place = _divert(current, path, None, options.get("dir_fd"), follows) if current.view else path
    if change and current.view is not None:
        with pausing():
            found = paths.resolve(place, options.get("dir_fd"), follows)
            is_possible = os.path.lexists(found) != (name == "mkdir")
            if paths.is_folder(found) and change is Change.EDIT and not current.is_real(found):
                return None  # its rights and times don't matter in a view
        if is_possible:
            place = _divert(current, path, change, options.get("dir_fd"), follows)
    try:
        result = function(place, *more, **options)
    except FileNotFoundError:
        if change is None:
            current.note_missing(path)
        raise
    is_altered = isinstance(result, os.stat_result) and result.st_ctime_ns != result.st_mtime_ns
    return _date_by_write(result) if is_altered and current.is_output(path, stat.S_ISDIR(result.st_mode)) else result


def _date_by_write(status: Any) -> os.stat_result:
    """Replaces the ctime, by which loops sort their checkpoints. Each undo changes it, and nothing can set it back."""
    _, (fields, others) = status.__reduce__()
    times = {"st_ctime": status.st_mtime, "st_ctime_ns": status.st_mtime_ns}
    return os.stat_result((*fields[: stat.ST_CTIME], fields[stat.ST_MTIME]), others | times)


def _is_unused_results(current: Scope, path: Any) -> bool:
    if os.path.basename(current.journal.store.results or "") not in str(path):  # much faster than resolving it
        return False
    with pausing():
        return current.lacks(paths.resolve(path, follows=False))


def _enter_folder(current: Scope, function: Function, /, path: Any) -> None:
    """A folder that only a view has gets an empty real one, because relative names start there."""
    with pausing():
        folder = paths.resolve(path)
        for missing in reversed(list(paths.list_upwards(folder))) if os.path.isdir(current.find(folder)) else ():
            if not os.path.lexists(missing):
                os.mkdir(missing)
                current.journal.adopt(missing)
    function(path)


def _link(current: Scope, function: Function, /, src: Any, dst: Any, *more: Any, **options: Any) -> None:
    if current.view is None or options.keys() - {"target_is_directory"}:
        function(src, dst, *more, **options)
        return
    source = src if function.__name__ == "symlink" else _divert(current, src, None)
    target = _divert(current, dst, Change.UNLINK, follows=False)
    if function.__name__ == "symlink" or (source is src and target is dst):
        function(source, target, *more, **options)
    else:
        shutil.copy2(source, target)  # the stand-ins may be on another disk


def _rename(current: Scope, function: Function, /, src: Any, dst: Any, **options: Any) -> None:
    if (view := current.view) is not None and not options:
        with pausing():
            source, target = (paths.resolve(one, follows=False) for one in (src, dst))
            if any(paths.is_users(one, current.project) and not current.is_real(one) for one in (source, target)):
                current.move_in_view(view, source, target)
                return
    if current.journal.store.hides_sweeps and not options:
        with pausing():
            current.journal.store.check_removal(paths.resolve(src, follows=False), os.fsdecode(src))
    function(src, dst, **options)


def _remove_tree(current: Scope, function: Function, /, path: Any, *more: Any, **options: Any) -> None:
    """A view only has to hide the folder, however many files that has."""
    with pausing():
        folder = paths.resolve(path, options.get("dir_fd"), follows=False)
        is_protected = not current.is_real(folder) and paths.is_users(folder, current.project)
        if current.view is not None and is_protected and paths.is_folder(current.find(folder)):
            current.view.hide(folder)
            return
        current.journal.store.check_removal(folder, os.fsdecode(path))
    function(path, *more, **options)


def _list_folder(current: Scope, function: Function, /, path: Any = None) -> Any:
    """Also hides divco's own files."""
    with pausing():
        folder = os.readlink(f"/proc/self/fd/{path}") if isinstance(path, int) else paths.resolve(path or ".")
        current.note_read(folder)
        store = current.journal.store
        has_divcos = any(folder in (own, os.path.dirname(own)) for own in (store.folder, store.results) if own)
        if has_divcos or (current.view and current.view.alters(folder)):
            given = "" if isinstance(path, int) else os.fspath(path or ".")
            spell: Function = os.fsencode if isinstance(given, bytes) else str
            names = current.list_names(folder)
            if function.__name__ == "listdir":
                return list(map(spell, names))
            places = {os.path.join(given, spell(name)): current.find(f"{folder}/{name}") for name in names}
            return listing.Entries([listing.Entry(name, place) for name, place in places.items()])
    return function(path)
