"""The loop's body that moves a real Trainer through one batch.

Lightning's loops call all hooks, optimizers and schedulers, and also run the validation. This file only replaces the
`while` of those loops, and the reading of training batches. The Trainer's counters are state like any other attribute.
"""

import contextlib
import dataclasses
import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any
from unittest import mock

from torch import Tensor, nn
from torch.utils.data import DataLoader, IterableDataset

from divco._core import progress
from divco._core.errors import StepError
from divco._core.fixed_data import SET_EPOCH_ADVICE, FixedData
from divco._core.replacing import Replacing
from divco._lightning import averages, logs, refusals, shard_metrics, streams
from divco._lightning.fit import Fit, find_package
from divco._lightning.trainer import connect, create_trainer, verify_loops
from divco.data import Data


@dataclasses.dataclass(frozen=True)
class Length:
    """The length of a trial. It has only one of the two numbers."""

    steps: int | None
    epochs: int | None

    def count_steps(self, batches: int) -> int:
        """Returns the trial's steps if an epoch has so many batches."""
        return self.steps or (self.epochs or 0) * batches


@dataclasses.dataclass
class _Fetcher:
    """Gives Lightning's loop one batch."""

    batch: object
    done: bool

    def __next__(self) -> tuple[object, int, int]:
        return self.batch, 0, 0


class LightningStep(nn.Module):
    """A worker calls `load_data` if it has data, and then `configure` and `start`.

    Attributes:
        logged: The sums of `self.log`, for the training and for the validation.
        validates: True if the Trainer has a validation. False until `start`.
        has_lost_weights: True if the latest validation has measured weights that no checkpoint gives back.
    """

    divco_body = "training_step"

    def __init__(self, lightning: Any, module: Any, fit: Fit, data: Data | None, length: Length, device: str):
        super().__init__()
        self.module = module
        self.trainer = create_trainer(lightning, fit.trainer, device)
        self.logged: tuple[logs.Packed, logs.Packed] = ((), ())
        self.validates = False
        self.has_lost_weights = False
        self._validated: dict[str, Any] | None = None
        self._lightning = lightning
        self._length = length
        self._data = data or Data(None)
        self._are_logs_unpacked = False
        self._has_data = False
        self._reads_stream = False
        self._logger = self.trainer.logger
        self._fixed_data = FixedData()

        fit_loop = self.trainer.fit_loop
        fit_loop.setup_data = self._open_training_loader
        fit_loop.max_epochs = length.epochs or -1
        self._set_max_steps(batches=length.steps or 0)  # until the loader is known
        loaders = {"train_dataloaders": self._data.train, "val_dataloaders": self._data.validation}
        connect(lightning, self.trainer, module, datamodule=fit.datamodule, **loaders)
        if "logger" not in fit.trainer:
            refusals.check_logger_calls(lightning, [module, *self.trainer.callbacks])

    def load_data(self) -> Data:
        """Calls the hooks `prepare_data` and `setup`, and returns the loaders."""
        if not self.trainer.fit_loop._data_source.is_defined():
            raise self._refuse_missing_data()
        verify_loops(self._lightning, self.trainer)
        if self.trainer.world_size > 1:
            self._lightning.strategies.ddp.reset_seed()  # each rank of Lightning repeats seed_everything here
        self._prepare_data()
        self._lightning.trainer.call._call_setup_hook(self.trainer)
        self._open_training_loader()
        self._has_data = True
        self._fixed_data = FixedData(self.trainer.train_dataloader)

        if self.trainer.enable_validation:
            source = self._validation_loop._data_source
            source.instance = self._lightning.trainer.connectors.data_connector._request_dataloader(source)
        return dataclasses.replace(self._data, train=self.trainer.train_dataloader, validation=None)

    def configure(self) -> None:
        """Completes the module, moves it to its device, and creates its optimizers."""
        if not self._has_data:
            self._configure_without_data()
            return
        # Lightning would only ask the datamodule for its loaders after these hooks.
        with self._fixed_data.checking(
            "configure_model, configure_optimizers or on_fit_start", self.trainer.datamodule
        ):
            self._lightning.trainer.call._call_configure_model(self.trainer)
            self.trainer.strategy.setup(self.trainer)
            with refusals.checking_loader_inputs(self.module):
                self._call_hooks("on_fit_start")

    def start(self) -> None:
        """Runs the sanity check and `on_train_start`. Each new worker repeats them before it loads a state.

        So what that hook creates, such as an average, counts as constructed.
        """
        if not self._has_data:
            return
        trainer = self.trainer
        with self._running():
            self.module.zero_grad()
            if trainer.enable_validation:
                self._validation_loop.setup_data()
                self.validates = not self._validation_loop.skip
            with logs.diverting(self._logger), self._lightning.utilities.seed.isolate_rng():
                trainer._run_sanity_check()
            trainer.fit_loop.reset()
            with self._fixed_data.checking("on_train_start"):
                trainer.fit_loop.on_run_start()

    def training_step(self, batch: Any, step: int, epoch: int, batch_idx: int, is_last_batch: bool) -> dict[str, Any]:
        """Returns the loss of the first backward pass. Shard 0 adds all that Lightning's logger would get."""
        self._check_position(batch_idx, is_last_batch)
        trainer = self.trainer
        fit_loop = trainer.fit_loop
        remaining = self._count_remaining(step, epoch, is_last_batch)
        with self._calling_on_exception(), self._running(), logs.collecting_curves(trainer, self._logger) as curves:
            self._move_to(epoch, batch_idx)
            if batch_idx == 0:
                with self._fixed_data.checking("on_train_epoch_start"):
                    fit_loop.on_advance_start()
                fit_loop.epoch_loop.reset()
            swapped = self._train_batch(_Fetcher(self._convert_batch(batch), is_last_batch))
            if is_last_batch or remaining == 0:
                with self._fixed_data.checking("on_train_epoch_end"):
                    fit_loop.on_advance_end()
            if remaining == 0:
                fit_loop.on_run_end()
                self._call_hooks("on_fit_end")
            if self._validated is not None:
                self.has_lost_weights = averages.are_lost(self._lightning, trainer, swapped)
            if remaining == 0 and (self._validated is not None or not self.validates):
                self._lightning.trainer.call._call_teardown_hook(trainer)  # otherwise, `validate` still needs the data
        if trainer.should_stop and remaining > 0:
            raise StepError(
                f"step {step} sets trainer.should_stop, but only the sweep stops a trial; "
                "remove that, and use divco.run(early_terminate=)"
            )
        return curves

    @contextlib.contextmanager
    def unpacking_logs(self) -> Iterator[None]:
        """Gives the Trainer the sums of `logged` for a block. That is slow, so one block may surround many steps."""
        collections = (self.trainer.fit_loop.epoch_loop._results, self._validation_loop._results)
        if self._are_logs_unpacked:
            yield
            for results in collections:
                logs.drop_reset(results)
            return
        for packed, results in zip(self.logged, collections):
            logs.unpack(self._lightning, packed, results, self.trainer)
        with Replacing(self, _are_logs_unpacked=True):
            yield
        self.logged = (logs.pack(collections[0]), logs.pack(collections[1]))

    def take_validation(self) -> dict[str, Any] | None:
        """Returns the metrics of the latest step's validation, and forgets them. None if that step had none."""
        validated, self._validated = self._validated, None
        return validated

    def validate(self) -> dict[str, Any]:
        """Validates a trial that ends between two of the Trainer's validations. divco undoes that afterwards."""
        trainer = self.trainer
        trainer.validating = True
        with self._running():
            metrics, swapped = self._run_validation(self._validation_loop.run)
        self.has_lost_weights = averages.are_lost(self._lightning, trainer, swapped)
        if trainer.fit_loop.total_batch_idx + 1 == self._length.steps or trainer.current_epoch == self._length.epochs:
            self._lightning.trainer.call._call_teardown_hook(trainer)
        return metrics

    def count_steps_to_validation(self) -> int | None:
        """Returns the steps until the Trainer's first validation. None if that depends on the end of a stream."""
        skipped_epochs = (self.trainer.check_val_every_n_epoch or 1) - 1
        skipped_steps = skipped_epochs * self.trainer.num_training_batches if skipped_epochs else 0
        steps = skipped_steps + self.trainer.val_check_batch
        return None if math.isinf(steps) else int(steps)

    def may_validate(self, step: int, batch_idx: int) -> bool:
        """Returns True if `val_check_interval` makes a step validate."""
        counted = step if self.trainer.check_val_every_n_epoch is None else batch_idx
        return self.validates and (counted + 1) % self.trainer.val_check_batch == 0

    def list_validation_loaders(self) -> list[object]:
        """Returns them as the user has given them, and as Lightning reads them. Call it only if `validates`."""
        loop = self._validation_loop
        given = loop._data_source.instance
        given = self._lightning.utilities.CombinedLoader(getattr(given, "iterables", given), "sequential")
        return [*given.flattened, *loop._combined_loader.flattened]

    def read_averages(self) -> dict[int, Tensor]:
        """See `averages.read`."""
        return averages.read(self._lightning, self.trainer)

    def release(self, device: str) -> nn.Module:
        """Returns the user's module, without the Trainer."""
        self.module.trainer = None
        return self.module.to(device)  # only its own method changes its property device

    def select_released(self, paths: Iterable[str]) -> list[str]:
        """Returns the paths within the result of `release`, but not within metrics, which a sanity check changes."""
        metrics = tuple(f"{name}." for name, one in self.named_modules() if one.__module__.startswith("torchmetrics."))
        return [path for path in paths if path.startswith("module.") and not path.startswith(metrics)]

    @property
    def _validation_loop(self) -> Any:
        return self.trainer.fit_loop.epoch_loop.val_loop

    def _count_remaining(self, step: int, epoch: int, is_last_batch: bool) -> int:
        """Returns the steps after this one. For the epochs of a stream, only the sign is known."""
        if self._length.epochs and self._reads_stream:
            return self._length.epochs - epoch - is_last_batch
        return self._length.count_steps(self.trainer.num_training_batches) - step - 1

    def _prepare_data(self) -> None:
        """Each shard may run on another machine, so each calls the hook. They take turns, as they may share a disk."""
        call = self._lightning.trainer.call
        trainer = self.trainer
        for rank in range(trainer.world_size):
            if rank == trainer.global_rank:
                if trainer.datamodule is not None:
                    call._call_lightning_datamodule_hook(trainer, "prepare_data")
                call._call_lightning_module_hook(trainer, "prepare_data")
            trainer.strategy.barrier()

    def _open_training_loader(self) -> None:
        """Replaces the fit loop's `setup_data`, which would begin to read batches."""
        trainer = self.trainer
        fit_loop = trainer.fit_loop
        refusals.check_limits(trainer, self._limits)
        if fit_loop._combined_loader is not None:
            return
        if self._has_data:
            raise StepError(
                f"a hook asks for a new train_dataloader, but divco keeps the first one; {SET_EPOCH_ADVICE}"
            )
        connector = self._lightning.trainer.connectors.data_connector
        stage = self._lightning.trainer.states.RunningStage.TRAINING
        given = connector._request_dataloader(fit_loop._data_source)
        loader = streams.to_loader(trainer._data_connector._prepare_dataloader(given, shuffle=True, mode=stage))
        refusals.check_training_loader(loader, trainer)
        connector._auto_add_worker_init_fn(loader, trainer.global_rank)  # after seed_everything(workers=True)
        fit_loop._combined_loader = self._lightning.utilities.CombinedLoader(loader, "max_size_cycle")
        self._reads_stream = isinstance(loader.dataset, IterableDataset)
        if self._reads_stream:
            fit_loop.max_batches = streams.count_batches(loader)
            self._set_max_steps(min(fit_loop.max_batches, (self._length.steps or 0) + 1))
            trainer.val_check_batch = streams.read_validation_interval(trainer)
            return
        fit_loop.max_batches = batches = len(loader)
        self._set_max_steps(batches)

        interval = trainer.val_check_interval
        trainer.val_check_batch = interval if isinstance(interval, int) else max(1, int(batches * interval))
        is_never_due = trainer.val_check_batch > batches > 0 and trainer.check_val_every_n_epoch is not None
        if is_never_due and trainer.limit_val_batches > 0:
            raise StepError(
                f"trainer: val_check_interval is {interval}, but an epoch has {batches} batches; "
                "lower it, or set check_val_every_n_epoch to None"
            )

    def _set_max_steps(self, batches: int) -> None:
        """Lightning counts the optimizer's steps. An epoch of `batches` always ends with one."""
        if self._length.steps and batches > 0:
            accumulation = self.trainer.accumulate_grad_batches
            epochs, rest = divmod(self._length.steps, batches)
            steps = epochs * math.ceil(batches / accumulation) + rest // accumulation
            self.trainer.fit_loop.epoch_loop.max_steps = steps
        self._limits = refusals.read_limits(self.trainer)

    def _configure_without_data(self) -> None:
        """Calls the hooks that may create layers. The datamodule only loads its data if the module's `setup` fails."""
        trainer = self.trainer
        call = self._lightning.trainer.call
        try:
            with mock.patch.object(trainer, "datamodule", None):
                call._call_setup_hook(trainer)
        except Exception:
            self._prepare_data()
            call._call_setup_hook(trainer)
        call._call_configure_model(trainer)
        trainer.precision_plugin.convert_module(self.module)

        # These may need the data. If a layer is then missing, loading the weights fails.
        with contextlib.suppress(Exception):
            trainer.strategy.setup_optimizers(trainer)
        for hook in ("on_fit_start", "on_train_start"):
            with contextlib.suppress(Exception):
                self._call_hooks(hook)
        self.module._current_fx_name = None  # a hook that fails leaves its name there

    def _call_hooks(self, name: str) -> None:
        self._lightning.trainer.call._call_callback_hooks(self.trainer, name)
        self._lightning.trainer.call._call_lightning_module_hook(self.trainer, name)

    def _check_position(self, batch_idx: int, is_last_batch: bool) -> None:
        if not self._has_data:
            raise self._refuse_missing_data()
        batches = self.trainer.num_training_batches
        if is_last_batch != (batch_idx + 1 == batches) and not self._reads_stream:
            raise StepError(
                f"train_dataloader has the length {batches}, but its epoch {'ends' if is_last_batch else 'goes on'} "
                f"after {batch_idx + 1} batches in each shard; let its sampler yield that many for each rank"
            )

    def _refuse_missing_data(self) -> StepError:
        return StepError(
            f"{type(self.module).__name__} has no DataLoader; give divco.run a LightningDataModule or a DataLoader, "
            "or give the module a method train_dataloader"
        )

    def _move_to(self, epoch: int, batch_idx: int) -> None:
        """Only changes the counters in a trial that goes on after its end."""
        fit_loop = self.trainer.fit_loop
        if self.trainer.current_epoch != epoch:
            counters = fit_loop.epoch_progress.current
            counters.processed = counters.completed = epoch
            counters.ready = counters.started = epoch + (batch_idx > 0)
        counters = fit_loop.epoch_loop.batch_progress.current
        counters.ready = counters.started = counters.processed = counters.completed = batch_idx

    def _convert_batch(self, batch: Any) -> Any:
        """The hooks around the transfer expect a batch on the host."""
        utilities = self._lightning.utilities
        owners = [owner for owner in (self.module, self.trainer.datamodule) if owner is not None]
        hooks = ("on_before_batch_transfer", "transfer_batch_to_device")
        if any(utilities.model_helpers.is_overridden(hook, owner) for hook in hooks for owner in owners):
            return utilities.move_data_to_device(batch, "cpu")
        return batch

    def _train_batch(self, fetcher: _Fetcher) -> dict[str, str]:
        """Trains, and then validates if that's due. Returns the result of `averages.noting_swap`."""
        epoch_loop = self.trainer.fit_loop.epoch_loop
        run = epoch_loop.val_loop.run
        end = epoch_loop.val_loop.on_run_end
        swapped: dict[str, str] = {}

        def run_and_keep_metrics() -> None:
            nonlocal swapped
            metrics, swapped = self._run_validation(run)
            self._validated = metrics if self.validates else None

        def end_with_fixed_data() -> Any:
            with self._fixed_data.checking("on_validation_epoch_end or on_validation_end"):
                return end()

        try:
            with self._fixed_data.checking("training_step or a hook around it"):
                epoch_loop.advance(fetcher)
        except StopIteration as error:
            raise StepError(
                "on_train_batch_start returns -1, or your code raises StopIteration, but divco can't skip the rest of "
                "an epoch; return None, and give the DataLoader a shorter sampler"
            ) from error
        with Replacing(epoch_loop.val_loop, run=run_and_keep_metrics, on_run_end=end_with_fixed_data):
            epoch_loop.on_advance_end(fetcher)
        return swapped

    def _run_validation(self, run: Callable[[], Any]) -> tuple[dict[str, Any], dict[str, str]]:
        """Returns the metrics of all shards, and the result of `averages.noting_swap`."""
        with (
            shard_metrics.joining(self.trainer) as joined,
            logs.diverting(self._logger) as logged,
            averages.noting_swap(self.trainer) as swapped,
        ):
            outputs = run()
        return _merge([logged, *outputs, joined]), swapped

    @contextlib.contextmanager
    def _running(self) -> Iterator[None]:
        """Surrounds Lightning's loops. Afterwards, the Trainer has nothing that another process would lack."""
        trainer = self.trainer
        validation = self._validation_loop
        with self.unpacking_logs(), Replacing(validation, run=progress.reporting()(validation.run)):
            yield
        refusals.check_limits(trainer, self._limits)
        self.module._metric_attributes = None  # its keys are addresses
        trainer._last_val_time = 0.0
        if validation._data_fetcher is not None:
            validation._data_fetcher = None
            _drop_iterators(validation._combined_loader)

    @contextlib.contextmanager
    def _calling_on_exception(self) -> Iterator[None]:
        call = self._lightning.trainer.call
        try:
            yield
        except Exception as error:
            call._call_callback_hooks(self.trainer, "on_exception", error)
            if hasattr(self.trainer.datamodule, "on_exception"):
                call._call_lightning_datamodule_hook(self.trainer, "on_exception", error)
            raise


def adapt(module: nn.Module, fit: Fit | None, data: object, length: Length, device: str) -> nn.Module:
    """Returns the step that trains a LightningModule. Returns any other module as it is.

    Args:
        data: What the caller has given `divco.run`, apart from a datamodule.
    """
    lightning = find_package(module, "LightningModule")
    if lightning is None and fit:
        raise StepError(
            f"{'trainer=' if fit.trainer else 'a LightningDataModule'} needs a LightningModule, "
            f"but your module is a {type(module).__name__}; remove it, or give such a module"
        )
    if lightning is None:
        return module
    loaders = data if data is None or isinstance(data, Data) else Data(data)
    if loaders and not isinstance(loaders.train, (DataLoader, IterableDataset)):
        raise StepError(
            f"a LightningModule takes its batches from a DataLoader, but divco.run has got a "
            f"{type(loaders.train).__name__}; give it DataLoader(dataset, batch_size=..., shuffle=True)"
        )

    # Messages name a step after its class.
    kind = type(type(module).__name__, (LightningStep,), {"__module__": __name__})
    return kind(lightning, module, fit or Fit(), loaders, length, device)


def _drop_iterators(loaders: Any) -> None:
    """Unlike `CombinedLoader.reset`, this leaves persistent workers running, because their generators are state."""
    if loaders._iterator is not None:
        loaders._iterator.reset()
        loaders._iterator = None


def _merge(outputs: list[Mapping[str, Any]]) -> dict[str, Any]:
    """Joins the metrics of all validation loaders."""
    return {name: value for output in outputs for name, value in output.items()}
