"""Keeps what `self.log` has collected as plain data between two steps, and turns it into curves.

Lightning creates an object for each logged name when it first sees that name. A checkpoint can only hold data.
"""

import contextlib
import dataclasses
from collections.abc import Iterator, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._core.errors import StepError
from divco._core.replacing import Replacing
from divco._lightning.refusals import LOGGER_ADVICE

Packed = tuple[dict[str, Any], ...]

_LOSS = "loss_training_step"
"""The name of the loss that a step passes to `backward`, whether the module logs it or not."""

_STATE = ("value", "cumulated_batch_size", "has_reset", "_computed", "_forward_cache", "_update_count")


def drop_reset(results: Any) -> None:
    """Removes a tensor's sums after their reset. A torchmetrics object stays, because Lightning resets it again."""
    for key in [key for key, result in results.items() if result.is_tensor and result.has_reset]:
        del results[key]


def pack(results: Any) -> Packed:
    """Empties one of the Trainer's collections of results, and returns its content."""
    drop_reset(results)
    kept = dict(results)
    results.clear()
    return tuple(_pack_result(key, result) for key, result in kept.items())


def unpack(lightning: Any, packed: Packed, results: Any, trainer: Any) -> None:
    """Reverses `pack`."""
    classes = lightning.trainer.connectors.logger_connector.result
    for entry in packed:
        options = classes._Metadata(**entry["options"])
        options.sync = classes._Sync(fn=trainer.strategy.reduce, **entry["sync"])
        results[entry["key"]] = result = classes._ResultMetric(options, entry["is_tensor"])
        vars(result).update(entry["state"])


@contextlib.contextmanager
def collecting_curves(trainer: Any, logger: Any) -> Iterator[dict[str, Any]]:
    """Yields a dictionary that has a block's curves afterwards. Each training batch logs, and no validation does.

    The server averages a curve over the shards that have it. Lightning's loggers only listen to rank 0, so the other
    shards only have their loss.

    Args:
        logger: The result of `create_logger`, or None.
    """
    curves: dict[str, Any] = {}
    logged: dict[str, Any] = {}
    connector = trainer._logger_connector
    backward = trainer.strategy.backward

    def note_loss(loss: Tensor, *arguments: Any, **keywords: Any) -> Tensor:
        if _LOSS not in curves:
            curves[_LOSS] = loss.detach() * trainer.accumulate_grad_batches
        return backward(loss, *arguments, **keywords)

    def note_metrics(metrics: Mapping[str, Tensor], step: int | None = None) -> None:
        if not trainer.validating:
            logged.update(metrics)

    def note_batch() -> None:
        logged.update(connector.metrics["log"])

    with (
        Replacing(trainer.strategy, backward=note_loss),
        Replacing(connector, log_metrics=note_metrics, update_train_step_metrics=note_batch),
    ):
        yield curves
    if logger is not None:
        logged |= {name: _keep_digits(value) for name, value in logger.received.items()}
        logger.received.clear()
    if trainer.is_global_zero:
        curves |= logged


@contextlib.contextmanager
def diverting(logger: Any) -> Iterator[dict[str, Any]]:
    """Yields a dictionary for all that a block gives to the logger itself, which then doesn't become a curve."""
    received: dict[str, Any] = {}
    with contextlib.nullcontext() if logger is None else Replacing(logger, received=received):
        yield received


def create_logger(lightning: Any, folder: str, is_dummy: bool) -> Any:
    """Returns the logger that modules and callbacks see. Its attribute `received` has the numbers that they give it.

    Args:
        is_dummy: True to accept any other call, and to do nothing in it.
    """
    base: Any = lightning.loggers.logger.DummyLogger if is_dummy else lightning.loggers.Logger

    class Logger(base):  # type: ignore[misc]  # mypy can't follow a chosen base
        name = "divco"
        version = 0
        log_dir = save_dir = folder

        def __init__(self) -> None:
            super().__init__()
            self.received: dict[str, Tensor | float] = {}

        def log_metrics(self, metrics: Mapping[str, Tensor | float], step: int | None = None) -> None:
            self.received.update(metrics)

        def log_hyperparams(self, *_: object, **__: object) -> None:
            """The trial has its arguments already."""

        def __getattr__(self, name: str) -> object:
            if is_dummy and not name.startswith("_"):
                return super().__getattr__(name)
            raise AttributeError(f"the logger has no {name}: {LOGGER_ADVICE}")

    return Logger()


def _pack_result(key: str, result: Any) -> dict[str, Any]:
    sync = result.meta.sync
    if sync.group is not None:
        raise StepError(f"self.log({result.meta.name!r}) has a sync_dist_group; remove it, and all shards take part")
    names = [field.name for field in dataclasses.fields(result.meta) if field.name != "_sync"]
    options = {name: getattr(result.meta, name) for name in names}
    state = {name: vars(result)[name] for name in _STATE if name in vars(result)}
    return {
        "key": key,
        "is_tensor": result.is_tensor,
        "options": options | {"reduce_fx": result.meta.reduce_fx.__name__},
        "sync": {"_should": sync.should, "rank_zero_only": sync.rank_zero_only, "_op": sync.op},
        "state": {name: _detach(value) for name, value in state.items()},
    }


def _keep_digits(value: object) -> object:
    """A loop's plain numbers are rounded to float32."""
    return torch.tensor(value, dtype=torch.float64, device="cpu") if isinstance(value, (int, float)) else value


def _detach(value: object) -> object:
    return value.detach() if isinstance(value, Tensor) else value
