"""Refuses the libraries that split a training in ways which no checkpoint could hold, as soon as one is set up."""

import contextlib
import functools
from collections.abc import Callable
from typing import Any, NoReturn
from unittest import mock

from divco._child.patches import imports
from divco._core.errors import StepError

_SPLIT_STATE = "use FSDP, which splits the optimizer's state too"
_REFUSED = {
    "torch.distributed.optim.zero_redundancy_optimizer": ("ZeroRedundancyOptimizer", "ZeroRedundancyOptimizer"),
    "torch.distributed.pipelining.stage": ("_PipelineStageBase", "pipeline parallelism"),
    "deepspeed.runtime.config": ("DeepSpeedConfig", "DeepSpeed"),
    "colossalai.booster.booster": ("Booster", "ColossalAI"),
}
"""For each module, the class that every use creates, and the name that users know."""


def refusing(locate_caller: Callable[[], str]) -> contextlib.AbstractContextManager[None]:
    """Returns a context in which those classes raise StepError. Importing them stays harmless."""

    def patch(class_name: str, feature: str, module: Any) -> contextlib.AbstractContextManager[Any]:
        def refuse(*_: object, **__: object) -> NoReturn:
            raise StepError(f"{locate_caller()} uses {feature}, whose state divco can't save; {_SPLIT_STATE}")

        kind = getattr(module, class_name, None)
        return contextlib.nullcontext() if kind is None else mock.patch.object(kind, "__init__", refuse)

    return imports.patching({name: functools.partial(patch, *refused) for name, refused in _REFUSED.items()})
