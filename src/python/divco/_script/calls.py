"""Calls a `main` that has no keywords for its hyperparameters, because it reads a config or the command line."""

import argparse
import contextlib
import difflib
import keyword
import sys
import types
from collections.abc import Callable, Iterable
from inspect import Parameter, Signature, signature
from typing import Any
from unittest import mock

from torch import nn

from divco._core.errors import StepError, format_names, summarize

_COMPUTED = (property, types.FunctionType, types.MethodType)
_PLAIN = (bool, int, float, str)


class _Call:
    """A function whose keywords are the fields of its `arguments`. It travels to the workers as a pickle.

    Args:
        searched: The fields that its signature shows, so that `parameters` may have their bare names. It hides the
            others, because a config often has `epochs` or `seed` too, which then wouldn't only mean divco's settings.

    Attributes:
        given: The config or the results of argparse that `main` has got. None before the call.
    """

    def __init__(self, main: Callable[..., Any], arguments: Any, searched: list[str]):
        self.__name__ = getattr(main, "__name__", "main")
        self.main = main
        self.arguments = arguments
        self.given: Any = None
        self._searched = searched

    @property
    def __signature__(self) -> Signature:
        named = [Parameter(name, Parameter.KEYWORD_ONLY, default=None) for name in self._searched]
        return Signature([*named, Parameter("__fields", Parameter.VAR_KEYWORD)])


class _ConfigCall(_Call):
    def __call__(self, /, **fields: Any) -> Any:
        """Each worker has its own copy of the config."""
        self.given = self.arguments
        for path, value in fields.items():
            self.given = _replace_field(self.given, path, value)
        return self.main(self.given)


class _CommandLineCall(_Call):
    def __call__(self, /, **fields: Any) -> Any:
        """The fields replace the results of argparse, so they need neither an option's spelling nor its type."""
        parse: Callable[..., Any] = argparse.ArgumentParser.parse_known_args
        parsed: set[str] = set()

        def parse_and_replace(*arguments: Any, **keywords: Any) -> Any:
            namespace, rest = parse(*arguments, **keywords)
            parsed.update(vars(namespace))
            vars(namespace).update({name: value for name, value in fields.items() if name in vars(namespace)})
            self.given = namespace
            return namespace, rest

        with (
            mock.patch.object(sys, "argv", [sys.argv[0], *self.arguments]),
            mock.patch.object(argparse.ArgumentParser, "parse_known_args", parse_and_replace),
        ):
            step = self.main()
        if unknown := fields.keys() - parsed:
            raise _refuse(min(unknown), f"the command line that {self.__name__} parses with argparse", parsed)
        return step


def bind(main: Any, arguments: Any, searched: Iterable[str] = ()) -> Callable[..., Any]:
    """Returns a step that gives `main` a list as its command line, and any other object as its only argument.

    `searched` are the keys of `parameters`. Raises TypeError if `main` doesn't take the arguments.
    """
    kind = type(arguments).__name__
    if not callable(main) or isinstance(main, nn.Module):
        raise TypeError(
            f"arguments: a {kind} needs a function as module=, found {main!r:.60}; give that, or a dict of keywords"
        )
    is_command_line = isinstance(arguments, list)
    if is_command_line and not all(isinstance(word, str) for word in arguments):
        raise TypeError(f"arguments: a list is a command line, such as sys.argv[1:]; found {arguments!r:.60}")

    starts = {path.partition(".")[0] for path in searched} - {"arguments"}
    names = sorted(name for name in starts if name.isidentifier() and not keyword.iskeyword(name))
    call: _CommandLineCall | _ConfigCall
    if is_command_line:
        call = _CommandLineCall(main, arguments, names)
    else:
        call = _ConfigCall(main, arguments, [name for name in names if name in _list_fields(arguments)])
    try:
        signature(main).bind(*([] if is_command_line else [arguments]))
    except TypeError as error:
        needed = "no arguments" if is_command_line else "it as its only argument"
        raise TypeError(
            f"arguments: with a {kind}, {call.__name__} must take {needed} ({error}); for keywords, give a dict"
        ) from None
    return call


def read_field(step: object, name: str) -> object:
    """Returns a field of the arguments that the result of `bind` has given `main`. None if there is no such field."""
    if not isinstance(step, _Call) or name not in _list_fields(step.given):
        return None
    return _read(step.given, name)


def read_command_line(step: object) -> list[str] | None:
    """Returns the command line that the result of `bind` gives `main`. None if it has none."""
    return step.arguments if isinstance(step, _CommandLineCall) else None


def _replace_field(config: Any, path: str, value: Any) -> Any:
    """Returns the config with a new value. Raises StepError if the script wouldn't read that, as if it's misspelled."""
    place = f"the {type(config).__name__} in arguments="
    keys = path.split(".")
    holders = [config]
    for depth, key in enumerate(keys):
        if key not in (fields := _list_fields(holders[-1])):
            known = [".".join([*keys[:depth], name]) for name in fields] or _list_fields(config)
            raise _refuse(path, place, known)
        if depth + 1 < len(keys):
            holders.append(_read(holders[-1], key))

    try:
        for holder, key in zip(reversed(holders), reversed(keys)):
            if not issubclass(type(holder), tuple):
                _write(holder, key, value)
                return config
            value = holder._replace(**{key: value})  # its own holder then needs the new named tuple
    except Exception as error:
        raise StepError(
            f"trial.arguments.{path}: {place} doesn't take the value ({summarize(error)}); give one that can change"
        ) from error
    return value


def _write(holder: Any, key: str, value: Any) -> None:
    """Sets a field as an item and as an attribute, as far as it is one. A script may read either."""
    readers: list[Callable[[Any, str], Any]] = [_read, getattr]
    before = [_try_read(read, holder, key) for read in readers]
    if _has_items(holder):
        holder[key] = value
        attributes = vars(holder) if type(holder).__dictoffset__ else {}
        if key in attributes:
            attributes[key] = holder[key]
    else:
        try:
            setattr(holder, key, value)
        except (AttributeError, TypeError, ValueError):  # it's frozen
            object.__setattr__(holder, key, value)

    for read, old in zip(readers, before):
        if type(old) in _PLAIN and old != value and _try_read(read, holder, key) == old:
            raise ValueError(f"it still gives {old!r}")


def _read(holder: Any, key: str) -> Any:
    return holder[key] if _has_items(holder) else getattr(holder, key)


def _try_read(read: Callable[[Any, str], Any], holder: Any, key: str) -> Any:
    with contextlib.suppress(Exception):  # it may be no attribute, or a mandatory value that is still missing
        return read(holder, key)
    return None


def _has_items(holder: Any) -> bool:
    """Like `dict`, it takes any object with `keys` for a mapping, such as a ConfigDict."""
    return all(hasattr(type(holder), name) for name in ("keys", "__getitem__"))


def _list_fields(holder: Any) -> list[str]:
    if _has_items(holder):
        return [key for key in holder.keys() if isinstance(key, str)]  # noqa: SIM118
    if isinstance(holder, tuple):
        return list(getattr(holder, "_fields", ()))
    names = [] if type(holder).__module__ == "builtins" else dir(holder)
    public = [name for name in names if not name.startswith("_")]
    return [name for name in public if not isinstance(getattr(type(holder), name, None), _COMPUTED)]


def _refuse(path: str, place: str, known: Iterable[object]) -> StepError:
    names = sorted(map(str, known))
    similar = difflib.get_close_matches(path, names, n=1)
    advice = f"did you mean {similar[0]}?" if similar else f"it has {format_names(names) or 'none'}"
    return StepError(f"trial.arguments.{path}: {place} has no such field; {advice}")
