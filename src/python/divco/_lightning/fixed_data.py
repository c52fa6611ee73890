"""Refuses a hook that changes the training data. divco reads batches ahead, so the change would come late or never."""

import contextlib
import inspect
import weakref
from collections.abc import Iterator
from typing import Any

from torch.utils.data import DataLoader, Dataset, Sampler

from divco._core.errors import StepError

SET_EPOCH_ADVICE = "to change the data with the epoch, give the Dataset or its sampler a method set_epoch(epoch)"

_MOST_PARTS = 100
_PLAIN = (bool, int, float, str)


class FixedData:
    """Watches the attributes of a loader, and of the Datasets, samplers and transforms within it.

    It leaves out each object with a method `set_epoch`: divco calls that, and a hook may do so too.
    """

    def __init__(self, loader: DataLoader[Any] | None):
        # A plain list would count as the step's state once a sampler within it changes.
        self._parts = [] if loader is None else list(map(weakref.ref, _list_parts(loader)))

    @contextlib.contextmanager
    def checking(self, hooks: str, datamodule: object = None) -> Iterator[None]:
        """Raises StepError if a block assigns one of these attributes, or one of the datamodule."""
        alive = [reference() for reference in self._parts]
        parts = [part for part in [*alive, datamodule] if part is not None]
        copies = [dict(vars(part)) for part in parts]
        yield
        for part, before in zip(parts, copies):
            for name, value in vars(part).items():
                if name != "training" and _is_replaced(before.get(name), value):
                    raise StepError(
                        f"{hooks} assigns {type(part).__name__}.{name}, but divco has opened the loader already, and "
                        f"reads its batches ahead; assign it in setup, or {SET_EPOCH_ADVICE}"
                    )


def _is_replaced(old: object, new: object) -> bool:
    """A hook may read an example. A Dataset may then open its file, and a transform may note its random choices."""
    if old is None or isinstance(new, dict):
        return callable(new) or isinstance(new, _PLAIN)
    return old != new if isinstance(old, _PLAIN) and isinstance(new, _PLAIN) else old is not new


def _list_parts(loader: DataLoader[Any]) -> list[object]:
    parts: list[object] = [loader]
    for part in parts:
        for value in vars(part).values():
            for item in value[:_MOST_PARTS] if isinstance(value, (list, tuple)) else [value]:
                is_new = _is_part(item) and not any(item is known for known in parts)
                if is_new and len(parts) < _MOST_PARTS:
                    parts.append(item)
    return parts


def _is_part(value: object) -> bool:
    is_transform = callable(value) and not inspect.isroutine(value) and not inspect.isclass(value)
    if not (is_transform or isinstance(value, (Dataset, Sampler))):
        return False
    is_lightning_module = hasattr(type(value), "training_step")
    is_watchable = hasattr(value, "__dict__") and hasattr(value, "__weakref__")
    return is_watchable and not hasattr(value, "set_epoch") and not is_lightning_module
