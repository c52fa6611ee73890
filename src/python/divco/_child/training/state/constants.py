"""Finds the constants that a changed argument has set, so that a start from another trial doesn't overwrite them.

A constant is a buffer, a frozen weight or a tensor of the declared state that the source's training has never changed.
"""

import contextlib
import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor

from divco._child.training.construction import Constructor
from divco._child.training.exchange.gradient_sums import as_real
from divco._child.training.optimizers import Optimizers
from divco._child.training.seeds import Generators
from divco._child.training.state.state import StoredFile
from divco._child.training.step import Step, find_attribute
from divco._core import tensors
from divco._core.compiled import name_buffers, name_parameters
from divco._core.errors import StepError
from divco._state import merging

_FEWEST_ORDERED = 8
"""Fewer random values are too often in the same order by chance."""


@dataclasses.dataclass
class Constants:
    """The constants to which this trial's constructor has given other values than the source has.

    Attributes:
        created: The checksum of each one's value from the constructor.
        stored: The checksum of each one's value in the source.
        own: The values of those that don't come from the source.
    """

    created: dict[str, str]
    stored: dict[str, str]
    own: dict[str, Tensor]


def list_tensors(step: Step) -> dict[str, Tensor]:
    """Returns the tensors of the module and of its declared state, by their names in a checkpoint."""
    return step.tensors | step.declared.capture().tensors


def choose(step: Step, constructor: Constructor, files: Sequence[StoredFile], tree: Mapping[str, Any]) -> Constants:
    """Finds the constants, and decides whose values they get. The files and the tree are the source's."""
    source = tree["creation"]
    created = tree["frozen"] | merging.list_checksums(tree.get("initial", {}))
    created |= {name: first for name, (first, _) in source["inherited"].items()}
    stored = created | {name: inherited for name, (_, inherited) in source["inherited"].items()}
    holders = {name: file for file in files for name in file.entries}

    def read(name: str) -> Tensor:
        return holders[name].read(name)

    live = list_tensors(step)
    now = tensors.checksum_each({name: tensor for name, tensor in live.items() if name in stored})
    different = [name for name in now if now[name] != stored[name]]
    fitting = [
        name for name in different if name in holders and holders[name].entries[name]["shape"] == [*live[name].shape]
    ]
    names = [name for name in fitting if tensors.checksum(read(name)) == stored[name]]

    # A checkpoint has only the small tensors of a large frozen model. They would spoil another model.
    weights = step.trained | step.frozen
    other_models = {find_attribute(name) for name in different if name in weights and name not in holders}
    own = {name: live[name] for name in names if find_attribute(name) in other_models}

    changed = [name for name in names if name not in own and now[name] != created[name]]
    if changed:
        own |= _find_set_by_arguments(changed, step, constructor, source["seed"], read)
    return Constants({name: now[name] for name in names}, {name: stored[name] for name in names}, own)


def _find_set_by_arguments(
    names: list[str], step: Step, constructor: Constructor, source_seed: int, read: Callable[[str], Tensor]
) -> dict[str, Tensor]:
    """Returns the values of those constants that follow this trial's arguments. Constructs the step once more.

    A random constant may differ just because of the seed, or because a wider layer has drawn more numbers before it.
    The trained weights depend on the source's values then. So it only counts if it's made of the source's draws.

    Args:
        names: The constants whose values differ from those of the source.
        read: Returns a tensor of the source.
    """
    has_same_seed = constructor.seed == source_seed
    needs_state = not step.tensors.keys() >= set(names)
    twin = _construct_tensors(constructor, source_seed ^ 1 if has_same_seed else source_seed, needs_state)
    live = list_tensors(step)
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


def _construct_tensors(constructor: Constructor, seed: int, needs_state: bool) -> dict[str, Tensor]:
    """Like `list_tensors`, for a new module."""
    module = constructor.create(seed)
    found = name_parameters(module) | name_buffers(module)
    if not needs_state:
        return found

    # create_optimizers may need what load_data assigns. The state's constants then come from the source, and are named.
    with contextlib.suppress(ArithmeticError, AttributeError, LookupError, StepError, TypeError, ValueError):
        step = Step(module, constructor.device, 1, constructor.precision)
        Generators(device=step.device).seed(seed, "optimizers")
        entries = Optimizers(step).entries
        step.declare_state([one for entry in entries for one in (entry.optimizer, *entry.schedulers)])
        found |= step.declared.capture().tensors
    return found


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
