"""LLVM's OpenMP, as in conda, marks each process with a file in /dev/shm. A kill or `os._exit` leaves it behind."""

import contextlib
import ctypes
import functools
import os


@functools.cache
def unregister() -> None:
    """Deletes the file of this process, and makes each later fork delete its own. Call it after importing PyTorch.

    The file only serves to notice a second copy of the library.
    """
    initialize = getattr(ctypes.CDLL(None), "omp_get_max_threads", None)
    if initialize is None:
        return

    def delete_file() -> None:
        initialize()  # otherwise, a fork would create its file later
        with contextlib.suppress(OSError):
            os.unlink(f"/dev/shm/__KMP_REGISTERED_LIB_{os.getpid()}_{os.getuid()}")

    delete_file()
    os.register_at_fork(after_in_child=delete_file)
