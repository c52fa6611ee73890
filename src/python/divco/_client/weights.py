"""Loads the files of `divco export` into a user's modules."""

from __future__ import annotations

import json
import pathlib
import warnings
from collections.abc import Mapping, Sequence
from typing import Any

import safetensors.torch
from torch import Tensor, nn

from divco._core import tensors
from divco._core.errors import format_names
from divco._program import AnyPath, Json
from divco.steps import Update

_OWN_TENSORS = "step.own"
_FROZEN = "frozen.json"
_IN_RECIPES = {"generator": "G", "discriminator": "D"}


def load_export(trial: str, export: Json, modules: Sequence[Any], networks: Mapping[str, Any]) -> None:
    """See `Trial.load_into`. `export` is the result of the command."""
    paths = [pathlib.Path(file) for file in export["files"]]
    files = {file.stem: file for file in paths if file.suffix == ".safetensors"}
    names = [name for name in files if name != _OWN_TENSORS]
    known = ", ".join(names)
    frozen: dict[str, str] = next((json.loads(file.read_text()) for file in paths if file.name == _FROZEN), {})
    has_step = export.get("frozen") is not None
    if has_step and len(modules) == 1 and _is_step(modules[0]):
        _load(trial, modules[0], _read_step(modules[0], files), frozen)
        modules = []
    elif len(modules) > len(_IN_RECIPES) or not (modules or networks):
        raise ValueError(f"give each module with the name of its network; those of {trial} are {known}")

    positions = names if len(names) == len(modules) == 1 else _IN_RECIPES
    named = dict(zip(positions, modules)) | dict(networks)
    stems = {name: name if name in files else _IN_RECIPES.get(name, name) for name in named}
    if unknown := [name for name, stem in stems.items() if stem not in files]:
        raise ValueError(
            f"{trial} has no {' and no '.join(unknown)}; its networks are {known}. "
            "Give the whole step, or a network by name: load_into(NAME=module)"
        )
    for name, stem in stems.items():
        stored = read_file(files[stem])
        module = _join(name, named[name], stored)
        if has_step:
            own = {key.partition(".")[2]: checksum for key, checksum in frozen.items() if key.startswith(f"{stem}.")}
            _load(trial, module, stored, own)
        else:
            module.load_state_dict(stored)


def _is_step(module: Any) -> bool:
    members = [value for owner in (module, *type(module).__mro__) for value in getattr(owner, "__dict__", {}).values()]
    return any(isinstance(getattr(member, "divco_method", None), Update) for member in members)


def _join(name: str, given: Any, stored: Mapping[str, Tensor]) -> nn.Module:
    """Turns the networks of two domains into one module, as `Cycle` has them. Returns a single one as it is."""
    if isinstance(given, nn.Module):
        return given
    parts = sorted({key.partition(".")[0] for key in stored})
    if len(parts) != len(given):
        raise ValueError(f"{name}: expected a module, or one for each of {format_names(parts)}; found {len(given)}")
    return nn.ModuleDict(dict(zip(parts, given)))


def _read_step(step: nn.Module, files: Mapping[str, pathlib.Path]) -> dict[str, Tensor]:
    state: dict[str, Tensor] = {}
    for name, file in files.items():
        if name == _OWN_TENSORS:
            state |= read_file(file)
        elif hasattr(step, name):
            state |= {f"{name}.{key}": tensor for key, tensor in read_file(file).items()}
        else:
            raise ValueError(
                f"{type(step).__name__} has no {name}; give the whole step, or a network by name: load_into({name}=...)"
            )
    return state


def _load(trial: str, module: nn.Module, stored: Mapping[str, Tensor], frozen: Mapping[str, str]) -> None:
    """Loads the stored tensors. The module keeps its extra state and its frozen tensors, which have checksums."""
    state = module.state_dict()
    keys = {_drop_wrappers(key): key for key in state}
    kept = {name for name in keys.keys() - stored.keys() if name in frozen or name.endswith("_extra_state")}
    loaded = {keys.get(name, name): tensor for name, tensor in stored.items()}
    result = module.load_state_dict(loaded, strict=False)
    missing = [key for key in result.missing_keys if _drop_wrappers(key) not in kept]
    if missing or result.unexpected_keys:
        raise RuntimeError(
            f"{type(module).__name__} has other tensors than {trial} has trained. Only in the module: "
            f"{format_names(missing) or 'none'}. Only in the trial: {format_names(result.unexpected_keys) or 'none'}. "
            "Create the module with the trial's arguments"
        )

    checksums = tensors.checksum_each({name: state[keys[name]] for name in frozen if name in kept})
    if changed := [name for name, checksum in checksums.items() if checksum != frozen[name]]:
        warnings.warn(
            f"{type(module).__name__}'s frozen tensors {format_names(changed)} have other values or types than in the "
            f"training of {trial}, and its checkpoints don't hold them. If the results depend on them, load them from "
            "the files that the training has used",
            stacklevel=4,
        )


def _drop_wrappers(key: str) -> str:
    """Returns a key as exports have it, without the part that torch.compile adds."""
    return key.replace("_orig_mod.", "")


def read_file(path: AnyPath) -> dict[str, Tensor]:
    """Returns the tensors of a safetensors file. Raises ValueError if it's damaged."""
    try:
        mapped = safetensors.torch.load_file(path)
    except safetensors.SafetensorError as error:
        raise ValueError(f"{path} is damaged ({error}); export the trial again") from error

    # These tensors would change with the file, and their addresses may not suit their types.
    return {name: tensor.clone() for name, tensor in mapped.items()}
