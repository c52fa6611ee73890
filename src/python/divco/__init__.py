"""Trains and tunes generative models, with the same weights for any number of workers and after any failure.

There are two ways to train: DivCo's built-in GANs, or your own PyTorch loop. docs/loops.md is the guide.

    import divco

    sweep = divco.run(data="photos", task="class_conditional")    # a built-in GAN
    sweep = divco.run(main, epochs=2)                             # your script, whose main returns a divco.Loop
    sweep = divco.run(MyLightningModule, epochs=2)
    trained = sweep.best.load()

The command `divco` starts through this package, so it imports PyTorch, NumPy and pandas only when a function needs
them.
"""

import importlib
import typing

from divco._client.batch_and_replay import Batch, Replay
from divco._client.callbacks import Report
from divco._client.picture import Picture
from divco._client.run import int_log_uniform, int_uniform, log_uniform, run, uniform
from divco._client.sweep import Sweep, Trial
from divco._client.wandb_logger import WandbLogger
from divco._program import InputError, Message
from divco.data import Data

__all__ = [
    "Batch",
    "Data",
    "InputError",
    "Loop",
    "Message",
    "Picture",
    "Replay",
    "Report",
    "Sweep",
    "Trial",
    "WandbLogger",
    "int_log_uniform",
    "int_uniform",
    "load_export",
    "log_uniform",
    "manual_seed",
    "no_sync",
    "run",
    "uniform",
]

_SUBMODULES = {"data", "features", "losses", "metrics", "onnx"}
_IMPORTED_LATER = {
    "Loop": "._script.loop",
    "load_export": "._client.weights",
    "manual_seed": "._client.local_worker",
    "no_sync": "._core.gradient_sync",
}

if typing.TYPE_CHECKING:
    from divco import data as data
    from divco import features as features
    from divco import losses as losses
    from divco import metrics as metrics
    from divco import onnx as onnx
    from divco._client.local_worker import manual_seed
    from divco._client.weights import load_export
    from divco._core.gradient_sync import no_sync
    from divco._script.loop import Loop
else:

    def __getattr__(name: str) -> object:
        if name in _SUBMODULES:
            return _import_submodule(name)
        if name not in _IMPORTED_LATER:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(_IMPORTED_LATER[name], __name__), name)


def __dir__() -> list[str]:
    return sorted({*__all__, *_SUBMODULES})


def _import_submodule(name: str) -> object:
    try:
        return importlib.import_module(f"{__name__}.{name}")
    except ModuleNotFoundError as error:
        # help(divco) reads every attribute, and only survives this type of error.
        raise AttributeError(f"divco.{name} needs the module {error.name}, which is missing; install it") from error
