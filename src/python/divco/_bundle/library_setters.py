"""Finds the settings that a library's setter changes, such as numpy.seterr, so that a worker can compare its own."""

import contextlib
import dis
import inspect
import re
import types
from collections.abc import Iterator

CALL = "()"
"""Ends the name of a getter."""

_SETTER = re.compile(r"(set|enable|disable|use|register)(?!up)_?(.*)")
_HARMLESS = re.compile(
    r"logging|logger|log_level|loglevel|verbos|warn|progress|print|display|anomaly|profil|debug|_logs"  # only output
    r"|^(matplotlib|pylab|seaborn|plotly|wandb|mlflow|comet_ml|IPython)\."
    r"|seed|rng|random|thread|multiprocessing|caching|^torch\.(cuda|accelerator)\."  # divco's choice, or only speed
    r"|^torch\.(backends\.|set_default_|set_float32_matmul_precision|use_deterministic|set_flush_denormal)",  # switches
    re.IGNORECASE,
)


def list_settings(module: types.ModuleType, name: str) -> Iterator[tuple[str, str, object]]:
    """Yields the module, the name and the value of each setting that a function changes, if its name says so.

    That's the result of its getter, or else the global variables that it assigns, and the tables that it names.
    """
    setter = getattr(module, name, None)
    match = _SETTER.fullmatch(name)
    places = (module.__name__, getattr(setter, "__module__", ""))
    if not match or not callable(setter) or any(_HARMLESS.search(f"{place}.{name}") for place in places):
        return
    subject = match[2]
    getters = (f"get_{subject}", f"get{subject}", f"is_{subject}", f"is_{subject}_enabled", f"{subject}_enabled")
    for getter in (*getters, subject[:1].lower() + subject[1:]) if subject[:1].isupper() else getters:
        with contextlib.suppress(Exception):  # it's missing, or needs arguments
            yield module.__name__, getter + CALL, getattr(module, getter)()
            return
    function = inspect.unwrap(setter)
    if isinstance(function, types.FunctionType):
        variables = function.__globals__
        for use in dis.get_instructions(function):
            is_table = use.opname == "LOAD_GLOBAL" and isinstance(variables.get(use.argval), (dict, list, set))
            if is_table or (use.opname == "STORE_GLOBAL" and use.argval in variables):
                yield variables["__name__"], use.argval, variables[use.argval]
