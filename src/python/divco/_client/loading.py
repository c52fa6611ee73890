"""Builds a trial's step in the user's own process, from the result of `divco load`: see PythonStepLoading.cs."""

import functools
import warnings
from collections.abc import Collection, Iterable

import torch
from torch import nn

from divco._bundle import bundle
from divco._child.patches.without_fsdp import keeping_whole
from divco._child.state.state import StoredFile, read_found, read_tree
from divco._child.training.optimizers import AVERAGE
from divco._child.training.step import Step
from divco._client import comparison
from divco._client.local_worker import LocalWorker
from divco._client.stored_imports import StoredImports
from divco._core import tensors
from divco._core.errors import ChangedError, StepError, add_note, format_names
from divco._core.placement import Redirection
from divco._lightning.step import LightningStep
from divco._program import Json
from divco._script.loop import Loop, loaded_loops
from divco._state.declared import DeclaredState
from divco._state.found import ROOT, StoredValues, load_found

_LIGHTNING_ADVICE = "If a value comes from the data, a clock or an unseeded generator, keep it in a buffer"
_LOOP_ADVICE = "load() has run your setup again, so a time or the folder of a log may differ without harm"
_GPU_ADVICE = 'The CPU has stood in for a GPU, and draws other random numbers; try load(device="cuda")'


def load_step(trial: str, loading: Json, device: str | torch.device | None, inexact: bool = False) -> nn.Module:
    """See `Trial.load`."""
    outline = loading["outline"]
    if device is None:
        default = torch.get_default_device()
        device = "cpu" if default.type == "meta" else default
    loader = _Loader(str(torch.device(device)), inexact)
    try:
        notices = loader.run(trial, loading)
    except StepError as error:
        raise RuntimeError(f"can't load {trial}: {error}") from error
    except Exception as error:
        if loader.has_replaced_gpu:
            add_note(error, _GPU_ADVICE)
        raise
    if loader.has_replaced_gpu:
        notices = [f"{notice}. {_GPU_ADVICE}" for notice in notices]
    for notice in comparison.explain_lost(trial, outline) + notices:
        warnings.warn(notice, stacklevel=4)
    module = loader.step.module
    if isinstance(module, Loop):
        loaded_loops.add(module)
    return module.release(str(device)) if isinstance(module, LightningStep) else module


class _Loader(LocalWorker):
    def __init__(self, device: str, inexact: bool):
        super().__init__()
        self._inexact = inexact
        self._device = device
        self._redirection = Redirection(device if device.startswith("cuda") else "cpu")

    @property
    def has_replaced_gpu(self) -> bool:
        return self._redirection.is_needed and self._redirection.device == "cpu"

    def run(self, trial: str, loading: Json) -> list[str]:
        """Creates the step, and gives it a checkpoint. Returns warnings."""
        outline = loading["outline"]
        with keeping_whole(self._redirection.device), self.cleanup:
            self.expect(**loading["expect"])
            self.expect_files(**loading["files"])
            self.open(**loading["open"] | {"bundle_file": self._open_file(loading["bundle"])})
            module = self.step.module
            described = outline["attributes"]
            outline = outline | {"attributes": {path: described[path] for path in self._select_returned(described)}}
            advice = _LOOP_ADVICE if isinstance(module, Loop) else _LIGHTNING_ADVICE
            compare = functools.partial(comparison.compare_attributes, trial, {"": module}, outline, advice)
            is_built_alike = not compare()  # loading may change attributes, or correct them
            notices = self._load_weights(trial, self._open_tensors(loading["weights"]), outline["frozen"])
            module.to(self._device)
            if loading["optimizer"] is not None:
                optimizer = self._open_tensors(loading["optimizer"])
                declared = DeclaredState(module, self._device)
                notices += self._load_found(trial, read_found(optimizer))
                declared.install(read_tree(optimizer)["declared"], optimizer.read)
            notices += [] if is_built_alike else compare()
            module.eval()
            return notices

    def _load_weights(self, trial: str, weights: StoredFile, frozen: dict[str, str]) -> list[str]:
        stored = [name for name in frozen if name in weights]
        _copy_weights(self.step, weights, stored)
        kept = {name: tensor for name, tensor in self.step.tensors.items() if name in frozen and name not in stored}
        return comparison.compare_frozen(trial, kept, frozen, self._inexact)

    def _load_found(self, trial: str, stored: StoredValues) -> list[str]:
        """A value that doesn't fit is no error: it may only belong to an object that only exists with the data."""
        left_out = load_found(self.step.module, stored, self._device)
        by_path = {name.removeprefix(f"{ROOT}."): name for name in left_out}
        missed = [by_path[path] for path in self._select_returned(by_path)]
        return comparison.explain_left_out(trial, self.step.module, missed)

    def _select_returned(self, paths: Iterable[str]) -> list[str]:
        """Leaves out the parts of Lightning's Trainer, which the user doesn't get."""
        module = self.step.module
        return module.select_released(paths) if isinstance(module, LightningStep) else list(paths)

    def _load_bundle(self, file: int) -> bundle.Bundle:
        source = super()._load_bundle(file)
        source.skip_data()
        self.cleanup.enter_context(StoredImports(source).creating())
        return source

    def _create_redirection(self) -> Redirection:
        return self._redirection

    def _open_tensors(self, copied: Json) -> StoredFile:
        return StoredFile(self._open_file(copied["path"]), copied["entries"])

    def _open_file(self, path: str) -> int:
        return self.cleanup.enter_context(open(path, "rb")).fileno()


@torch.no_grad()
def _copy_weights(step: Step, weights: StoredFile, frozen: Collection[str]) -> None:
    """Gives the step the averages of a schedule-free optimizer or of Lightning, or the weights that have none.

    Args:
        frozen: The names of the tensors in the file that the training hasn't changed.

    Raises ChangedError unless the checkpoint and the step together have all tensors of the training.
    """
    _check_weights(step, weights, frozen)
    for name, tensor in step.tensors.items():
        # Nothing can write to the others, so they have their values already.
        if name in weights and not tensors.is_expanded(tensor) and not tensor.is_inference():
            tensor.copy_(weights.read(name + AVERAGE if name + AVERAGE in weights else name))


def _check_weights(step: Step, weights: StoredFile, frozen: Collection[str]) -> None:
    live = step.tensors
    stored = weights.entries
    for name, tensor in live.items():
        is_needed = name in stored or name in step.trained
        if is_needed and (name not in stored or stored[name]["shape"] != list(tensor.shape)):
            raise ChangedError(f"the loop's tensor {name} is new, or has another shape than in the checkpoint")
    needed = [name for name in stored if name not in frozen]
    if gone := [name for name in needed if name not in live and name.removesuffix(AVERAGE) not in live]:
        raise ChangedError(f"the loop no longer has the checkpoint's tensors {format_names(gone)}")
