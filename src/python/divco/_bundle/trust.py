"""Limits what a sweep file can call. A download must not be able to call any installed function with any arguments."""

import functools
import inspect
import sys
from typing import Any

from torch import nn

from divco._bundle import bundle, sources
from divco._core.errors import StepError


def check_target(step: str, module: str, is_step: bool) -> None:
    """Raises StepError unless a name such as train.py:Step stands for the user's own code, or a library's step.

    Args:
        module: The name under which its file or module can be imported.
        is_step: False for a metric or a network for features. It gets no arguments, so any nn.Module will do.
    """
    place, _, attribute = step.rpartition(":")
    if _may_import(place, module) and _may_call(bundle.import_target(module, attribute, step), is_step):
        return
    expected = "a subclass of torch.nn.Module" + " with @divco.update" * is_step
    raise StepError(
        f"{step} is a library's code, of which a sweep file may only name {expected}; call it in a file of your own, "
        "or add --trust-code (in Python: trust_code=True) if you trust the sweep file's author"
    )


def _may_import(place: str, module: str) -> bool:
    """Some files of Python and of libraries are programs, which an import would run."""
    if place.endswith(".py"):
        return sources.is_own(place)
    parts = module.split(".")
    return parts[0] not in sys.stdlib_module_names and "__main__" not in parts


def _may_call(target: Any, is_step: bool) -> bool:
    if isinstance(target, nn.Module) or not callable(target):
        return True  # nothing calls it
    if isinstance(target, functools.partial):
        return _may_call(target.func, is_step)
    if sources.is_own(getattr(inspect.getmodule(target), "__file__", None)):
        return True
    if not isinstance(target, type) or not issubclass(target, nn.Module):
        return False
    members = (member for kind in target.__mro__ for member in vars(kind).values())
    return not is_step or any(hasattr(member, "divco_method") for member in members)
