"""Refuses the slips in a call of `divco.run`, in the words of that call. The program only knows sweep files."""

import difflib
import inspect
import json
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from divco._client.keywords import ADVICE, LOOP_ADVICE, LOOP_SETTINGS
from divco._core.errors import format_names
from divco._program import InputError, Message

_PATH_STARTS = ("arguments.", "metadata.", "parameters.", "trial.")
_DIRECTIONS = ("minimize", "maximize")
_DIRECTED_METRICS = ("recent_loss", "samples_per_s", "skipped_updates")
_SEARCH_KEYS = {"values", "distribution", "min", "max", "step", "initial"}
_SEARCH = "a list of values, or a range such as divco.log_uniform(1e-4, 0.1), divco.uniform or divco.int_uniform"
_GROUPS = {
    "checkpoint": {"every": 500},
    "early_terminate": {"type": "asha"},
    "limits": {"max_hours": 2},
    "resources": {"workers": 2},
    "shards": {"data": 4},
}


class Main:
    """The user's function or class, as far as this process knows it.

    Attributes:
        arguments: The names in its signature. None if only a worker knows them: for a name in a file, or with a config.
        is_loop: True if the user has called `main`, and given its result.
    """

    def __init__(self, module: Any, has_config: bool):
        self.name: str = getattr(module, "__name__", "main")
        self.arguments: list[str] | None = None
        self.takes_any = False
        self.is_loop = False
        self.trainer_keywords: Collection[str] = ()
        if isinstance(module, str) or has_config:
            return

        from torch.nn import Module

        from divco._bundle.bundle import list_arguments
        from divco._lightning.fit import PASSED_ON, find_package
        from divco._script.loop import Loop

        self.is_loop = isinstance(module, Loop)
        self.arguments = list_arguments(module)
        if self.arguments or inspect.isfunction(module):
            parameters = inspect.signature(module).parameters.values()
            self.takes_any = any(one.kind == one.VAR_KEYWORD for one in parameters)
        if isinstance(module, Module):
            self.name = f"an instance of {type(module).__name__}"
        if find_package(module, "LightningModule"):
            self.trainer_keywords = PASSED_ON

    def advise(self, name: str) -> str:
        """Returns what to do about a name that the signature lacks."""
        known = f"it has {format_names(self.arguments)}" if self.arguments else "it has none"
        if self.takes_any:
            return f'{known}. To pass it through **kwargs, write "arguments.{name}"'
        return f"{known}. To set or search a value of your code, make it an argument of a function main"


def check_call(main: Main | None, keywords: Mapping[str, Any], own_keywords: Collection[str]) -> None:
    """Raises InputError with all slips. The program checks the remaining values.

    Args:
        main: None for a built-in task, and if only a sweep file names the code.
        keywords: Those that the call has given.
        own_keywords: Those in the signature of `run`.
    """
    if main is not None and main.is_loop:
        _refuse(
            [("module", "expected your function main, found its result; write divco.run(main), without calling it")]
        )
    slips = [
        (name, slip)
        for name, value in keywords.items()
        if (slip := _find_unknown(name, main, own_keywords) or _find_wrong_value(name, value, main))
    ]
    if isinstance(keywords.get("parameters"), Mapping):
        slips += _check_parameters(keywords["parameters"], main, is_grid=keywords.get("method") == "grid")
    if main is not None:
        slips += _check_repeats(keywords, main, own_keywords)
    _refuse(slips)


def is_loop_setting(name: str) -> bool:
    """Returns True if a keyword, or a key of `parameters`, is a field of divco or a complete path."""
    return name.partition(".")[0] in (*LOOP_SETTINGS, "module") or name.startswith(_PATH_STARTS)


def _refuse(slips: list[tuple[str, str]]) -> None:
    if messages := [Message("error", text, field) for field, text in slips]:
        raise InputError("\n".join(map(str, messages)), messages)


def _check_repeats(keywords: Mapping[str, Any], main: Main, own_keywords: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yields the arguments of `main` that the call gives in several ways."""
    for name in main.arguments or ():
        if name in own_keywords or is_loop_setting(name):
            continue
        ways = [f"{name}="] if name in keywords else []
        for group in ("arguments", "parameters"):
            if isinstance(keywords.get(group), Mapping) and keywords[group].get(name) is not None:
                ways.append(f"{group}=")
        if len(ways) > 1:
            yield name, f"is given by {' and by '.join(ways)}; keep only one of them"


def _find_unknown(name: str, main: Main | None, own_keywords: Collection[str]) -> str | None:
    unknown = "divco.run has no such argument"
    if main is None:
        advice = ADVICE.get(name)
        return advice and f"{unknown}; {advice}"
    if name in own_keywords or is_loop_setting(name) or name in (main.arguments or ()):
        return None
    if name in main.trainer_keywords:
        return f'{unknown}; use trainer={{"{name}": ...}}'
    if advice := (ADVICE | LOOP_ADVICE).get(name):
        return f"{unknown}; {advice}"
    if similar := _find_similar(name, [*own_keywords, *LOOP_SETTINGS, *(main.arguments or ())]):
        return f"{unknown}; did you mean {similar}=?"
    if main.arguments is None:
        return None
    return f"{unknown}; see help(divco.run). Neither has {main.name}: {main.advise(name)}"


def _find_wrong_value(name: str, value: Any, main: Main | None) -> str | None:
    found = f"found {value!r:.60}"
    if name == "parameters" and not (isinstance(value, Mapping) and all(isinstance(key, str) for key in value)):
        return f'expected a dictionary of names, such as {{"lr": [0.1, 0.01]}}, {found}'
    if name == "devices" and not isinstance(value, str):
        return f'expected a string such as "cuda:0,1" or "cpu:4", {found}; to train each trial on several, use shards='
    if main is None or (name in (main.arguments or ()) and name in _GROUPS):
        return None
    if name in _GROUPS and not isinstance(value, Mapping):
        return f"expected a dictionary, such as {json.dumps(_GROUPS[name])}, {found}"
    if name == "shards" and value.keys() - {"data"}:
        return (
            f'expected only the key "data", {found}; to train each trial on 2 GPUs, use shards={{"data": 2}}, '
            'and to choose the GPUs, devices="cuda:0,1"'
        )
    if name == "metrics":
        return f"doesn't apply to {main.name}; {LOOP_ADVICE[name]}. goal= chooses the one that ranks trials"
    if name == "precision" and "16" in str(value):
        fix = 'use trainer={"precision": "bf16-mixed"}' if main.trainer_keywords else LOOP_ADVICE["amp"]
        return f"divco doesn't change the types in your code, {found}; {fix}"
    return _find_wrong_goal(value) if name == "goal" else None


def _find_wrong_goal(goal: Any) -> str | None:
    for one in goal if isinstance(goal, (list, tuple)) else [goal]:
        if isinstance(one, str) and one not in ("min", "max", *_DIRECTIONS):
            if one not in _DIRECTED_METRICS:
                return f'{one} needs a direction; write goal={{"{one}": "minimize"}} or goal={{"{one}": "maximize"}}'
        elif not isinstance(one, Mapping) or any(direction not in _DIRECTIONS for direction in one.values()):
            return (
                'expected the name of a value that your code returns, with "minimize" or "maximize", '
                f'such as {{"val_loss": "minimize"}}; found {one!r:.60}'
            )
    return None


def _check_parameters(parameters: Mapping[Any, Any], main: Main | None, is_grid: bool) -> Iterator[tuple[str, str]]:
    for name, search in parameters.items():
        if not isinstance(name, str) or search is None:
            continue
        if slip := _find_unknown_parameter(name, main) or _find_wrong_search(name, search, main, is_grid):
            yield f"parameters.{name}", slip


def _find_unknown_parameter(name: str, main: Main | None) -> str | None:
    if main is None or main.arguments is None or is_loop_setting(name) or name.partition(".")[0] in main.arguments:
        return None
    similar = _find_similar(name.rpartition(".")[2], [*main.arguments, "batch_size", "epochs", "seed", "steps"])
    return f"{main.name} has no such argument; {f'did you mean {similar}?' if similar else main.advise(name)}"


def _find_wrong_search(name: str, search: Any, main: Main | None, is_grid: bool) -> str | None:
    values = search.tolist() if hasattr(search, "tolist") else search  # NumPy and PyTorch
    if isinstance(values, Mapping) and values and values.keys() <= _SEARCH_KEYS:
        if is_grid and "values" not in values:
            return 'method="grid" needs a list of values, found a range; give a list, or remove method='
        return None
    if isinstance(values, (list, tuple, range)) and values:
        return None
    is_fixed_argument = main is not None and isinstance(values, (int, float, str)) and not is_loop_setting(name)
    fix = f'. For a fixed value, use arguments={{"{name}": {values!r}}}' if is_fixed_argument else ""
    return f"expected {_SEARCH}; found {search!r:.60}{fix}"


def _find_similar(name: str, known: Collection[str]) -> str | None:
    return next(iter(difflib.get_close_matches(name, known, n=1, cutoff=0.8)), None)
