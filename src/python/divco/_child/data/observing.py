"""Observes a step's own data by what they return, so that their place doesn't count."""

import contextlib
from collections.abc import Sequence

from torch import Tensor
from torch.utils.data import ConcatDataset, Subset, TensorDataset

from divco._bundle import digests
from divco._bundle.identity import Identity
from divco._child.data.rows import Request, Rows, checksum_batch
from divco._child.process.device import Device
from divco._core.errors import RowError

_SAMPLED_ROWS = 56
_TRIES = 2


def describe_rows(rows: Rows) -> tuple[dict[str, str], int]:
    """Returns digests of the data by readable names, and the number of the rows that they cover: 0 if some vary."""
    parts = {"the number of examples": str(rows.count)}
    parts |= rows.declared
    if held := _list_held(rows.data.train):
        identity = Identity()
        identity.add_data(held)
        parts["the data in memory"] = digests.hash_value(identity.parts)
    if rows.has_sampler:
        parts["the batches of batch_sampler"] = checksum_batch(rows.first_batches)
    requests = rows.create_requests(_choose(rows.first_drawn or range(rows.count), _SAMPLED_ROWS))
    found = [_read(rows, request) for request in requests]

    # With exact: false, rows may differ each time. Then only what the user has declared can be compared.
    if any(_read(rows, request) != checksum for request, checksum in zip(requests[:4], found)):
        return parts, 0
    parts["the examples of the data"] = digests.hash_value(found)
    return parts, sum(len(request.rows) for request in requests)


def _list_held(dataset: object) -> list[object]:
    """Lists the rows and the indices in the usual containers. The attributes of other Datasets may hold caches."""
    if isinstance(dataset, Subset):
        return [dataset.indices, *_list_held(dataset.dataset)]
    if isinstance(dataset, ConcatDataset):
        return [held for part in dataset.datasets for held in _list_held(part)]
    if isinstance(dataset, TensorDataset):
        return [dataset.tensors]
    return [dataset] if isinstance(dataset, (list, tuple, Tensor)) else []


def _choose(indexes: Sequence[int], most: int) -> Sequence[int]:
    """Spreads the rows evenly, from the first to the last one."""
    if len(indexes) <= most:
        return indexes
    return [indexes[part * (len(indexes) - 1) // (most - 1)] for part in range(most)]


def _read(rows: Rows, request: Request) -> str | None:
    """Returns None for a row that can't be read. The training names it."""
    for _ in range(_TRIES):
        try:
            with contextlib.suppress(RowError):
                return checksum_batch(rows.loaders.get(request, Device("cpu")))
        finally:
            rows.loaders.forget(request)
    return None
