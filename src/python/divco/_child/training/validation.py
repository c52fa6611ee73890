"""Runs a loop's own validation, in every shard, as a part of its training."""

import contextlib
import random
from collections.abc import Iterator
from typing import Any
from unittest import mock

import numpy
import torch
from torch.utils.data import DistributedSampler, dataloader

from divco._child.process import user_warnings
from divco._child.process.backend_flags import Switches
from divco._child.training.positions import Positions
from divco._child.training.seeds import Generators
from divco._child.training.step import Step
from divco._child.training.validation_results import Results, read_results
from divco._core import messages, progress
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


def explain_lost_weights(module: torch.nn.Module) -> str | None:
    """Returns a warning if Lightning has validated weights that checkpoints don't give back. Otherwise None."""
    return averages.MISMATCH if isinstance(module, LightningStep) and module.has_lost_weights else None


class Validation:
    """Decides when a loop validates, and calls its function. Lightning's Trainer does both by itself.

    Args:
        generators: Those of the training.
        epoch_steps: The steps of the first epoch. None if the data have no length.

    Attributes:
        pictures: Those of the latest validation.
    """

    def __init__(
        self,
        step: Step,
        generators: Generators,
        switches: Switches,
        positions: Positions,
        shard: int,
        epoch_steps: int | None,
    ):
        self.pictures: list[messages.ValidationPicture] = []
        self._step = step
        self._switches = switches
        self._positions = positions
        self._shard = shard
        self._epoch_steps = epoch_steps
        self._loaders = vars(step.module).get(objects.VALIDATION_LOADERS, [])
        self._loader_generators = Generators({"validation": self._loaders}, step.device)
        self._generators = [generators, self._loader_generators]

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
        """Seeds the generators of Lightning's loaders, since any step may validate. Seed the step's own afterwards."""
        if self._loaders and isinstance(self._step.module, LightningStep):
            self._loader_generators.seed_validation(self._shard)

    def follow(self, step: int) -> dict[str, float] | None:
        """Validates if that's due after `step` completed steps. Returns the metrics, or else None."""
        module = self._step.module
        if isinstance(module, LightningStep):
            logged = module.take_validation()
            return None if logged is None else self._keep(self._read(logged))
        return self.run(step) if self._is_due(step) else None

    def run(self, step: int) -> dict[str, float]:
        """Validates after `step` completed steps. Only shard 0 returns metrics."""
        module: Any = self._step.module
        self._switches.check(self._step.body)  # or the validation would get the blame
        position = self._positions.find_for_validation(step)
        sampler_epochs = self._patch_sampler_epochs(step)
        self._seed()
        with (
            sampler_epochs,
            self._step.split.settling("validate"),
            torch.enable_grad(),
            _restoring_modes(module),
            progress.reporting(),
        ):
            try:
                result = module.validate(**position)
            finally:
                self._end_workers()
        self._switches.check("validate")
        self._step.check_parameters()
        self._step.keep_assigned_buffers()
        return self._keep(self._read(result))

    def list_warnings(self, steps: int | None, epochs: int | None) -> list[str]:
        """Returns advice if a trial with so many steps, or else epochs, hardly validates by default."""
        module = self._step.module
        if not isinstance(module, Loop) or not validates(module) or module.validate_every is not None:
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

    def _is_due(self, step: int) -> bool:
        module = self._step.module
        if not isinstance(module, Loop) or not validates(module):
            return False
        if module.validate_every is None and self._epoch_steps:
            return self._positions.ends_epoch(step - 1)
        return step % (module.validate_every or WITHOUT_EPOCHS) == 0

    def _patch_sampler_epochs(self, step: int) -> contextlib.ExitStack:
        """Brings the training's DistributedSampler to its epoch until the stack closes, in case `validate` reads it.

        The training only moves copies of it. This calls no `set_epoch`, because nothing could undo that of a user.
        """
        patches = contextlib.ExitStack()
        for part in vars(self._step.module).get(objects.LOADERS, []):
            if isinstance(part, DistributedSampler):
                patches.enter_context(mock.patch.object(part, "epoch", self._positions.find_last_epoch(step)))
        return patches

    def _seed(self) -> None:
        """The global generators get a plain seed, so that a user can repeat a validation after `load()`."""
        for generators in self._generators:
            generators.seed_validation(self._shard)
        random.seed(self._shard)
        numpy.random.seed(self._shard)
        torch.manual_seed(self._shard)

    def _end_workers(self) -> None:
        """Persistent workers would draw on from random numbers that no checkpoint holds."""
        for loader in self._loaders:
            if isinstance(loader, dataloader.DataLoader):
                loader._iterator = None

    def _read(self, result: Any) -> Results:
        if self._shard == 0 and (warning := explain_lost_weights(self._step.module)):
            user_warnings.add(warning)
        return read_results(result) if self._shard == 0 else Results({}, [])

    def _keep(self, results: Results) -> dict[str, float]:
        self.pictures = results.pictures
        return results.metrics


@contextlib.contextmanager
def _restoring_modes(module: torch.nn.Module) -> Iterator[None]:
    """Calls `train()` on each network that has left that mode, because a LoRA may undo a merge there."""
    modes = {layer: layer.training for layer in module.modules()}

    def restore(network: torch.nn.Module) -> None:
        for layer in network.modules():
            if layer.training != modes.get(layer, layer.training):
                layer.train(modes[layer])
                layer.training = modes[layer]  # its own train() may ignore the mode
                restore(layer)  # that has also switched its parts, which another network may have restored before

    yield
    restore(module)
