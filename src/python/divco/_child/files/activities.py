"""The work that the user's code hands to programs, threads and `atexit`. It belongs to the scope that starts it."""

import functools
import subprocess
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from typing import Any

from divco._bundle.sources import Caller, find_caller, is_own
from divco._child.files import programs, scope
from divco._child.files.scope import Discarding, Scope
from divco._core.audit_events import pausing

Function = Callable[..., Any]

_POOLS = ("concurrent", "multiprocessing")
_OF_PYTHON = (*_POOLS, "logging", "weakref")


def run_program(current: Scope, function: Function, /, *arguments: Any, **options: Any) -> Any:
    """Stands for `os.system`, `subprocess.run` and `subprocess.call`. A library's programs always just run."""
    if not arguments or isinstance(current, Discarding) or find_caller() is not Caller.USER:
        return function(*arguments, **options)
    with pausing():
        place = " ".join(map(str, _list_lines()))
        named = programs.list_named(arguments[0], options.get("cwd"))
        if (answer := current.find_answer(place, named)) is not None:
            return _decode(answer, arguments[0])
        watch = programs.Watch(current, named)
    try:
        result = function(*arguments, **options)
    finally:
        with pausing():
            current.end_programs()
    current.note_answer(place, _encode(result), bool(watch.changed), watch.created)
    return result


def wait_for_program(current: Scope, function: Function, /, *arguments: Any, **options: Any) -> Any:
    code = function(*arguments, **options)
    with pausing():
        current.end_programs()
    return code


def start_thread(current: Scope, function: Function, thread: threading.Thread) -> None:
    """The threads of a pool belong to nobody, because they also serve later scopes."""
    if _name_package(getattr(thread, "_target", None)) not in _POOLS and _is_adopted(current):
        thread.run = functools.partial(_work, current, thread.run)  # type: ignore[method-assign]
    function(thread)


def submit_task(current: Scope, function: Function, pool: object, task: Function, /, *more: Any, **options: Any) -> Any:
    return function(pool, functools.partial(_work, current, task) if _is_adopted(current) else task, *more, **options)


def register_exit(current: Scope, function: Function, handler: Function, /, *more: Any, **options: Any) -> Any:
    """A loaded setup must not save its model when the user's own process ends."""
    if current.is_visit and find_caller() is Caller.USER and _name_package(handler) not in _OF_PYTHON:
        return handler
    return function(handler, *more, **options)


def _list_lines() -> Iterator[int]:
    """Yields the lines of the user's code that lead from the setup's start to this call."""
    for frame, line in traceback.walk_stack(sys._getframe()):
        if frame.f_globals.get("__name__") == "divco._child.worker":
            return
        if is_own(frame.f_code.co_filename):
            yield line


def _is_adopted(current: Scope) -> bool:
    return current.is_setup or find_caller() is Caller.USER


def _work(current: Scope, task: Function, /, *arguments: Any, **options: Any) -> Any:
    with scope.entering(current):
        try:
            return task(*arguments, **options)
        finally:
            if not current.has_ended:
                with pausing():
                    current.seal()


def _name_package(function: object) -> str:
    return str(getattr(function, "__module__", "")).partition(".")[0]


def _encode(result: Any) -> Any:
    """Returns the exit code, and the type of each captured stream. None for output, which may have a secret."""
    if isinstance(result, int):
        return result
    kinds = [None if text is None else isinstance(text, str) for text in (result.stdout, result.stderr)]
    return None if result.stdout else [result.returncode, *kinds]


def _decode(answer: Any, command: Any) -> Any:
    if isinstance(answer, int):
        return answer
    code, *kinds = answer
    empty = {None: None, True: "", False: b""}
    return subprocess.CompletedProcess(command, code, *(empty[kind] for kind in kinds))
