"""Lets a child pass a `breakpoint()`, and says how to stop there. A debugger would quit, because it has no terminal."""

import os
import pdb
import sys

from divco._child.process import user_warnings

_step = 1
_passed: set[str] = set()


def install() -> None:
    """Replaces the debugger of this process, unless PYTHONBREAKPOINT names another one, such as a remote one."""
    if os.environ.get("PYTHONBREAKPOINT", "") in ("", "pdb.set_trace"):
        sys.breakpointhook = _pass
    pdb.set_trace = _pass


def note_step(completed: int) -> None:
    """Notes the step that the child is about to train."""
    global _step
    _step = completed + 1


def _pass(*_: object, **__: object) -> None:
    caller = sys._getframe(1)
    place = f"{caller.f_code.co_filename}:{caller.f_lineno}"
    if place not in _passed:
        _passed.add(place)
        user_warnings.alert(
            f"doesn't stop at the breakpoint in {place}, because a worker has no terminal. Once the trial has trained "
            f"step {_step}, trial.replay({_step}) runs that step in your own process, and stops there; "
            "trial is sweep[0] or another one. To debug validate, call trial.load().validate()"
        )
