"""The arguments of `Trainer(...)` and `Trainer.fit(...)` that travel with a step."""

import dataclasses
import difflib
import importlib
from collections.abc import Mapping
from typing import Any

from divco._core.errors import StepError

_PACKAGES = ("lightning.pytorch", "pytorch_lightning")

PASSED_ON = (
    "accumulate_grad_batches",
    "callbacks",
    "check_val_every_n_epoch",
    "default_root_dir",
    "gradient_clip_algorithm",
    "gradient_clip_val",
    "limit_val_batches",
    "log_every_n_steps",
    "num_sanity_val_steps",
    "precision",
    "sync_batchnorm",
    "use_distributed_sampler",
    "val_check_interval",
)

FINDS_UNUSED_PARAMETERS = {
    "auto": True,
    "ddp": False,
    "ddp_find_unused_parameters_false": False,
    "ddp_find_unused_parameters_true": True,
}
"""By the names of the strategies."""

DUMMY_LOGGER = "dummy"
"""Stands for Lightning's DummyLogger, which can't be pickled."""

_DEVICES = 'choose the devices with divco.run(devices=), and their number in a trial with shards={"data": N}'
_LENGTH = "give divco.run either epochs= or steps=, which counts batches"
REPLACEMENTS = {
    "accelerator": _DEVICES,
    "benchmark": "divco chooses kernels that give equal bits, unless you set exact=False",
    "detect_anomaly": "divco looks for the cause of a NaN by itself",
    "deterministic": "trials are deterministic, unless you set exact=False",
    "devices": _DEVICES,
    "enable_checkpointing": "divco saves its own checkpoints",
    "enable_model_summary": "divco validate prints its own summary",
    "enable_progress_bar": "divco shows its own progress",
    "fast_dev_run": "divco tries a step and a validation before each training",
    "limit_train_batches": "give the DataLoader a Subset, or lower steps=",
    "logger": "divco records all that self.log gets, and passes it on to divco.run(callback=)",
    "max_epochs": _LENGTH,
    "max_steps": _LENGTH,
    "max_time": "set limits={'max_trial_hours': ...}",
    "num_nodes": _DEVICES,
    "overfit_batches": "give the DataLoader a Subset",
    "profiler": "profile a step with trial.replay",
    "reload_dataloaders_every_n_epochs": "give the Dataset or its sampler a method set_epoch",
    "strategy": f"each shard has the whole model, so use one of {', '.join(FINDS_UNUSED_PARAMETERS)}",
}
"""What to do instead of each argument of the Trainer that divco refuses."""


@dataclasses.dataclass(frozen=True)
class Fit:
    """Takes the place of a step in its bundle. The datamodule is here because `trial.load()` may need it.

    Attributes:
        step: None if the bundle names the step.
        trainer: The keywords of Lightning's Trainer.
    """

    step: Any = None
    datamodule: Any = None
    trainer: Mapping[str, Any] = dataclasses.field(default_factory=dict)


def find_package(value: object, base: str) -> Any:
    """Returns the package of Lightning from whose class `base` an object or a class derives. None if there is none."""
    for kind in (value if isinstance(value, type) else type(value)).__mro__:
        for package in _PACKAGES:
            if kind.__name__ == base and kind.__module__.startswith(f"{package}."):
                return importlib.import_module(package)
    return None


def check_trainer(keywords: object) -> None:
    """Raises StepError unless divco can follow all of the argument `trainer` of `divco.run`."""
    if not isinstance(keywords, Mapping):
        raise StepError(
            f"trainer: expected the Trainer's arguments, found a {type(keywords).__name__}; "
            'give a dictionary, such as {"gradient_clip_val": 1.0}'
        )
    if errors := [_refuse(name, value) for name, value in keywords.items() if not _is_supported(name, value)]:
        raise StepError("\n".join(errors))


def _is_supported(name: str, value: object) -> bool:
    match name:
        case "strategy":
            return isinstance(value, str) and value in FINDS_UNUSED_PARAMETERS
        case "logger":
            return value is False or value == DUMMY_LOGGER
        case "val_check_interval":  # a duration would make the weights depend on the machine
            return isinstance(value, (int, float, type(None)))
        case "enable_checkpointing" | "enable_model_summary" | "enable_progress_bar":
            return value is False
        case _:
            return name in PASSED_ON


def _refuse(name: str, value: object) -> str:
    start = f"trainer: divco can't follow {name}={value!r:.60}"
    if name == "val_check_interval":
        return f"{start}; give a number of batches, or a share of an epoch"
    if name in REPLACEMENTS:
        return f"{start}; remove it: {REPLACEMENTS[name]}"
    if similar := difflib.get_close_matches(str(name), PASSED_ON, n=1, cutoff=0.85):
        return f"{start}; did you mean {similar[0]}?"
    return f"{start}; remove it, and use only {', '.join(PASSED_ON)}"
