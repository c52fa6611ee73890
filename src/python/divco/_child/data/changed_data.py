"""Refuses a loop that changes its Dataset or its sampler. No checkpoint holds that, so a resume would lose it."""

import contextlib
import itertools
import zlib
from collections.abc import Container, Iterator, Sequence
from typing import Any

import numpy
from torch import Tensor

from divco._child.process.generators import Generators
from divco._core.errors import StepError
from divco._core.fixed_data import SET_EPOCH_ADVICE
from divco._state import object_graph, objects, tables
from divco._state.library_places import is_of_library
from divco._state.object_graph import ARRAYS, Change, Parts, Snapshot

_MOST_OBJECTS = 2000
_MOST_ITEMS = 1 << 22
_MOST_OBJECTS_IN_EACH_STEP = 32
_MOST_ITEMS_IN_EACH_STEP = 256


class ChangedData:
    """Watches all that some Datasets and samplers hold. It leaves out what they change themselves, such as a cache.

    Args:
        shared: The ids of the values that the loop reaches too. Checkpoints hold their content.
        is_deep: False to only watch the parts' own attributes, lists and arrays.
    """

    def __init__(self, parts: Sequence[Any], shared: Container[int], generators: Generators, is_deep: bool):
        self._parts = [part for part in parts if id(part) not in shared and (is_deep or not hasattr(part, "set_epoch"))]
        self._shared = shared
        self._generators = generators
        self._owners: dict[int, object] = {}
        self._own: set[tuple[int, object]] = set()

        roots: dict[str, object] = {}
        for at, part in enumerate(self._parts):
            name = type(part).__name__
            roots[f"{name} {at}" if name in roots else name] = part
        reached = list(itertools.islice(object_graph.walk(roots, enter=self._enter), _MOST_OBJECTS))
        if not is_deep:
            reached = [(path, one) for path, one in reached if path in roots or _is_direct_sequence(path, one)]
        near = [(path, one) for path, one in reached[:_MOST_OBJECTS_IN_EACH_STEP] if not tables.is_table(one)]
        self._watches = {
            False: _Watch(roots, near, self._owners, _MOST_ITEMS_IN_EACH_STEP if is_deep else 0),
            True: _Watch(roots, reached, self._owners, _MOST_ITEMS),
        }

    @contextlib.contextmanager
    def refusing(self, code: str, is_thorough: bool) -> Iterator[None]:
        """Raises StepError if a block changes the data.

        Args:
            is_thorough: True to also look into long and deep containers, which takes longer.
        """
        self._learn_own(is_thorough)
        yield
        if changes := self._list_changes(is_thorough):
            self._learn_from_reading(changes, is_thorough)
        for change in filter(self._is_forbidden, changes):
            raise StepError(
                f"{code} changes {change.name}, but no checkpoint holds that, so a resumed trial would get other "
                f"examples. Keep the value in a variable of main, and use it in your step; {SET_EPOCH_ADVICE}"
            )

    def _enter(self, path: str, value: Any) -> Parts:
        """Leaves out code, and the dictionaries of a library's helper, such as the cache of a tokenizer."""
        self._owners.update((id(table), value) for table in object_graph.list_tables(value))
        skipped: tuple[type, ...] = (*objects.CODE, *objects.GENERATORS, type(numpy))
        owner = self._owners.get(id(value))
        if owner is not None and is_of_library(type(owner)) and not any(owner is part for part in self._parts):
            skipped += (dict, set)
        parts = object_graph.list_parts(path, value)
        return [
            (name, one) for name, one in parts if id(one) not in self._shared and not issubclass(type(one), skipped)
        ]

    def _list_changes(self, is_thorough: bool) -> list[Change]:
        return list(filter(self._is_forbidden, self._watches[is_thorough].list_changes()))

    def _learn_own(self, is_thorough: bool) -> None:
        for change in self._list_changes(is_thorough):
            self._own.add(self._locate(change))
            if id(change.holder) not in self._owners:
                for watch in self._watches.values():
                    watch.forget(change.holder)

    def _learn_from_reading(self, changes: list[Change], is_thorough: bool) -> None:
        """The loop may have read this process's first example, if DataLoader workers read all others."""
        for change in changes:
            change.undo()
        self._watches[is_thorough].stamp_again()
        with self._generators.preserving():
            for part in filter(objects.has_indexes, self._parts):
                with contextlib.suppress(Exception):  # its indexes may be other keys
                    part[0]
        self._learn_own(is_thorough)

    def _locate(self, change: Change) -> tuple[int, object]:
        """A container counts as a whole, because a cache gets new keys."""
        return id(change.holder), change.key if id(change.holder) in self._owners else None

    def _is_forbidden(self, change: Change) -> bool:
        """The loop may switch the mode of a transform, and call `set_epoch`."""
        if self._locate(change) in self._own:
            return False
        if (owner := self._owners.get(id(change.holder))) is None:
            return True
        set_epoch = getattr(objects.find_member(type(owner), "set_epoch"), "__code__", None)
        is_private = str(change.key).startswith("_") and change.key != tables.MANAGER and is_of_library(type(owner))
        return not is_private and change.key not in ("training", *getattr(set_epoch, "co_names", ()))


class _Watch:
    """Copies of some objects. An array only gets a stamp, and so does a container for which there is no room.

    Args:
        attributes: The ids of the tables of attributes, which need no room.
        room: The number of items that it may read in all.
    """

    def __init__(self, roots: dict[str, object], chosen: Parts, attributes: Container[int], room: int):
        self._stamped: dict[int, tuple[str, Any, bool]] = {}
        copied = set()
        for path, value in chosen:
            size = 0 if id(value) in attributes else _count_items(value)
            is_read = size <= room
            room -= size * is_read
            if is_read and not issubclass(type(value), ARRAYS):
                copied.add(id(value))
            else:
                self._stamped[id(value)] = (path, value, is_read)

        def enter(path: str, value: object) -> Parts:
            return [part for part in object_graph.list_parts(path, value) if id(part[1]) in copied]

        self._snapshot = Snapshot({name: root for name, root in roots.items() if id(root) in copied}, enter=enter)
        self.stamp_again()

    def stamp_again(self) -> None:
        self._stamps = {key: _stamp(value, is_read) for key, (_, value, is_read) in self._stamped.items()}

    def list_changes(self) -> list[Change]:
        changes = self._snapshot.list_assignments()
        for key, (path, value, is_read) in self._stamped.items():
            if _stamp(value, is_read) != self._stamps[key]:
                changes.append(Change(path, value, undo=lambda: None))
        return changes

    def forget(self, holder: object) -> None:
        self._snapshot.forget(holder)
        self._stamped.pop(id(holder), None)


def _is_direct_sequence(path: str, value: object) -> bool:
    return path.count(".") == 1 and issubclass(type(value), (list, *ARRAYS))


def _count_items(value: Any) -> int:
    if issubclass(type(value), numpy.ndarray):
        return int(value.size)
    return len(value) if issubclass(type(value), objects.CONTAINERS) else 0


def _stamp(value: Any, is_read: bool) -> int:
    if issubclass(type(value), Tensor):
        return 0 if value.is_inference() else int(value._version)
    return zlib.crc32(value.tobytes()) if is_read else _count_items(value)
