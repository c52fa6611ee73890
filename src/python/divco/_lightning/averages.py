"""Finds the weights that a callback validates in place of the trained ones, such as an EMA.

Lightning's rule is that the callback's `on_save_checkpoint` puts them into the checkpoint's "state_dict".
"""

import contextlib
from collections.abc import Iterator
from typing import Any
from unittest import mock

from torch import Tensor

from divco._core import tensors
from divco._core.errors import StepError

MISMATCH = (
    "validates other weights than its checkpoints have for load() and export, so those won't give its metrics. "
    "If a hook swaps an average in, make it a callback's, update it before the validation, and put it into "
    'checkpoint["state_dict"] in on_save_checkpoint, as EMAWeightAveraging does'
)

_STARTS = ("on_validation_start", "on_validation_epoch_start")


def read(lightning: Any, trainer: Any) -> dict[int, Tensor]:
    """Returns the tensors that callbacks would save in place of the module's, by the ids of those.

    Raises StepError if a callback changes the module meanwhile, because the training would depend on its checkpoints.
    """
    callbacks = [callback for callback in trainer.callbacks if _may_swap(lightning, callback)]
    if not callbacks or trainer.fit_loop.total_batch_idx < 0:
        return {}

    module = trainer.lightning_module
    before = _checksum_trained(module)
    checkpoint = {
        "epoch": trainer.current_epoch,
        "global_step": trainer.global_step,
        "state_dict": module.state_dict(),
        "callbacks": {callback.state_key: callback.state_dict() for callback in callbacks},
        "optimizer_states": [optimizer.state_dict() for optimizer in trainer.optimizers],
    }
    for callback in callbacks:
        callback.on_save_checkpoint(trainer, module, checkpoint)
        if _checksum_trained(module) != before:
            raise StepError(
                f"{type(callback).__name__}.on_save_checkpoint changes the module's weights, so the training would "
                'depend on its checkpoints; leave them alone, and assign other tensors to checkpoint["state_dict"]'
            )

    saved = checkpoint.get("state_dict", {})
    live = module.state_dict(keep_vars=True)
    return {id(tensor): saved[key] for key, tensor in live.items() if _replaces(saved.get(key), tensor)}


@contextlib.contextmanager
def noting_swap(trainer: Any) -> Iterator[dict[str, str]]:
    """Surrounds a validation. The result gets the checksums of the weights that its first hooks have replaced."""
    loop = trainer.fit_loop.epoch_loop.val_loop
    module = trainer.lightning_module
    start = loop._on_evaluation_start
    start_epoch = loop._on_evaluation_epoch_start
    before: dict[str, str] = {}
    swapped: dict[str, str] = {}

    def note_and_start() -> None:
        before.update(_checksum_trained(module))  # after eval(), which load() calls too
        start()

    def start_epoch_and_compare() -> None:
        start_epoch()
        swapped.update(_checksum_trained(module).items() - before.items())

    with mock.patch.multiple(
        loop, _on_evaluation_start=note_and_start, _on_evaluation_epoch_start=start_epoch_and_compare
    ):
        yield swapped


def are_lost(lightning: Any, trainer: Any, swapped: dict[str, str]) -> bool:
    """Returns True if a checkpoint of the present state wouldn't have the weights from `noting_swap`."""
    # Checkpoints get the weights of a schedule-free optimizer from its own method.
    if not swapped or any(hasattr(optimizer, "eval") for optimizer in trainer.optimizers):
        return False
    averages = read(lightning, trainer)
    saved = {name: averages.get(id(one), one) for name, one in trainer.lightning_module.named_parameters()}
    return not swapped.items() <= tensors.checksum_each(tensors.unwrap(saved)).items()


def _may_swap(lightning: Any, callback: Any) -> bool:
    """The hook of any other callback may be slow, or write files, so divco doesn't call it."""

    def has(hook: str) -> bool:
        return bool(lightning.utilities.model_helpers.is_overridden(hook, callback, lightning.Callback))

    return has("on_save_checkpoint") and any(map(has, _STARTS))


def _replaces(saved: object, live: object) -> bool:
    if not isinstance(saved, Tensor) or not isinstance(live, Tensor) or tensors.is_wrapper(live) or live.is_sparse:
        return False
    return (saved.shape, saved.dtype) == (live.shape, live.dtype) and saved.data_ptr() != live.data_ptr()


def _checksum_trained(module: Any) -> dict[str, str]:
    trained = {name: weight for name, weight in module.named_parameters() if weight.requires_grad}
    return tensors.checksum_each(tensors.unwrap(trained))
