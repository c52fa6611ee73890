"""Keeps a step that runs more than once from reaching TensorBoard twice. No journal sees its writer's thread."""

import contextlib
import functools
import pathlib
import sys
from collections.abc import Callable, Iterator
from typing import Any

from divco._core.audit_events import pausing
from divco._core.replacing import Replacing

_WRITERS = ("torch.utils.tensorboard.writer", "tensorboardX.writer")
_LENGTH_BYTES = 8
_CHECKSUM_BYTES = 4


@contextlib.contextmanager
def muting(keeps_missing: bool) -> Iterator[None]:
    """Drops what a block logs.

    Args:
        keeps_missing: True to only drop the events that the files have. A kill may have lost the latest ones.
    """
    with contextlib.ExitStack() as stack:
        for module in filter(sys.modules.__contains__, _WRITERS):
            kind = sys.modules[module].FileWriter
            add = functools.partialmethod(_add_missing, kind.add_event) if keeps_missing else _drop
            stack.enter_context(Replacing(kind, add_event=add))
            if not keeps_missing:  # it would keep a writer for each curve, whose folder the undo deletes
                stack.enter_context(Replacing(sys.modules[module].SummaryWriter, add_scalars=_drop))
        yield


def _drop(*_: object, **__: object) -> None: ...


def _add_missing(writer: Any, add: Callable[..., None], event: Any, step: Any = None, walltime: Any = None) -> None:
    with pausing():
        kind: type = type(event)
        written = _read_events(str(writer.get_logdir()), kind)
    if not event.HasField("summary") or _identify(event, int(step or 0)) not in written:
        add(writer, event, step, walltime)


@functools.cache
def _read_events(folder: str, kind: Any) -> set[int]:
    found = set()
    for path in pathlib.Path(folder).glob("*tfevents*"):
        with contextlib.suppress(Exception), path.open("rb") as file:  # a kill may have cut the last event short
            while header := file.read(_LENGTH_BYTES + _CHECKSUM_BYTES):
                event = kind.FromString(file.read(int.from_bytes(header[:_LENGTH_BYTES], "little")))
                found.add(_identify(event, event.step))
                file.read(_CHECKSUM_BYTES)
    return found


def _identify(event: Any, step: int) -> int:
    return hash((step, event.summary.SerializeToString()))
