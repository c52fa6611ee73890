"""Turns the arguments of `divco.run` into a sweep file, and trains it."""
from __future__ import annotations

import hashlib
import json
import os
import pathlib
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from . import _spec
from ._program import AnyPath, Json, call, to_options, write_remark
from ._sweep import OWN_FILES, Sweep, follow

if TYPE_CHECKING:
    from torch.nn import Module

# Stands for a network until it's exported. divco takes it for the hash of a file on a server, and checks everything else.
_NOT_EXPORTED = "0" * 64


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
    source: AnyPath | Mapping[str, Any],
    /,
    *,
    generator: Module | None = None,
    discriminator: Module | None = None,
    reverse_generator: Module | None = None,
    reverse_discriminator: Module | None = None,
    losses: Mapping[str, Module | tuple[Module, float | Sequence[float] | Json]] | None = None,
    metrics: Mapping[str, Module] | None = None,
    parameters: Mapping[str, Any] | None = None,
    trials: int | None = None,
    goal: str | Sequence[str] | None = None,
    inputs: Mapping[str, Any] | None = None,
    features: str | None = None,
    logits: Callable[[Any], Any] | None = None,
    name: str | None = None,
    results: AnyPath = "results",
    devices: str | None = None,
    server: str | None = None,
    wait: bool = True,
    progress: bool = True,
    **settings: Any,
) -> Sweep:
    """Trains a sweep, and returns it when it has ended. Your modules stay as they are.

    If you interrupt the call, the trials save checkpoints; on a cluster, they train on. The same call then continues the sweep.
    It's the same call if the arguments and the weights of the modules are the same.

    Args:
        source: A folder of images or a pack, which gets the task and the settings of `divco init`. Or a sweep file, or a dictionary with its content.
        generator, discriminator: Your own networks. By default, the built-in ones.
        reverse_generator, reverse_discriminator: For the task unpaired, the generator from B to A and the discriminator of A.
        losses: Your own losses by name, each a module or a pair of a module and its weight. See `divco.losses`.
            To search the weight, give a list of values or a range, such as `log_uniform`.
        metrics: Your own metrics by name.
        parameters: The fields of the trial to search, by path, such as "optimizer.lr". Each has a list of values or a range, such as `log_uniform`.
        trials: The most trials to train.
        goal: The metric that decides which trial is the best, or several. Your own one needs an attribute `goal`, "maximize" or "minimize".
        inputs: Example inputs with 2 rows or more, if `run` can't work them out: {"generator": (latents, labels)}.
            For a loss or a metric, give the examples by name: {"mine": {"condition": labels}}.
        features, logits: For the discriminators; see `divco.networks.save_network`. `features` is by default the last linear layer or convolution.
        name: The start of the sweep's id. By default, the name of the folder, or the one in the sweep file.
        results: The folder in which the sweep gets its folder.
        devices: The devices of this machine to train on, such as "cuda:0,1" or "cpu:4". By default, all GPUs, or else CPU threads.
        server: The address of a cluster, which gets the images and the networks. For TLS, set DIVCO_CA and DIVCO_TOKEN.
        wait: False to return as soon as the cluster has the sweep.
        progress: False to show only warnings and remarks.
        settings: Any other fields of the sweep or its trial (docs/fields.md), such as `steps=2000` or `optimizer={"lr": 1e-4}`.

    Raises:
        ValueError: The settings, the images or the networks can't be trained. The message lists the errors.
        FileNotFoundError: `source` doesn't exist.
        ConnectionError: The cluster doesn't answer.
        RuntimeError: The sweep has failed, or can't continue.
    """
    if server is None and not wait:
        raise ValueError("wait=False needs server=; to train in the background, start one with 'divco serve'")
    if server is not None and devices is not None:
        raise ValueError("devices= only names devices of this machine; on a cluster, use resources={'workers': N}")
    if not isinstance(source, Mapping):
        source = pathlib.Path(os.path.abspath(os.path.expanduser(source)))
        source.stat()
    results = pathlib.Path(os.path.abspath(os.path.expanduser(results)))

    # 1. Combine the source and the arguments, and check them.
    networks = _drop_none(generator=generator, discriminator=discriminator, reverse_generator=reverse_generator, reverse_discriminator=reverse_discriminator)
    weighted = {key: loss if isinstance(loss, tuple) else (loss, None) for key, loss in (losses or {}).items()}
    modules = {f"model.{key}": network for key, network in networks.items()}
    modules |= {f"losses.{key}.file": loss for key, (loss, _) in weighted.items()}
    modules |= {f"metrics.{key}.file": metric for key, metric in (metrics or {}).items()}
    weights = {f"losses.{key}.weight": weight for key, (_, weight) in weighted.items() if weight is not None}
    if twice := weights.keys() & (parameters or {}).keys():
        raise ValueError(f"{', '.join(sorted(twice))}: given in both losses= and parameters=; remove one of them")
    searched = {path: weight for path, weight in weights.items() if isinstance(weight, (Mapping, list, tuple, range)) or getattr(weight, "ndim", 0) > 0}
    draft = _spec.Draft(source)
    draft.change(_spec.locate(_describe(name, {**(parameters or {}), **searched}, settings), pathlib.Path.cwd()))
    draft.change(_describe_goal(goal, metrics or {}))
    draft.change({} if trials is None else {"limits": {"max_trials": trials}})
    draft.set({path: float(weight) for path, weight in weights.items() if path not in searched})
    draft.set(dict.fromkeys(modules, _NOT_EXPORTED))
    report = draft.validate(server)

    # 2. Fit the settings to the modules, and export them.
    if modules:
        from ._modules import Exporter

        exporter = Exporter(modules, inputs or {})
        if exporter.fit(draft, report):
            report = draft.validate(server)
        draft.set(exporter.save(report, results / OWN_FILES, features, logits))
    for warning in (warning for images in report["images"] or [] for warning in images["warnings"]):
        write_remark(f"warning: {warning}")

    # 3. Start the sweep, or continue it. The id doesn't depend on the suggestions of init, which may measure the machine's speed.
    counts = [images["training"]["count"] for images in report["images"] or []]
    digest = hashlib.sha256(json.dumps([draft.given, counts], sort_keys=True).encode()).hexdigest()
    id = f"{report['spec']['name']}-{digest[:6]}"
    try:
        sweep = Sweep(results / id if server is None else id, server=server, devices=devices, progress=progress)
    except (FileNotFoundError, LookupError):
        pass
    else:
        return sweep.resume(wait=wait)

    if suggestions := draft.list_suggestions():
        write_remark(f"chosen for these images, unless you set them: {', '.join(f'{path}={json.dumps(value)}' for path, value in suggestions.items())}")
    file = _spec.write(draft.combine(), results / OWN_FILES / f"{id}.json")
    if server is None:
        follow(id, None, progress, "run", file, *to_options(id=id, results=results, devices=devices))
        return Sweep(results / id, devices=devices, progress=progress)
    call("submit", file, *to_options(id=id, server=server))
    sweep = Sweep(id, server=server, progress=progress)
    return sweep.wait() if wait else sweep


def _describe(name: str | None, parameters: Mapping[str, Any], settings: Mapping[str, Any]) -> Json:
    """Returns the part of a spec that these arguments of `run` stand for."""
    spec: Json = _drop_none(name=name) | {"trial": {}}
    for field, value in settings.items():
        (spec if field in _spec.SWEEP_FIELDS else spec["trial"])[field] = value
    spec["parameters"] = {path: search if isinstance(search, Mapping) else {"values": search} for path, search in parameters.items()}
    return spec


def _describe_goal(goal: str | Sequence[str] | None, metrics: Mapping[str, Module]) -> Json:
    names = [goal] if isinstance(goal, str) else goal or []
    goals = [{"name": name, "goal": getattr(metrics.get(name), "goal", None)} for name in names]
    if len(goals) > 1:
        return {"metric": None, "metrics": [_drop_none(**one) for one in goals]}
    return {"metric": goals[0], "metrics": None} if goals else {}


def _drop_none(**fields: Any) -> Json:
    return {name: value for name, value in fields.items() if value is not None}
