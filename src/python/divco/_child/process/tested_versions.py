"""The versions of PyTorch and Lightning that divco's tests run with. It uses private parts of both."""

import re
import sys

from divco._child.process import user_warnings

_TESTED = {
    "torch": ("2.10", "2.14"),
    "lightning": ("2.6",),
    "pytorch_lightning": ("2.6",),
}


def warn_of_others() -> None:
    """Adds a warning for each of these libraries that is imported in another version."""
    for name, tested in _TESTED.items():
        version = str(getattr(sys.modules.get(name), "__version__", ""))
        if version and ".".join(re.findall(r"\d+", version)[:2]) not in tested:
            user_warnings.add(
                f"runs with {name} {version}, but divco is only tested with {' and '.join(tested)}, and uses private "
                "parts of it. If anything fails, install a tested version"
            )
