"""Makes the shards of a loop start as one model, and finds those that have drifted apart."""

from collections.abc import Mapping, Sequence

from torch import Tensor

from divco._child.process import user_warnings
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.step import CONSTANT, Step, advise_per_shard, is_inside
from divco._core import tensors
from divco._core.compiled import name_buffers, name_layers
from divco._core.errors import StepError, format_names
from divco._script.variables import OWNER


def take_first_weights(step: Step, collectives: Collectives) -> list[str]:
    """Gives a new step the weights and buffers of shard 0, unless it's written for torchrun.

    Returns the names of those that divco keeps equal.
    """
    if collectives.link is None or step.is_for_torchrun:
        return []

    own = {name: tensor for name, tensor in step.tensors.items() if name not in step.separate}
    first, *others = collectives.gather_json("the comparison of the initial weights", tensors.hash_each(own))
    common = [name for name in first if all(name in hashes for hashes in others)]
    for name in common:
        if any(hashes[name] != first[name] for hashes in others):
            [value] = collectives.gather(f"the broadcast of {name}", own[name], source=0)
            own[name].data.copy_(value)
    return common


def refuse_drift(step: Step, collectives: Collectives, is_finite: bool) -> None:
    """Raises StepError in all shards if they differ in a weight that isn't declared as each one's own.

    Under torchrun, weights that no optimizer trains may differ, so a step for torchrun only gets a warning for those.

    Args:
        is_finite: False if this shard's state has a NaN. That ends the trial too, with a better explanation.
    """
    weights = {name: weight for name, weight in step.parameters.items() if name not in step.separate}
    weights = {name: weight for name, weight in weights.items() if name not in step.split.pieces}
    unsent = {} if step.is_for_torchrun else _list_unsent(step)
    own = tensors.checksum_each(weights | unsent | _list_parts(step)) if is_finite else None
    shards = collectives.gather_json("the comparison of weights", own)
    if None in shards:
        return

    drifted = _list_differing(shards)
    if names := [name for name in drifted if name in weights]:
        if not step.is_for_torchrun or step.optimized.intersection(names):
            raise _refuse_weights(step, names)
        paths = _list_owners(step, names)
        user_warnings.add(
            f"has different weights of {format_names(paths)} in its shards, as it would under torchrun. No optimizer "
            f"trains them, and your results have those of shard 0. If that's intended, {advise_per_shard(step, paths)}"
        )
    names = [name.rpartition(" [")[0] for name in drifted if name not in weights]
    if parts := [name for name in names if name in step.split.pieces]:
        raise StepError(
            f"several shards have the same part of {parts[0]}, but with different values, so each has a model of its "
            "own. Create the weights with one seed in all shards, or give FullyShardedDataParallel "
            "sync_module_states=True. Change them only in ways that are equal in those shards"
        )
    if names:
        raise StepError(
            f"the shards have different values of the buffer {format_names(names)}, which divco took for a constant "
            "or a cache. To give all of them the values of shard 0, as DDP does, call broadcast on it. "
            f"If each should keep its own, {advise_per_shard(step, names)}"
        )


def _list_parts(step: Step) -> dict[str, Tensor]:
    """Returns the parts of the split weights by name and range. With hybrid FSDP, several shards have one range."""
    return {
        f"{name} {[(piece.first, piece.count) for piece in pieces]}": step.split.get_part(name)
        for name, pieces in step.split.pieces.items()
    }


def _list_unsent(step: Step) -> dict[str, Tensor]:
    """Returns the buffers that DDP would broadcast, but divco doesn't, by name and shape: a cache may grow."""
    known = {id(buffer.read()) for buffer in step.buffers.values() if buffer.rule != CONSTANT}
    return {
        f"{name} {list(buffer.shape)}": buffer
        for name, buffer in name_buffers(step.module).items()
        if id(buffer) not in known and name not in step.separate and _is_comparable(step, name, buffer)
    }


def _is_comparable(step: Step, name: str, buffer: Tensor) -> bool:
    is_declared = any(is_inside(name, path) for path in step.declared.paths)
    return name in step.buffers or (not is_declared and tensors.is_storable(name, buffer))


def _list_differing(shards: Sequence[Mapping[str, str]]) -> list[str]:
    """A shard may lack a tensor, such as an average that only rank 0 keeps."""
    checksums: dict[str, set[str]] = {}
    for shard in shards:
        for name, checksum in shard.items():
            checksums.setdefault(name, set()).add(checksum)
    return [name for name, found in checksums.items() if len(found) > 1]


def _refuse_weights(step: Step, names: list[str]) -> StepError:
    """An average follows the trained weights, so those come first."""
    first = next((name for name in names if name in step.optimized), names[0])
    wrapped = {weight for wrapper in step.leftovers.wrappers.values() for weight in wrapper.parameters()}
    if first not in step.optimized:
        cause = (
            "No optimizer trains it, so your own code creates or changes it differently in each shard. "
            "Give it the same values in all, or call broadcast on it"
        )
    elif step.parameters[first] in wrapped:
        cause = (
            "The loop probably bypasses its DistributedDataParallel, as a call of its attribute module does, "
            "or steps the optimizer after no_sync. Call the wrapper itself. Or the shards have different learning "
            "rates; step a scheduler in all of them, with the same value"
        )
    elif step.is_for_torchrun:
        cause = (
            "It's in no DistributedDataParallel or FSDP, and divco averages nothing once a script has one of those, or "
            "has called init_process_group. Wrap its network, or start it with the same weights in all shards and call "
            "all_reduce on its gradient"
        )
    else:
        cause = (
            "divco only averages the gradients of backward() outside no_sync. Call all_reduce on all else that "
            "changes a weight: on a loss that steers a scheduler, as with ReduceLROnPlateau, or on gradients that you "
            "assign, as from autograd.grad"
        )
    paths = _list_owners(step, names)
    return StepError(
        f"the shards have different values of {first}, so each has a model of its own. {cause}. If each shard should "
        f"have its own values, or only average them now and then, {advise_per_shard(step, paths)}"
    )


def _list_owners(step: Step, drifted: list[str]) -> list[str]:
    return list(dict.fromkeys(_find_owner(step, name, drifted) for name in drifted))


def _find_owner(step: Step, name: str, drifted: list[str]) -> str:
    """Returns the outermost module around a weight that has neither a wrapper nor trained weights that are equal."""
    wrappers = [path for path, layer in name_layers(step.module).items() if layer in step.leftovers.wrappers.values()]
    excluded = [*wrappers, *(step.trained.keys() - drifted - step.separate)]
    keys = name.split(".")
    paths = (".".join(keys[:count]) for count in range(2 if keys[0] == OWNER else 1, len(keys)))
    return next((path for path in paths if not any(is_inside(other, path) for other in excluded)), name)
