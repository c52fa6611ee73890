"""The temporary folder that a shared server gives a trial, and deletes afterwards: see ScratchFolder.cs."""

import os
import tempfile

_folder: str | None = None


def enter(folder: str) -> None:
    """Makes a folder the temporary one. It also replaces a read-only home, where libraries keep downloads."""
    global _folder
    _folder = os.path.realpath(folder)
    compiled = os.path.join(tempfile.gettempdir(), f"torchinductor_{os.getuid()}")
    os.environ.setdefault("TORCHINDUCTOR_CACHE_DIR", compiled)  # otherwise, each trial would compile again
    tempfile.tempdir = folder
    if not os.access(os.path.expanduser("~"), os.W_OK):
        os.environ["HOME"] = folder


def holds(path: str) -> bool:
    """Returns True if this process has a scratch folder, and a path without links lies in it."""
    return _folder is not None and path.startswith(f"{_folder}/")
