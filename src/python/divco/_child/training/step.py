"""The parts of a user's step: its updates, its networks, and the rule for each of its tensors."""

import contextlib
import dataclasses
import functools
import math
from collections.abc import Iterator, Mapping
from typing import Any

import torch
from torch import Tensor, nn

from divco._child.patches.fsdp import Units
from divco._child.training.split_weights import SplitWeights
from divco._child.training.state import object_graph
from divco._child.training.state.leftovers import Leftovers
from divco._core import messages, tensors
from divco._core.compiled import join, name_buffers, name_parameters, unwrap
from divco._core.errors import StepError, format_names
from divco._state.declared import DeclaredState, refuse_own_copies
from divco._state.found import ROOT
from divco._state.places import PER_SHARD, Place, read_declarations, read_listed
from divco.steps import After, Iteration, Update

FIRST = "first"
SUMMED = "summed"
CONSTANT = "constant"

_AUTOCAST_TYPES: dict[messages.Precision, torch.dtype] = {"bf16": torch.bfloat16, "fp16": torch.float16}
_LARGEST_WATCHED = 1 << 16
"""Larger buffers of layers in eval(), and larger quantized ones, are constants unless the step lists them."""


@dataclasses.dataclass
class Buffer:
    """A buffer that belongs to the state. `tensor` stays the same object, even if the user's code assigns another.

    Attributes:
        places: Each layer that has the buffer, with its name there.
    """

    name: str
    tensor: Tensor
    rule: str
    places: list[tuple[nn.Module, str]]

    def read(self) -> Tensor:
        """Returns the tensor that the user's code sees now."""
        layer, key = self.places[0]
        assigned = layer._buffers[key]
        return self.tensor if assigned is None else assigned

    def take(self) -> Tensor:
        """Returns the value that the user's code has left, and puts `tensor` back in its places."""
        value = self.tensor
        for layer, key in self.places:
            if (assigned := layer._buffers[key]) is not self.tensor:
                value = self._convert(assigned)
        if value is not self.tensor or value.requires_grad:
            self.put_back()
        return value

    def put_back(self) -> None:
        """Drops whatever the user's code has assigned in place of `tensor`."""
        for layer, key in self.places:
            layer._buffers[key] = self.tensor
        if self.tensor.grad_fn is not None:
            self.tensor.detach_()

    def _convert(self, assigned: Tensor | None) -> Tensor:
        shape = None if assigned is None else list(assigned.shape)
        if assigned is None or shape != list(self.tensor.shape):
            raise StepError(
                f"the buffer {self.name} changes its shape from {list(self.tensor.shape)} to {shape}; "
                "register it with its final shape, or with persistent=False if it's only a cache"
            )
        if assigned.is_floating_point() and not (self.tensor.is_floating_point() or self.tensor.is_complex()):
            raise StepError(
                f"the buffer {self.name} changes its type from {self.tensor.dtype} to {assigned.dtype}; "
                "register it with its final type"
            )
        return assigned.detach().to(self.tensor)


class Step:
    """A user's module on its device.

    Attributes:
        shards: The number of shards that may take turns on this module. An iteration has a process for each.
        accumulation: The number of micro-batches in each shard.
        updates: The updates by the names of their methods, in the order in which they run.
        iteration: The name of the method with @divco.iteration, which is then the only update. Otherwise None.
        afters: The names of the methods that follow each update.
        parameters, buffers: By their names in checkpoints. A tensor with several names has the one in a network.
        networks: The trained weights of each network that an update names.
        unnamed: The weights that the user hasn't frozen, but that no update names.
        separate: The names of the tensors of which each shard has its own. For updates, only buffers can be.
        split: The parameters of which FSDP gives each shard only a part. `tensors` has those parts.
        declared: The state outside the module's tensors. It exists after `declare_state`.
        steppers: The optimizers, schedulers and scalers. They exist after `declare_state`.
        leftovers: None unless the step has an iteration.
    """

    declared: DeclaredState
    steppers: list[object]

    def __init__(
        self, module: nn.Module, device: str, shards: int, precision: messages.Precision, accumulation: int = 1
    ):
        self.module = module
        self.name = type(module).__name__
        self.device = device
        self.accumulation = accumulation
        self.autocast_type = _AUTOCAST_TYPES.get(precision)
        self.updates, self.afters = self._list_methods()
        self.iteration = self._find_iteration()
        self.shards = 1 if self.iteration else shards
        self.leftovers: Leftovers | None = None
        self._refuse_lazy_tensors()
        units = Units(object_graph.walk({ROOT: module}) if self.iteration else [])
        module.to(device)

        trained = list(dict.fromkeys(network for update in self.updates.values() for network in update.networks))
        self.parameters = _name(name_parameters(module), trained)
        self.split = SplitWeights(module, self.parameters, units)
        listed = self._read_listed_rules()
        self.buffers = self._list_buffers(trained, listed)
        self.separate = {name for name, buffer in self.buffers.items() if buffer.rule == PER_SHARD}
        if self.iteration:
            self.separate |= {name for name, weight in self.parameters.items() if listed.get(id(weight)) == PER_SHARD}
        self._set_networks({network: self._list_weights(network) for network in trained})

    def _set_networks(self, networks: dict[str, dict[str, Tensor]]) -> None:
        self.networks = networks
        self.trained = {name: weight for weights in self.networks.values() for name, weight in weights.items()}
        if wrappers := [name for name, weight in self.trained.items() if tensors.is_wrapper(weight)]:
            raise StepError(
                f"the trained weights {format_names(wrappers)} are of the class "
                f"{type(self.trained[wrappers[0]]).__name__}, but divco only trains plain tensors; "
                "freeze them and train adapters such as LoRA, or don't quantize them"
            )
        self.unnamed = {name for name, weight in self.parameters.items() if weight.requires_grad} - self.trained.keys()
        self._frozen = {name: weight for name, weight in self.parameters.items() if name not in self.trained}
        self._flags: dict[str | None, list[tuple[Tensor, bool]]] = {None: self._choose_flags(self.trained)}
        self._flags |= {name: self._choose_flags(self.list_weights(name)) for name in self.updates}
        if not self.iteration:
            self.prepare(None)

    @property
    def tensors(self) -> dict[str, Tensor]:
        """All parameters, and the buffers that belong to the state. Quantized ones are unwrapped."""
        return tensors.unwrap(self.parameters | {name: buffer.tensor for name, buffer in self.buffers.items()})

    @property
    def frozen(self) -> dict[str, Tensor]:
        """Those of `tensors` that belong to untrained parameters."""
        return tensors.unwrap(self._frozen)

    def count_whole(self, name: str) -> int:
        """Returns the elements of a parameter, with those that FSDP has given to other shards."""
        pieces = self.split.pieces.get(name)
        return sum(math.prod(piece.shape) for piece in pieces) if pieces else self.parameters[name].numel()

    def derive_networks(self, optimized: list[list[str]]) -> None:
        """Gives an iteration its networks, from the names of each optimizer's weights. Without any, all count."""
        networks: dict[str, dict[str, Tensor]] = {}
        for names in optimized or [list(self.parameters)]:
            thawed = {name for name in names if self.parameters[name].requires_grad} or set(names)
            for network, own in group_by_network(names, optimized).items():
                networks.setdefault(network, {}).update({name: self.parameters[name] for name in own if name in thawed})
        if not networks:
            raise StepError(f"{self.name} has no weights; assign its networks to self in __init__")
        self.updates = {name: dataclasses.replace(one, networks=tuple(networks)) for name, one in self.updates.items()}
        self._set_networks(networks)
        self.leftovers = Leftovers(self.module, self.parameters, self.split.units)

    def keep_assigned_buffers(self) -> None:
        """Copies what the user's code has assigned to buffers into their own tensors. One may have got another's."""
        taken = [(buffer.tensor, buffer.take()) for buffer in self.buffers.values()]
        assigned = [(tensor, value.clone()) for tensor, value in taken if value is not tensor]
        for tensor, value in assigned:
            tensor.detach().copy_(value)

    def declare_state(self, optimizers: list[object]) -> None:
        """Call it after create_optimizers, which may assign attributes too, with its optimizers and schedulers."""
        self.steppers = optimizers
        self.declared = DeclaredState(self.module, self.device, optimizers)
        self.declared.move_to_device()

    def list_weights(self, update: str) -> dict[str, Tensor]:
        """Returns the weights that an update trains."""
        networks = self.updates[update].networks
        return {name: weight for network in networks for name, weight in self.networks[network].items()}

    def prepare(self, update: str | None) -> None:
        """Lets only the weights of an update require gradients, or those of all updates. Removes all gradients.

        An iteration gets the flags of its construction, so this discards a part of its state.
        """
        for parameter in self.parameters.values():
            parameter.grad = None
        self.set_flags(update)

    def set_flags(self, update: str | None) -> None:
        """Like `prepare`, but keeps the gradients."""
        for parameter, is_trained in self._flags[update]:
            if parameter.requires_grad != is_trained:
                parameter.requires_grad_(is_trained)

    def autocast(self) -> contextlib.AbstractContextManager[Any]:
        """Returns the context for the trial's precision."""
        if self.autocast_type is None:
            return contextlib.nullcontext()

        # The cache would keep a weight that was cast under no_grad, and so cut its gradient.
        return torch.autocast(self.device, self.autocast_type, cache_enabled=False)

    def check_parameters(self, method: str) -> None:
        """Raises StepError if a method has added or replaced a parameter."""
        known = set(map(id, self.parameters.values()))
        if new := [join(name) for name, parameter in self.module.named_parameters() if id(parameter) not in known]:
            raise StepError(
                f"{method} or an earlier method creates the parameter {new[0]}, which nothing would train or save; "
                "create it in __init__, and renew it with .data.copy_(values), or a whole network with load_state_dict"
            )

    def check_thawed(self, update: str) -> None:
        """Raises StepError if an update has thawed a weight that nothing trains, and used it or left it so."""

        def is_left_thawed(name: str, weight: Tensor) -> bool:
            return weight.requires_grad and any(is_inside(name, network) for network in self.networks)

        frozen = self._frozen.items()
        if thawed := [name for name, weight in frozen if weight.grad is not None or is_left_thawed(name, weight)]:
            raise StepError(
                f"{update} thaws {format_names(thawed)}, which no update trains. To train them, call requires_grad_() "
                "on them at the end of __init__, and name their network in @divco.update; an update may then freeze "
                "them in any of its calls. Otherwise, leave them frozen"
            )

    def check_flags(self, method: str) -> None:
        """Raises StepError if a method that follows an update has frozen or thawed weights, which wouldn't last."""
        if changed := [name for name, one in self.parameters.items() if one.requires_grad != (name in self.trained)]:
            raise StepError(
                f"{method} changes requires_grad of {format_names(changed)}, but each update starts with the flags "
                "of __init__. Let them require gradients there, and decide in each call of the update, as in "
                "self.encoder.requires_grad_(step >= 1000), with the parameter step"
            )

    def _choose_flags(self, trained: Mapping[str, Tensor]) -> list[tuple[Tensor, bool]]:
        if self.iteration:
            return [(parameter, parameter.requires_grad) for parameter in self.parameters.values()]
        return [(parameter, name in trained) for name, parameter in self.parameters.items()]

    def _list_methods(self) -> tuple[dict[str, Update], dict[str, list[str]]]:
        marks = _list_marks(self.module)

        declared = [name for name, mark in marks.items() if isinstance(mark, Update)]
        present = {name: mark for name, mark in marks.items() if getattr(self.module, name) is not None}
        updates = {name: mark for name, mark in present.items() if isinstance(mark, Update)}
        afters = {name: mark.update for name, mark in present.items() if isinstance(mark, After)}
        if not updates:
            raise StepError(
                f'{self.name} has no update; mark a method with @divco.update("G"), to train self.G, '
                "or the body of your own loop with @divco.iteration"
            )
        for name, update in afters.items():
            if update not in declared:
                raise StepError(f"{self.name}.{name}: {update!r} is no update; use one of {', '.join(updates)}")
        return updates, {update: [name for name in afters if afters[name] == update] for update in updates}

    def _find_iteration(self) -> str | None:
        iteration = next((name for name, mark in self.updates.items() if isinstance(mark, Iteration)), None)
        if iteration and (others := [name for name in self.updates if name != iteration]):
            raise StepError(
                f"{self.name}.{iteration} is a whole iteration, so nothing else can train beside it; "
                f"remove the mark from {format_names(others)}, and call that from {iteration}"
            )
        if iteration and (afters := self.afters[iteration]):
            raise StepError(
                f"{self.name}.{iteration} runs as it's written, so nothing follows it; "
                f"remove @divco.after from {format_names(afters)}, and call that at the end of {iteration}"
            )
        return iteration

    def _refuse_lazy_tensors(self) -> None:
        for name, tensor in (name_parameters(self.module) | name_buffers(self.module)).items():
            if nn.parameter.is_lazy(tensor):
                raise StepError(f"{name} of {self.name} has no shape yet; call its network once in __init__")
            if tensor.is_meta:
                raise StepError(f"{name} of {self.name} is on the device meta; give it values in __init__")

    def _list_weights(self, network: str) -> dict[str, Tensor]:
        named = name_parameters(self.module).items()
        own = {id(weight) for name, weight in named if is_inside(name, network) and weight.requires_grad}
        if not own:
            names = (find_attribute(name) for name, weight in self.module.named_parameters() if weight.requires_grad)
            raise StepError(
                f"{self.name} has no attribute {network!r} with weights that require gradients; "
                f"those with such weights are: {', '.join(dict.fromkeys(names)) or 'none'}"
            )
        return {name: weight for name, weight in self.parameters.items() if id(weight) in own}

    def _list_buffers(self, networks: list[str], listed: Mapping[int, str]) -> dict[str, Buffer]:
        places: dict[int, list[tuple[nn.Module, str]]] = {}
        for layer in self.module.modules():
            for key, tensor in layer._buffers.items():
                places.setdefault(id(tensor), []).append((layer, key))

        buffers = {}
        for name, tensor in _name(name_buffers(self.module), networks).items():
            rule = listed.get(id(tensor)) or _choose_rule(tensor, places[id(tensor)])
            if rule is not None:
                buffers[name] = Buffer(name, tensor, rule, places[id(tensor)])
        return buffers

    def _read_listed_rules(self) -> dict[int, str]:
        """Returns the rules that modules give tensors in the attributes replicated, per_shard and summed."""
        declared = []
        for path, rule in sorted(read_declarations(self.module).items()):
            with contextlib.suppress(StepError):  # declare_state checks the paths
                declared.append((path, rule, Place(self.module, path.split("."), rule).read()))

        # An average may hold the network that it follows, which all shards still train together.
        common = _list_outside(self.module, {id(unwrap(value)) for _, rule, value in declared if rule == PER_SHARD})
        rules: dict[int, str] = {}
        named = set()
        for path, rule, value in declared:
            if rule == PER_SHARD and not self.iteration and any(value is one for one in self.parameters.values()):
                raise refuse_own_copies(path)
            named.add(id(value))
            inside = [*value.parameters(), *value.buffers()] if isinstance(value, nn.Module) else [value]
            if rule == PER_SHARD and isinstance(value, nn.Module):
                inside = [tensor for tensor in inside if id(tensor) not in common]
            rules |= {id(tensor): PER_SHARD if rule == PER_SHARD else FIRST for tensor in inside}
        for layer in self.module.modules():
            for name, tensor in _list_summed(layer):
                if id(tensor) in named and rules[id(tensor)] == PER_SHARD:
                    raise StepError(f"{name} is listed in both summed and per_shard; remove it from one of them")
                rules[id(tensor)] = SUMMED
        return rules


def has_iteration(module: nn.Module) -> bool:
    return any(isinstance(mark, Iteration) and getattr(module, name) for name, mark in _list_marks(module).items())


def may_be_iteration(target: object) -> bool:
    """Returns False for a class or an instance with updates. Nothing shows yet what a function will return."""
    target = unwrap(target.func if isinstance(target, functools.partial) else target)
    marks = set(map(type, _list_marks(target).values()))
    return Iteration in marks or Update not in marks


def _list_marks(target: object) -> dict[str, Update | After]:
    """Returns the marks of the methods that a class or an instance has, by their names."""
    kind = target if isinstance(target, type) else type(target)
    marks = {}
    for owner in [*reversed(kind.__mro__), target]:
        for name, value in getattr(owner, "__dict__", {}).items():
            if isinstance(mark := getattr(value, "divco_method", None), (Update, After)):
                marks[name] = mark
    return marks


def find_attribute(name: str) -> str:
    """Returns the attribute of the step that a tensor belongs to."""
    return name.partition(".")[0]


def group_by_network(names: list[str], optimized: list[list[str]]) -> dict[str, list[str]]:
    """Groups one optimizer's weights by the step's attributes, or by their parts that have an optimizer of their own.

    So a module with a whole GAN has networks such as gan.generator. `optimized` has the weights of all optimizers.
    """
    groups: dict[str, list[str]] = {}
    for name in names:
        groups.setdefault(find_attribute(name), []).append(name)
    others = {name for weights in optimized for name in weights} - set(names)
    shared = set(map(find_attribute, others))

    def choose(attribute: str) -> str:
        parts = {".".join(name.split(".")[:2]) for name in groups[attribute]}
        return parts.pop() if attribute in shared and len(parts) == 1 else attribute

    return {choose(attribute): own for attribute, own in groups.items()}


def is_inside(name: str, network: str) -> bool:
    return name == network or name.startswith(f"{network}.")


def _name(named: Mapping[str, Tensor], networks: list[str]) -> dict[str, Tensor]:
    names: dict[Tensor, list[str]] = {}
    for name, tensor in named.items():
        names.setdefault(tensor, []).append(name)

    def is_outside(name: str) -> bool:
        return not any(is_inside(name, network) for network in networks)

    return {min(aliases, key=is_outside): tensor for tensor, aliases in names.items()}


def _list_outside(module: nn.Module, excluded: set[int]) -> set[int]:
    """Returns the ids of the layers' tensors that a module reaches without passing the layers with some ids."""
    seen = excluded | {id(module)}
    layers = [module]
    for layer in layers:
        new = {id(child): child for child in layer.children() if id(child) not in seen}
        seen |= new.keys()
        layers += new.values()
    return {id(one) for layer in layers for one in [*layer.parameters(recurse=False), *layer.buffers(recurse=False)]}


def _list_summed(layer: nn.Module) -> Iterator[tuple[str, Tensor]]:
    for name in read_listed(layer, SUMMED):
        buffers = name_buffers(layer)
        if name not in buffers:
            known = format_names(buffers) or "none; call register_buffer"
            raise StepError(f"{type(layer).__name__}.summed: {name!r} is no buffer; it has {known}")
        yield name, buffers[name]


def _choose_rule(tensor: Tensor, places: list[tuple[nn.Module, str]]) -> str | None:
    """Returns the rule for a buffer that no module lists. None for a cache, which isn't part of the state."""
    if all(key in getattr(layer, "_non_persistent_buffers_set", ()) for layer, key in places):
        return None
    if tensor.layout != torch.strided or tensors.is_expanded(tensor) or tensor.is_inference():
        return CONSTANT
    if tensors.is_wrapper(tensor):
        return CONSTANT
    is_frozen = tensor.element_size() == 1 or not any(layer.training for layer, _ in places)
    return CONSTANT if is_frozen and tensor.numel() > _LARGEST_WATCHED else FIRST
