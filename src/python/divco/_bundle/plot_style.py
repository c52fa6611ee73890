"""Gives the workers what the top of a script has changed in matplotlib's `rcParams`."""

import contextlib
import importlib
import json
import sys
from typing import Any

_OF_PROCESS = ("backend", "backend_fallback", "interactive")


def read() -> dict[str, Any]:
    """Returns the changed settings. matplotlib parses the texts of those that JSON can't hold."""
    library = sys.modules.get("matplotlib")
    if library is None:
        return {}
    present = {key: library.rcParams[key] for key in library.rcParams if key not in _OF_PROCESS}
    changed = {key: value for key, value in present.items() if str(value) != str(library.rcParamsOrig.get(key))}
    return json.loads(json.dumps(changed, default=str))


def write(settings: dict[str, Any]) -> None:
    for key, value in settings.items():
        with contextlib.suppress(ImportError, KeyError, ValueError):  # a worker may have another version
            importlib.import_module("matplotlib").rcParams[key] = value
