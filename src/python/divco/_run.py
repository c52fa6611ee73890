"""Turns the arguments of `divco.run` into a command line.

The program combines and checks the settings, and names the sweep.
"""

from __future__ import annotations

import os
import pathlib
import tempfile
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ._program import AnyPath, Json, call, to_changes, to_json, to_options
from ._sweep import OWN_FILES, Sweep, follow

if TYPE_CHECKING:
    from torch.nn import Module
    from torch.utils.data import Dataset


def uniform(min: float, max: float, step: float | None = None) -> Json:
    """Returns a search over the numbers from `min` to `max`; with `step`, over min, min + step and so on."""
    return {"distribution": "uniform", "min": min, "max": max, "step": step}


def log_uniform(min: float, max: float) -> Json:
    """Returns a search over the numbers from `min` to `max` that tries each power of ten equally often."""
    return {"distribution": "log_uniform", "min": min, "max": max}


def int_uniform(min: int, max: int, step: int | None = None) -> Json:
    """Like `uniform`, for whole numbers."""
    return {"distribution": "int_uniform", "min": min, "max": max, "step": step}


def int_log_uniform(min: int, max: int) -> Json:
    """Like `log_uniform`, for whole numbers."""
    return {"distribution": "int_log_uniform", "min": min, "max": max}


def run(
    source: AnyPath | Mapping[str, Any] | Dataset[Any],
    /,
    *,
    step: Module | None = None,
    generator: Module | None = None,
    discriminator: Module | None = None,
    metrics: Mapping[str, Module] | None = None,
    parameters: Mapping[str, Any] | None = None,
    trials: int | None = None,
    goal: str | Sequence[str] | None = None,
    inputs: Mapping[str, Any] | None = None,
    features: str | None = None,
    name: str | None = None,
    results: AnyPath = "results",
    devices: str | None = None,
    server: str | None = None,
    wait: bool = True,
    progress: bool = True,
    **settings: Any,
) -> Sweep:
    """Trains a sweep, and returns it when it has ended. Your modules stay as they are.

    If you interrupt the call, the trials save checkpoints; on a cluster, they train on.
    The same call then continues the sweep.
    It's the same call if the settings are the same, and the content of the modules, images, labels and other files.
    Otherwise, a new sweep trains.

    Args:
        source: A folder of images or a pack, which gets the task and the settings of `divco init`.
            Or a sweep file, or a dictionary with its content.
            With `step`, also a Dataset whose rows are dictionaries or tuples of tensors; see docs/packs.md.
        step: Your own step: a module with your networks, and with methods that `update` marks. See docs/steps.md.
        generator, discriminator: Your own networks in DivCo's step. By default, the built-in ones.
        metrics: Your own metrics by name.
        parameters: The fields of the trial to search, by path, such as "optimizer.lr".
            Each has a list of values or a range, such as `log_uniform`.
        trials: The most trials to train.
        goal: The metric that decides which trial is the best, or several. Your own one needs an attribute `goal`,
            "maximize" or "minimize".
            A step has such an attribute for its metrics, as in {"psnr": "maximize"}.
            The first of them is its default goal.
        inputs: Example inputs with 2 rows or more, if `run` can't work them out: {"generator": (latents, labels)}.
            For a metric, give the examples by name: {"mine": {"condition": labels}}.
        features: For the discriminator; see `divco.networks.save_network`.
            By default, the last linear layer or convolution.
        name: The start of the sweep's id. By default, the name of the folder, or the one in the sweep file.
        results: The folder in which the sweep gets its folder.
        devices: The devices of this machine to train on, such as "cuda:0,1" or "cpu:4".
            By default, all GPUs, or else CPU threads.
        server: The address of a cluster, which gets the images and the networks. For TLS, set DIVCO_CA and DIVCO_TOKEN.
        wait: False to return as soon as the cluster has the sweep.
        progress: False to show only warnings and remarks.
        settings: Any other fields of the sweep or its trial (docs/fields.md), such as `steps=2000` or `optimizer={"lr":
            1e-4}`. None removes a field.

    Raises:
        InputError: The settings, the images or the networks can't be trained.
            This ValueError lists all errors, also in its attribute `errors`.
        ValueError: A module can't be exported.
        FileNotFoundError: `source` or the program divco doesn't exist.
        ConnectionError: The cluster doesn't answer.
        RuntimeError: The sweep has failed, or can't continue.
    """
    if server is None and not wait:
        raise ValueError("wait=False needs server=; to train in the background, start one with 'divco serve'")
    if server is not None and devices is not None:
        raise ValueError("devices= only names devices of this machine; on a cluster, use resources={'workers': N}")
    results = pathlib.Path(os.path.abspath(os.path.expanduser(results)))

    directions = _list_directions(metrics or {}, step)
    changes = [
        *settings.items(),
        *_drop_none({"name": name, "parameters": parameters, "limits.max_trials": trials}).items(),
        *_describe_goal(goal, directions),
    ]
    sweep = [_describe_source(source, results), *to_changes(changes), *to_options(devices=devices, server=server)]
    modules = _drop_none(
        {
            "model.generator": generator,
            "model.discriminator": discriminator,
            **{f"metrics.{key}.file": metric for key, metric in (metrics or {}).items()},
        }
    )
    if step is not None and (modules or inputs or features):
        raise ValueError(
            "step= has its own networks and metrics; remove generator=, discriminator=, metrics=, inputs= and features="
        )
    planned = [*sweep, *to_options(for_run=results if server is None else None)]
    if step is not None:
        sweep += to_changes(_export_step(step, planned, results / OWN_FILES, directions))
    elif modules:
        from ._modules import Exporter

        exporter = Exporter(modules, inputs or {})
        sizes = exporter.fit(call("shapes", *planned, *to_options(missing=list(modules))))
        files = exporter.save(results / OWN_FILES, features)
        sweep += to_changes((sizes | files).items())

    if server is None:
        id = follow(None, progress, "run", *sweep, "--id-from-content", *to_options(results=results))
        return Sweep._of_started(results / id, None, devices, progress)
    submitted = Sweep._of_started(call("submit", *sweep, "--id-from-content")["id"], server, None, progress)
    return submitted.wait() if wait else submitted


def _describe_source(source: Any, results: pathlib.Path) -> str:
    if isinstance(source, Mapping):
        return to_json(source, "source")
    if not isinstance(source, (str, os.PathLike)):
        from ._tensor_packs import keep_dataset

        return str(keep_dataset(source, results / OWN_FILES))
    path = os.path.abspath(os.path.expanduser(source))
    os.stat(path)
    return path


def _export_step(
    step: Module, sweep: list[str], store: pathlib.Path, directions: Mapping[str, str | None]
) -> list[tuple[str, object]]:
    """Saves a step for the sweep's first batch. Returns the fields with its file, and with its default goal."""
    from safetensors.torch import load

    from ._modules import _keep
    from ._step import Step
    from .steps import save_step

    methods = Step(step).methods
    store.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=store) as folder:
        examples = pathlib.Path(folder, "batch.safetensors")
        shapes = call("shapes", *sweep, *to_options(missing=["step"], examples=examples))
        floats = load(examples.read_bytes())
        batch = {one["name"]: floats[one["name"]] for one in shapes["tensors"]}
        batch |= {one["name"]: floats[one["name"]].long() for one in shapes["tensors"] if one["is_integer"]}
        file = pathlib.Path(folder, f"{type(step).__name__}.step")
        save_step(step, batch, file)
        fields: list[tuple[str, object]] = [("step", str(_keep(file, store)))]

    goals = list(directions)
    if not any(method.kind == "sample" for method in methods):
        goals.append(f"loss_{methods[0].name}")
    return fields if shapes["has_goal"] else fields + _describe_goal(goals[:1], directions)


def _list_directions(metrics: Mapping[str, Module], step: Module | None) -> dict[str, str | None]:
    """Returns "maximize" or "minimize" for each of the user's metrics. None if a metric doesn't say."""
    own = getattr(step, "goal", None) or {}
    if not isinstance(own, Mapping):
        raise ValueError(f'{type(step).__name__}.goal is {own!r}; expected a dictionary such as {{"psnr": "maximize"}}')
    return {name: getattr(metric, "goal", None) for name, metric in metrics.items()} | dict(own)


def _describe_goal(goal: str | Sequence[str] | None, directions: Mapping[str, str | None]) -> list[tuple[str, object]]:
    names = [goal] if isinstance(goal, str) else goal or []
    goals = [{"name": name, "goal": directions.get(name)} for name in names]
    if len(goals) > 1:
        return [("metric", None), ("metrics", goals)]
    return [("metric", goals[0]), ("metrics", None)] if goals else []


def _drop_none(fields: Json) -> Json:
    return {name: value for name, value in fields.items() if value is not None}
