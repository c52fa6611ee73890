"""Gives the functions and classes of the user's script their names in a child, whose `__main__` is another file.

pickle finds them only by name. A process pool pickles its function, and a loader the objects in a batch.
"""

import gc
import io
import os
import sys
import types

from divco._core.errors import PRIVATE_FILES

BUNDLE_VARIABLE = "DIVCO_OPEN_BUNDLE"
"""The path from which a pool's spawned worker reads the bundle, instead of importing the script."""


def publish(bundle: io.BufferedIOBase) -> None:
    """Adds the definitions that were unpickled from a file to `__main__`. Does nothing in the user's own process."""
    main = vars(sys.modules["__main__"])
    if str(main.get("__file__")).startswith(PRIVATE_FILES):
        os.environ[BUNDLE_VARIABLE] = f"/proc/{os.getpid()}/fd/{bundle.fileno()}"
        main.update(find_definitions())


def find_definitions() -> dict[str, object]:
    """Returns the functions and classes from the top level of the script, by their names."""
    found = [value for value in gc.get_objects() if issubclass(type(value), (type, types.FunctionType))]
    own = [value for value in found if getattr(value, "__module__", None) == "__main__"]
    decorated = {id(vars(value).get("__wrapped__")) for value in own}
    return {one.__qualname__: one for one in own if one.__qualname__.isidentifier() and id(one) not in decorated}
