"""Checks that the user's functions with a functools.cache still compute the results that they have cached.

No checkpoint holds such a cache, and audits empty it. That's only harmless if a result depends on its arguments alone.
"""

import contextlib
import gc
from collections.abc import Hashable, Mapping
from typing import Any

import numpy
import torch

from divco._child.checks.rehearsals import Rehearsals
from divco._child.data.batch_values import checksum_batch
from divco._core.errors import StepError
from divco._state import object_graph

_ENTRIES = 4
"""Of each cache, this many of the first entries are checked for the whole training, and as many of the latest."""

_VALUES = (bool, int, float, complex, str, bytes, numpy.generic, numpy.ndarray, torch.Tensor)
_AUTOCASTS = (None, torch.bfloat16, torch.float16)

_Entry = tuple[Hashable, str]
"""A key of a cache, and the checksum of its result."""


class MemoAudit:
    """Create it before the first step. The entries of the setup don't count, because a new child has those too."""

    def __init__(self, rehearsals: Rehearsals):
        self._rehearsals = rehearsals
        self._paths = {one: path for path, one in rehearsals.state.found.first.reached if object_graph.is_own_memo(one)}
        self._of_setup = {memo: set(_list_keys(memo)) for memo in self._paths}
        self._first: dict[Any, list[_Entry]] = {memo: [] for memo in self._paths}

    def find_difference(self, step: int) -> StepError | None:
        entries = [(memo, *entry) for memo in self._paths for entry in self._choose_entries(memo)]
        if not entries:
            return None
        state = self._rehearsals.state
        device = torch.device(state.step.device).type
        with self._rehearsals.experiment(), state.feed.drawing():
            stale = [memo for memo, key, checksum in entries if not _computes(memo, key, checksum, device)]
        if not stale:
            return None
        return StepError(
            f"step {step}: {state.step.body}() depends on {state.found.format([self._paths[stale[0]]])}, which a "
            f"checkpoint doesn't hold: {getattr(stale[0], '__name__', 'it')}() has a functools cache, but now computes "
            "another result for the same arguments. Keep such results in a dictionary, which checkpoints hold"
        )

    def _choose_entries(self, memo: Any) -> list[_Entry]:
        keys = [key for key in _list_keys(memo) if key not in self._of_setup[memo]]
        results = {key: _call(memo, memo, key) for key in keys[:_ENTRIES] + keys[-_ENTRIES:]}
        present = [(key, checksum_batch(data)) for key, result in results.items() if (data := _list_data(result))]
        entries = list(dict.fromkeys(self._first[memo] + present))
        self._first[memo] = entries[:_ENTRIES]
        return entries


def _computes(memo: Any, key: Hashable, checksum: str, device: str) -> bool:
    """The step may have called the function under autocast. One that only works inside the step can't be checked."""
    with contextlib.suppress(Exception):
        for dtype in _AUTOCASTS:
            with torch.autocast(device, dtype, enabled=dtype is not None):
                if checksum_batch(_list_data(_call(memo.__wrapped__, memo, key))) == checksum:
                    return True
        return False
    return True


def _list_keys(memo: Any) -> list[Hashable]:
    """Only the garbage collector shows a cache's table."""
    return [key for part in gc.get_referents(memo) if type(part) is dict and part is not vars(memo) for key in part]


def _call(function: Any, memo: Any, key: Any) -> Any:
    """A key has the arguments, then a mark and the keywords with their values, and last the types if they count."""
    if type(key) is not tuple:
        return function(key)
    is_typed = memo.cache_parameters()["typed"]
    marks = {id(part) for part in gc.get_referents(memo) if type(part) is object}
    mark = next((at for at, part in enumerate(key) if id(part) in marks), None)
    if mark is None:
        return function(*key[: len(key) // 2 if is_typed else None])
    pairs = key[mark + 1 :]
    pairs = pairs[: (len(pairs) - mark) // 3 * 2] if is_typed else pairs
    return function(*key[:mark], **dict(zip(pairs[::2], pairs[1::2], strict=True)))


def _list_data(result: object) -> list[object]:
    """Returns what can be compared of a result. That's nothing for a logger, a process group and the like."""
    if isinstance(result, _VALUES):
        return [result]
    if isinstance(result, (Mapping, list, tuple)):
        return [
            one for part in (result.values() if isinstance(result, Mapping) else result) for one in _list_data(part)
        ]
    if isinstance(result, torch.nn.Module):
        return list(result.parameters())
    if object_graph.is_own_class(type(result)):  # its containers may be caches themselves, as a tokenizer's are
        return [one for one in getattr(result, "__dict__", {}).values() if isinstance(one, (int, float))]
    return []
