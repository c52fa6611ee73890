"""Refuses a step that changes the training data. A resumed epoch would find the change from its start."""

import contextlib
import inspect
import weakref
from collections.abc import Iterator
from typing import Any

from torch import Tensor
from torch.utils.data import Dataset, Sampler

from divco._core.errors import StepError

SET_EPOCH_ADVICE = "to change the data with the epoch, give the Dataset or its sampler a method set_epoch(epoch)"

_MOST_PARTS = 100
_PLAIN = (bool, int, float, str)


class FixedData:
    """Watches the attributes of a loader or a sampler, and of the Datasets, samplers and transforms within it.

    It leaves out each object with a method `set_epoch`: divco calls that, and the step may do so too.

    Args:
        may_read: True to watch only samplers, for code that may read examples. A transform may note its choices then.
    """

    def __init__(self, root: object = None, may_read: bool = False):
        parts = _list_parts(root) if _is_watchable(root) else []
        watched = [part for part in parts if not may_read or part is root or isinstance(part, Sampler)]
        # A plain list would count as the step's state once a sampler within it changes.
        self._parts = list(map(weakref.ref, watched))

    @contextlib.contextmanager
    def checking(self, code: str, datamodule: object = None) -> Iterator[None]:
        """Raises StepError if a block changes one of these attributes, or one of the datamodule.

        Args:
            code: The name of the user's code that the block runs.
        """
        parts = [part for reference in self._parts if (part := reference()) is not None]
        parts += [] if datamodule is None else [datamodule]
        copies = [vars(part).copy() for part in parts]
        writes = _count_writes(copies)
        yield
        for part, before in zip(parts, copies):
            for name, value in vars(part).items():
                old: Any = before.get(name)
                if value is old and (id(value) not in writes or value._version == writes[id(value)]):
                    continue
                if name != "training" and (value is old or isinstance(old, Tensor) or _is_replaced(old, value)):
                    raise StepError(
                        f"{code} changes {type(part).__name__}.{name}, but divco has opened the loader already, and "
                        f"no checkpoint would hold that; set it in your setup, or {SET_EPOCH_ADVICE}"
                    )


def _count_writes(attributes: list[dict[str, Any]]) -> dict[int, int]:
    """Returns PyTorch's count of the writes to each tensor, such as the weights of a sampler, by its id."""
    values = [value for own in attributes for value in own.values() if issubclass(type(value), Tensor)]
    return {id(tensor): tensor._version for tensor in values if not tensor.is_inference()}


def _is_replaced(old: object, new: object) -> bool:
    """A hook may read an example. A Dataset may then open its file, and a transform may note its random choices."""
    if old is None or isinstance(new, dict):
        return callable(new) or isinstance(new, _PLAIN)
    return old != new if isinstance(old, _PLAIN) and isinstance(new, _PLAIN) else old is not new


def _list_parts(root: object) -> list[object]:
    parts = [root]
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
    return _is_watchable(value) and not is_lightning_module


def _is_watchable(value: object) -> bool:
    return hasattr(value, "__dict__") and hasattr(value, "__weakref__") and not hasattr(value, "set_epoch")
