"""The errors that a child reports to its server. Any other exception is the user's, and gets its traceback."""

import os
import traceback

_CHILD = os.path.dirname(__file__)
_MOST_NAMED = 5


class StepError(Exception):
    """A step that can't be trained as it's written. The message says why, and what to do."""

    kind = "refused"


class ChangedError(StepError):
    """A checkpoint that belongs to other weights than the step has now."""

    kind = "changed"


class ShortageError(StepError):
    """A lack of memory. A new child may succeed."""

    kind = "shortage"


class LostStateError(StepError):
    """A failure in the middle of a change of the state. A new child may succeed, but must not take this one's state."""

    kind = "crash"


class DeviceError(StepError):
    """A fault of the GPU, which says nothing about the step."""

    kind = "device"


def format_traceback(error: BaseException) -> str:
    """Returns the traceback of a user's exception, without the child's own frames at its start."""
    first = error.__traceback__
    while first is not None and first.tb_frame.f_code.co_filename.startswith(_CHILD):
        first = first.tb_next
    return "".join(traceback.format_exception(type(error), error, first or error.__traceback__)).rstrip()


def format_names(names) -> str:
    """Returns a list for a message, such as "a, b, c, d, e and 7 more"."""
    names = list(names)
    others = f" and {len(names) - _MOST_NAMED} more" if len(names) > _MOST_NAMED else ""
    return ", ".join(names[:_MOST_NAMED]) + others
