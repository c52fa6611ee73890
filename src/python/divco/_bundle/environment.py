"""Tells the values that define a training from places, secrets and a job's own variables."""

from __future__ import annotations

import functools
import os
import re

# A job that continues a training has other values of these.
_JOB_VARIABLES = re.compile(
    r"(CUDA|DIVCO|JOB|KUBERNETES|LSB|MASTER|NVIDIA|PBS|POD|SGE|SLURMD?|SSH|XDG)_\w+"
    r"|COLUMNS|DISPLAY|HOSTNAME|LINES|LOGNAME|TERM|USER|\w+_NUM_THREADS"
)
_ARRAY_INDEXES = {
    "JOB_COMPLETION_INDEX",
    "LSB_JOBINDEX",
    "PBS_ARRAYID",
    "PBS_ARRAY_INDEX",
    "SGE_TASK_ID",
    "SLURM_ARRAY_TASK_ID",
}
_PASSWORDS = {"CREDENTIALS", "PASS", "PASSWD", "PASSWORD", "SECRET"}
_KEYS = {"APIKEY", "AUTH", "KEY", "PAT", "TOKEN"}
_SHORTEST_KEY = 8
_SETTING = re.compile(r"\d{1,3}|\d{1,3}\.\d{1,6}|true|false", re.IGNORECASE)
_ASSIGNED_SECRET = re.compile(
    r"""(password|secret)\w{0,30}["']?\s*[:=]|(token|api.?key|access.?key)["']?\s*[:=]\s*["']?[\w-]{8}"""
    r"|://[^/\s:]+:[^/\s@]+@|PRIVATE KEY|\A[\w.+/=-]{20,}\s*\Z",
    re.IGNORECASE,
)
_FILE_NAME = re.compile(r".+\.[a-z][a-z0-9]*")


def remove_place(text: str) -> str:
    """Reduces an absolute path to the name of its file, or to nothing for a folder. Leaves other strings alone."""
    if not text.startswith("/") or not _is_top_folder(text.split("/", 2)[1]):
        return text
    name = os.path.basename(text)
    return name if _FILE_NAME.fullmatch(name) else ""


@functools.lru_cache(maxsize=64)
def _is_top_folder(name: str) -> bool:
    return bool(name) and os.path.isdir(f"/{name}")


def is_job_variable(name: str) -> bool:
    """Returns False for the index in an array of jobs, with which a script chooses its training."""
    return _JOB_VARIABLES.fullmatch(name) is not None and name not in _ARRAY_INDEXES


def is_secret(name: str, value: str) -> bool:
    """Returns True for a variable such as HF_TOKEN, but not for MAX_TOKENS, IMAGE_KEY=jpg or LOW_PASS=0.5."""
    if _SETTING.fullmatch(value):
        return False
    words = set(re.split("[^A-Z]", name.upper()))
    return bool(words & _PASSWORDS) or (bool(words & _KEYS) and len(value) >= _SHORTEST_KEY)


def list_secrets() -> dict[str, str]:
    """Returns the names of this process's secret variables, by their values."""
    return {
        value: name
        for name, value in os.environ.items()
        if is_secret(name, value) and len(value) >= _SHORTEST_KEY and remove_place(value) == value
    }


def may_have_secret(file: str, text: str) -> bool:
    """Returns True for a file whose content must not be copied into the results."""
    if is_secret(os.path.basename(file), text) or _ASSIGNED_SECRET.search(text):
        return True
    return any(value in text for value in list_secrets())
