"""Says what a loop trains, what its checkpoints hold, and what divco exchanges between its shards."""

from divco._child.stepping.runner import Runner
from divco._child.training.step import find_attribute
from divco._core.errors import format_names


def describe(training: Runner) -> list[str]:
    """Returns a few lines for the user."""
    step = training.step
    saved = []
    for entry in training.optimizers.entries:
        kinds = [type(one).__name__ for one in (entry.optimizer, *entry.schedulers)]
        saved.append(f"the optimizer of {entry.name} ({', '.join(kinds)})")
    saved += [f"a {type(scaler).__name__}" for scaler in training.optimizers.scalers]
    has_schedulers = any(entry.schedulers for entry in training.optimizers.entries)
    reminder = "; divco doesn't call scheduler.step() for you" if has_schedulers else ""
    lines = [
        f"{step.body}() trains {format_names(step.networks)}{reminder}",
        f"checkpoints hold {', '.join(['the weights', 'pending gradients', *saved, *step.declared.paths])}",
    ]
    if training.collectives.shards > 1:
        if step.split:
            networks = format_names(dict.fromkeys(map(find_attribute, step.split.pieces)))
            lines.append(f"FSDP splits {networks}, so divco exchanges no gradients or buffers for the loop")
        elif step.is_for_torchrun:
            lines.append("the loop is written for torchrun, so divco exchanges no gradients or buffers for it")
        if own := [name for name in step.parameters if name in step.separate]:
            lines.append(f"weights that divco neither averages nor compares (per_shard): {format_names(own)}")
    return lines
