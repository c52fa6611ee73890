"""Loads the files of `divco export` into a user's modules."""

from __future__ import annotations

import json
import pathlib
import warnings
from collections.abc import Mapping, Sequence

import torch
from torch import Tensor, nn

from ._child import tensors
from ._child.errors import format_names
from ._program import Json

_OWN_TENSORS = "step.own"
_FROZEN = "frozen.json"
_IN_ORDER = ("generator", "discriminator")


def load_export(trial: str, export: Json, modules: Sequence[nn.Module], networks: Mapping[str, nn.Module]) -> None:
    """See `Trial.load_into`. `export` is the result of the command."""
    paths = [pathlib.Path(file) for file in export["files"]]
    files = {file.stem: file for file in paths if file.suffix == ".safetensors"}
    known = ", ".join(name for name in files if name != _OWN_TENSORS)
    has_step = export.get("frozen") is not None
    most = 1 if has_step else len(_IN_ORDER)
    if len(modules) > most or not (modules or networks):
        raise ValueError(f"give each module with the name of its network; those of {trial} are {known}")
    if unknown := networks.keys() - files.keys():
        raise ValueError(f"{trial} has no {' and no '.join(sorted(unknown))}; its networks are {known}")

    if not has_step:
        for name, module in (dict(zip(_IN_ORDER, modules)) | dict(networks)).items():
            _load_floats(module, _read_file(files[name]))
        return

    frozen = next((json.loads(file.read_text()) for file in paths if file.name == _FROZEN), {})
    for step in modules:
        _load(trial, step, _read_step(step, files), frozen)
    for name, module in networks.items():
        own = {key.partition(".")[2]: checksum for key, checksum in frozen.items() if key.startswith(f"{name}.")}
        _load(trial, module, _read_file(files[name]), own)


def _read_step(step: nn.Module, files: Mapping[str, pathlib.Path]) -> dict[str, Tensor]:
    state = {}
    for name, file in files.items():
        if name == _OWN_TENSORS:
            state |= _read_file(file)
        elif hasattr(step, name):
            state |= {f"{name}.{key}": tensor for key, tensor in _read_file(file).items()}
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


def _load_floats(module: nn.Module, state: dict[str, Tensor]) -> None:
    # The files of a built-in task have only float32, so keep the digits of wider constants.
    for key, own in module.state_dict().items():
        is_wide = key in state and own.dtype in (torch.float64, torch.int64, torch.int32)
        if is_wide and torch.equal(own.float().cpu(), state[key].cpu()):
            state[key] = own
    module.load_state_dict(state)


def _read_file(path: pathlib.Path) -> dict[str, Tensor]:
    """Reads a safetensors file that the program has written. The package of that name may not be installed."""
    with path.open("rb") as file:
        length = int.from_bytes(file.read(8), "little")
        header = json.loads(file.read(length))
        return {
            name: tensors.read(file.fileno(), entry | {"offset": 8 + length + entry["data_offsets"][0]})
            for name, entry in header.items()
        }
