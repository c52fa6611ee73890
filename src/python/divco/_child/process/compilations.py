"""Explains where torch.compile costs more time or memory than in a plain loop."""

import collections
import os
import re
import types

import torch
from torch._dynamo.exc import FailOnRecompileLimitHit
from torch._dynamo.utils import guard_failures

from divco._child.process import user_warnings
from divco._core.errors import StepError, format_traceback

_STEPS_BEFORE_WARNING = 3
_SHAPE = re.compile(r"tensor '(.+)' (?:size|stride) mismatch at index (\d+)")
_VALUE = re.compile(r"(.+?) == ")


class Recompilations:
    """Warnings once on a function that compiles again in several steps.

    Many compilations in one step are normal: all blocks of a network may share their code.
    """

    def __init__(self) -> None:
        self._failures: dict[types.CodeType, int] = {}
        self._steps: dict[types.CodeType, set[int]] = collections.defaultdict(set)
        self._has_warned = False

    def check(self, step: int) -> None:
        """Call it after each step."""
        for code, failures in guard_failures.items():
            if self._has_warned or len(failures) == self._failures.get(code):
                continue
            self._failures[code] = len(failures)
            self._steps[code].add(step)
            if len(self._steps[code]) == _STEPS_BEFORE_WARNING:
                self._has_warned = True
                user_warnings.add(f"keeps compiling {_explain(code)}")


def explain_limit(error: BaseException) -> StepError | None:
    """Returns the error to report if PyTorch has refused another compilation. None for other exceptions."""
    if not isinstance(error, FailOnRecompileLimitHit):
        return None
    code = max(guard_failures, key=lambda one: len(guard_failures[one]), default=None)
    cause = _explain(code) if code else "a function. Call torch.compile only once, in main, and give it dynamic=True"
    return StepError(
        f"torch.compile has reached its limit of compilations for {cause}. "
        f"To allow more, raise torch._dynamo.config.recompile_limit in main\n{format_traceback(error)}"
    )


def _explain(code: types.CodeType) -> str:
    """Names a function, the input that has had the most values, and the fix."""
    guards = dict.fromkeys(re.split(r"\s+#|\n", failure.partition(": ")[2])[0] for failure in guard_failures[code])
    [(cause, _)] = collections.Counter(map(_explain_guard, guards)).most_common(1)
    if code.co_filename == torch._dynamo.external_utils.__file__:
        return f"a module of PyTorch, such as a Sequential, because {cause}"
    return f"{code.co_name} ({os.path.basename(code.co_filename)}:{code.co_firstlineno}), because {cause}"


def _explain_guard(guard: str) -> str:
    if shape := _SHAPE.match(guard):
        return f"axis {shape[2]} of {shape[1]} varies. Give torch.compile dynamic=True, or pad to a few fixed sizes"
    value = _VALUE.match(guard)
    cause = f"{value[1]} varies" if value else f"its condition {re.sub(r'[0-9]+', 'N', guard):.200} keeps failing"
    return (
        f"{cause}. For a size or an integer argument, give torch.compile dynamic=True. "
        "Keep other values that change in tensors, or out of the compiled code"
    )
