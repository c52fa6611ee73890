"""Finds the parts of a Lightning training that divco can't run as the Trainer would."""

import contextlib
import inspect
from collections.abc import Iterator
from typing import Any

from torch.utils.data import DataLoader, RandomSampler, SequentialSampler

from divco._core.errors import StepError
from divco._lightning.fit import REPLACEMENTS

_SEARCH = "search that value with divco.run(parameters=)"
_CALLBACKS = {
    "BaseFinetuning": "give the optimizer all weights at the start, and switch their requires_grad in a hook",
    "BatchSizeFinder": _SEARCH,
    "Checkpoint": "divco saves its own checkpoints, and divco.run(goal=) chooses the best one",
    "DeviceStatsMonitor": "divco records the use of its devices",
    "EarlyStopping": "use divco.run(early_terminate={'patience': N}), with the metric as the goal",
    "LearningRateFinder": _SEARCH,
    "LearningRateMonitor": "divco records each learning rate",
    "ModelPruning": "it replaces parameters, so prune the module that trial.load() returns",
    "ModelSummary": "divco validate prints its own summary",
    "ProgressBar": "divco shows its own progress",
    "StochasticWeightAveraging": "it replaces the scheduler during the training, so use WeightAveraging",
    "ThroughputMonitor": "divco records the speed of each trial",
    "Timer": "set limits={'max_trial_hours': ...}",
}
"""What to do instead of each callback of Lightning, and of its subclasses."""

LOGGER_ADVICE = (
    'the logger of a trial only takes numbers. To let it drop all else, give divco.run trainer={"logger": "dummy"}'
)
_LOGGER_EXTRAS = frozenset({"experiment", "log_audio", "log_image", "log_table", "log_text", "log_video", "watch"})
_LIMITS = (
    "limit_train_batches",
    "max_epochs",
    "max_steps",
    "overfit_batches",
    "reload_dataloaders_every_n_epochs",
)


def read_limits(trainer: Any) -> dict[str, object]:
    """Returns the Trainer's attributes that choose the batches. divco does that instead of Lightning's loops."""
    return {name: getattr(trainer, name) for name in _LIMITS}


def check_limits(trainer: Any, before: dict[str, object]) -> None:
    """Raises StepError if a hook has changed one of `read_limits`."""
    for name, value in read_limits(trainer).items():
        if repr(value) != repr(before[name]):  # 1 is one batch, and 1.0 all
            raise StepError(f"a hook sets trainer.{name} to {value!r:.60}; remove that: {REPLACEMENTS[name]}")


def check_module(lightning: Any, module: Any) -> None:
    """Raises StepError for another major version of Lightning, and for a method that reads its own batches."""
    if not lightning.__version__.startswith("2."):
        raise StepError(f"expected Lightning 2, found {lightning.__version__}; install that version")
    for name in ("training_step", "validation_step"):
        method = getattr(module, name)
        if method is not None and "dataloader_iter" in inspect.signature(method).parameters:
            raise StepError(
                f"{type(module).__name__}.{name} takes dataloader_iter, but divco reads the batches; let it take batch"
            )


def check_callbacks(lightning: Any, callbacks: list[Any]) -> None:
    """Raises StepError for those that do a job of divco, or that change what a checkpoint must hold."""
    errors = [
        f"divco can't run the callback {type(callback).__name__}; remove it: {advice}"
        for callback in callbacks
        for name, advice in _CALLBACKS.items()
        if isinstance(callback, getattr(lightning.callbacks, name, ()))
    ]
    if errors:
        raise StepError("\n".join(errors))


def check_logger_calls(lightning: Any, owners: list[Any]) -> None:
    """Raises StepError if a module or a callback gives its logger more than numbers, perhaps only after hours."""
    for owner in owners:
        for method, names in _list_used_names(lightning, type(owner)):
            is_for_fit = "test" not in method.split("_") and "predict" not in method.split("_")
            if is_for_fit and names & {"logger", "loggers"} and (extras := names & _LOGGER_EXTRAS):
                raise StepError(f"{type(owner).__name__}.{method} uses logger.{min(extras)}, but {LOGGER_ADVICE}")


def check_training_loader(loader: object, trainer: Any) -> None:
    """Raises StepError unless it's one DataLoader that gives each shard its own examples."""
    if not isinstance(loader, DataLoader):
        raise StepError(
            f"train_dataloader: expected one DataLoader, found a {type(loader).__name__}; "
            "to combine several Datasets, give one DataLoader a StackDataset or a ConcatDataset"
        )
    sampler = getattr(loader.batch_sampler, "sampler", None)
    if trainer.world_size > 1 and type(sampler) in (RandomSampler, SequentialSampler):
        raise StepError(
            f"trainer: with use_distributed_sampler=False, the {type(sampler).__name__} of train_dataloader would give "
            f"each of the {trainer.world_size} shards all examples; remove that argument"
        )


def _list_used_names(lightning: Any, kind: type) -> Iterator[tuple[str, set[str]]]:
    """Yields the methods that a class doesn't get from Lightning, with the attributes and globals that they use."""
    for name in dir(kind):
        function = inspect.getattr_static(kind, name)
        if inspect.isfunction(function) and not function.__module__.startswith(f"{lightning.__name__}."):
            code = getattr(inspect.unwrap(function), "__code__", function.__code__)
            yield name, set(code.co_names)


@contextlib.contextmanager
def checking_loader_inputs(module: Any) -> Iterator[None]:
    """Surrounds `on_fit_start`, which Lightning calls before `train_dataloader`, but divco after it."""
    names = inspect.unwrap(type(module).train_dataloader).__code__.co_names
    before = {name: vars(module)[name] for name in names if name in vars(module)}
    yield
    if changed := [name for name, value in before.items() if vars(module).get(name) is not value]:
        raise StepError(
            f"train_dataloader reads self.{changed[0]}, which on_fit_start sets, but divco creates the loader before "
            "that hook; set it in setup instead"
        )
