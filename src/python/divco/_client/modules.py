"""Packs the user's steps and metrics, and returns the values that name them in a sweep."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from divco._program import InputError, Message, has_arguments

if TYPE_CHECKING:
    from torch.nn import Module

    from divco._bundle.packing import Request


def bind_arguments(step: Any, arguments: object, searched: Iterable[str]) -> Any:
    """Returns a step that brings its config or its command line along."""
    from divco._script.calls import bind

    return bind(step, arguments, searched)


def pack_step(step: Any, data: Any, trainer: Mapping[str, Any] | None = None) -> str:
    """Returns the value of the field `module`. Packs the step here, unless the program can do it from its file."""
    _refuse_autocast()
    if isinstance(step, str) and data is None and not trainer:
        return step

    from divco._bundle.packing import Request
    from divco._lightning.fit import Fit, find_package
    from divco._script.calls import read_command_line

    datamodule = data if find_package(data, "LightningDataModule") else None
    fit = None if datamodule is None and not trainer else Fit(None, datamodule, trainer or {})
    rows = data if datamodule is None else None
    given = read_command_line(step)
    return _pack(Request(_locate_step(step), rows, fit, has_arguments=has_arguments(), command_line=given))


def _refuse_autocast() -> None:
    """A script's block around its whole training would have no effect, because workers don't run inside it."""
    torch = sys.modules.get("torch")
    if torch and (torch.is_autocast_enabled("cpu") or torch.is_autocast_enabled("cuda")):
        raise ValueError(
            "divco.run is inside torch.autocast, which doesn't reach the processes that train. "
            "Move that block into train_step, or give Lightning trainer={'precision': ...}"
        )


def _locate_step(step: Any) -> Any:
    """Makes the path in a step such as train.py:main absolute."""
    if not isinstance(step, str):
        return step
    file, _, attribute = step.rpartition(":")
    if not file or (file.endswith(".py") and not os.path.isfile(os.path.expanduser(file))):
        raise FileNotFoundError(f"module: found no file for {step!r}; expected a file and a name, as in train.py:Model")
    return f"{os.path.abspath(os.path.expanduser(file))}:{attribute}" if file.endswith(".py") else step


def pack_metric(name: str, metric: Module | str) -> str:
    """Returns the value of the field metrics.NAME. Ours go by their names, so that every server runs them."""
    if isinstance(metric, str):
        return metric

    from divco._bundle.packing import Request
    from divco.metrics import PSNR, SSIM

    if type(metric) in (PSNR, SSIM):
        return f"divco.metrics:{type(metric).__name__}"
    return _pack(Request(metric, is_step=False), f"trial.metrics.{name}")


def _pack(request: Request, field: str = "trial.module") -> str:
    from divco._bundle.packing import pack
    from divco._core.errors import StepError

    try:
        packed = pack(request)
    except StepError as error:
        raise InputError(str(error), [Message("error", str(error), field)]) from error.__cause__
    return packed.value
