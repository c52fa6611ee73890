"""A second copy of a step with FSDP, constructed with FSDP switched off. Shard 0 needs it to sample alone."""

import contextlib
import functools
from collections.abc import Iterator
from typing import NoReturn

from torch import Tensor

from divco._child.patches.without_fsdp import keeping_whole
from divco._child.training import construction
from divco._child.training.optimizers import Optimizers
from divco._child.training.state import object_graph
from divco._child.training.step import Step
from divco._core import oom, switches, tensors
from divco._core.errors import StepError, format_names, format_traceback, summarize
from divco._state.found import ROOT

_PURPOSE = "for samples and load(), divco runs your setup with FSDP switched off"


class WholeStep:
    """It's constructed at its first use, and waits on the host between two uses.

    Args:
        split: The step that trains.
        loads_data: True if that one's `load_data` was called.
    """

    def __init__(self, split: Step, constructor: construction.Constructor, loads_data: bool):
        self._split = split
        self._constructor = constructor
        self._loads_data = loads_data

    @functools.cached_property
    def checksums(self) -> dict[str, str]:
        """Those of the weights that the constructor gives."""
        return tensors.checksum_each(tensors.unwrap(self._step.parameters))

    @contextlib.contextmanager
    def lending(self) -> Iterator[Step]:
        """Yields the step on the device, as it was constructed. The caller must undo its changes."""
        step = self._step
        with contextlib.ExitStack() as stack:
            stack.enter_context(keeping_whole(step.device))
            for module in self._split.split.units.list_modules():
                stack.enter_context(module.register_forward_pre_hook(_refuse_call, prepend=True))
            stack.callback(_move_weights, step, "cpu")
            _move_weights(step, step.device)
            yield step

    @functools.cached_property
    def _step(self) -> Step:
        """The constructor may assign variables that the training uses too."""
        shared = object_graph.Snapshot({ROOT: self._split.module}, self._split.tensors.values())
        try:
            with keeping_whole(self._split.device), switches.preserve():
                step = self._construct()
        except (ArithmeticError, AssertionError, AttributeError, LookupError, RuntimeError, TypeError) as error:
            if isinstance(error, StepError) or oom.is_out_of_memory(error):
                raise
            raise StepError(
                f"{_PURPOSE}, and that has failed with {summarize(error)}. The weights are plain tensors there, so "
                f"check isinstance(weight, DTensor) before you use their parts\n{format_traceback(error)}"
            ) from error
        finally:
            shared.restore()
        if step.split.pieces:
            raise StepError(
                f"{_PURPOSE}, but {format_names(step.split.pieces)} are still split. Create and wrap the networks in "
                "main, not at the top of a file, and use no tensor parallelism"
            )
        _move_weights(step, "cpu")
        return step

    def _construct(self) -> Step:
        """Follows `Worker.open`."""
        constructor = self._constructor
        module = constructor.create(constructor.seed)
        constructor.load_data(module, self._loads_data)
        constructor.start(module)
        step = Step(module, constructor.device)
        with constructor.source.watch(), constructor.redirection.applying():
            step.declare_state(Optimizers(step).list_objects())
        return step


def _move_weights(step: Step, device: str) -> None:
    """Unlike `Module.to`, it keeps the objects of the buffers."""
    weights: list[Tensor] = [weight for weight in step.parameters.values() if tensors.is_storable("", weight)]
    for weight in weights:
        weight.data = weight.data.to(device)


def _refuse_call(*_: object) -> NoReturn:
    raise StepError(
        f"{_PURPOSE}, but sample or measure (in divco.Loop: validate) calls a network of the training, "
        "which only has a part of its weights. "
        "Keep the network in an attribute of the module or in a variable of main, not in a global one"
    )
