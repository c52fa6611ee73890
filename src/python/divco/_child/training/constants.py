"""Finds the constants that a changed argument has set, so that a start from another trial doesn't overwrite them.

A constant is a buffer or a frozen weight that the source's training has never changed.
"""

import dataclasses
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.training.construction import Constructor
from divco._child.training.gradient_sums import as_real
from divco._child.training.state import StoredFile
from divco._child.training.step import Step, find_attribute
from divco._core import tensors

_FEWEST_ORDERED = 8
"""Fewer random values are too often in the same order by chance."""


@dataclasses.dataclass
class Constants:
    """The constants to which this trial's constructor has given other values than the source has.

    Attributes:
        created: The checksum of each one's value from the constructor.
        own: The values of those that don't come from the source.
    """

    created: dict[str, str]
    own: dict[str, Tensor]


def choose(
    taken: Iterable[str], step: Step, constructor: Constructor, weights: StoredFile, tree: Mapping[str, Any]
) -> Constants:
    """Finds the constants among the tensors that fit, and decides whose values they get. `tree` is the source's."""
    source = tree["creation"]
    created = dict(tree["frozen"])
    stored = dict(tree["frozen"])
    for name, (first, inherited) in source["inherited"].items():
        if name in weights and tensors.checksum(weights.read(name)) == inherited:
            created[name] = first
            stored[name] = inherited

    live = step.tensors
    now = tensors.checksum_each({name: tensor for name, tensor in live.items() if name in stored})
    different = {name: now[name] for name in taken if name in now and now[name] != stored[name]}

    # A checkpoint has only the small tensors of a large frozen model. They would spoil another model.
    left_out = [name for name in now if name in step.parameters and name not in weights]
    other_models = {find_attribute(name) for name in left_out if now[name] != stored[name]}
    own = {name: live[name] for name in different if find_attribute(name) in other_models}

    changed = [name for name in different if name not in own and now[name] != created[name]]
    if changed and source["settings"] != constructor.describe_settings():
        found = _find_set_by_arguments(changed, step, constructor, source["seed"], weights.read)
        own |= {name: value for name, value in found.items() if tensors.checksum(value) != stored[name]}
    return Constants(different, own)


def _find_set_by_arguments(
    names: list[str], step: Step, constructor: Constructor, source_seed: int, read: Callable[[str], Tensor]
) -> dict[str, Tensor]:
    """Returns the values of those constants that follow this trial's arguments. Constructs the step once more.

    A random constant may differ just because of the seed, or because a wider layer has drawn more numbers before it.
    The trained weights depend on the source's values then. So it only counts if it's made of the source's draws.

    Args:
        names: The constants whose values differ from those of the source, which had other arguments or numbers.
        read: Returns a tensor of the source.
    """
    has_same_seed = constructor.seed == source_seed
    module = constructor.create(source_seed ^ 1 if has_same_seed else source_seed)
    twin: dict[str, Tensor] = dict(module.named_parameters(remove_duplicate=False))
    twin |= module.named_buffers(remove_duplicate=False)
    live = step.tensors
    names = [name for name in names if name in twin and twin[name].shape == live[name].shape]

    def is_random(name: str) -> bool:
        return name in twin and tensors.checksum(twin[name]) != tensors.checksum(live[name])

    # An instance comes with its random values, so they would pass for computed ones.
    if not constructor.arguments and not any(map(is_random, live)):
        return {name: live[name] for name in names if hasattr(twin[name], "divco_number")}

    values: Mapping[str, Tensor] = live if has_same_seed else twin
    others = {name for name in names if is_random(name) and not _has_same_draws(values[name], read(name))}

    # A frozen network whose layers are random here waits for those of the source, and needs their norms too.
    blank = {_find_frozen_network(name, step) for name in others if name in step.parameters and live[name].dim() > 1}
    return {
        name: values[name] for name in names if name not in others and _find_frozen_network(name, step) not in blank
    }


def _find_frozen_network(name: str, step: Step) -> str:
    """Returns the outermost module around a tensor that has no trained weight, or else the tensor's own name."""
    path = find_attribute(name)
    for part in name.split(".")[1:]:
        if not any(trained.startswith(f"{path}.") for trained in step.trained):
            break
        path += f".{part}"
    return path


def _has_same_draws(own: Tensor, source: Tensor) -> bool:
    """Returns True if one tensor rises with the other, as random frequencies of two scales do, or two masks."""
    new, old = (as_real(tensor.detach().cpu()).flatten().double() for tensor in (own, source))
    if len(new) < _FEWEST_ORDERED:
        return len(new) > 1 and torch.allclose(new / new.norm(), old / old.norm())
    rising, order = new.sort()
    return bool(rising[0] < rising[-1]) and rising[old[order].argsort(stable=True)].equal(rising)
