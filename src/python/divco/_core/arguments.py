"""The arguments of a step. They go to the program as YAML, and come back as the JSON of ArgumentValue.cs."""

import enum
import json
import os
import re
from collections.abc import Container, Iterator, Mapping
from typing import Any

from divco._core.errors import StepError, format_names

PREFIX = "arguments."
"""The start of an argument's path in a trial."""

_NON_FINITE = {"inf": ".inf", "-inf": "-.inf", "nan": ".nan"}


def shorten_path(path: str, searched: Container[str]) -> str:
    """Returns lr for arguments.lr, unless that could mean a setting of the sweep too: see ArgumentValue.ShortenPath."""
    name = path.removeprefix(PREFIX)
    return path if name == "seed" or name in searched else name


def to_yaml(value: Any, path: str, errors: list[tuple[str, str]], outer: tuple[int, ...] = ()) -> str:
    """Formats an argument. Adds a path and a message to `errors` for each part that wouldn't arrive as it is.

    Args:
        outer: The ids of the containers around the value.
    """
    error = "contains itself; remove that reference" if id(value) in outer else _find_error(value)
    if error:
        errors.append((path, error))
        return "null"

    outer = (*outer, id(value))
    if isinstance(value, dict):
        entries = [
            f"{to_yaml(key, path, errors)}: {to_yaml(part, f'{path}.{key}', errors, outer)}"
            for key, part in value.items()
        ]
        return f"{{{', '.join(entries)}}}"
    if isinstance(value, (list, tuple)):
        items = ", ".join(to_yaml(item, f"{path}[{index}]", errors, outer) for index, item in enumerate(value))
        return f"!tuple [{items}]" if isinstance(value, tuple) else f"[{items}]"
    if isinstance(value, float):
        return _NON_FINITE.get(repr(value), repr(value))
    return format_scalar(value)


def format_scalar(value: str | float | None) -> str:
    """Formats a string, a number, a boolean or None as YAML.

    Python's escapes mean the same in YAML, but JSON's strings don't: YAML would fold U+2028, and has no surrogates.
    """
    if not isinstance(value, str):
        return json.dumps(value)
    escaped = value.encode("unicode_escape").decode().replace('"', '\\"')
    return f'"{escaped}"'


def decode(encoded: Any) -> Any:
    """Returns the argument that the program's JSON stands for."""
    match encoded:
        case {"float": text}:
            return float(text.replace(".", "") if text in _NON_FINITE.values() else text)
        case {"int": text}:
            return int(text)
        case {"tuple": items}:
            return tuple(map(decode, items))
        case {"dict": entries}:
            return {decode(key): decode(part) for key, part in entries}
        case list():
            return list(map(decode, encoded))
        case float() if encoded.is_integer():
            return int(encoded)
    return encoded


def decode_all(encoded: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the keywords for a constructor. If `config` is a dictionary, `config.depth` replaces one of its values.

    Raises StepError if that dictionary lacks the key, because nothing would read a misspelled one.
    """
    arguments: dict[str, Any] = {}
    for name in sorted(encoded):
        value = decode(encoded[name])
        owners = [key for key, one in arguments.items() if isinstance(one, dict) and name.startswith(f"{key}.")]
        if owners:
            container, key = _find_place(name, owners[0], arguments[owners[0]])
            container[key] = value
        else:
            arguments[name] = value
    return arguments


def _find_place(name: str, owner: str, dictionary: dict[Any, Any]) -> tuple[Any, Any]:
    places = list(_list_places(dictionary, owner))
    found = [(container, key) for path, container, key in places if path == name]
    if len(found) > 1:
        raise StepError(f"trial.{PREFIX}{name}: means {len(found)} values, because keys have dots; rename one of them")
    if not found:
        paths = sorted((path for path, _, _ in places), key=lambda path: -len(os.path.commonprefix([path, name])))
        others = f", or use one of {format_names(paths)}" if paths else ""
        raise StepError(f"trial.{PREFIX}{name}: {owner} has no such key; add it there with any value{others}")
    return found[0]


def _list_places(container: Any, path: str) -> Iterator[tuple[str, Any, Any]]:
    """Yields the path, the container and the key of each value in nested dictionaries and lists."""
    for key, part in container.items() if isinstance(container, dict) else enumerate(container):
        yield f"{path}.{key}", container, key
        if isinstance(part, (dict, list)):
            yield from _list_places(part, f"{path}.{key}")


def _find_error(value: Any) -> str | None:
    """Returns why a value can't be an argument, whatever its items are. A subclass would lose its type."""
    kind = type(value)
    if value is not None and kind not in (bool, int, float, str, list, tuple, dict):
        return (
            f"expected None, a bool, int, float, str, list, tuple or dict, found {kind.__name__} {value!r:.60}; "
            f"give {_suggest_replacement(value)}, and convert it in main if it needs that type. Or let main take "
            "one config, which may have any type, and pass that as arguments=config"
        )
    if kind is str and re.search("[\ud800-\udfff]", value):
        return f"{value!r:.60} isn't valid Unicode; remove its surrogates"
    if kind is dict and (keys := [repr(key) for key in value if type(key) not in (str, int)]):
        return f"expected keys that are a str or an int, found {format_names(keys)}; convert them, or give pairs"
    if kind is dict and (keys := [str(key) for key in value if isinstance(key, int) and str(key) in value]):
        return f"has {format_names(keys)} both as a str and as an int; rename one of these keys"
    return None


def _suggest_replacement(value: Any) -> str:
    if isinstance(value, os.PathLike):
        return "str(value)"
    if isinstance(value, enum.Enum):
        return "value.name"
    if type(value).__module__.startswith("omegaconf."):
        return "OmegaConf.to_container(value, resolve=True)"
    if hasattr(type(value), "to_dict"):  # the configs of transformers and ml_collections
        return "value.to_dict()"
    if isinstance(value, Mapping):
        is_nested = any(isinstance(item, Mapping) and type(item) is not dict for item in value.values())
        return "dict(value) with a dict for each mapping inside it" if is_nested else "dict(value)"
    if isinstance(value, (tuple, range)):
        return "tuple(value)"
    if isinstance(value, (set, frozenset)):
        return "sorted(value)"
    if hasattr(type(value), "tolist"):  # NumPy and PyTorch
        return "value.tolist()" if getattr(value, "ndim", 1) else "value.item()"
    return "its name, or its fields as a dict"
