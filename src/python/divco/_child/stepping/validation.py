"""Runs a loop's own validation, in every shard, as a part of its training."""

import contextlib
from collections.abc import Iterator
from typing import Any

import torch
from torch.utils.data import DistributedSampler

from divco._child.data import persistent_workers
from divco._child.data.cursor import Taken
from divco._child.data.feed import Feed
from divco._child.process import user_warnings
from divco._child.process.backend_flags import Switches
from divco._child.stepping.positions import Positions
from divco._child.training.step import Step
from divco._child.training.validation_results import Results, read_results
from divco._core import messages, progress
from divco._core.replacing import Replacing
from divco._lightning import averages
from divco._lightning.step import LightningStep
from divco._script.loop import Loop
from divco._state import objects

WITHOUT_EPOCHS = 1000
"""The steps between two validations if the data have no length."""

_FEW = 5


def validates(module: torch.nn.Module) -> bool:
    """Returns True if a loop or a LightningModule has a validation."""
    return module.validates if isinstance(module, LightningStep) else "validate" in vars(module)


def wants_epochs(module: torch.nn.Module) -> bool:
    """Returns True for a loop that validates after each epoch, if its data have a length."""
    return isinstance(module, Loop) and validates(module) and module.validate_every is None


def explain_lost_weights(module: torch.nn.Module) -> str | None:
    """Returns a warning if Lightning has validated weights that checkpoints don't give back. Otherwise None."""
    return averages.MISMATCH if isinstance(module, LightningStep) and module.has_lost_weights else None


class Validation:
    """Decides when a loop validates, and calls its function. Lightning's Trainer does both by itself.

    Args:
        is_stored: True for a sweep that began when all modes returned after a validation.

    Attributes:
        pictures: Those of the latest validation.
    """

    def __init__(self, step: Step, feed: Feed, switches: Switches, positions: Positions, shard: int, is_stored: bool):
        self.pictures: list[messages.ValidationPicture] = []
        self._step = step
        self._feed = feed
        self._switches = switches
        self._positions = positions
        self._shard = shard
        self._is_stored = is_stored
        self._epoch_steps = feed.plan.epoch_steps
        self._persistent = persistent_workers.select(vars(step.module).get(objects.VALIDATION_LOADERS, []))
        self._collect_workers()  # the setup may have validated, as Lightning's sanity check does

    @property
    def follows_epochs(self) -> bool:
        """True if a loop validates after each epoch."""
        return wants_epochs(self._step.module) and self._epoch_steps is not None

    @property
    def first_step(self) -> int | None:
        """The number of completed steps at the first validation. None if there is none, or if that's unknown."""
        module: Any = self._step.module
        if not validates(module):
            return None
        if isinstance(module, LightningStep):
            return module.count_steps_to_validation()
        return module.validate_every or self._epoch_steps or WITHOUT_EPOCHS

    def prepare_step(self) -> None:
        """Prepares Lightning's loaders, since any step may validate."""
        if isinstance(self._step.module, LightningStep):
            self._prepare_workers()

    def take_from_lightning(self) -> dict[str, float] | None:
        """Returns the metrics if Lightning has validated in the latest step. Otherwise None."""
        module = self._step.module
        if not isinstance(module, LightningStep):
            return None
        self._collect_workers()
        logged = module.take_validation()
        return None if logged is None else self._keep(self._read(logged))

    def run(self, step: int, epoch: int) -> dict[str, float]:
        """Validates after `step` completed steps, the last of which was in `epoch`. Only shard 0 returns metrics."""
        module: Any = self._step.module
        self._switches.check(self._step.body)  # or the validation would get the blame
        position = self._positions.select_for_validation(step, epoch)
        self._prepare_workers()
        with (
            self._patch_sampler_epochs(epoch),
            persistent_workers.lending(persistent_workers.select(self._feed.source.list_loaders()), step),
            self._step.split.settling("validate"),
            torch.enable_grad(),
            _restoring_modes(module, [module] if self._is_stored else None),
            progress.reporting(),
        ):
            try:
                result = module.validate(**position)
                self._collect_workers()
            finally:
                persistent_workers.end(self._persistent)
        self._switches.check("validate")
        self._step.check_parameters()
        self._step.keep_assigned_buffers()
        return self._keep(self._read(result))

    def list_warnings(self, steps: int | None, epochs: int | None) -> list[str]:
        """Returns advice if a trial with so many steps, or else epochs, hardly validates by default."""
        module = self._step.module
        if not wants_epochs(module):
            return []
        if self._epoch_steps:
            count = epochs or (steps or 0) / self._epoch_steps
            rule = "after each epoch"
        else:
            count = (steps or 0) // WITHOUT_EPOCHS
            rule = f"every {WITHOUT_EPOCHS} steps, because its data have no length"
        if count >= _FEW:
            return []
        return [
            f"has fewer than {_FEW} validations, because it validates {rule}; "
            "for more points on its curves, give divco.Loop a number of steps as validate_every"
        ]

    def is_due(self, step: int, taken: Taken) -> bool:
        """Returns True if a loop must `run` its validation after `step` completed steps."""
        module = self._step.module
        if not isinstance(module, Loop) or not validates(module):
            return False
        if self.follows_epochs:
            return taken.is_last_batch
        return step % (module.validate_every or WITHOUT_EPOCHS) == 0

    def _patch_sampler_epochs(self, epoch: int) -> contextlib.ExitStack:
        """Brings the training's DistributedSampler to its epoch until the stack closes, in case `validate` reads it.

        A rehearsal may have begun the next epoch. This calls no `set_epoch`, because nothing could undo that of a user.
        """
        patches = contextlib.ExitStack()
        for part in vars(self._step.module).get(objects.LOADERS, []):
            if isinstance(part, DistributedSampler):
                patches.enter_context(Replacing(part, epoch=epoch))
        return patches

    def _prepare_workers(self) -> None:
        persistent_workers.prepare(self._persistent, self._feed.progress.validation_workers)

    def _collect_workers(self) -> None:
        if self._persistent:
            self._feed.keep_validation_workers(persistent_workers.collect(self._persistent))

    def _read(self, result: Any) -> Results:
        if self._shard == 0 and (warning := explain_lost_weights(self._step.module)):
            user_warnings.add(warning)
        return read_results(result) if self._shard == 0 else Results({}, [])

    def _keep(self, results: Results) -> dict[str, float]:
        self.pictures = results.pictures
        return results.metrics


@contextlib.contextmanager
def _restoring_modes(module: torch.nn.Module, networks: list[torch.nn.Module] | None) -> Iterator[None]:
    """Calls `train()` on each network that has left that mode, because a LoRA may undo a merge there.

    Args:
        networks: None for those whose own mode has changed. In any other, the validation has frozen some layers.
    """
    modes = {layer: layer.training for layer in module.modules()}

    def restore(network: torch.nn.Module) -> None:
        for layer in network.modules():
            if layer.training != modes.get(layer, layer.training):
                layer.train(modes[layer])
                layer.training = modes[layer]  # its own train() may ignore the mode
                restore(layer)  # that has also switched its parts, which another network may have restored before

    yield
    for network in networks or [one for one in _list_networks(module) if one.training != modes.get(one, one.training)]:
        restore(network)


def _list_networks(module: torch.nn.Module) -> Iterator[torch.nn.Module]:
    """A module without `forward`, or a wrapper, also stands for the networks in it."""
    yield module
    has_forward = type(module).forward is not torch.nn.Module.forward
    if isinstance(module, Loop) or not has_forward or module._modules.keys() & {"module", "_orig_mod"}:
        for child in module.children():
            yield from _list_networks(child)
