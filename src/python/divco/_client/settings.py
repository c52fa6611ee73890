"""Writes the fields of a sweep as YAML for the program's command line."""

import os
import re
from collections.abc import Iterable, Mapping
from typing import Any

from divco._core import arguments
from divco._program import InputError, Message, to_options

_FIXED_ARGUMENT = re.compile(r"(?:spec\.)?(?:trial\.)?(arguments\..*)", re.DOTALL)
_SEARCHED_ARGUMENT = re.compile(r"(?:spec\.)?(parameters\.arguments\..*\[\d+\])", re.DOTALL)
_MAYBE_ARGUMENT = re.compile(r"(?:spec\.)?parameters\..*\[\d+\]|(?:spec\.)?(?:trial\.)?\w+")
"""The places where the program may take a bare name for an argument. Only it knows the step's signature."""


def to_changes(fields: Iterable[tuple[str, object]]) -> list[str]:
    """Returns the options that give fields these values. None removes any but an argument, and a later value wins.

    Raises InputError for arguments that wouldn't arrive as they are, and TypeError for other impossible values.
    """
    errors: list[tuple[str, str]] = []
    changes = [f"{field}={_format(value, field, errors)}" for field, value in fields]
    _refuse(errors)
    return to_options(set=changes)


def to_mapping(fields: Mapping[str, object]) -> str:
    """Formats the content of a sweep file. Raises the errors of `to_changes`."""
    errors: list[tuple[str, str]] = []
    text = _format(fields, "", errors)
    _refuse(errors)
    return text


def _format(value: Any, path: str, errors: list[tuple[str, str]]) -> str:
    if fixed := _FIXED_ARGUMENT.fullmatch(path):
        return arguments.to_yaml(value, f"trial.{fixed[1]}", errors)
    if searched := _SEARCHED_ARGUMENT.fullmatch(path):
        return arguments.to_yaml(value, searched[1], errors)
    if _MAYBE_ARGUMENT.fullmatch(path) and isinstance(value, (tuple, float)):
        unfit: list[tuple[str, str]] = []
        text = arguments.to_yaml(value, path, unfit)  # other fields read it as a list or a number
        if not unfit:
            return text

    if isinstance(value, os.PathLike):
        value = os.fspath(value)
    elif hasattr(value, "tolist"):  # NumPy and PyTorch
        value = value.tolist()

    if isinstance(value, Mapping):
        prefix = f"{path}." if path else ""
        entries = [
            f"{arguments.format_scalar(str(key))}: {_format(part, f'{prefix}{key}', errors)}"
            for key, part in value.items()
        ]
        return f"{{{', '.join(entries)}}}"
    if isinstance(value, (list, tuple, range)):
        items = [_format(item, f"{path}[{index}]", errors) for index, item in enumerate(value)]
        return f"[{', '.join(items)}]"
    if value is None or isinstance(value, (int, float, str)):
        return arguments.format_scalar(value)

    message = f"{path}: expected a number, a string, a list or a dictionary, found {type(value).__name__}"
    if callable(value):
        message += "; your networks and losses go into the function main, which returns a divco.Loop. See docs/loops.md"
    raise TypeError(message)


def _refuse(errors: list[tuple[str, str]]) -> None:
    if messages := [Message("error", text, path) for path, text in errors]:
        raise InputError("\n".join(map(str, messages)), messages)
