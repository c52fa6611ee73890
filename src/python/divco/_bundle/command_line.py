"""Sets a worker's command line, or stops code that reads it, and would silently get its defaults."""

from __future__ import annotations

import contextlib
import sys
import traceback
from collections.abc import Iterator
from typing import Any

from divco._bundle.sources import Caller, find_caller, is_own
from divco._core.errors import StepError


class _MissingArguments(list[str]):
    """Stands in for sys.argv. The user's code may only ask it for the program's name."""

    def __getitem__(self, index: Any) -> Any:
        if index != 0:
            self._refuse()
        return super().__getitem__(index)

    def __len__(self) -> int:
        self._refuse()
        return super().__len__()

    def __contains__(self, word: object) -> bool:
        self._refuse()
        return super().__contains__(word)

    def _refuse(self) -> None:
        if sys.argv is self and find_caller() is Caller.USER:
            frame = [frame for frame in traceback.extract_stack() if is_own(frame.filename)][-1]
            raise StepError(
                f"{frame.filename}:{frame.lineno} reads the command line, but workers don't get the arguments of "
                "your script, and would train with the defaults. Parse them inside the function that you give to "
                "divco.run, and add arguments=sys.argv[1:]; if you want the defaults, write parse_args([])"
            )


@contextlib.contextmanager
def guard(has_arguments: bool, given: list[str] | None) -> Iterator[None]:
    """Gives the user's code the command line from `arguments=`.

    Without one, it raises StepError if that code reads sys.argv, and the caller of divco.run had arguments.
    """
    before = sys.argv
    is_missing = has_arguments and given is None
    sys.argv = _MissingArguments(before[:1]) if is_missing else [*before[:1], *(given or [])]
    try:
        yield
    finally:
        sys.argv = before
