"""Lets a step fail only once, also in several processes, and count all of its calls."""

import ctypes
import os


def append(path, text):
    """Adds a text to a file. It bypasses Python, because divco would drop what an extra call writes."""
    file = ctypes.CDLL(None).open(os.fsencode(path), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
    os.write(file, text.encode())
    os.close(file)


def leave(marker):
    """Creates a file with this process's id. Returns False if it's there already.

    It bypasses Python, because a resume undoes the writes of the steps since the checkpoint.
    """
    own = f"{marker}.{os.getpid()}"
    append(own, str(os.getpid()))
    is_first = ctypes.CDLL(None).link(os.fsencode(own), os.fsencode(marker)) == 0
    take(own)
    return is_first


def take(marker):
    """Removes a file or an empty folder that a test has left. Returns False if it isn't there.

    It bypasses Python, because divco would put back what an audit's rehearsal has removed.
    """
    return ctypes.CDLL(None).remove(os.fsencode(marker)) == 0
