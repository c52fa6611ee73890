"""Deletes the files that NCCL leaves in /dev/shm if its process is killed while it connects."""

import contextlib
import fcntl
import os
import pathlib
import signal
import stat

FOLDER = pathlib.Path("/dev/shm")

_NCCL_MODE = stat.S_IFREG | 0o600


def delete_abandoned_buffers() -> None:
    """Deletes this user's files of NCCL that no process has open.

    NCCL keeps each file open, and deletes it once its group has connected. So nobody can use these any more.
    """
    for path in FOLDER.glob("nccl-??????"):
        with contextlib.suppress(OSError):
            status = path.lstat()
            if (status.st_mode, status.st_uid) == (_NCCL_MODE, os.getuid()) and not _is_open(path):
                path.unlink()


def _is_open(path: pathlib.Path) -> bool:
    """Linux refuses a lease while anybody else has the file open or mapped, even in another container."""
    with open(path, "rb") as file:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # by default, a broken lease would end this process
        try:
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        except BlockingIOError:
            return True
    return False
