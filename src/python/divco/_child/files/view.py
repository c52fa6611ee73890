"""The files as code sees them that must change no existing one: some are hidden, and others have stand-ins."""

import copy
import errno
import os
import pathlib
import shutil
import tempfile
import weakref
from collections.abc import Callable, Iterable

from divco._child.files import paths


class View:
    """Gives each path a place. That is the path itself, unless the path or one of its parents has another.

    Args:
        hidden: The paths that don't exist here.
    """

    def __init__(self, hidden: Iterable[str] = ()):
        self._scratch = ""
        self._count = 0
        self._places: dict[str, dict[str, str]] = {}
        """By the folder and the name of each path."""
        for path in sorted(hidden):
            if self.find(path) == path:
                self._add(path)

    def __bool__(self) -> bool:
        return bool(self._places)

    def holds(self, place: str) -> bool:
        return bool(self._scratch) and paths.is_within(place, self._scratch)

    def find(self, path: str) -> str:
        """Returns the place from which a path is read."""
        for head in paths.list_upwards(path):
            folder, name = os.path.split(head)
            if place := self._places.get(folder, {}).get(name):
                return place + path.removeprefix(head)
        return path

    def detach(self, path: str, needs_content: bool) -> str:
        """Returns a stand-in at which a path may be changed or created. That of a folder is empty."""
        place = self.find(path)
        if self.holds(place) or not os.path.isdir(self.find(os.path.dirname(path))):
            return place
        if paths.is_folder(place) and self.list_names(path):
            raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY), path)
        stand_in = self.hide(path)
        if paths.is_folder(place):
            os.mkdir(stand_in)
        elif os.path.lexists(place) and needs_content:
            shutil.copy2(place, stand_in, follow_symlinks=False)
        elif os.path.lexists(place):
            pathlib.Path(stand_in).touch(os.lstat(place).st_mode)
        return stand_in

    def hide(self, path: str) -> str:
        """Returns the place at which the path may be created anew."""
        self._take_inner(path)
        return self._add(path)

    def show(self, path: str, place: str) -> None:
        self._take_inner(path)
        folder, name = os.path.split(path)
        self._places.setdefault(folder, {})[name] = place

    def move(self, source: str, target: str) -> None:
        """Renames a path without touching a file."""
        place = self.find(source)
        inner = self._take_inner(source)
        self._add(source)
        self.show(target, place)
        self._places |= {target + folder.removeprefix(source): names for folder, names in inner.items()}

    def alters(self, folder: str) -> bool:
        return folder in self._places or self.find(folder) != folder

    def list_names(self, folder: str) -> list[str]:
        places = self._places.get(folder, {})
        names = [name for name in os.listdir(self.find(folder)) if name not in places]
        return names + [name for name, place in places.items() if os.path.lexists(place)]

    def fork(self) -> "View":
        """Returns a view with the same content, whose changes don't reach this one."""
        other = View()
        other._places = copy.deepcopy(self._places)
        return other

    def complete(self, is_wanted: Callable[[str], bool]) -> None:
        """Creates the paths that only exist here, for example because a user has deleted a trial's folder."""

        def create(path: str) -> None:
            place = self.find(path)
            if not os.path.lexists(place) or not (os.path.lexists(path) or is_wanted(path)):
                return
            if paths.is_folder(place) and not os.path.isfile(path):
                os.makedirs(path, exist_ok=True)
                for name in self.list_names(path):
                    create(f"{path}/{name}")
            elif not os.path.lexists(path) and os.path.isdir(os.path.dirname(path)):
                shutil.copy2(place, path, follow_symlinks=False)

        for path in sorted(os.path.join(folder, name) for folder, names in self._places.items() for name in names):
            create(path)

    def close(self) -> None:
        if self._scratch:
            shutil.rmtree(self._scratch, ignore_errors=True)

    def _add(self, path: str) -> str:
        if not self._scratch:
            self._scratch = os.path.realpath(tempfile.mkdtemp(prefix="divco-view-"))
            weakref.finalize(self, _delete, self._scratch, os.getpid())
        self._count += 1
        folder, name = os.path.split(path)
        place = self._places.setdefault(folder, {})[name] = f"{self._scratch}/{self._count}"
        return place

    def _take_inner(self, path: str) -> dict[str, dict[str, str]]:
        inner = [folder for folder in self._places if paths.is_within(folder, path)]
        return {folder: self._places.pop(folder) for folder in inner}


def _delete(folder: str, owner: int) -> None:
    if os.getpid() == owner:  # a DataLoader worker has a copy of each object
        shutil.rmtree(folder, ignore_errors=True)
