"""The rows of a step that brings its own Dataset. The server chooses them, and loaders read them."""

import contextlib
import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.utils._pytree import tree_map_only
from torch.utils.data import DataLoader, IterableDataset, default_collate

from divco._child.data.loaders import Loaders
from divco._child.process.device import Device
from divco._child.training import object_graph
from divco._child.training.seeds import Generators
from divco._core import tensors
from divco._core.errors import (
    MissingError,
    MissingRowError,
    RowError,
    StepError,
    explain_lack,
    format_names,
    format_traceback,
    summarize,
)
from divco._core.row_names import describe_row, find_batch_names, find_listed_name
from divco.data import Data

_FIXED_ROWS = 8
_HOST = Device("cpu")


@dataclasses.dataclass(frozen=True)
class Request:
    """The rows of one batch.

    Attributes:
        rows: Each row's index, and the number of its draw, such as the epoch. Together with the seed, they select the
            random numbers of its transforms.
    """

    rows: tuple[tuple[int, int], ...]
    seed: int = 0
    is_held_out: bool = False

    def __str__(self) -> str:
        return f"the {'held-out ' * self.is_held_out}rows {format_names(str(row) for row, _ in self.rows)}"


class Rows:
    """Reads batches of the user's data in `loaders`.

    Attributes:
        count, held_out_count: The numbers of rows.
        weights: The weight of each row, float64. None if all rows count the same.
    """

    def __init__(self, source: Any, loaders: int):
        self._data = source if isinstance(source, Data) else Data(source)
        self.count = _count(self._data.train, "train")
        self.held_out_count = 0 if self._data.held_out is None else _count(self._data.held_out, "held_out")
        self.weights = None if self._data.weights is None else _check_weights(self._data.weights, self.count)
        self._generators = Generators({"data": self._data})
        self.loaders = Loaders(self._read, loaders)
        self._may_have_names = True

    def fingerprint(self, is_exact: bool) -> str:
        """Returns a checksum of the numbers of rows, their weights, and a few fixed rows.

        Raises StepError if `is_exact`, and a row depends on what its process has read before.
        """
        indexes = sorted({self.count * part // _FIXED_ROWS for part in range(_FIXED_ROWS)})
        fixed = [Request(((index, 0),)) for index in indexes]
        found = self._read_in_new_process(fixed)
        if is_exact:
            later = [Request(((index, 1),)) for index in indexes]
            if found != self._read_in_new_process([*later, *reversed(fixed)])[: -len(fixed) - 1 : -1]:
                raise self._refuse_state(later)
        weights = "" if self.weights is None else tensors.checksum(self.weights)
        return tensors.combine([f"{self.count} {self.held_out_count} {weights}", *found])

    def name(self, request: Request, may_read: bool) -> list[str]:
        """Returns a name for each row of a batch, such as "row 29 (cat/7.png)", or only "row 29"."""
        names = self.find_names(request, may_read)
        return [describe_row(index, name) for (index, _), name in zip(request.rows, names)]

    def find_names(self, request: Request, may_read: bool) -> Sequence[str | None]:
        """Returns the file or the id of each row of a batch. None for a row that has neither."""
        indexes = [index for index, _ in request.rows]
        names: Sequence[str | None] = [None] * len(indexes)
        with contextlib.suppress(Exception):  # names aren't worth a failure of the user's code
            dataset = self.get_dataset(request.is_held_out)
            names = [find_listed_name(dataset, index) for index in indexes]
            if not any(names) and may_read and self._may_have_names:
                found = find_batch_names(self.loaders.get(request, _HOST), len(indexes))
                self.loaders.forget(request)
                self._may_have_names = found is not None or request.is_held_out
                names = found or names
        return names

    def get_dataset(self, is_held_out: bool) -> Any:
        return self._data.held_out if is_held_out else self._data.train

    def get_collate_fn(self, is_held_out: bool) -> Callable[[list[Any]], Any] | None:
        """Returns the user's own function. None if PyTorch's stacks the rows."""
        return self._data.collate_fn or getattr(self.get_dataset(is_held_out), "collate_fn", None)

    def read_row(self, request: Request, index: int, draw: int) -> Any:
        """Returns one row of a request, as the Dataset gives it. Raises the Dataset's own exception."""
        self._generators.seed(request.seed, "row", index, draw)
        return self.get_dataset(request.is_held_out)[index]

    def collate(self, request: Request, rows: list[Any]) -> dict[str, Any]:
        self._generators.seed(request.seed, "collate", request.rows)
        collate = self.get_collate_fn(request.is_held_out) or _collate
        return _name(collate(rows))

    def _read_in_new_process(self, requests: list[Request]) -> list[str]:
        loaders = Loaders(self._read, 1)
        try:
            loaders.plan(requests)
            return [checksum_batch(loaders.get(request, _HOST)) for request in requests]
        finally:
            loaders.close()

    def _refuse_state(self, requests: list[Request]) -> StepError:
        before = object_graph.Snapshot({"data": self._data}, seeded=self._generators.by_path.values())
        for request in requests:
            self._read(request)
        names = [change.name for change in before.list_changes()]
        cause = f"it changes {format_names(names)}" if names else "it may create a generator without a seed"
        return StepError(
            f"a row of the Dataset depends on more than its index, so the weights would depend on the number of "
            f"workers: {cause}. Cache rows only before their random transforms, draw from a global generator or from "
            "one that __init__ creates, or set exact: false"
        )

    def _read(self, request: Request) -> dict[str, Any]:
        rows = []
        for index, draw in request.rows:
            try:
                rows.append(self.read_row(request, index, draw))
            except Exception as error:
                [name] = self.name(dataclasses.replace(request, rows=((index, draw),)), may_read=False)
                start = f"{'held-out ' * request.is_held_out}{name} of the Dataset can't be read"
                if lack := explain_lack(error):
                    raise MissingRowError(f"{start}: {lack}") from None
                raise RowError(f"{start}: {summarize(error)}\n{format_traceback(error)}") from None
        try:
            return self.collate(request, rows)
        except StepError:
            raise
        except Exception as error:
            names = ", ".join(self.name(request, may_read=False))
            raise RowError(
                f"rows of the Dataset can't be joined into a batch: {summarize(error)}\n"
                f"its entries are {names}\n{format_traceback(error)}"
            ) from None


def _collate(rows: list[Any]) -> Any:
    """In PyTorch's loader processes, default_collate returns contiguous tensors, and code relies on that."""
    return tree_map_only(Tensor, Tensor.contiguous, default_collate(rows))


def checksum_batch(value: Any) -> str:
    """Returns a checksum of the tensors, arrays, numbers and texts in nested containers."""
    if isinstance(value, Tensor):
        return tensors.checksum(value.as_subclass(Tensor))
    if isinstance(value, Mapping):
        return tensors.combine(f"{name} {checksum_batch(part)}" for name, part in value.items())
    if isinstance(value, (list, tuple)):
        return tensors.combine(map(checksum_batch, value))
    if hasattr(value, "tobytes"):  # arrays and Pillow's images
        return tensors.combine([value.tobytes().hex()])
    return repr(value) if isinstance(value, (int, float, str, bytes)) else type(value).__name__


def _count(dataset: Any, field: str) -> int:
    name = type(dataset).__name__
    if isinstance(dataset, DataLoader):
        raise StepError(
            f"{field}: expected a Dataset, found a DataLoader. divco chooses the rows of each batch, so give it "
            "divco.Data(loader.dataset, collate_fn=loader.collate_fn), and set batch_size"
        )
    is_indexed = hasattr(dataset, "__len__") and hasattr(dataset, "__getitem__")
    if isinstance(dataset, IterableDataset) or not is_indexed:
        raise StepError(
            f"{field}: {name} can't give a row by its index, but any worker must be able to read any row after a "
            "failure. Derive it from Dataset instead of IterableDataset, with __len__ and __getitem__. For an endless "
            "random stream, return any length, and let __getitem__ draw a row and ignore its index"
        )
    if len(dataset) == 0:
        raise MissingError(f"{field}: {name} has 0 rows; give at least one, or check the path of its files")
    return len(dataset)


def _check_weights(given: Sequence[float], count: int) -> Tensor:
    weights = torch.as_tensor(given, dtype=torch.float64, device="cpu")
    if weights.shape != (count,):
        raise StepError(f"weights: expected one number for each of the {count} rows, found {list(weights.shape)}")
    if not (weights.sum().isfinite() and weights.min() >= 0 and weights.sum() > 0):
        raise StepError(
            f"weights: expected finite numbers of at least 0, some above 0; found {weights.min()} to {weights.max()}"
        )
    return weights


def _name(batch: Any) -> dict[str, Any]:
    """Returns a collated batch as a dictionary."""
    if isinstance(batch, Mapping):
        named = dict(batch)
    elif hasattr(batch, "_asdict"):
        named = batch._asdict()
    else:
        values = list(batch) if isinstance(batch, (list, tuple)) else [batch]
        named = dict(zip(_choose_names(values), values))
    if "step" in named:
        raise StepError("the Dataset's rows have a value named 'step', which is the number of the step; rename it")
    return named


def _choose_names(values: list[Any]) -> list[str]:
    if len(values) == 1:
        return ["image"]
    if len(values) == 2:
        first, second = (getattr(value, "ndim", 1) for value in values)
        return ["image", "label"] if second <= 2 and second < first else ["input", "target"]
    raise StepError(f"the Dataset's rows are tuples of {len(values)}; return dictionaries, there or from collate_fn")
