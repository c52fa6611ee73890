"""Takes a DataLoader apart. divco never iterates over one, because any worker must be able to read any batch."""

import dataclasses
from collections.abc import Callable, Sized
from typing import Any
from unittest import mock

import torch
from torch.utils.data import (
    BatchSampler,
    DataLoader,
    DistributedSampler,
    RandomSampler,
    SequentialSampler,
    default_collate,
)
from torch.utils.data._utils import worker

from divco._child.data.batch_sampler import EpochPlan
from divco._child.data.rank_samplers import count_ranks
from divco._child.process import user_warnings
from divco._core import messages
from divco._core.errors import RowError, StepError, format_traceback, summarize
from divco.data import Data

_PREPARED = "accelerate.data_loader.DataLoaderShard"
_MOST_WORKERS = 64  # ChildHost.MostDataloaderWorkers
_MOST_EPOCH_ROWS = 2**31 - 1


@dataclasses.dataclass(frozen=True)
class LoaderOptions:
    """The options of a DataLoader that `Data` has no place for.

    Attributes:
        collate_fn: None for PyTorch's own.
        batch_size: None if a `batch_sampler` of the user decides.
        worker_init_fn: None if the DataLoader wouldn't call it.
    """

    dataset: Any
    collate_fn: Callable[[list[Any]], Any] | None
    batch_size: int | None
    worker_init_fn: Callable[[int], object] | None

    def prepare_process(self) -> None:
        """Calls `worker_init_fn`. Any process may read any row, so each is the first and only worker."""
        if self.worker_init_fn is None:
            return
        info = worker.WorkerInfo(id=0, num_workers=1, seed=torch.initial_seed() >> 1, dataset=self.dataset)
        try:
            # Only for this call: in a worker, default_collate would put its tensors into /dev/shm.
            with mock.patch.object(worker, "_worker_info", info):
                self.worker_init_fn(0)
        except Exception as error:
            raise RowError(
                f"worker_init_fn has failed with {summarize(error)}\n{format_traceback(error)}", error
            ) from None


def take_apart(source: Any) -> tuple[Data, LoaderOptions | None]:
    """Returns data without a DataLoader, and its options. Raises StepError if divco can't give its batches."""
    data = source if isinstance(source, Data) else Data(source)
    loader = data.train
    if not isinstance(loader, DataLoader):
        return data, None
    for name in ("collate_fn", "batch_sampler"):
        if getattr(data, name) is not None:
            raise StepError(f"divco.Data has both a DataLoader and {name}=; give the {name} to the DataLoader")
    options = _read_options(loader)
    data = dataclasses.replace(
        data, train=loader.dataset, collate_fn=options.collate_fn, batch_sampler=loader.batch_sampler
    )
    return data, options


def choose_workers(source: Any, count: int, may_fork: bool | None) -> tuple[int, bool]:
    """Returns the number of loader processes, and whether anything may fork.

    Args:
        count: The server's number. 0 stays 0, because a check that reads few rows needs no loaders.
        may_fork: None if the `num_workers` of the DataLoader for the training decides both.
    """
    train = source.train if isinstance(source, Data) else source
    if may_fork is None and isinstance(train, DataLoader):
        return min(train.num_workers, _MOST_WORKERS) if count else 0, train.num_workers > 0
    return (0, False) if may_fork is False else (count, True)


def draws_all_rows(batch_sampler: Any, count: int) -> bool:
    """Returns True for the samplers of PyTorch in whose batches any of the `count` rows may meet."""
    sampler: Any = batch_sampler.sampler if type(batch_sampler) is BatchSampler else None
    if type(sampler) is DistributedSampler:
        return isinstance(sampler.dataset, Sized) and len(sampler.dataset) == count
    return isinstance(sampler, (RandomSampler, SequentialSampler)) and len(sampler.data_source) == count


def describe(batch_sampler: Any, batch_size: int) -> messages.LoaderDefinition:
    """Returns the facts from which the server computes `len(loader)`, also for other batch sizes."""
    rows = _count_epoch_rows(batch_sampler, batch_size)
    return {
        "batch_size": batch_size,
        "epoch_rows": rows if rows and rows <= _MOST_EPOCH_ROWS else None,
        "drops_last": type(batch_sampler) is BatchSampler and batch_sampler.drop_last,
        "is_distributed": count_ranks(batch_sampler) > 1,
    }


def plan_epochs(batch_sampler: Any, epochs: int | None) -> EpochPlan | None:
    """Returns None without `epochs`, and for a sampler without a length, with which the server refuses `epochs`."""
    if epochs is None or _count_epoch_rows(batch_sampler, batch_size=1) is None:
        return None
    return EpochPlan(epochs, len(batch_sampler), count_ranks(batch_sampler))


def _count_epoch_rows(batch_sampler: Any, batch_size: int) -> int | None:
    """Returns the rows of all ranks, or None without a length. The user's own batches all count as full ones."""
    ranks = count_ranks(batch_sampler)
    try:
        if type(batch_sampler) is not BatchSampler:
            return len(batch_sampler) * batch_size * ranks
        sampler: Any = batch_sampler.sampler
        if type(sampler) is DistributedSampler and not sampler.drop_last and isinstance(sampler.dataset, Sized):
            return len(sampler.dataset)  # the same for any number of ranks
        return len(sampler) * ranks
    except (TypeError, NotImplementedError, OverflowError):
        return None


def _read_options(loader: DataLoader[Any]) -> LoaderOptions:
    kind = type(loader)
    is_prepared = f"{kind.__module__}.{kind.__name__}" == _PREPARED
    if kind.__iter__ is not DataLoader.__iter__ and not is_prepared:
        raise StepError(
            f"train: {kind.__name__} has its own __iter__, but divco reads the batches by their indexes and wouldn't "
            "call it; give a plain DataLoader, and move what it does to the batches into collate_fn or into the module"
        )
    if loader.batch_sampler is None:
        raise StepError(
            "train: the DataLoader has batch_size=None, but divco needs the examples of each batch; if an item "
            "of your Dataset is a whole batch, use batch_size=1 and collate_fn=operator.itemgetter(0)"
        )
    if is_prepared and vars(loader)["gradient_state"].num_steps > 1:
        user_warnings.add(
            "has a DataLoader of Accelerate. It gets the same batches, but nothing iterates over it, so "
            "accelerator.accumulate doesn't notice the end of an epoch; use the parameter is_last_batch for that"
        )
    return LoaderOptions(
        loader.dataset,
        None if loader.collate_fn is default_collate else loader.collate_fn,
        loader.batch_sampler.batch_size if type(loader.batch_sampler) is BatchSampler else None,
        loader.worker_init_fn if loader.num_workers else None,
    )
