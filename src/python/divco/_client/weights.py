"""Loads the files of `divco export` into a user's modules.

The files may be a stranger's. So their names only select among a module's tensors, and all other state needs trust.
"""

from __future__ import annotations

import contextlib
import hmac
import pathlib
import warnings
from collections.abc import Mapping, Sequence
from typing import Any, TypeVar

import safetensors.torch
from torch import Tensor, nn

from divco._bundle import digests
from divco._client import comparison
from divco._core import tensors
from divco._core.compiled import join, name_buffers, unwrap
from divco._core.errors import StepError, format_names
from divco._program import AnyPath, Json
from divco._script.loop import Loop
from divco._script.variables import OWNER
from divco._state.captured import MOST_JSON_BYTES, parse_tree, refusing_damage
from divco._state.declared import DeclaredState
from divco._state.found import ROOT, StoredValues, load_found

FACTS = "module.json"

_OWN_TENSORS = "module.own"
_STATE = "module.state"
_TREE = "state.json"
_WHOLE = ""
"""The place of a module that is the step itself. That of a network is its name."""

_BUILT_IN_NETWORKS = ("generator", "discriminator")
_Value = TypeVar("_Value")


def load_export(
    folder: AnyPath, /, *modules: Any, trust_code: bool = False, inexact: bool = False, **networks: Any
) -> None:
    """Loads a folder from `Trial.export` into modules that you have built. It imports nothing from there.

    For a loop, give the result of `main`, its only network, or networks by their names, as in `G=module`.
    For a built-in task, give its generator; with `ema_decay`, it gets the averaged weights.
    A module also gets its extra state and its small frozen tensors. You get a warning if its other attributes differ
    from those of the training. If its large frozen tensors differ, you need `inexact=True`.

    If somebody else has trained or exported it, the modules only get their tensors, and you get a warning about any
    other state. That state can change what your code calls, so it needs `trust_code=True`.

    Raises ValueError if the trial has no such network, and RuntimeError if a module has other tensors.
    Your modules then stay as they were.
    """
    Export(folder, str(folder), trust_code, inexact).load(modules, networks)


class Export:
    """A folder that `divco export` has written. Messages call it `trial`.

    Attributes:
        facts: The content of module.json: see PythonStepExport.cs. Empty for a built-in task.
    """

    def __init__(self, folder: AnyPath, trial: str, trust_code: bool = False, inexact: bool = False):
        paths = sorted(path for path in pathlib.Path(folder).iterdir() if path.is_file())
        self._trial = trial
        self._inexact = inexact
        self._files = {file.stem: file for file in paths if file.suffix == ".safetensors"}
        self._is_trusted = trust_code or _STATE not in self._files or _is_marked(self._files[_STATE])
        self._state = read_file(self._files.pop(_STATE)) if _STATE in self._files else {}
        self.facts: Json = next((read_facts(file) for file in paths if file.name == FACTS), {})

    def load(self, modules: Sequence[Any], networks: Mapping[str, Any]) -> None:
        """See `load_export`. Any exception undoes the loading."""
        targets = self._match(modules, networks)
        notices = comparison.explain_lost(self._trial, self.facts)
        with contextlib.ExitStack() as undo:
            for place, module in targets.items():
                notices += self._load_tensors(module, place, undo)
                notices += self._load_state(module, place, undo)
            if not self._is_trusted and _TREE in self._state:
                notices.append(
                    f"only the weights of {self._trial} were loaded, because the rest of its state isn't known "
                    "to be yours; if you trust all who had it, add trust_code=True"
                )
            if self.facts:
                notices += comparison.compare_attributes(self._trial, targets, self.facts, comparison.BUILD_ALIKE)
            for notice in notices:
                warnings.warn(notice, stacklevel=3)
            undo.pop_all()

    def read_state_dict(self) -> dict[str, Tensor]:
        """See `Trial.state_dict`."""
        weights: dict[str, Tensor] = {}
        for name, file in self._files.items():
            is_whole = name == _OWN_TENSORS or self.facts.get("is_lightning", False)
            weights |= {key if is_whole else f"{name}.{key}": tensor for key, tensor in read_file(file).items()}
        return weights

    def _match(self, modules: Sequence[Any], networks: Mapping[str, Any]) -> dict[str, nn.Module]:
        """Returns the user's modules by their places in the step."""
        names = [name for name in self._files if name != _OWN_TENSORS]
        known = ", ".join(names)
        whole = {}
        if self.facts and len(modules) == 1 and isinstance(unwrap(modules[0]), Loop):
            whole[_WHOLE] = unwrap(modules[0])
            modules = []
        elif len(modules) > len(_BUILT_IN_NETWORKS) or not (modules or networks):
            raise ValueError(f"give each module with the name of its network; those of {self._trial} are {known}")

        changed = [name for name in names if name in self.facts.get("changed", names)]
        positions = changed if len(changed) == len(modules) == 1 else _BUILT_IN_NETWORKS
        named = dict(zip(positions, modules)) | dict(networks)
        if unknown := [name for name in named if name not in names]:
            raise ValueError(
                f"{self._trial} has no {' and no '.join(unknown)}; its networks are {known}. "
                "Give each network by its name, as in NAME=network, or give the divco.Loop that main returns"
            )
        return whole | {name: _join(name, given, self._files[name]) for name, given in named.items()}

    def _read_step(self, step: nn.Module) -> dict[str, Tensor]:
        networks = {key.partition(".")[0] for key in step.state_dict()} | dict(step.named_children()).keys()
        stored: dict[str, Tensor] = {}
        for name, file in self._files.items():
            if name == _OWN_TENSORS:
                stored |= read_file(file)
            elif name in networks:
                stored |= {f"{name}.{key}": tensor for key, tensor in read_file(file).items()}
            elif name in self.facts["changed"]:
                raise ValueError(
                    f"{type(step).__name__} has no {name}; "
                    f"give the whole module, or a network by name: load_export(folder, {name}=...)"
                )
        return stored

    def _load_tensors(self, module: nn.Module, place: str, undo: contextlib.ExitStack) -> list[str]:
        """Loads a state_dict. The module keeps its large frozen tensors; returns a warning if those differ."""
        stored = self._read_step(module) if place == _WHOLE else read_file(self._files[place])
        frozen = _select(self.facts.get("frozen", {}), place)
        whole = module.state_dict(keep_vars=True)
        live = tensors.unwrap(whole)
        keys = {join(key): key for key in live}
        kept = {name: live[key] for name, key in keys.items() if name in frozen}
        own = tensors.unwrap(dict([*module.named_parameters(), *module.named_buffers()]))
        for tensor in set(own.values()) - set(kept.values()):
            _preserve(tensor, undo)

        advice = "Create the module with the trial's arguments" + (", or call trial.load()" if self.facts else "")
        given = {keys.get(name, name): one for name, one in stored.items()}
        given = _repeat_for_owner(given, live) | given
        frozen = _repeat_for_owner(frozen, {name: live[key] for name, key in keys.items()}) | frozen
        parts = given.keys() & live.keys() - whole.keys()  # of quantized weights that the training has changed
        try:
            for key in parts:
                live[key].copy_(given.pop(key))
            result = module.load_state_dict(given, strict=False)
        except RuntimeError as error:
            raise RuntimeError(f"{error}\n{advice}") from error
        unloaded = [
            key for key in tensors.unwrap({key: whole.get(key) for key in result.missing_keys}) if key not in parts
        ]
        missing = [name for name in map(join, unloaded) if name not in frozen]
        missing = [name for name in missing if not name.endswith("_extra_state")]
        if missing or result.unexpected_keys:
            raise RuntimeError(
                f"{type(module).__name__} has other tensors than {self._trial} has trained. "
                f"Only in the module: {format_names(missing) or 'none'}. "
                f"Only in the trial: {format_names(result.unexpected_keys) or 'none'}. {advice}"
            )
        return comparison.compare_frozen(self._trial, kept, frozen, self._inexact)

    def _load_state(self, module: nn.Module, place: str, undo: contextlib.ExitStack) -> list[str]:
        """Loads the buffers that a state_dict leaves out, the declared state and the extra state."""
        buffers = name_buffers(module)
        try:
            with refusing_damage():
                for name, stored in _select(self._state, join("buffer", place)).items():
                    buffers[name].data.copy_(stored)
                return self._load_declared(module, place, undo) if self._is_trusted and _TREE in self._state else []
        except StepError as error:
            raise RuntimeError(
                f"{type(module).__name__} can't take the state of {self._trial}: {error}. {comparison.BUILD_ALIKE}"
            ) from error

    def _load_declared(self, module: nn.Module, place: str, undo: contextlib.ExitStack) -> list[str]:
        """Returns a warning if a single network has state that only its step declares."""
        tree = parse_tree(tensors.to_bytes(self._state[_TREE]))["declared"]
        device = next((str(weight.device) for weight in module.parameters()), "cpu")
        declared = DeclaredState(module, device, inside=place)
        notices = self._load_found(module, place, device, undo)
        before = declared.capture().copy()
        undo.callback(declared.install, before.tree, before.tensors.__getitem__)
        declared.install(tree if place == _WHOLE else declared.select(tree), self._state.__getitem__)
        left_out = [path for path in declared.list_undeclared(tree) if f"{path}.".startswith(f"{place}.")]
        if not left_out:
            return notices
        return [
            *notices,
            f"{type(module).__name__} didn't get {format_names(left_out)} of {self._trial}, because it doesn't "
            "declare that state itself; load the whole module",
        ]

    def _load_found(self, module: nn.Module, place: str, device: str, undo: contextlib.ExitStack) -> list[str]:
        """Loads the undeclared state that lies in a module, but never the variables of the user's code."""
        stored = StoredValues.parse(self._state, self._state.__getitem__)
        scope = join(ROOT, place)
        left_out = load_found(unwrap(module), stored, device, place, undo)
        own = [name for name in left_out if place == _WHOLE or name.startswith(f"{scope}.")]
        return comparison.explain_left_out(self._trial, module, own)


def _is_marked(file: pathlib.Path) -> bool:
    """Returns True if this user has exported the file from a trusted checkpoint: see Trust.cs."""
    with file.open("rb") as stream:
        content = f"exported {digests.hash_stream(stream)}"
    return (digests.find_store() / "trusted" / hmac.new(b"", content.encode(), "sha256").hexdigest()).exists()


def _preserve(tensor: Tensor, undo: contextlib.ExitStack) -> None:
    if not tensor.is_meta and not nn.parameter.is_lazy(tensor):
        undo.callback(_restore, tensor, tensor.detach().to("cpu", copy=True))


def _restore(tensor: Tensor, values: Tensor) -> None:
    """Leaves unchanged tensors alone, because nothing can write to some of them."""
    if tensors.checksum(tensor) != tensors.checksum(values):
        tensor.data.copy_(values)


def _repeat_for_owner(named: Mapping[str, _Value], live: Mapping[str, Tensor]) -> dict[str, _Value]:
    """Returns values by the second keys that their tensors have in a module whose method is the loop."""
    by_id = {id(live[key]): value for key, value in named.items() if key in live}
    return {key: by_id[id(one)] for key, one in live.items() if key.startswith(f"{OWNER}.") and id(one) in by_id}


def _select(named: Mapping[str, _Value], place: str) -> dict[str, _Value]:
    """Returns the values whose names lie in a place, by their names there."""
    prefix = f"{place}." if place else ""
    return {name.removeprefix(prefix): value for name, value in named.items() if name.startswith(prefix)}


def _join(name: str, given: Any, file: pathlib.Path) -> nn.Module:
    """Turns the networks of two domains into one module. Returns a single one as it is."""
    if isinstance(given, nn.Module):
        return given
    parts = sorted({key.partition(".")[0] for key in read_file(file)})
    if len(parts) != len(given):
        raise ValueError(f"{name}: expected a module, or one for each of {format_names(parts)}; found {len(given)}")
    return nn.ModuleDict(dict(zip(parts, given)))


def read_facts(path: AnyPath) -> Json:
    """Returns the content of a JSON file. Raises ValueError if it's damaged."""
    try:
        with open(path, "rb") as file:
            return parse_tree(file.read(MOST_JSON_BYTES + 1))
    except StepError as error:
        raise ValueError(f"{path} is damaged ({error.__cause__}); export the trial again") from error


def read_file(path: AnyPath) -> dict[str, Tensor]:
    """Returns the tensors of a safetensors file. Raises ValueError if it's damaged."""
    try:
        mapped = safetensors.torch.load_file(path)
    except safetensors.SafetensorError as error:
        raise ValueError(f"{path} is damaged ({error}); export the trial again") from error

    # These tensors would change with the file, and their addresses may not suit their types.
    return {name: tensor.clone() for name, tensor in mapped.items()}
