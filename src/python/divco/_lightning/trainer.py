"""Creates the Trainer of one shard, and connects it as `Trainer.fit` does before it calls a hook."""

import importlib
import logging
import os
import warnings
from collections.abc import Mapping
from typing import Any

import torch
from torch import distributed

from divco._core.placement import add_index
from divco._lightning import logs, refusals
from divco._lightning.fit import DUMMY_LOGGER, FINDS_UNUSED_PARAMETERS


def create_trainer(lightning: Any, keywords: Mapping[str, Any], device: str) -> Any:
    """Returns a Trainer with the user's arguments. With several shards, it's one rank of DDP, and starts no others."""
    keywords = dict(keywords)
    finds_unused = FINDS_UNUSED_PARAMETERS[keywords.pop("strategy", "auto")]
    shards = distributed.get_world_size()
    if shards > 1:
        environments = importlib.import_module(f"{lightning.__name__}.plugins.environments")
        keywords["strategy"] = lightning.strategies.DDPStrategy(
            parallel_devices=[torch.device(add_index(device))] * shards,
            cluster_environment=environments.TorchElasticEnvironment(),
            find_unused_parameters=finds_unused,
            start_method="fork",  # the launcher never runs, but a notebook refuses the default one
        )
    else:  # Lightning takes any process group for a sign of several ranks
        warnings.filterwarnings("ignore", r"It is recommended to use `self\.log\(.*sync_dist=True")
    if keywords.get("logger") is not False:
        folder = os.fspath(keywords.get("default_root_dir") or ".")
        keywords["logger"] = logs.create_logger(lightning, folder, is_dummy=keywords.get("logger") == DUMMY_LOGGER)
    keywords |= dict.fromkeys(("enable_checkpointing", "enable_model_summary", "enable_progress_bar"), False)

    # Lightning would list the machine's devices, and advertise its services.
    disabled = logging.root.manager.disable
    logging.disable(max(disabled, logging.INFO))
    try:
        trainer = lightning.Trainer(accelerator=device, devices=1, **keywords)
    finally:
        logging.disable(disabled)

    # divco handles signals, and reads the logged values without waiting for a GPU.
    trainer.fit_loop.epoch_loop._broadcast_sigterm_tensor = _do_nothing
    trainer._logger_connector.log_metrics = _do_nothing
    return trainer


def connect(lightning: Any, trainer: Any, module: Any, **data: Any) -> None:
    """Raises StepError, or Lightning's own error, if they can't train together. `data` are keywords of `fit`."""
    states = lightning.trainer.states
    trainer.state.fn = states.TrainerFn.FITTING
    trainer.state.status = states.TrainerStatus.RUNNING
    trainer.training = True
    trainer.strategy.connect(module)
    trainer._data_connector.attach_data(module, **data)
    trainer._callback_connector._attach_model_callbacks()
    trainer._callback_connector._attach_model_logging_functions()

    refusals.check_module(lightning, module)
    refusals.check_callbacks(lightning, trainer.callbacks)
    with warnings.catch_warnings():  # load() has no data, so this warning waits for them
        warnings.filterwarnings("ignore", "You defined a `validation_step` but have no `val_dataloader`")
        verify_loops(lightning, trainer)


def verify_loops(lightning: Any, trainer: Any) -> None:
    """Raises Lightning's errors and warnings about hooks that don't fit together."""
    lightning.trainer.configuration_validator._verify_loop_configurations(trainer)


def _do_nothing(*_: object, **__: object) -> None:
    pass
