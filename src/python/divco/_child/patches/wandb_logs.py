"""Keeps a step that runs more than once from reaching Weights & Biases twice."""

import contextlib
from typing import Any

from divco._child.patches import imports
from divco._core.replacing import Replacing


def muting() -> contextlib.AbstractContextManager[None]:
    """Drops what a block logs. `wandb.log` is bound to its run already, so this replaces the method that it calls."""
    return imports.patching({"wandb.sdk.wandb_run": _mute})


def _mute(module: Any) -> Replacing:
    return Replacing(module.Run, _log=lambda *_, **__: None)
