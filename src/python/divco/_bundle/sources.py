"""Tells the user's own source files from those of libraries, and makes Python import them from a bundle."""

from __future__ import annotations

import enum
import functools
import importlib.machinery
import importlib.util
import linecache
import os
import pathlib
import sys
import time
from collections.abc import Callable, Mapping
from types import CodeType, FrameType
from typing import Any

from divco._core.errors import StepError

_LIBRARY_FOLDERS = {"site-packages", "dist-packages", ".cache"}
_WATCHING_MODULES = (
    "divco._bundle.reads",
    "divco._bundle.command_line",
    "divco._child.files.activities",
    "divco._child.files.events",
    "divco._child.files.hooks",
    "divco._core.audit_events",
)
_CACHE_VARIABLES = ("HF_HOME", "HF_MODULES_CACHE", "TORCH_HOME", "TORCHINDUCTOR_CACHE_DIR", "XDG_CACHE_HOME")


@functools.cache
def is_own(path: str | os.PathLike[str] | None) -> bool:
    """Returns True for the user's own source file, or a notebook's cell.

    False for None, and for the files of Python, of divco, of installed libraries, and of their caches.
    """
    if not path or os.fspath(path).startswith("<frozen "):
        return False
    if os.fspath(path).startswith("<"):
        return True
    file = pathlib.Path(os.path.realpath(path))
    if any(part in _LIBRARY_FOLDERS or part.startswith("torchinductor_") for part in file.parts):
        return False
    libraries = [os.path.dirname(os.__file__), os.path.dirname(os.path.dirname(__file__))]
    libraries += [os.environ[name] for name in _CACHE_VARIABLES if os.environ.get(name)]
    around = {str(folder) for folder in (file, *file.parents)}
    if any(_resolve(folder) in around for folder in libraries):
        return False
    return not any(_resolve(entry) in around and _has_installed_packages(entry) for entry in sys.path)


_resolve = functools.cache(os.path.realpath)


@functools.cache
def _has_installed_packages(folder: str) -> bool:
    """Returns True for a folder of pip install --target. The working folder is the user's, whatever it contains."""
    try:
        return any(name.endswith(".dist-info") for name in os.listdir(folder)) and not os.path.samefile(folder, ".")
    except OSError:
        return False


def list_owners(path: str) -> set[int]:
    """Returns the users who own a path, or a folder or a link on the way to it."""
    ways = (pathlib.Path(path), pathlib.Path(os.path.realpath(path)))
    return {part.lstat().st_uid for way in ways for part in (way, *way.parents) if os.path.lexists(part)}


class Caller(enum.Enum):
    """The code for which Python's own modules do something."""

    USER = enum.auto()
    LIBRARY = enum.auto()  # the user's code or a bundle has called it
    IMPORT = enum.auto()  # a library is being imported


def find_caller() -> Caller:
    caller = Caller.USER
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        module = str(frame.f_globals.get("__name__"))
        if module == "divco._bundle.bundle":
            break
        if is_own(frame.f_code.co_filename):
            return caller
        if frame.f_code.co_name == "<module>" and module != "__main__":
            return Caller.IMPORT
        if module.partition(".")[0] not in sys.stdlib_module_names and module not in _WATCHING_MODULES:
            caller = Caller.LIBRARY
        frame = frame.f_back
    return Caller.LIBRARY


def replace_texts(read: Callable[[str], bytes | None]) -> None:
    """Makes Python compile what `read` returns for the path of a source file. With None, Python reads the file itself.

    This also covers code that imports a file by its path, which no finder would see.
    """
    loader = importlib.machinery.SourceFileLoader
    get_code = loader.get_code

    def get_replaced_code(self: importlib.machinery.SourceFileLoader, name: str) -> CodeType | None:
        text = read(self.path)
        if text is None:
            return get_code(self, name)
        remember_lines(self.path, importlib.util.decode_source(text))
        return compile(text, self.path, "exec", dont_inherit=True)

    loader.get_code = get_replaced_code  # type: ignore[assignment, method-assign]  # Python has no hook for this


def remember_lines(file: str, text: str) -> None:
    """Makes tracebacks, inspect and torch.jit use a text, whatever the file contains now."""
    linecache.cache[file] = (len(text), None, text.splitlines(keepends=True), file)  # None: never compare with the disk


class BundledSources:
    """A finder of modules that serves a bundle's copies, and refuses other files of the user.

    Args:
        texts: The content of each source file, by its path.
        modules: For each module's name, its "file", and for a package its "folders". A namespace package has no file.
        admit: Returns True if another file of the user may be imported, because its changes will be noticed.
    """

    def __init__(
        self,
        texts: Mapping[str, bytes],
        modules: Mapping[str, Mapping[str, Any]],
        admit: Callable[[str], bool],
    ):
        self._admit = admit
        self._texts = {os.path.realpath(path): text for path, text in texts.items()}
        self._modules = modules
        self._installed_at = time.time()

    def install(self) -> None:
        sys.meta_path.insert(0, self)
        replace_texts(self._read)

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> importlib.machinery.ModuleSpec | None:
        module = self._modules.get(name)
        if module is None:
            return None
        if module["file"] is None:
            spec = importlib.machinery.ModuleSpec(name, None, is_package=True)
            spec.submodule_search_locations = list(module["folders"])
            return spec
        folders = module["folders"] and list(module["folders"])
        return importlib.util.spec_from_file_location(name, module["file"], submodule_search_locations=folders)

    def _read(self, path: str) -> bytes | None:
        text = self._texts.get(os.path.realpath(path))
        if text is None and is_own(path) and not self._is_generated(path):
            if self._admit(path):
                return pathlib.Path(path).read_bytes()
            raise StepError(
                f"your code imports {path}, but divco didn't find this file when it packed the code, so an edit could "
                "change the training unnoticed; import it with an import statement in one of your files, "
                "and start the sweep again"
            )
        return text

    def _is_generated(self, path: str) -> bool:
        """Some libraries write a module into a temporary folder, and then import it."""
        if not os.path.exists(path):
            return False
        written_at = min(os.path.getmtime(path), os.path.getctime(path))  # an archive can set the first
        return written_at >= self._installed_at - 1  # file times are coarse
