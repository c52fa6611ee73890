"""Calls a step's methods `measure` and `reduce_measures`, and checks that neither depends on earlier calls."""

import dataclasses
import itertools
import json
import math
import zlib
from collections.abc import Callable, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.process.device import Device
from divco._child.training.seeds import Generators
from divco._child.training.state import object_graph, serialization
from divco._child.training.step import Step
from divco._core import messages, tensors
from divco._core.errors import StepError, format_names, summarize

REDUCE = "reduce_measures"
PROBE = "probe"
"""The position of a session's first row. It's the same row on all workers."""

_ADVICE = (
    f"For a metric of all rows, return each row's tensors from measure, and compute it in {REDUCE}(self, rows): "
    "see docs/step-results.md"
)
_KEPT_CALLS = (0, 1, 2, 4, 8, 16, 32)
_LARGEST_WATCHED = 1024
_REPEATS = 16
_ROUNDING = 1e-4
_LENGTH_BYTES = 8


@dataclasses.dataclass
class Measures:
    """The results of `measure` for one row.

    Attributes:
        numbers: The mean of each result. Empty if the step reduces the results itself.
        packed: The results for `reduce_measures`, which only a child can read. Empty without that method.
    """

    numbers: dict[str, float] = dataclasses.field(default_factory=dict)
    packed: bytes = b""

    def write(self, file: int, offset: int) -> messages.WrittenMeasures:
        """Writes the packed results to a file, and returns the part of an answer."""
        if self.packed:
            tensors.write(file, offset, torch.frombuffer(bytearray(self.packed), dtype=torch.uint8))
        return {"numbers": self.numbers, "offset": offset, "bytes": len(self.packed)}

    def condense(self) -> dict[str, float]:
        """Returns a number for each result, to compare two calls."""
        results = _unpack(memoryview(self.packed), "cpu") if self.packed else self.numbers
        return {name: _condense(value) for name, value in results.items()}


@dataclasses.dataclass
class _Call:
    copy_arguments: Callable[[], tuple[Any, Any]]
    position: int | str
    result: Measures


class Measurer:
    """Measures the rows of one session.

    Args:
        call: Calls a method of the step by its name, and returns the results by theirs.
    """

    def __init__(self, step: Step, device: Device, generators: Generators, call: Callable[..., Mapping[str, Any]]):
        self._step = step
        self._device = device
        self._generators = generators
        self._call = call
        self.exists = callable(getattr(step.module, "measure", None))
        self.reduces = self.exists and callable(getattr(step.module, REDUCE, None))
        self._before: object_graph.Snapshot | None = None
        self._count = 0
        self._kept: list[_Call] = []
        self._last: _Call | None = None

    def watch(self) -> object_graph.Snapshot:
        """Returns the step's state before the first row. The first call remembers it."""
        if self._before is None:
            buffers = [buffer.tensor for buffer in self._step.buffers.values()]
            large = [*self._step.parameters.values(), *(one for one in buffers if one.numel() > _LARGEST_WATCHED)]
            self._before = object_graph.Snapshot({"step": self._step.module}, large, self._generators.by_path.values())
        return self._before

    def measure(self, copy_arguments: Callable[[], tuple[Any, Any]], position: int | str) -> Measures:
        """Measures one row. `copy_arguments` returns its batch and sample; `position` selects the random numbers."""
        if not self.exists:
            return Measures()
        self.watch()
        self._last = _Call(copy_arguments, position, self._run(copy_arguments, position))
        if self._count in _KEPT_CALLS:
            self._kept.append(self._last)
        self._count += 1
        return self._last.result

    def list_changes(self) -> list[str]:
        """Returns the paths of what has changed in the step since before the first row."""
        return [change.name for change in self.watch().list_changes()]

    def find_accumulator(self, changes: list[str]) -> str | None:
        """Returns the path of a changed object that collects rows, as those of torchmetrics, torcheval or Ignite do."""
        for path, value in object_graph.walk({"step": self._step.module} if changes else {}):
            collects = all(callable(getattr(type(value), method, None)) for method in ("update", "compute"))
            if collects and any(change.startswith(f"{path}.") for change in changes):
                return path
        return None

    def reduce(self, file: int, lengths: list[int]) -> dict[str, list[float]]:
        """Calls `reduce_measures` with the packed rows in a file. Each metric has one value, or one for each row."""

        def repeat() -> dict[str, float]:
            self.watch().restore()
            return {name: _condense(values) for name, values in self._reduce(file, lengths).items()}

        changes = self.list_changes()
        metrics = self._reduce(file, lengths)
        if changes:
            self._compare(REDUCE, {name: _condense(values) for name, values in metrics.items()}, [repeat], changes)
        self.watch().restore()
        if changes:  # more rows may follow, and all workers need the same caches for them
            self._run(self._kept[0].copy_arguments, PROBE)
        return metrics

    def check(self, is_thorough: bool) -> None:
        """Raises StepError if a row gets other results when no other row comes before it.

        The last row shows state that can be rewound, and the first one after the probe any other state. Each rewind
        empties the step's caches, so only a thorough check repeats more rows.
        """
        if self._last is None:
            return
        changes = self.list_changes()
        for call in [self._last, *(self._kept[1:] if is_thorough else self._kept[1:2])]:
            self._check_call(call, changes)

    def _check_call(self, call: _Call, changes: list[str]) -> None:
        def repeat() -> dict[str, float]:
            self.watch().restore()
            return self._run(call.copy_arguments, call.position).condense()

        def repeat_with_caches() -> dict[str, float]:
            # A cache may hold the random numbers of the call that has filled it.
            self.watch().restore()
            self._run(call.copy_arguments, PROBE)
            return self._run(call.copy_arguments, call.position).condense()

        self._compare("measure", call.result.condense(), [repeat, repeat_with_caches], changes)

    def _compare(
        self, method: str, found: dict[str, float], ways: list[Callable[[], dict[str, float]]], changes: list[str]
    ) -> None:
        """Raises StepError if no way to repeat a call gives its results, unless those are just noise."""
        try:
            names = list(found)
            for repeat in ways:
                again = repeat()
                names = [name for name in names if not _is_close(found[name], again.get(name, math.nan))]
                if not names:
                    return
            repeats = [ways[0]() for _ in range(_REPEATS)]
            names = [name for name in names if not _is_noise([one.get(name, math.nan) for one in repeats])]
            if not names:
                return
            difference = f"returns other values for {format_names(names)}"
        except Exception as error:
            if self._device.explain(error):
                raise
            difference = f"fails with {summarize(error)}"
        changed = f"; they have changed {format_names(changes)}" if changes else ""
        raise StepError(
            f"{self._step.name}.{method} depends on the calls for earlier rows, but each worker gets other rows: "
            f"without these calls, it {difference}{changed}. {_ADVICE}"
        )

    def _run(self, copy_arguments: Callable[[], tuple[Any, Any]], position: int | str) -> Measures:
        self._generators.seed("measure", position)
        results = self._call("measure", *copy_arguments())
        if self.reduces:
            return Measures(packed=_pack(results, f"{self._step.name}.measure()", self._device.name))
        return Measures({name: self._average("measure", name, value) for name, value in results.items()})

    def _reduce(self, file: int, lengths: list[int]) -> dict[str, list[float]]:
        rows = []
        offset = 0
        for length in lengths:
            packed = tensors.read(file, {"name": "packed", "dtype": "U8", "shape": [length], "offset": offset})
            rows.append(_unpack(tensors.view_memory(packed), self._device.name))
            offset += length
        self._generators.seed(REDUCE)
        return {name: self._to_values(name, value, len(lengths)) for name, value in self._call(REDUCE, rows).items()}

    def _to_values(self, name: str, value: Any, rows: int) -> list[float]:
        if isinstance(value, list) and len(value) == rows:
            return [self._average(REDUCE, name, one) for one in value]
        count = len(value) if isinstance(value, (list, tuple)) else math.prod(getattr(value, "shape", ()))
        if count != 1:
            raise StepError(
                f"{self._step.name}.{REDUCE} returns {count} values for {name!r}; "
                f"return one number, or for a mean, a Python list with a number for each of the {rows} rows"
            )
        return [self._average(REDUCE, name, value)]

    def _average(self, method: str, name: str, value: Any) -> float:
        if isinstance(value, (int, float)):
            return float(value)
        try:
            values = _to_doubles(value)
        except (TypeError, ValueError, RuntimeError) as error:
            if self._device.explain(error):
                raise
            raise StepError(
                f"{self._step.name}.{method} returns {value!r:.60} for {name!r}; "
                f"return a tensor, an array or a number. {_ADVICE}"
            ) from None
        return values.mean().item()


def _to_doubles(value: Any) -> Tensor:
    plain = tensors.to_tensor(value).as_subclass(Tensor).detach()
    return (torch.view_as_real(plain.resolve_conj()) if plain.is_complex() else plain).double()


def _condense(value: Any) -> float:
    """Returns a number that changes with any part of a result, but hardly with its rounding."""
    if isinstance(value, (int, float)):
        return float(value)
    if isinstance(value, (dict, list, tuple)):
        parts = value.values() if isinstance(value, dict) else value
        return _condense(torch.tensor([_condense(part) for part in parts], dtype=torch.float64, device="cpu"))
    if not hasattr(value, "shape"):
        return zlib.crc32(repr(value).encode())
    values = _to_doubles(value).flatten().nan_to_num(nan=1, posinf=2, neginf=3)
    return (values.abs() * torch.linspace(1, 2, len(values), dtype=torch.float32, device=values.device)).sum().item()


def _is_close(one: float, other: float) -> bool:
    return math.isclose(one, other, rel_tol=_ROUNDING) or (math.isnan(one) and math.isnan(other))


def _is_noise(values: list[float]) -> bool:
    """A clock or an unseeded generator moves a result both ways. A counter or a running mean moves it only one way."""
    steps = [later - earlier for earlier, later in itertools.pairwise(values)]
    return any(step > 0 for step in steps) and any(step < 0 for step in steps)


def _pack(results: Mapping[str, Any], path: str, device: str) -> bytes:
    """Returns the length of a header, the header as JSON, and the values of all tensors."""
    encoder = serialization.Encoder(device)
    tree = encoder.encode(dict(results), path)
    header = json.dumps([tree, [tensors.describe(*named) for named in encoder.tensors.items()]]).encode()
    values = map(tensors.to_bytes, encoder.tensors.values())
    return b"".join([len(header).to_bytes(_LENGTH_BYTES, "little"), header, *values])


def _unpack(packed: memoryview, device: str) -> dict[str, Any]:
    end = _LENGTH_BYTES + int.from_bytes(packed[:_LENGTH_BYTES], "little")
    entries: list[messages.TensorForm]
    tree, entries = json.loads(bytes(packed[_LENGTH_BYTES:end]))
    stored = {}
    for entry in entries:
        tensor = stored[entry["name"]] = torch.empty(entry["shape"], dtype=tensors.TYPES[entry["dtype"]], device="cpu")
        if tensor.nbytes:
            tensors.view_memory(tensor)[:] = packed[end : end + tensor.nbytes]
        end += tensor.nbytes
    return serialization.decode(tree, read=stored.__getitem__, device=device)
