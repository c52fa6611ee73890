"""The files of a setup. Only a trial's first one changes existing files. Any other gets a view.

A repeated setup doesn't see its trial's outputs, so it finds what the first one has found.
"""

import collections
import contextlib
import itertools
import os
import shutil
import sys
from typing import Any, NamedTuple

import torch

from divco._child.files import names, paths
from divco._child.files.handles import Handles
from divco._child.files.journal import Change, Journal
from divco._child.files.ledger import Ledger
from divco._child.files.scope import Scope
from divco._child.files.store import SHARED
from divco._child.files.view import View
from divco._child.process.generators import Generators
from divco._core.audit_events import pausing

_MOST_ORDERED_PATHS = 256
_MOST_STAMPED_PATHS = 1000
_PASSING_MODULES = ("divco", "genericpath", "pathlib")
_PREPARING_MODULES = ("os", "shutil", "posixpath", "importlib", "linecache")
"""These look for a path that they are about to create anyway, or that is no output."""


class _Miss(NamedTuple):
    """The moment at which a setup has looked for a path in vain.

    Attributes:
        created: The number of paths that it had created.
        generators: The stamp of the random generators. None after very many misses.
    """

    created: int
    generators: int | None


class Setup(Scope):
    """The scope of `main`. It stays the loop's until the first step, or a resume.

    Args:
        earlier: The ledger of the trial's first setup. None if that hasn't run.
        is_real: False if this can't be that first setup, or if it's only a check's so far.
        rivals: The start of the names of other setups that run now, only to be undone. Empty if there are none.

    Attributes:
        caches: The outermost new paths in which it has looked for a file in vain, and has then read that. Also the
            files that it has written beside one meanwhile, because a setup that finds the cache won't write them.
        random_cache: One of those between whose miss and read a check has drawn random numbers. Empty if none.
    """

    def __init__(
        self, journal: Journal, handles: Handles, shard: int, earlier: Ledger | None, is_real: bool, rivals: str = ""
    ):
        super().__init__(journal, handles, None if is_real else View(_list_outputs(earlier, shard) if earlier else ()))
        self.is_setup = True
        self.is_strict = True
        self.earlier = earlier
        self.caches: set[str] = set()
        self.random_cache = ""
        self.written: set[str] = set()
        self.variables: list[names.Variable] = []
        self._shard = shard
        self._rivals = rivals
        self._sought: dict[str, _Miss] = {}
        self._of_programs: set[str] = set()
        self._answers: dict[str, Any] = {}
        self._calls: collections.Counter[str] = collections.Counter()
        self._pairs: dict[str, str] = {}

    @property
    def may_become_first(self) -> bool:
        """True if the setup has seen and changed the files just as a trial's first one would."""
        return not self.view and not (self.earlier and self.earlier.facts["program"])

    def find(self, path: str) -> str:
        if self._rivals and self.view is not None and path not in self.created and self.view.find(path) == path:
            if self.journal.store.read_writer(path).startswith(self._rivals) and paths.is_folder(path):
                self.view.hide(path)
        return super().find(path)

    def is_data(self, path: str, mode: str) -> bool:
        is_mapped = ("b" in mode or not self.is_strict) and path not in self.created and os.path.isfile(self.find(path))
        return is_mapped or super().is_data(path, mode)

    def note(self, path: str, change: Change) -> None:
        if not paths.is_below_any(path, self.caches):
            super().note(path, change)

    def note_written(self, path: str, change: Change, is_new: bool) -> None:
        super().note_written(path, change, is_new)
        if change is not Change.APPEND or is_new:
            self.written.add(path)

    def note_missing(self, file: Any) -> None:
        frame = sys._getframe()
        while (package := str(frame.f_globals.get("__name__")).partition(".")[0]) in _PASSING_MODULES and frame.f_back:
            frame = frame.f_back
        if package not in _PREPARING_MODULES:
            with pausing():
                self._seek(paths.resolve(file))

    def note_read(self, file: Any) -> None:
        path = paths.resolve(file)
        if not os.path.lexists(self.find(path)):
            self._seek(path)
            return
        new = [one for one in paths.list_upwards(path) if one in self.created]
        miss = next((self._sought[one] for one in paths.list_upwards(path) if one in self._sought), None)
        if miss is None or not new or new[-1] in self.caches:
            return
        if self.is_strict and not self.is_visit and self._has_drawn(path, miss):
            if self.view is None or self.earlier:
                return  # as an output, it's missing in each repeated setup too, which so draws the same numbers
            self.random_cache = os.path.relpath(path, self.project)
        kept = {new[-1], *self._list_written_beside(new[-1], miss)}
        self.caches |= kept
        self.journal.release(lambda entry: paths.is_below_any(entry.path, kept))
        for inner in [one for one in self.get_pending() if paths.is_below_any(one, kept)]:
            del self.get_pending()[inner]

    def find_answer(self, place: str, named: list[str]) -> Any:
        """A program that has prepared the trial's outputs doesn't run again, unless its own results are gone."""
        self._calls[place] += 1
        first = self.earlier and self.earlier.facts["program"].get(self._name_call(place))
        if not self.earlier or not first:
            return None
        answer, has_changed, created = first
        if not all(os.path.lexists(path) and any(_overlap(path, one) for one in named) for path in created):
            return None
        outputs = [*self.earlier.facts["step"], *self.earlier.facts["setup"]]
        if has_changed or created or any(paths.is_within(path, one) for one in named for path in outputs):
            self._of_programs.update(created)
            return answer
        return None

    def note_answer(self, place: str, answer: Any, has_changed: bool, created: list[str]) -> None:
        self._of_programs.update(created)
        if answer is not None:
            self._answers[self._name_call(place)] = [answer, has_changed, created]

    def name_outputs(self, module: torch.nn.Module) -> None:
        """Call it after `main`. Gives the loop's variables the times and numbers of the first setup."""
        self.handles.flush()
        self.seal()
        self.variables = list(names.list_variables(module))
        if self.earlier is None or self.view is None:
            return
        first = self.earlier.facts["order"].get(str(self._shard), {})
        now = self._list_created()
        self._pairs = names.pair(
            {path: first[path] for path in first if path in now or path not in self._of_programs}, now
        )
        for new, old in self._pairs.items():
            self.view.show(old, self.view.find(new))
        for variable in self.variables:
            text, output = self.earlier.facts["name"].get(f"{self._shard} {variable.name}", ("", ""))
            if not text or not os.path.isdir(os.path.dirname(output)):
                text = names.translate_text(variable.text, self._pairs)
            if text != variable.text:
                variable.assign(text)
        self.variables = list(names.list_variables(module))

    def record(self, ledger: Ledger) -> None:
        """Writes what a repeated setup needs, unless an earlier setup of this code has."""
        if str(self._shard) in ledger.facts["order"]:
            return
        new = [path for path in self.created if os.path.dirname(path) not in self.created and os.path.lexists(path)]
        roots = [path for path in new if path not in self._of_programs]
        ledger.add("setup", dict.fromkeys(roots, self._shard))
        ledger.add("cache", dict.fromkeys(self.caches))
        ledger.add("beside", {path: _list_numbered(path) for path in roots[:_MOST_ORDERED_PATHS]})
        ledger.add("program", self._answers)
        ledger.add("order", {str(self._shard): self._list_created()})

    def accept(self) -> None:
        """Makes this the trial's first setup, whose changes all stay."""
        self.end(successor=None)
        self.journal.release(lambda _: True)

    def abandon(self) -> None:
        """Ends a setup that no step follows. DataLoader workers may have filled its new folders meanwhile."""
        for path in filter(paths.is_folder, self.created):
            if self.journal.has(path) and self.journal.store.read_writer(path) != SHARED:
                self.get_pending()[path] = Change.UNLINK
        self.end(successor=None)

    def merge(self, ledger: Ledger) -> None:
        """Ends a repeated setup before its trial goes on. Its journal then only has the links to the first names."""
        self.end(successor=None)
        self.journal.undo(lambda entry: bool(entry.before))
        if self.view is not None:
            self.view.complete(lambda path: not ledger.has_written(path))
        working = names.translate(os.getcwd(), self._pairs)
        links = [self._link(new, old) for new, old in sorted(self._pairs.items()) if os.path.lexists(old)]
        with contextlib.suppress(FileNotFoundError):  # a user may have deleted the first folder
            os.chdir(working)
        self.journal.release(lambda entry: not any(paths.is_within(link, entry.path) for link in links))

    def _seek(self, path: str) -> None:
        if path not in self._sought:
            generators = _stamp_generators() if len(self._sought) < _MOST_STAMPED_PATHS else None
            self._sought[path] = _Miss(len(self.created), generators)

    def _has_drawn(self, path: str, miss: _Miss) -> bool:
        return os.path.isfile(self.find(path)) and miss.generators not in (None, _stamp_generators())

    def _list_written_beside(self, cache: str, miss: _Miss) -> list[str]:
        """Returns the files in a cache's folder that are newer than its miss, without the logs."""
        newer = itertools.islice(reversed(self.created), len(self.created) - miss.created)
        beside = [path for path in newer if os.path.dirname(path) == os.path.dirname(cache)]
        logs = {handle.path for handle in self.handles.list_logs()}
        whole = [path for path in beside if path not in logs and self.get_pending().get(path) is not Change.APPEND]
        return list(filter(os.path.isfile, whole))

    def _link(self, new: str, old: str) -> str:
        """Returns the path of a link for all that still has the new name, such as a number or a library's object."""
        link = paths.resolve(new, follows=False)  # its folder may have become a link too
        if link == old:
            return ""
        if paths.is_folder(link):
            shutil.rmtree(link)
        elif os.path.lexists(link):
            os.remove(link)
        os.makedirs(os.path.dirname(link), exist_ok=True)
        os.symlink(old, link)
        self.journal.adopt(link)
        return link

    def _list_created(self) -> dict[str, bool]:
        lasting = (path for path in self.created if not paths.is_below_any(path, self.caches))
        found = [(path, self.find(path)) for path, _ in zip(lasting, range(_MOST_ORDERED_PATHS))]
        return {path: paths.is_folder(place) for path, place in found if os.path.lexists(place)}

    def _name_call(self, place: str) -> str:
        """The command itself may have a secret."""
        return f"shard {self._shard}, lines {place}, call {self._calls[place]}"


def _stamp_generators() -> int:
    return hash(tuple(Generators.find().read().values()))


def _list_outputs(ledger: Ledger, shard: int) -> list[str]:
    """Returns what the first setup hasn't found. It leaves out the caches to which no step has written."""
    facts = ledger.facts
    used = {one for path in facts["step"] for one in paths.list_upwards(path)}
    own = [path for path, creator in facts["setup"].items() if creator == shard]
    roots = [path for path in own if path in used or path not in facts["cache"]]
    later = [one for path in roots for one in _list_numbered(path) if one not in facts["beside"].get(path, [one])]
    new = [path for path in ledger.list_step_outputs(0) if path not in facts["setup"]]
    gone = [path for path in facts["step"] if not os.path.lexists(path)]
    return [*filter(os.path.lexists, roots), *later, *new, *gone]


def _list_numbered(path: str) -> list[str]:
    """Returns the paths beside one whose names only differ in their numbers, such as those of other trials."""
    folder = os.path.dirname(path)
    others = [f"{folder}/{name}" for name in os.listdir(folder)] if os.path.isdir(folder) else []
    return [other for other in others if names.mask(other) == names.mask(path)]


def _overlap(path: str, other: str) -> bool:
    return paths.is_within(path, other) or paths.is_within(other, path)
