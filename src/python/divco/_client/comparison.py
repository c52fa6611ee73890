"""Finds the reasons why a loaded module may not compute what its trial has measured."""

from collections.abc import Mapping

from torch import Tensor, nn

from divco._core import tensors
from divco._core.compiled import join
from divco._core.errors import format_names
from divco._program import Json
from divco._state import descriptions

BUILD_ALIKE = "trial.load() builds the module with the trial's arguments and seed"


def explain_left_out(trial: str, module: nn.Module, names: list[str]) -> list[str]:
    """Returns a warning if a module didn't get some of the undeclared state that a checkpoint holds."""
    if not names:
        return []
    return [
        f"{type(module).__name__} didn't get {format_names(names)}, which {trial} has changed. "
        "If you need such a value, keep it in an object that exists before the training"
    ]


def explain_lost(trial: str, facts: Json) -> list[str]:
    """Returns warnings if the checkpoint lacks state that an audit has found, or the weights that were validated."""
    return [f"{trial} {one['warning']}" for one in (facts.get("carried"), facts) if one and one.get("warning")]


def compare_frozen(trial: str, live: Mapping[str, Tensor], checksums: Mapping[str, str], inexact: bool) -> list[str]:
    """Raises RuntimeError if tensors that a checkpoint leaves out aren't those of the training.

    With `inexact`, it returns that as a warning.
    """
    changed = [name for name, checksum in tensors.checksum_each(live).items() if checksum != checksums[name]]
    if not changed:
        return []
    difference = (
        f"the frozen tensors {format_names(changed)} have other values or types than in the training of {trial}, and "
        "its checkpoints leave out large and quantized ones. If they come from files, use those of the training"
    )
    if not inexact:
        raise RuntimeError(f"{difference}; to load the module with these, pass inexact=True")
    return [difference]


def compare_attributes(trial: str, modules: Mapping[str, nn.Module], facts: Json, advice: str) -> list[str]:
    """Returns a warning if modules weren't built like the trial's. Their keys are their paths in the step."""
    differences = descriptions.list_differences(_describe(modules), facts["attributes"])
    if not differences:
        return []
    return [
        f"the module wasn't built like that of {trial}, so it may give other results: it differs in "
        f"{format_names(differences)}, which no checkpoint holds. {advice}"
    ]


def _describe(modules: Mapping[str, nn.Module]) -> dict[str, descriptions.Description]:
    return {
        join(place, path): description
        for place, module in modules.items()
        for path, description in descriptions.describe(module).items()
    }
