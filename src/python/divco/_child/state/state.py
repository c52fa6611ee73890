"""The state of a training, as the tensors of a checkpoint's two files.

The weights' file has the module's tensors by their names, except for frozen ones that are large or quantized. The
optimizer's file has all the rest, and a JSON text that says what its tensors are. The found state and the feed have
their own texts.
"""

import contextlib
import functools
import math
import os
from collections.abc import Callable, Collection, Hashable, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.data.feed import Feed
from divco._child.process import host_memory
from divco._child.state import serialization, shard_parts, shared_tensors
from divco._child.state.found_state import FoundState
from divco._child.training import finite
from divco._child.training.leftovers import GRADIENTS
from divco._child.training.optimizers import AVERAGE, Entry, Optimizers
from divco._child.training.step import Step
from divco._core import messages, split, tensors
from divco._core.compiled import join
from divco._core.errors import ChangedError, StepError, format_names
from divco._lightning.step import LightningStep
from divco._script.variables import OWNER
from divco._state import descriptions
from divco._state.captured import Captured, format_tree, parse_tree
from divco._state.encoding import PREFIX
from divco._state.found import FEED, FOUND, Saved, StoredValues, name_in_file
from divco._state.object_graph import TensorCopy, find_view

TREE = "state.json"
SPLIT = "+split.json"
"""Only for a step with FSDP: see `read_split`."""

LEFTOVERS = "+leftovers"
"""The key of a loop's leftovers and scalers. It also begins their tensors' names, as no attribute can."""
_TREE_KEYS = {"optimizers", "declared", LEFTOVERS, "frozen", "hyperparameters"}

FROZEN_BYTES = 64 << 20
"""The room that a checkpoint has for tensors that the training hasn't changed."""

_FUSED_STATE = ("exp_avg", "exp_avg_sq", "max_exp_avg_sq", "momentum_buffer", "sum")

_LARGE_ELEMENTS = 1 << 16


class StoredFile:
    """A safetensors file whose header the server has checked. Each entry has a name, type, shape and offset."""

    def __init__(self, file: int, entries: list[messages.TensorEntry]):
        self._file = file
        self.entries = {entry["name"]: entry for entry in entries}
        self._files = dict.fromkeys(self.entries, file)

    @staticmethod
    def select_shard(weights: "StoredFile", optimizer: "StoredFile", shard: int) -> list["StoredFile"]:
        """Returns views of a checkpoint's two files, with the tensors that one shard has saved."""
        first, second = ({name: (one._file, one.entries[name]) for name in one.entries} for one in (weights, optimizer))
        views = []
        for whole, selected in zip((weights, optimizer), shard_parts.select(first, second, shard)):
            view = StoredFile(whole._file, [{**entry, "name": name} for name, (_, entry) in selected.items()])
            view._files = {name: file for name, (file, _) in selected.items()}
            views.append(view)
        return views

    def keep_open(self, until: contextlib.ExitStack) -> "StoredFile":
        """Returns a copy that outlasts the message that has brought the file."""
        file = os.dup(self._file)
        until.callback(os.close, file)
        return StoredFile(file, list(self.entries.values()))

    def __contains__(self, name: str) -> bool:
        return name in self.entries

    def has(self, form: messages.TensorForm) -> bool:
        """Returns True if the file has a tensor with this name, type and shape."""
        entry = self.entries.get(form["name"])
        return entry is not None and entry["dtype"] == form["dtype"] and entry["shape"] == form["shape"]

    def read(self, name: str) -> Tensor:
        """Returns a new tensor on the host."""
        entry = self.entries[name]
        if torch.cuda.is_initialized() and math.prod(entry["shape"]) >= _LARGE_ELEMENTS:
            host_memory.release()  # earlier ones have moved to the GPU, but malloc rarely reuses an aligned block
        return tensors.read(self._files[name], entry)

    def locate(self, name: str) -> tuple[int, int]:
        """Returns the file's number, and a tensor's offset in it."""
        return self._files[name], self.entries[name]["offset"]

    def holds(self, content: Mapping[str, Tensor]) -> bool:
        """Returns True if the file has just these tensors, bit for bit."""
        if content.keys() != self.entries.keys():
            return False
        for name, tensor in content.items():
            if not self.has(tensors.describe(name, tensor)):
                return False
            for piece, stored in tensors.read_pieces(*self.locate(name), tensor):
                if (tensors.flatten(piece) != tensors.flatten(stored).to(piece.device)).any():
                    return False
        return True


class LentCopy:
    """The server's files with the present state, which its workers share. They stay open until `close`."""

    def __init__(self) -> None:
        self._files = contextlib.ExitStack()
        self._places: dict[Hashable, tuple[int, int]] = {}
        self._live: list[Tensor] = []
        """They keep other tensors from getting the addresses in `_places`."""

    def add(self, file: StoredFile, live: Mapping[str, Tensor]) -> None:
        file = file.keep_open(self._files)
        for name, tensor in live.items():
            if name in file and (view := find_view(tensor)):
                self._places[view] = file.locate(name)
                self._live.append(tensor.data)

    def copy(self, tensor: Tensor) -> TensorCopy:
        """Returns a copy that needs no memory if the files have the tensor."""
        return TensorCopy(tensor, self._places.get(find_view(tensor)) if self._places else None)

    def close(self) -> None:
        self._files.close()
        self._places.clear()
        self._live.clear()


class State:
    """Saves and loads everything that the rest of a training depends on.

    Attributes:
        initial: The checksum of each of the module's untrained tensors, as the step was created.
        mutable: The module's tensors. A loop may change any of them.
        found: The undeclared state. Files have it, but proofs don't, because it may have times.
        feed: The generators, and the place in the data. Proofs only have their effects, because a library that logs
            may draw at any time.
    """

    def __init__(self, step: Step, optimizers: Optimizers, feed: Feed):
        self.feed = feed
        self.lent = LentCopy()
        self.wrappers = serialization.Wrappers()
        self._step = step
        self._optimizers = optimizers
        self._hyperparameters = _list_hyperparameters(optimizers)
        untrained = {name: tensor for name, tensor in step.tensors.items() if name not in step.trained}
        self.initial = tensors.checksum_each(untrained)
        self._attributes = descriptions.describe(step.module)
        self.mutable = step.tensors
        self._first_grades = finite.read_grades(self.mutable | self.capture().tensors)
        self.found = FoundState(step, list(feed.generators.by_path.values()), lambda: self.capture().tensors)

    @property
    def step(self) -> Step:
        return self._step

    @property
    def optimizers(self) -> Optimizers:
        return self._optimizers

    def list_unchanged(self, names: Collection[str]) -> list[str]:
        """Returns those of some untrained tensors that still have their initial values."""
        live = self._step.tensors
        now = tensors.checksum_each({name: live[name] for name in names})
        return [name for name in names if now[name] == self.initial[name]]

    def list_non_finite(self, stored: Mapping[str, Tensor]) -> list[str]:
        """Returns the tensors of `list_files` that have a NaN or an infinity, unless they were created with one.

        Pending gradients don't count, because a GradScaler or the loop itself may discard them.
        """
        return list(self._select_spoiled(stored))

    def find_spoiled(self) -> dict[str, Tensor]:
        """Like `list_non_finite`, but with the tensors, and without the cost of `list_files`."""
        found = {name_in_file(name): one for name, one in self.found.capture().tensors.items()}
        return self._select_spoiled(self.mutable | self.capture().tensors | found)

    def _select_spoiled(self, stored: Mapping[str, Tensor]) -> dict[str, Tensor]:
        pending = (f"{LEFTOVERS}.{GRADIENTS}.", FOUND, FEED)
        changing = {name: one for name, one in stored.items() if not name.startswith(pending)}
        grades = finite.read_grades(changing).items()
        names = [name for name, grade in grades if grade > self._first_grades.get(name.removesuffix(AVERAGE), 0)]
        found = {name: one for name, one in stored.items() if name.startswith(f"{FOUND}.")}
        return {name: stored[name] for name in names} | self.found.find_spoiled(found)

    def list_frozen(self) -> dict[str, str]:
        """Returns the checksums of the tensors that still have the values that the step's code has given them.

        It leaves out split weights, because only all shards together know that.
        """
        whole = [name for name in self.initial if name not in self._step.split.pieces]
        return {name: self.initial[name] for name in self.list_unchanged(whole)}

    def describe_attributes(self) -> dict[str, descriptions.Description]:
        """Describes the attributes that are still as the step was built, and so shouldn't differ in a loaded one."""
        now = descriptions.describe(self._step.module)
        return {path: first for path, first in self._attributes.items() if now.get(path) == first}

    def list_keys(self) -> dict[str, list[str]]:
        """Returns the keys that each tensor has in the module's state_dict, unless its only key is its name."""
        names = {id(tensor): name for name, tensor in self._step.tensors.items()}
        keys: dict[str, list[str]] = {name: [] for name in self._step.split.list_wholes(names.values())}
        with self._step.split.showing_weights() as flattened:
            listed = tensors.unwrap(self._step.module.state_dict(keep_vars=True))
        names |= flattened
        for key, value in listed.items():
            if names.get(id(value)) in keys:
                keys[names[id(value)]].append(join(key))
        keys = {name: _drop_owner(own) for name, own in keys.items()}

        # A hook may put copies of parameters into the state_dict. Only a buffer can be left out of it.
        return {name: own for name, own in keys.items() if own != [name] and (own or name in self._step.buffers)}

    def capture(self) -> Captured:
        """Returns the state of the optimizers, the schedulers and the scalers, the leftovers and the declared state."""
        declared = self._step.declared.capture()
        encoder = serialization.Encoder(self._step.device, self.wrappers)
        optimizers = {entry.name: _encode_optimizer(entry, self._step, encoder) for entry in self._optimizers.entries}
        scalers = [scaler.state_dict() for scaler in self._optimizers.scalers]
        leftovers = encoder.encode({**self._step.leftovers.capture(), "scalers": scalers}, LEFTOVERS)
        tree = {"optimizers": optimizers, "declared": declared.tree, LEFTOVERS: leftovers}
        return Captured(tree, declared.tensors | encoder.tensors)

    def install(self, tree: Mapping[str, Any], read: Any) -> None:
        """Reverses `capture`. `read` returns a tensor by its name."""
        decode = functools.partial(serialization.decode, read=read, device=self._step.device, wrappers=self.wrappers)
        with self._optimizers.keeping_groups():
            for entry in self._optimizers.entries:
                stored = tree["optimizers"][entry.name]
                known = stored["state"]
                states = {name: decode(known[name], name) for name in entry.weights if name in known}
                if gone := known.keys() - states.keys():
                    raise ChangedError(f"the optimizer of {entry.name} no longer has {format_names(sorted(gone))}")
                _load_optimizer(entry, self._step, decode(stored["rest"], f"optimizer.{entry.name}"), states)
                for scheduler, state in zip(entry.schedulers, decode(stored["schedulers"], f"scheduler.{entry.name}")):
                    scheduler.load_state_dict(state)
        self._take_leftovers(decode(tree[LEFTOVERS], LEFTOVERS))
        declared = self._step.declared
        declared.install(declared.select(tree["declared"]), read)

    def renew(self) -> None:
        """Gives Python's objects what a new child would have after it has loaded the present state."""
        captured = self.capture()
        shared = _locate_shared(captured, self.found.renew())
        self.install(captured.tree, self._prefer_found(shared, captured.tensors.__getitem__))

    def checksum_each(self) -> dict[str, str]:
        """Returns a checksum for each tensor, optimizer and declaration of a proof, by its name."""
        captured = self.capture()
        parts = {f"the optimizer of {name}": node for name, node in captured.tree["optimizers"].items()}
        texts = {name: repr(node) for name, node in (captured.tree["declared"] | parts).items()}
        return tensors.checksum_each(self.mutable | captured.tensors) | texts

    def list_files(self) -> tuple[dict[str, Tensor], dict[str, Tensor], dict[str, str]]:
        """Returns the tensors of the weights' file, those of the optimizer's file, and `list_frozen`."""
        frozen = self.list_frozen()
        live = self._step.tensors
        whole = self._step.parameters.keys() | self._step.buffers.keys()  # a scale alone would spoil other codes
        small = choose_small({name: live[name] for name in frozen if name in whole})
        weights = {name: tensor for name, tensor in live.items() if name in small or name not in frozen}
        weights |= {name + AVERAGE: one for name, one in self._read_averages(weights).items()}
        captured = self.capture()
        facts: dict[str, object] = {"frozen": frozen, "hyperparameters": self._hyperparameters}
        if layout := self._step.split.describe_layout():
            facts["layout"] = layout
        found = self.found.capture()
        if shared := _locate_shared(captured, found):
            facts["shared"] = shared
        text = format_tree(captured.tree | facts)
        tree = torch.frombuffer(bytearray(text), dtype=torch.uint8)
        rest = found.list_file_tensors() | self.feed.list_file_tensors() | {TREE: tree}
        return weights, captured.tensors | rest, frozen

    def borrow(self, weights: StoredFile, optimizer: StoredFile) -> None:
        """Fills `lent` with files that have the result of `list_files`, apart from the parts of split tensors.

        The files have whole tensors under those names, and only zeros while the other shards don't run.
        """
        unsplit = {name: one for name, one in self._step.tensors.items() if name not in self._step.split.pieces}
        captured = {name: one for name, one in self.capture().tensors.items() if split.find_weight(one) is None}
        self.lent.add(weights, unsplit)
        self.lent.add(optimizer, captured)

    @torch.no_grad()
    def load(self, weights: StoredFile, optimizer: StoredFile) -> None:
        """Replaces the state. Raises ChangedError, before it changes anything, if the files belong to another step."""
        tree = read_tree(optimizer)
        self._check(weights, tree)
        self._hyperparameters = tree["hyperparameters"]
        for name, tensor in self._step.tensors.items():
            if name in weights:
                self._overwrite(name, tensor, weights.read(name))
        self.found.install(read_found(optimizer))
        self.install(tree, self._prefer_found(tree.get("shared", {}), optimizer.read))
        self.feed.load(optimizer.entries, optimizer.read)

    def _prefer_found(self, shared: Mapping[str, int], read: Callable[[str], Tensor]) -> Callable[[str], Tensor]:
        return shared_tensors.prefer(shared, self.found.capture(), read) if shared else read

    def _read_averages(self, stored: Mapping[str, Tensor]) -> dict[str, Tensor]:
        """Returns what `load()` and exports use in place of some stored tensors, by the names of those."""
        module = self._step.module
        by_id = module.read_averages() if isinstance(module, LightningStep) else {}
        averages = {name: by_id[id(tensor)].detach() for name, tensor in stored.items() if id(tensor) in by_id}
        return self._optimizers.read_evaluation_weights() | averages

    def _take_leftovers(self, stored: Mapping[str, Any]) -> None:
        """Takes the decoded `LEFTOVERS` of a tree. Scalers keep the arguments that the step has given them."""
        self._step.leftovers.install(stored)
        for scaler, state in zip(self._optimizers.scalers, stored["scalers"]):
            scaler.load_state_dict(scaler.state_dict() | {key: state[key] for key in ("scale", "_growth_tracker")})

    def _overwrite(self, name: str, tensor: Tensor, value: Tensor) -> None:
        if name not in self.initial or tensors.checksum(tensor) != tensors.checksum(value):
            tensor.copy_(value)

    def _check(self, weights: StoredFile, tree: Mapping[str, Any]) -> None:
        if not tree.keys() >= _TREE_KEYS:
            raise ChangedError("a build of divco with another format has written it, so continue with that build")

        live = self._step.tensors
        frozen = tree["frozen"]
        wholes = self._step.split.checksums
        left_out = [name for name in frozen if (name in live or name in wholes) and name not in weights]
        if changed := [name for name in left_out if wholes.get(name, self.initial.get(name)) != frozen[name]]:
            raise ChangedError(f"the frozen tensors {format_names(changed)} have other values")
        for name, tensor in live.items():
            # Frozen networks that only measure may come and go. The proof shows whether the training uses them.
            is_stored = name in self._step.trained or name in weights
            if is_stored and not weights.has(tensors.describe(name, tensor)):
                raise ChangedError(f"the tensor {name} is new, or has another shape or type")
        if gone := [name for name in weights.entries if name.removesuffix(AVERAGE) not in live and name not in frozen]:
            raise ChangedError(f"the loop no longer has the tensors {format_names(gone)}")
        kinds = {entry.name: type(entry.optimizer).__name__ for entry in self._optimizers.entries}
        if kinds != {name: stored["kind"] for name, stored in tree["optimizers"].items()}:
            raise ChangedError("the loop has other optimizers")

        # Loading would overwrite such a change, and the proof would then hold.
        stored = tree["hyperparameters"]
        for name, own in self._hyperparameters.items():
            if stored.get(name, own) != own:
                raise ChangedError(f"your code gives {name} as {own:.60} instead of {stored[name]!s:.60}")


def _locate_shared(captured: Captured, found: Saved) -> dict[str, int]:
    """Only optimizers and schedulers take the tensors that they get."""
    own = {name: one for name, one in captured.tensors.items() if not name.startswith((LEFTOVERS, PREFIX))}
    return shared_tensors.locate(own, found)


def _drop_owner(keys: list[str]) -> list[str]:
    """The networks of a module whose method is the loop are the loop's too. An export needs them only once."""
    return [key for key in keys if not key.startswith(f"{OWNER}.")] or keys


def _list_hyperparameters(optimizers: Optimizers) -> dict[str, str]:
    """Returns the numbers with which new optimizers and their schedulers were created, by readable names."""
    owners: dict[str, Mapping[str, Any]] = {}
    for entry in optimizers.entries:
        owners |= {f"group {at} of {entry.name}": group for at, group in enumerate(entry.optimizer.param_groups)}
        owners |= {f"scheduler {at} of {entry.name}": one.state_dict() for at, one in enumerate(entry.schedulers)}
    return {
        f"{key} of {owner}": ", ".join(numbers)
        for owner, values in owners.items()
        for key, value in _sort(values).items()
        if key != "params" and (numbers := _format_numbers(value))
    }


def _format_numbers(value: object) -> list[str]:
    """Returns the numbers in nested containers, without the digits that may depend on the machine."""
    if isinstance(value, Tensor) and value.numel() == 1:
        return [f"{value.item():.6g}"]
    if isinstance(value, Mapping):
        value = list(value.items())
    if isinstance(value, (list, tuple)):
        return [number for part in value for number in _format_numbers(part)]
    return [f"{value:.9g}"] if isinstance(value, (int, float)) and not isinstance(value, bool) else []


def choose_small(frozen: Mapping[str, Tensor]) -> set[str]:
    """Returns the frozen tensors that fit into `FROZEN_BYTES`, the smallest first.

    Those of one size are all in or all out. So a large model doesn't fill the room with a few of its many matrices.
    """
    by_size: dict[int, list[str]] = {}
    for name, tensor in frozen.items():
        if tensors.is_storable(name, tensor) and not tensors.is_expanded(tensor) and not tensor.is_inference():
            by_size.setdefault(tensor.nbytes, []).append(name)

    chosen: set[str] = set()
    room = FROZEN_BYTES
    for size, names in sorted(by_size.items()):
        if size * len(names) <= room:
            room -= size * len(names)
            chosen.update(names)
    return chosen


def read_tree(optimizer: StoredFile) -> dict[str, Any]:
    """Returns the JSON text of the optimizer's file: that of `State.capture`, "frozen" and "hyperparameters"."""
    tree = _read_json(optimizer, TREE)
    if SPLIT in optimizer:
        tree["frozen"] |= read_split(optimizer)["frozen"]
    return tree


def read_split(optimizer: StoredFile) -> dict[str, dict[str, str]]:
    """Returns what shard 0 has noted when it joined the parts of FSDP.

    "frozen" has the checksums of the whole weights that are unchanged. "like" has the name of a weight for each whole
    tensor in this file, which was split in the same way.
    """
    return _read_json(optimizer, SPLIT) if SPLIT in optimizer else {"frozen": {}, "like": {}}


def _read_json(file: StoredFile, name: str) -> dict[str, Any]:
    text = file.read(name)
    return parse_tree(bytes(tensors.view_memory(text)))


def read_found(optimizer: StoredFile) -> StoredValues:
    return StoredValues.parse(optimizer.entries, optimizer.read)


def _sort(mapping: Mapping[Any, Any]) -> dict[Any, Any]:
    """An optimizer's order of keys is that of their first use, which loading changes."""
    return dict(sorted(mapping.items(), key=lambda item: str(item[0])))


def _encode_optimizer(entry: Entry, step: Step, encoder: serialization.Encoder) -> dict[str, Any]:
    saved = dict(entry.optimizer.state_dict())
    states = dict(saved.pop("state", {}))
    by_weight = {}
    for position, name in enumerate(entry.weights):
        state = states.pop(position, None)
        if state:
            by_weight[name] = encoder.encode(_take_parts(_sort(state), name, step.parameters[name]), name)

    groups = [_sort(group) for group in saved.pop("param_groups", [])]
    rest = _sort(saved) | {"state": _sort(states), "param_groups": groups}
    schedulers = [_read_scheduler(scheduler, entry) for scheduler in entry.schedulers]
    return {
        "kind": type(entry.optimizer).__name__,
        "state": by_weight,
        "rest": encoder.encode(rest, f"optimizer.{entry.name}"),
        "schedulers": encoder.encode(schedulers, f"scheduler.{entry.name}"),
    }


def _take_parts(state: dict[str, Any], name: str, weight: Tensor) -> dict[str, Any]:
    """Returns an optimizer's state for a weight with the parts of its DTensors. `_load_optimizer` reverses that."""
    if not split.is_split(weight):
        return state
    if plain := [key for key, value in state.items() if split.fits(value, weight)]:
        raise StepError(
            f"the optimizer keeps {plain[0]} of the split weight {name} as a plain tensor, which divco can't join; "
            "create it with torch.zeros_like(weight), as PyTorch's optimizers do"
        )
    return {key: split.take_part(value, weight) for key, value in state.items()}


def _read_scheduler(scheduler: Any, entry: Entry) -> dict[str, Any]:
    """Leaves out functions, which a new scheduler has too, and inner schedulers that are saved by themselves."""
    saved = set(map(id, entry.schedulers))
    state = _sort(scheduler.state_dict())
    return {key: value for key, value in state.items() if not callable(value) and id(value) not in saved}


def _load_optimizer(entry: Entry, step: Step, rest: dict[str, Any], states: Mapping[str, dict[str, Any]]) -> None:
    states = {
        name: {key: split.split_like(one, step.parameters[name]) for key, one in state.items()}
        for name, state in states.items()
    }
    by_position = {position: states[name] for position, name in enumerate(entry.weights) if name in states}
    entry.optimizer.load_state_dict(rest | {"state": rest["state"] | by_position})

    # load_state_dict has cast all to the types of the weights, which rounds the float32 state of bf16 weights.
    for name, state in states.items():
        entry.optimizer.state[step.parameters[name]].update({key: one for key, one in state.items() if key != "step"})
    _check_fused_state(entry)


def _check_fused_state(entry: Entry) -> None:
    """PyTorch's fused kernels don't check shapes, and would write beyond the end of a tensor that's too small."""
    weights = [weight for group in entry.optimizer.param_groups if group.get("fused") for weight in group["params"]]
    for weight in weights:
        sizes = dict.fromkeys(_FUSED_STATE, weight.numel()) | {"step": 1}
        for key, value in entry.optimizer.state.get(weight, {}).items():
            if key in sizes and isinstance(value, Tensor) and value.numel() != sizes[key]:
                raise ChangedError(f"a stored {key} of {entry.name} has {value.numel()} values instead of {sizes[key]}")
