"""Reads a sample of a Dataset's rows for the report on the data. The server decides what the facts mean.

A forked process reads the rows. So the Dataset stays as it is, and a row that crashes or hangs ends only that process.
If it may not fork, the child reads them itself.
"""

import collections
import contextlib
import dataclasses
import functools
import hashlib
import itertools
import math
import multiprocessing.connection
import os
import sys
import time
from collections.abc import Hashable, Iterator, Mapping
from typing import Any, NoReturn

import torch
from torch import Tensor
from torch.utils._pytree import tree_leaves

from divco._child.data.rows import Request, Rows
from divco._child.process import forks
from divco._core import messages, tensors
from divco._core.errors import StepError, format_traceback, summarize
from divco._core.row_names import describe_row, find_batch_names, find_listed_name, find_listed_path, find_origin

_MOST_LISTED = 1000
_LONGEST_FAULT = 300
_GOLDEN_RATIO = (math.sqrt(5) - 1) / 2


@dataclasses.dataclass(frozen=True)
class _Values:
    """One tensor of a row. `low` and `high` leave out the values that aren't finite."""

    type: str
    shape: tuple[int, ...]
    low: float
    high: float
    is_finite: bool


@dataclasses.dataclass
class _Row:
    """The facts about one row.

    Attributes:
        keys: Two rows that share one of them are the same: by their content, by their file, or by their origin.
        fault: Why the row can't be read. None if it can.
    """

    name: str
    is_held_out: bool
    values: dict[str, _Values] = dataclasses.field(default_factory=dict)
    keys: list[Hashable] = dataclasses.field(default_factory=list)
    fault: str | None = None
    traceback: str | None = None


def survey(source: Rows, most_rows: int, seconds: float) -> messages.DataSurvey:
    """Reads up to `most_rows` of each split, from all over it, while there is time."""
    training = (Request(((index, 0),), seed=1) for index in source.first_drawn or _spread(source.count))
    held_out = (Request(((index, 0),), is_held_out=True) for index in _spread(source.held_out_count))
    turns = itertools.zip_longest(itertools.islice(training, most_rows), itertools.islice(held_out, most_rows))
    requests = [request for turn in turns for request in turn if request]
    inspect_all = _inspect_all if source.may_fork else _inspect_all_here
    found = sorted(zip(requests, inspect_all(source, requests, seconds)), key=lambda pair: pair[0].rows)
    rows = [row for _, row in found]

    trained = [row for row in rows if not row.is_held_out]
    tested = [row for row in rows if row.is_held_out]
    unreadable = [row for row in trained + tested if row.fault]
    return {
        "training": _describe_split(source.count, trained),
        "held_out": _describe_split(source.held_out_count, tested) if source.held_out_count else None,
        "unreadable": _list([f"{row.name}: {row.fault}" for row in unreadable]),
        "unstackable": _list(_find_unstackable(trained) if source.stacks_any_rows else []),
        "not_finite": _list([row.name for row in rows if not all(one.is_finite for one in row.values.values())]),
        "repeated": _list(_find_repeated(trained, tested)),
        "traceback": unreadable[0].traceback if unreadable else None,
    }


def _spread(count: int) -> Iterator[int]:
    """Yields each index once. Those so far are always spread evenly."""
    stride = round(count * _GOLDEN_RATIO)
    while math.gcd(stride, count) > 1:
        stride += 1
    return (number * stride % count for number in range(count))


def _inspect_all(source: Rows, requests: list[Request], seconds: float) -> list[_Row]:
    """Returns the first rows, as many as there was time for."""
    end = time.monotonic() + seconds
    rows: list[_Row] = []
    while len(rows) < len(requests) and time.monotonic() < end:
        own, other = multiprocessing.connection.Pipe(duplex=False)
        process = forks.fork()
        if process == 0:
            own.close()
            _send_all(source, requests[len(rows) :], other)
        other.close()
        with own:
            has_crashed = False
            try:
                while len(rows) < len(requests) and time.monotonic() < end and own.poll(end - time.monotonic()):
                    rows.append(own.recv())
            except (EOFError, OSError):
                has_crashed = True
            finally:
                ending = forks.kill(process)
        if has_crashed:
            request = requests[len(rows)]
            rows.append(_Row(_name(source, request), request.is_held_out, fault=f"its process ended with {ending}"))
    return rows


def _inspect_all_here(source: Rows, requests: list[Request], seconds: float) -> list[_Row]:
    """Like `_inspect_all`, but waits for the row that it has begun."""
    end = time.monotonic() + seconds
    in_time = itertools.takewhile(lambda _: time.monotonic() < end, requests)
    with open(os.devnull, "w") as nowhere, contextlib.redirect_stdout(nowhere):
        return [source.run_apart(functools.partial(_inspect, source), request) for request in in_time]


def _send_all(source: Rows, requests: list[Request], connection: multiprocessing.connection.Connection) -> NoReturn:
    try:
        with open(os.devnull, "w") as nowhere, contextlib.redirect_stdout(nowhere):
            for request in requests:
                connection.send(_inspect(source, request))
    finally:
        os._exit(0)


def _inspect(source: Rows, request: Request) -> _Row:
    [index] = source.list_indexes(request)
    try:
        batch = _collate(source, request, _fetch(source, request))
    except (Exception, SystemExit) as error:
        fault = summarize(error)[:_LONGEST_FAULT]
        return _Row(_name(source, request), request.is_held_out, fault=fault, traceback=format_traceback(error))

    row = _Row(_name(source, request, batch), request.is_held_out)
    with contextlib.suppress(Exception):  # a tensor of an unusual kind says nothing against the training
        row.values = {str(name): _measure(value) for name, value in batch.items() if _is_plain(value)}
        row.keys = _list_keys(source.get_dataset(request.is_held_out), index, batch)
    return row


def _fetch(source: Rows, request: Request) -> Any:
    """Tries twice, because a file server's passing error must not refuse the data."""
    with contextlib.suppress(OSError):
        return source.fetch(request)
    return source.fetch(request)


def _collate(source: Rows, request: Request, fetched: Any) -> Mapping[str, Any]:
    """Returns a batch of one row. It's empty for the errors that aren't this row's, which the first batch will show."""
    try:
        return source.collate(request, fetched)
    except StepError:
        return {}
    except Exception:
        if source.get_collate_fn(request.is_held_out) is None:
            raise
        return {}  # the user's function may need different rows


def _name(source: Rows, request: Request, batch: Mapping[str, Any] | None = None) -> str:
    [index] = source.list_indexes(request)
    name = None
    with contextlib.suppress(Exception):  # names aren't worth a failure of the user's code
        batch_names = find_batch_names(batch or {}, 1)
        in_batch = batch_names[0] if batch_names else None
        name = find_listed_name(source.get_dataset(request.is_held_out), index) or in_batch
    return "validation " * request.is_held_out + describe_row(index, name)


def _is_plain(value: Any) -> bool:
    return isinstance(value, Tensor) and value.layout == torch.strided and not value.is_nested


def _measure(tensor: Tensor) -> _Values:
    values = tensor.detach().as_subclass(Tensor)
    values = torch.view_as_real(values) if values.is_complex() else values
    values = values.double() if values.dtype != torch.float32 else values
    low, high = _find_ends(values)
    is_finite = values.numel() == 0 or math.isfinite(high - low)
    if not is_finite:
        low, high = _find_ends(values[values.isfinite()])
    shape = tensor.shape[1:] if tensor.shape[:1] == (1,) else tensor.shape
    return _Values(str(tensor.dtype).removeprefix("torch."), tuple(shape), low, high, is_finite)


def _find_ends(values: Tensor) -> tuple[float, float]:
    if values.numel() == 0:
        return sys.float_info.max, -sys.float_info.max
    low, high = values.aminmax()
    return low.item(), high.item()


def _list_keys(dataset: Any, index: int, batch: Mapping[str, Any]) -> list[Hashable]:
    """Random transforms change the content, so a row's origin and its file count too."""
    origin, position = find_origin(dataset, index)
    keys: list[Hashable] = [(id(origin), position)]
    path = find_listed_path(dataset, index)
    if path and os.path.isfile(path):
        keys.append(os.path.realpath(path))

    # Single numbers and texts only count if there is nothing else, because they may be the row's index or its name.
    found = [leaf for leaf in tree_leaves(dict(batch)) if _is_plain(leaf)]
    if content := [tensor for tensor in found if tensor.numel() > 1] or found:
        keys.append(tuple(sorted(map(_hash, content))))
    return keys


def _hash(tensor: Tensor) -> bytes:
    values = tensor.detach().as_subclass(Tensor).contiguous()
    return hashlib.sha256(tensors.view_memory(values)).digest()


def _describe_split(count: int, rows: list[_Row]) -> messages.SplitSurvey:
    by_name = collections.defaultdict(list)
    for row in rows:
        for name, values in row.values.items():
            by_name[name].append(values)
    return {"count": count, "read": len(rows), "tensors": [_describe_tensor(*named) for named in by_name.items()]}


def _describe_tensor(name: str, found: list[_Values]) -> messages.TensorSurvey:
    shapes = {values.shape for values in found}
    return {
        "name": name,
        "type": " or ".join(sorted({values.type for values in found})),
        "shape": list(found[0].shape) if len(shapes) == 1 else None,
        "min": min(values.low for values in found),
        "max": max(values.high for values in found),
    }


def _find_unstackable(rows: list[_Row]) -> list[str]:
    """Returns the rows whose tensors have other shapes than those of most rows."""
    forms = [(row, {name: values.shape for name, values in row.values.items()}) for row in rows if row.values]
    counts = collections.Counter(frozenset(form.items()) for _, form in forms)
    usual = dict(counts.most_common(1)[0][0]) if counts else {}
    lines = []
    for row, form in forms:
        if names := [name for name in usual | form if form.get(name) != usual.get(name)]:
            lines.append(f"{row.name}: has {_format_shapes(form, names)} instead of {_format_shapes(usual, names)}")
    return lines


def _format_shapes(form: Mapping[str, tuple[int, ...]], names: list[str]) -> str:
    return " and ".join(f"{name} {list(form[name])}" if name in form else f"no {name}" for name in names)


def _find_repeated(trained: list[_Row], tested: list[_Row]) -> list[str]:
    names = {key: row.name for row in reversed(trained) for key in row.keys}
    lines = []
    for row in tested:
        if twins := [names[key] for key in row.keys if key in names]:
            lines.append(f"{row.name} is training {twins[0]}")
    return lines


def _list(lines: list[str]) -> messages.RowList:
    return {"count": len(lines), "lines": lines[:_MOST_LISTED]}
