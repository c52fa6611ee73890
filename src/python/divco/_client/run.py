"""Turns the arguments of `divco.run` into a command line.

The program combines and checks the settings, and names the sweep.
"""

from __future__ import annotations

import inspect
import json
import os
import pathlib
import re
import sys
import warnings
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from divco._client.callbacks import Callback, check_callback
from divco._client.modules import bind_arguments, pack_metric, pack_step
from divco._client.settings import to_changes, to_mapping
from divco._client.slips import Main, check_call, is_loop_setting
from divco._client.sweep import Sweep, Trial, follow
from divco._core.keywords import suggest
from divco._program import AnyPath, Json, call, to_options

if TYPE_CHECKING:
    from torch.nn import Module
    from torch.utils.data import DataLoader, Dataset

    from divco.data import Data

_LONGEST_NAME = 56  # SweepId.MaxNameLength

_LEAST_RANDOM_SEED = 2**32
"""A process that has set no seed has 53 random bits."""

_Goal = str | Mapping[str, str]


@suggest(step="step_size")
def uniform(min: float, max: float, step_size: float | None = None) -> Json:
    """Returns a search over the numbers from `min` to `max`; with `step_size`, over min, min + step_size and so on."""
    return {"distribution": "uniform", "min": min, "max": max, "step": step_size}


def log_uniform(min: float, max: float) -> Json:
    """Returns a search over the numbers from `min` to `max` that tries each power of ten equally often."""
    return {"distribution": "log_uniform", "min": min, "max": max}


@suggest(step="step_size")
def int_uniform(min: int, max: int, step_size: int | None = None) -> Json:
    """Like `uniform`, for whole numbers."""
    return {"distribution": "int_uniform", "min": min, "max": max, "step": step_size}


def int_log_uniform(min: int, max: int) -> Json:
    """Like `log_uniform`, for whole numbers."""
    return {"distribution": "int_log_uniform", "min": min, "max": max}


def run(
    module: Callable[..., Module] | Module | str | None = None,
    *,
    data: AnyPath | DataLoader[Any] | Dataset[Any] | Data | None = None,
    spec: AnyPath | Mapping[str, Any] | Trial | None = None,
    arguments: Any = None,
    trainer: Mapping[str, Any] | None = None,
    metrics: Mapping[str, Module | str] | None = None,
    parameters: Mapping[str, Any] | None = None,
    trials: int | None = None,
    goal: _Goal | Sequence[_Goal] | None = None,
    name: str | None = None,
    id: str | None = None,
    resume: bool | str | None = None,
    inexact: bool = False,
    results: AnyPath = "results",
    devices: str | None = None,
    server: str | None = None,
    wait: bool = True,
    progress: bool = True,
    callback: Callback | None = None,
    trust_code: bool = False,
    **settings: Any,
) -> Sweep:
    """Trains a sweep, and returns it when it has ended. Your modules stay as they are.

    If you interrupt the call, the trials save checkpoints; on a cluster, they train on.
    The same call then continues the sweep. After an edit, or after the sweep has finished, it trains anew.
    See docs/reuse.md.

    A terminal or a notebook shows a live table, and a link to the sweep's page. A notebook also draws the curves.

    Args:
        module: The function `main` of your script, which returns a `divco.Loop`. See docs/loops.md.
            Or a LightningModule, its class, or a function that returns one. See docs/lightning.md.
            You may also name it, as in "train.py:main". None trains one of the built-in tasks.
        data: For a built-in task, a folder of images, which gets the settings of `divco init`. Name its `task`,
            or its files with patterns in `dataset`.
            For a loop that has no data of its own, a DataLoader, a Dataset or a `divco.Data`.
        spec: A sweep file, or a dictionary with its content. Or a trial of a built-in task, such as `sweep.best`,
            to train it on with its own settings and more `steps`, in its own results folder or cluster.
        arguments: The keywords of `main`, or of the LightningModule's class: None, booleans, numbers and strings, also
            in lists, tuples and dictionaries. Search them in `parameters`, as "NAME" or "NAME.KEY".
            If `main` takes one config instead, such as a Namespace, give that. If it parses the command line, give
            `sys.argv[1:]`. `parameters` then names the fields of that config, or the results of argparse.
        trainer: If `module` is a LightningModule, the arguments of its Trainer, such as {"gradient_clip_val": 1.0}.
            `data` is then a LightningDataModule, or DataLoaders, or nothing. See docs/lightning.md.
        metrics: Your own metrics by name.
        parameters: The arguments of `main` to search, such as "lr", and fields of the trial, such as "seed".
            Each has a list of values or a range, such as `log_uniform`. To start with a known good value, write
            `log_uniform(1e-5, 1e-2) | {"initial": [3e-4]}`.
        trials: The most trials to train.
        goal: The metric that decides which trial is the best, or several. Your own one needs a direction, as in
            {"edges": "minimize"}, unless its module has an attribute `direction`, "maximize" or "minimize".
            A loop without a goal is ranked by "recent_loss".
        name: The start of the sweep's id. By default, the name of the folder, or the one in the sweep file.
        id: Your own id for the sweep, and the name of its folder. It's an error if another training has it.
            By default, the call finds its sweep by the name, the settings, the code and the data.
        resume: True returns a finished sweep with the same code and data, or gives it more steps or trials.
            The id of a sweep continues that one, even after you have changed the code or the data.
            False always trains anew. None of them deletes anything.
        inexact: True to go on even if that gives other bits: after a failed proof, on other hardware, or from a step
            of a built-in task's `start_from` that can't be recomputed exactly.
        results: The folder in which the sweep gets its folder.
        devices: The devices of this machine to train on, such as "cuda:0,1" or "cpu:4".
            By default, all GPUs, or else CPU threads.
        server: The address of a cluster, which gets the images and your code. For TLS, set DIVCO_CA and DIVCO_TOKEN.
        wait: False to return as soon as the cluster has the sweep.
        progress: False to show only warnings and notices. For more details, set the variable DIVCO_VERBOSE to 1.
        callback: A function that gets a `Report` for each reported step of each trial, such as `WandbLogger()`.
            It runs in this process, and gets a trial's steps in order and only once, also after failures and when a
            later call continues the sweep. Its exceptions are warnings, and the training goes on. See docs/board.md.
        trust_code: True to run a stored sweep whose code, arguments, files or state aren't yours, such as a download.
        settings: Any other fields of the sweep or its trial (docs/fields.md), such as `epochs=2`, `steps=2000`,
            `seed=1`, `method="grid"` or `shards={"data": 4}`. None removes a field.
            `confirm=True` tests the winner with new seeds.

    Raises:
        InputError: The settings, the data or the module can't be trained, or a difference needs `resume`.
            This ValueError lists up to 20 errors, also in its attribute `errors`.
        FileNotFoundError: `data`, `spec` or the program divco doesn't exist.
        ConnectionError: The cluster doesn't answer.
        RuntimeError: The sweep has failed, or can't continue.
    """
    if os.environ.get("DIVCO_LOADS_STEP"):
        raise RuntimeError(
            "divco.run was called while divco imported the loop's file; put the call below if __name__ == '__main__':"
        )
    _check_sources(module, data, spec)
    if trainer is not None and module is None:
        raise TypeError("trainer= only applies to a LightningModule; give one as module=")
    if isinstance(spec, Trial) and server is None and results == "results":
        server, results = spec._sweep._server, spec._sweep._folder.parent
    if not isinstance(resume, (bool, str, type(None))):
        raise TypeError(f"resume: expected True, False or an id, found {resume!r}")
    if server is None and not wait:
        raise ValueError("wait=False needs server=; to train in the background, start one with 'divco serve'")
    if callback is not None and not wait:
        raise ValueError("a callback only runs while this process waits; with wait=False, use sweep.wait(callback=...)")
    if server is not None and devices is not None:
        raise ValueError("devices= only names devices of this machine; on a cluster, use resources={'workers': N}")
    check_callback(callback)
    results = pathlib.Path(os.path.abspath(os.path.expanduser(results)))
    source = data if isinstance(data, (str, os.PathLike)) else spec
    python_data = None if source is data else data
    described = _describe_step(module) if source is None else source
    has_config = arguments is not None and type(arguments) is not dict
    main = None if module is None else Main(module, has_config)
    keywords = settings | {"parameters": parameters, "goal": goal, "devices": devices, "metrics": metrics or None}
    keywords["arguments"] = None if has_config else arguments
    check_call(main, _drop_none(keywords), inspect.signature(run).parameters.keys() - {"settings"})
    if callable(module) and spec is None and "seed" not in (parameters or {}):
        _warn_of_own_seed(settings.get("seed", settings.get("trial.seed")))
    if has_config:
        module = bind_arguments(module, arguments, parameters or {})
        arguments = None
    if main is not None and main.arguments is None:
        settings = _mark_arguments(settings)
        parameters = parameters and _mark_arguments(parameters)

    directions = {key: getattr(metric, "direction", None) for key, metric in (metrics or {}).items()}
    given = {"name": name, "arguments": arguments, "parameters": parameters, "limits.max_trials": trials}
    changes = [*settings.items(), *_drop_none(given).items(), *_describe_goal(goal, directions)]
    changes += [(f"metrics.{key}", pack_metric(key, metric)) for key, metric in (metrics or {}).items()]
    sweep = [_describe_source(described), *to_changes(changes), *to_options(devices=devices, server=server)]
    if module is not None:
        sweep += to_changes([("module", pack_step(module, python_data, trainer))])

    sweep += to_options(trust_code=trust_code)
    named = resume if isinstance(resume, str) else None
    sweep += to_options(id=id, resume=resume is True, resume_id=named, no_resume=resume is False, inexact=inexact)
    switches = _read_switches()
    if server is None:
        ended = follow(
            None, progress, "run", *sweep, *to_options(results=results), switches=switches, callback=callback
        )
        trained = Sweep._of_started(results / ended["id"], None, devices, progress)
        return trained._note_end(ended)._keep_callback(callback)
    started = call("submit", *sweep, switches=switches)["id"]
    submitted = Sweep._of_started(started, server, None, progress)._keep_callback(callback)
    return submitted.wait() if wait else submitted


def _check_sources(module: object, data: object, spec: object) -> None:
    """Raises TypeError unless the three arguments of `run` that say what to train fit together."""
    if module is None and data is None and spec is None:
        raise TypeError("divco.run needs your function main, a folder of images as data=, or a sweep file as spec=")
    is_name = isinstance(module, str) and ":" in module
    if isinstance(module, str) and module.endswith(".py"):
        raise TypeError(f'module: {module} names no function; write "{module}:main", or import main and give that')
    if not (module is None or is_name or callable(module)):
        raise TypeError(
            f'module: expected your function main, a LightningModule, or a name such as "train.py:main"; '
            f"found {module!r:.60}. Give a DataLoader as data=, and a sweep file as spec="
        )
    if module is not None and isinstance(data, (str, os.PathLike)):
        raise TypeError(
            f"data: expected a DataLoader or a Dataset, found the path {data}. Read it with a Dataset, "
            "such as torchvision.datasets.ImageFolder; see docs/datasets.md"
        )
    if data is not None and spec is not None:
        raise TypeError("data= and spec= exclude each other; name the images in the sweep's field dataset")
    if isinstance(data, (str, os.PathLike)) and os.path.isfile(os.path.expanduser(data)):
        raise TypeError(f"data: expected a folder of images, found the file {data}; give a sweep file as spec=")
    if module is not None and isinstance(data, Mapping):
        raise TypeError(
            "data: expected one DataLoader or Dataset, found a dictionary; a loop's validate reads its own loader"
        )
    if isinstance(data, Mapping):
        raise TypeError("data: expected a folder, a DataLoader or a Dataset, found a dictionary; give a sweep as spec=")
    if not isinstance(spec, (str, os.PathLike, Mapping, Trial, type(None))):
        raise TypeError(f"spec: expected a sweep file, a dictionary with its content or a trial, found {spec!r:.60}")
    if isinstance(spec, (str, os.PathLike)) and os.path.isdir(os.path.expanduser(spec)):
        raise TypeError(f"spec: expected a sweep file, found the folder {spec}; give a folder of images as data=")
    if module is None and not isinstance(data, (str, os.PathLike, type(None))):
        raise TypeError(
            f"data: the built-in tasks read a folder of images, found {data!r:.60}; "
            "to train on a DataLoader, also give your function main"
        )


def _warn_of_own_seed(given: object) -> None:
    """Only a seed that the call repeats, and from which nothing has drawn, gives the workers the script's numbers."""
    torch = sys.modules.get("torch")
    if torch is None or not 0 < (seed := torch.initial_seed()) < _LEAST_RANDOM_SEED:
        return
    is_fresh = torch.equal(torch.get_rng_state(), torch.Generator().manual_seed(seed).get_state())
    if given is None or (given == seed and not is_fresh):
        other = f", or pass seed={seed}" if is_fresh else ", before you create networks and data there"
        warnings.warn(
            f"your script has set PyTorch's seed to {seed}, but workers start from the trial's seed, so they draw "
            f"other numbers. For the same ones, set the seed inside the function that divco.run gets{other}",
            stacklevel=3,
        )


def _mark_arguments(values: Mapping[str, Any]) -> Json:
    """Takes each name that isn't a setting for an argument. A worker then refuses those that `main` doesn't have."""
    return {
        name if value is None or is_loop_setting(name) else f"arguments.{name}": value for name, value in values.items()
    }


def _read_switches() -> str:
    """Returns PyTorch's switches as JSON. Empty if the script hasn't imported a PyTorch that could run a step."""
    torch = sys.modules.get("torch")
    if torch is None or torch.__version__ < "2.10.0.dev0":
        return ""

    from divco._core import switches

    return json.dumps(switches.read())


def _describe_step(step: Any) -> Json:
    """Returns the start of a sweep that has no file. It's named after the step."""
    name = "-".join(re.findall("[a-z0-9]+", _name_step(step).lower()))[:_LONGEST_NAME].rstrip("-")
    return {"name": name or "module"}


def _name_step(step: Any) -> str:
    """Most scripts have a `main`, so that gets the name of its file. Otherwise they'd all count as one training."""
    if isinstance(step, str):
        file, _, name = step.rpartition(":")
    else:
        name = getattr(step, "__name__", type(step).__name__)
        file = getattr(sys.modules.get(getattr(step, "__module__", "")), "__file__", None) or ""
    return os.path.basename(file).removesuffix(".py") if name == "main" and file else name


def _describe_source(source: Any) -> str:
    if isinstance(source, Mapping):
        return to_mapping(source)
    if isinstance(source, Trial):
        return f"{source.id}@last"
    path: str = os.path.abspath(os.path.expanduser(source))
    os.stat(path)
    return path


def _describe_goal(goal: _Goal | Sequence[_Goal] | None, directions: Mapping[str, object]) -> list[tuple[str, object]]:
    if not goal:
        return []
    if isinstance(goal, Mapping):
        return [("goal", goal)]
    goals = [goal] if isinstance(goal, str) else goal
    directed = {name: {name: direction} for name, direction in directions.items() if isinstance(direction, str)}
    return [("goal", [directed.get(one, one) if isinstance(one, str) else one for one in goals])]


def _drop_none(fields: Json) -> Json:
    return {name: value for name, value in fields.items() if value is not None}
