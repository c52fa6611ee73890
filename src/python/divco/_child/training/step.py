"""The parts of a user's loop: its networks, and the rule for each of its tensors."""

import contextlib
import dataclasses
import functools
import json
from collections.abc import Mapping

import torch
from torch import Tensor, nn

from divco._bundle.pickling import list_hooks
from divco._child.patches.fsdp import Units
from divco._child.training.exchange import process_group
from divco._child.training.leftovers import Leftovers, find_wrappers
from divco._child.training.split_weights import SplitWeights
from divco._core import tensors
from divco._core.compiled import join, name_buffers, name_parameters, unwrap
from divco._core.errors import StepError, format_names
from divco._lightning.step import LightningStep
from divco._state import object_graph
from divco._state.declared import DeclaredState
from divco._state.found import ROOT
from divco._state.places import PER_SHARD, Place, read_declarations, read_listed

FIRST = "first"
CONSTANT = "constant"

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
    """A `Loop`, or the adapter of a LightningModule, on its device.

    Attributes:
        body: The name of the function that trains one step.
        parameters, buffers: By their names in checkpoints. A tensor with several names has the first.
        separate: The names of the tensors of which each shard has its own.
        split: The parameters of which FSDP gives each shard only a part. `tensors` has those parts.
        is_for_torchrun: True if the code has called `init_process_group`, or has DDP or FSDP. It then decides by itself
            what its shards exchange.
        networks: The names of the trained networks. They exist after `derive_networks`, like `trained` and `leftovers`.
        trained: The weights of those networks.
        optimized: The names of `trained`, and of the optimizers' weights that are frozen at first.
        declared: The state outside the module's tensors. It exists after `declare_state`.
        steppers: The optimizers, schedulers and scalers. They exist after `declare_state`.
    """

    networks: list[str]
    trained: dict[str, Tensor]
    optimized: set[str]
    leftovers: Leftovers
    declared: DeclaredState
    steppers: list[object]

    def __init__(self, module: nn.Module, device: str):
        self.module = module
        self.name = type(module).__name__
        self.body = str(module.divco_body)
        self.device = device
        self._refuse_lazy_tensors()
        units = Units(object_graph.walk({ROOT: module}))
        module.to(device)

        self.parameters = _drop_aliases(name_parameters(module))
        self.split = SplitWeights(module, self.parameters, units)
        self.is_for_torchrun = process_group.is_requested() or bool(units or find_wrappers(module))
        listed = self._find_listed_tensors()
        self.buffers = self._list_buffers(listed)
        self._places = [(*place, buffer) for buffer in self.buffers.values() for place in buffer.places]
        self.separate = {name for name, buffer in self.buffers.items() if buffer.rule == PER_SHARD}
        self.separate |= {name for name, weight in self.parameters.items() if id(weight) in listed}

    @property
    def tensors(self) -> dict[str, Tensor]:
        """All parameters, and the buffers that belong to the state. Quantized ones are unwrapped."""
        return tensors.unwrap(self.parameters | {name: buffer.tensor for name, buffer in self.buffers.items()})

    @property
    def frozen(self) -> dict[str, Tensor]:
        """Those of `tensors` that belong to untrained parameters."""
        return tensors.unwrap({name: one for name, one in self.parameters.items() if name not in self.trained})

    def derive_networks(self, optimized: list[list[str]]) -> None:
        """Finds the trained networks, given the names of each optimizer's weights. Without any, all weights count."""
        networks: dict[str, dict[str, Tensor]] = {}
        for names in optimized or [list(self.parameters)]:
            thawed = {name for name in names if self.parameters[name].requires_grad} or set(names)
            for network, own in group_by_network(names, optimized).items():
                networks.setdefault(network, {}).update({name: self.parameters[name] for name in own if name in thawed})
        if not networks:
            raise StepError(f"{self.body} reaches no weights; create its networks before the training, in main")
        self.networks = list(networks)
        self.trained = {name: weight for weights in networks.values() for name, weight in weights.items()}
        self.optimized = set(self.trained).union(*optimized)
        self._refuse_quantized_weights()
        self._first_flags = [(weight, weight.requires_grad) for weight in self.parameters.values()]
        self.leftovers = Leftovers(self.module, self.parameters, self.split.units)

    def keep_assigned_buffers(self) -> None:
        """Copies what the user's code has assigned to buffers into their own tensors. One may have got another's."""
        changed = {
            buffer.name: buffer
            for layer, key, buffer in self._places
            if layer._buffers[key] is not buffer.tensor or buffer.tensor.requires_grad
        }
        taken = [(buffer.tensor, buffer.take()) for buffer in changed.values()]
        assigned = [(tensor, value.clone()) for tensor, value in taken if value is not tensor]
        for tensor, value in assigned:
            tensor.detach().copy_(value)

    def declare_state(self, optimizers: list[object]) -> None:
        """Call it with all optimizers, schedulers and scalers."""
        self.steppers = optimizers
        self.declared = DeclaredState(self.module, self.device, optimizers)
        self.declared.move_to_device()
        self._first_hooks = self._count_hooks()

    def reset_gradients(self) -> None:
        """Removes all gradients, and gives the weights their first `requires_grad`. Both are part of the state."""
        for weight, flag in self._first_flags:
            weight.grad = None
            if weight.requires_grad != flag:
                weight.requires_grad_(flag)

    def check_parameters(self) -> None:
        """Raises StepError if the training has added or replaced a parameter, or changed the hooks of one."""
        known = set(map(id, self.parameters.values()))
        if new := [join(name) for name, parameter in self.module.named_parameters() if id(parameter) not in known]:
            raise StepError(
                f"{self.body} creates the parameter {new[0]}, which nothing would train or save; create it before "
                "the training, and renew it with .data.copy_(values), or a whole network with load_state_dict"
            )
        if hooked := [name for name, count in self._count_hooks().items() if count != self._first_hooks[name]]:
            raise StepError(
                f"{self.body} adds or removes a hook of {format_names(hooked)}, which no checkpoint holds; register it "
                "before the training, and let it read a variable that says what to do"
            )

    def _count_hooks(self) -> dict[str, int]:
        """Leaves out those of PyTorch itself, which FSDP registers in its first passes."""
        return {name: sum(map(_is_users, list_hooks(weight))) for name, weight in self.parameters.items()}

    def _refuse_lazy_tensors(self) -> None:
        for name, tensor in (name_parameters(self.module) | name_buffers(self.module)).items():
            if nn.parameter.is_lazy(tensor):
                raise StepError(f"{name} has no shape yet; call its network once before the training")
            if tensor.is_meta:
                raise StepError(f"{name} is on the device meta; give it values before the training")

    def _refuse_quantized_weights(self) -> None:
        if wrappers := [name for name, weight in self.trained.items() if tensors.is_wrapper(weight)]:
            raise StepError(
                f"the trained weights {format_names(wrappers)} are of the class "
                f"{type(self.trained[wrappers[0]]).__name__}, but divco only trains plain tensors; "
                "freeze them and train adapters such as LoRA, or don't quantize them"
            )

    def _list_buffers(self, listed: set[int]) -> dict[str, Buffer]:
        places: dict[int, list[tuple[nn.Module, str]]] = {}
        for layer in self.module.modules():
            for key, tensor in layer._buffers.items():
                places.setdefault(id(tensor), []).append((layer, key))

        buffers = {}
        for name, tensor in _drop_aliases(name_buffers(self.module)).items():
            rule = PER_SHARD if id(tensor) in listed else _choose_rule(tensor, places[id(tensor)])
            if rule is not None:
                buffers[name] = Buffer(name, tensor, rule, places[id(tensor)])
        return buffers

    def _find_listed_tensors(self) -> set[int]:
        """Returns the ids of the tensors that `per_shard` names, or that are inside the networks that it names."""
        values = []
        for path in read_declarations(self.module):
            with contextlib.suppress(StepError):  # declare_state checks the paths
                values.append(Place(self.module, path.split(".")).read())

        # An average may hold the network that it follows, which all shards still train together.
        common = _list_outside(self.module, {id(unwrap(value)) for value in values})
        layers = [value for value in values if isinstance(value, nn.Module)]
        inside = {id(tensor) for layer in layers for tensor in (*layer.parameters(), *layer.buffers())}
        return (inside - common) | set(map(id, values))


def advise_per_shard(step: Step, paths: list[str]) -> str:
    """Returns a clause that says how to add some paths to `per_shard`."""
    is_lightning = isinstance(step.module, LightningStep)
    owner = step.module.get_submodule("module") if is_lightning else step.module
    added = [path.removeprefix("module.") for path in paths] if is_lightning else paths
    quoted = [json.dumps(path, ensure_ascii=False) for path in dict.fromkeys([*read_listed(owner), *added])]
    listed = f"({', '.join(quoted)}{',' if len(quoted) == 1 else ''})"
    if is_lightning:
        return f"give {step.name} the attribute `{PER_SHARD} = {listed}`"
    return f"give divco.Loop `{PER_SHARD}={listed}`"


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


def _is_users(hook: object) -> bool:
    function = hook.func if isinstance(hook, functools.partial) else hook
    return not str(getattr(function, "__module__", "")).startswith("torch.")


def _drop_aliases(named: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Returns each tensor under its first name."""
    names: dict[Tensor, str] = {}
    for name, tensor in named.items():
        names.setdefault(tensor, name)
    return {name: tensor for tensor, name in names.items()}


def _list_outside(module: nn.Module, excluded: set[int]) -> set[int]:
    """Returns the ids of the layers' tensors that a module reaches without passing the layers with some ids."""
    seen = excluded | {id(module)}
    layers = [module]
    for layer in layers:
        new = {id(child): child for child in layer.children() if id(child) not in seen}
        seen |= new.keys()
        layers += new.values()
    return {id(one) for layer in layers for one in [*layer.parameters(recurse=False), *layer.buffers(recurse=False)]}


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
