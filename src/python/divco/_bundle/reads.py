"""Notes the files and environment variables that a step reads, and gives it those of its sweep's start.

The server keeps them, and decides about those that have changed: see SweepReads.cs.
"""

from __future__ import annotations

import contextlib
import functools
import io
import os
import pathlib
import re
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import torch

from divco._bundle import digests, environment
from divco._bundle.late_reads import LateReads
from divco._bundle.sources import Caller, find_caller
from divco._bundle.stored_files import StoredFiles
from divco._core import audit_events, messages, torchrun
from divco._core.errors import MissingError
from divco._core.replacing import Replacing

ABSENT = "absent"  # StepRead.Absent
WRITTEN = "written"  # StepRead.Written

_MOST_FILES = 256
_MOST_DATA_FILES = 32
_MOST_VARIABLES = 512
_MOST_TEXT_BYTES = 256 << 10
_SYSTEM_FILES = re.compile(r"^/(dev/(?!shm/)|proc/|sys/)|/__pycache__/|/torchinductor_|\.(lock|pyc)$")
_LIBRARY_FILES = re.compile(r"^/(etc|usr/(lib|share))/|/(site|dist)-packages/|\.py$")
_HARMLESS_VALUE = re.compile(r"[-+.\de]{1,12}|true|false", re.IGNORECASE)
_SEARCHES = [(os.path, "exists"), (os.path, "isfile"), (pathlib.Path, "exists"), (pathlib.Path, "is_file")]

_PROGRAM_EVENTS = ("subprocess.Popen", "os.system")
_listeners: list[Callable[[str, tuple[Any, ...]], None]] = []


class Reads:
    """The files and variables that the user's code has read inside `watch`.

    Attributes:
        project: The folder to which the names of files in it are relative.
        has_asked_for_rank: True once the user's code has read a variable of torchrun. Those are no inputs.
        late: The files that the training itself opens.
    """

    def __init__(self, project: str):
        self.project = project
        self.has_asked_for_rank = False
        self.late = LateReads()
        self._files: dict[str, messages.StepRead] = {}
        self._variables: dict[str, messages.StepRead] = {}
        self._declared: list[messages.StepRead] = []
        self._looped: list[str] = []
        self._written: set[str] = set()
        self._stored: dict[str, messages.StepRead] = {}
        self._texts: dict[str, str] = {}
        self._copies = StoredFiles(self._find_text)
        self._began = time.time()
        self._temporary = tempfile.gettempdir()
        self._has_run_program = False
        self._room = 0
        self._is_data = False
        self._is_busy = False

    def restore(self, known: Iterable[messages.StepRead], refusals: Mapping[str, str]) -> None:
        """Undoes the changes since the sweep's start for this process, as far as the sweep has stored the contents.

        Raises MissingError with one of `refusals` if that needs an input that the user doesn't trust.
        """
        for read in filter(_is_restorable, known):
            name, text = read["name"], read["text"]
            has_changed = self.read_again(read) != read["digest"]
            if name in refusals:
                if has_changed:
                    raise MissingError(refusals[name])
            elif read["kind"] != "variable":
                self._restore_file(read, has_changed)
            elif text is not None:
                os.environ[name] = text
            elif has_changed:
                del os.environ[name]

    def _restore_file(self, read: messages.StepRead, has_changed: bool) -> None:
        path = os.path.realpath(os.path.join(self.project, read["name"]))
        self._stored[path] = read
        self._copies.install()
        self._copies.locate(path, creates=has_changed)

    def _find_text(self, path: str) -> str | None:
        """A file that's new to the sweep may be the constructor's cache, so it only counts as stored afterwards."""
        if path in self._stored:
            return self._stored[path]["text"]
        return None if _listeners else self._texts.get(path)

    def read_again(self, read: messages.StepRead) -> str:
        """Returns the digest that a file or a variable has now."""
        if read["kind"] == "variable":
            return _describe_variable(read["name"])["digest"]
        path = os.path.join(self.project, read["name"])
        if read["kind"] == "declared":
            return digests.hash_declared_files([path]) if os.path.exists(path) else ABSENT
        return digests.sample_file(path) if os.path.isfile(path) and os.access(path, os.R_OK) else ABSENT

    def add_source(self, path: str) -> bool:
        """Notes a module of the user that the bundle lacks. Returns False if it's too late for that."""
        if _listeners:
            self._add_file(os.path.abspath(path))
        return bool(_listeners)

    def declare(self, roots: Iterable[str | os.PathLike[str]]) -> None:
        """Notes the files and folders that a trial's data declare. A later call only constructs its first trial."""
        paths = [os.path.abspath(os.path.expanduser(root)) for root in roots]
        for path in paths[:_MOST_DATA_FILES]:
            digest = digests.hash_declared_files([path])
            name = self._name(path)
            self._declared.append({"kind": "declared", "name": name, "digest": digest, "text": None, "seconds": None})

    def release_stored(self, check: Callable[[str, bool], None], written: Iterable[str]) -> None:
        """See `StoredFiles.release`."""
        self._copies.release(check, written)

    def list_all(self) -> list[messages.StepRead]:
        return [*self._files.values(), *self._declared, *self._variables.values()]

    def list_late(self) -> list[messages.StepRead]:
        """Returns the files that only the training has opened. Libraries keep their own in hidden folders."""
        return [
            {"kind": "data_file", "name": self._name(path), "digest": digest or WRITTEN, "text": None, "seconds": None}
            for path, digest in self.late.list_digests().items()
            if path not in self._files and not self._is_hidden(path) and not _LIBRARY_FILES.search(path)
        ]

    def stamp_large_files(self) -> str:
        """Returns a digest of the sizes and times of the files whose own digests don't cover every byte."""
        large = [path for path, read in self._files.items() if read["digest"] != WRITTEN and digests.is_sampled(path)]
        return digests.hash_value([(status.st_size, status.st_mtime_ns) for status in map(os.stat, large)])

    @contextlib.contextmanager
    def watch_variables(self) -> Iterator[None]:
        kind = type(os.environ)
        with _notify(kind, "__iter__", self._note_loop), _notify(kind, "__getitem__", self._note_variable):
            yield

    @contextlib.contextmanager
    def watch(self, is_data: bool = False) -> Iterator[None]:
        """Notes files and variables. With `is_data`, only the first small text files count: the others hold rows."""
        audit_events.listen(["open", "os.rename", *_PROGRAM_EVENTS], _forward)
        self._is_data = is_data
        self._room = _MOST_DATA_FILES if is_data else _MOST_FILES
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.watch_variables())

            # Python doesn't see the files that safetensors and torch.jit.load open.
            stack.enter_context(_notify(torch.UntypedStorage, "from_file", self._note_file))
            stack.enter_context(_notify(torch._C, "import_ir_module", lambda _, path, *__: self._note_file(path)))
            for owner, name in _SEARCHES:
                stack.enter_context(_notify(owner, name, self._note_search))

            _listeners.append(self._note_event)
            stack.callback(_listeners.pop)
            yield
        self._room = 0
        self._mark_created_files()
        texts = {path: read["text"] for path, read in self._files.items()}
        self._texts = {os.path.realpath(path): text for path, text in texts.items() if text is not None}
        if self._texts:
            self._copies.install()

    def _mark_created_files(self) -> None:
        """A file that the step has created or changed is a cache. One that it has also removed was temporary."""
        for path, read in list(self._files.items()):
            if read["digest"] == ABSENT and os.path.exists(path):
                read["digest"] = WRITTEN
            elif read["digest"] == WRITTEN:  # reading it here would make the setup's output count as its cache
                if not os.path.exists(path):
                    del self._files[path]
            elif os.path.isfile(path) and self._may_have_written(path) and self.read_again(read) != read["digest"]:
                self._files[path] = {**read, "digest": WRITTEN, "text": None, "seconds": None}

    def _may_have_written(self, path: str) -> bool:
        """Python doesn't see what torch.save or another program writes."""
        if path in self._written:
            return True
        return self._is_new(path) and (self._has_run_program or self._is_temporary(path) or _read_text(path) is None)

    def _has_appeared_for_library(self, path: str) -> bool:
        """True for a file that a library reads right after it was written, as wandb reads the port of its service."""
        return self._is_new(path) and find_caller() is Caller.LIBRARY

    def _is_new(self, path: str) -> bool:
        return self._began <= os.path.getmtime(path) <= time.time()

    def _is_temporary(self, path: str) -> bool:
        return path.startswith(self._temporary + "/") and not path.startswith(self.project + "/")

    def _note_event(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event in _PROGRAM_EVENTS:
            self._has_run_program |= find_caller() is Caller.USER
        elif event == "os.rename":
            self._written.add(_to_path(arguments[1]))
        elif arguments[2] & (os.O_WRONLY | os.O_CREAT):
            self._written.add(_to_path(arguments[0]))
        else:
            self._note_file(arguments[0])

    def _note_search(self, file: object = None, *_: object) -> None:
        if self._room > 0 and (path := _to_path(file)) and not os.path.lexists(path) and find_caller() is Caller.USER:
            self._note_file(path)

    def _note_file(self, file: object = None, *_: object) -> None:
        if self._room <= 0 or self._is_busy or not (path := _to_path(file)) or path in self._files:
            return
        self._is_busy = True  # the digest opens the file too
        try:
            with contextlib.suppress(OSError, ValueError):  # the user's own call reports these
                stored = self._stored.get(os.path.realpath(path))
                if stored and self._copies.locate(path, creates=False) != path:
                    self._files[path] = stored
                elif self._is_input(path):
                    self._room -= 1
                    self._add_file(path)
        finally:
            self._is_busy = False

    def _is_input(self, path: str) -> bool:
        if (
            _SYSTEM_FILES.search(path)
            or self._copies.is_copy(path)
            or (os.path.exists(path) and not os.path.isfile(path))
        ):
            return False
        caller = find_caller()
        if caller is Caller.LIBRARY and not _LIBRARY_FILES.search(path):
            # In hidden folders, libraries keep their settings and tokens, but also downloaded weights.
            return os.path.getsize(path) > _MOST_TEXT_BYTES or not self._is_hidden(path)
        return caller is Caller.USER and not path.endswith(".py")

    def _add_file(self, path: str) -> None:
        read: messages.StepRead = {
            "kind": "data_file" if self._is_data else "file",
            "name": self._name(path),
            "digest": ABSENT,
            "text": None,
            "seconds": None,
        }
        if os.path.exists(path):
            text = _read_text(path)
            modified = os.path.getmtime(path)
            if text is None and self._is_data:
                return

            if self._may_have_written(path) or self._has_appeared_for_library(path):
                read["digest"] = WRITTEN
            else:
                read["digest"] = digests.sample_file(path)
                if not self._is_hidden(path):
                    read["seconds"] = modified
                    is_kept = (
                        text is not None and not path.endswith(".py") and not environment.may_have_secret(path, text)
                    )
                    read["text"] = text if is_kept else None
        self._files[path] = read

    def _note_loop(self, variables: Any) -> None:
        """A loop or a copy is about to read all variables in their order. It asks for none in particular."""
        self._looped = [os.fsdecode(name) for name in reversed(variables._data)]

    def _note_variable(self, _: object, name: object) -> None:
        if self._looped[-1:] == [name]:
            self._looped.pop()
            return
        if name in torchrun.NAMES:
            self.has_asked_for_rank |= find_caller() is Caller.USER
            return
        if self._is_busy or not isinstance(name, str) or name in self._variables or environment.is_job_variable(name):
            return
        self._is_busy = True
        try:
            if len(self._variables) < _MOST_VARIABLES and find_caller() is Caller.USER:
                self._variables[name] = _describe_variable(name)
        finally:
            self._is_busy = False

    def _name(self, path: str) -> str:
        return path.removeprefix(self.project + "/")

    def _is_hidden(self, path: str) -> bool:
        return "/." in "/" + self._name(path)


def _is_restorable(read: messages.StepRead) -> bool:
    if read["kind"] != "variable":
        return read["text"] is not None and not read["name"].endswith(".py")
    return read["digest"] == ABSENT if read["text"] is None else bool(_HARMLESS_VALUE.fullmatch(read["text"]))


def _describe_variable(name: str) -> messages.StepRead:
    """A secret and the path of a folder count as if the variable weren't set."""
    given = os.environ.get(name, "")
    value = "" if environment.is_secret(name, given) else environment.remove_place(given)
    return {
        "kind": "variable",
        "name": name,
        "digest": digests.hash_value(value) if value else ABSENT,
        "text": value if _HARMLESS_VALUE.fullmatch(value) else None,
        "seconds": None,
    }


def _read_text(path: str) -> str | None:
    """Returns None for a file that's large or binary."""
    if os.path.getsize(path) > _MOST_TEXT_BYTES:
        return None
    with contextlib.suppress(UnicodeError), io.FileIO(path) as file:
        text = file.readall().decode()
        return None if "\0" in text else text
    return None


def _to_path(file: object) -> str:
    """Returns the absolute path of an argument of `open`. Empty for an open file's number, or an unprintable name."""
    path = os.path.abspath(os.fsdecode(file)) if isinstance(file, (str, bytes, os.PathLike)) else ""
    return path if path.isprintable() else ""


def _forward(event: str, arguments: tuple[Any, ...]) -> None:
    if _listeners:
        _listeners[-1](event, arguments)


def _notify(owner: object, name: str, note: Callable[..., None]) -> contextlib.AbstractContextManager[None]:
    """Calls `note` with the positional arguments of each call of a function."""
    function = getattr(owner, name)

    @functools.wraps(function)
    def call(*arguments: Any, **options: Any) -> Any:
        if not torch.compiler.is_dynamo_compiling() and not audit_events.thread.is_paused:
            note(*arguments)
        return function(*arguments, **options)

    return Replacing(owner, **{name: call})
