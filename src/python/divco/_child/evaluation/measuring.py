"""Calls a step's methods `measure` and `reduce_measures`, and checks that means don't depend on earlier calls."""

import dataclasses
import itertools
import math
import zlib
from collections.abc import Callable, Mapping
from typing import Any

import torch
from torch import Tensor

from divco._child.process.device import Device
from divco._child.training.positions import list_wanted
from divco._child.training.seeds import Generators
from divco._child.training.state import object_graph
from divco._child.training.step import Step
from divco._core import messages, tensors
from divco._core.errors import StepError, format_names, summarize
from divco._state.found import ROOT

REDUCE = "reduce_measures"
PROBE = "probe"
"""The position of a session's first batch. It's the same batch on all workers."""

_PARAMETERS = ("sample", "batch_idx", "step")
_ADVICE = f"For a metric of all batches, compute it in {REDUCE}(self, results): see docs/validation.md"
_KEPT_CALLS = (0, 1, 2, 4, 8, 16, 32)
_LARGEST_WATCHED = 1024
_REPEATS = 16
_ROUNDING = 1e-4

CopyArguments = Callable[[], tuple[Any, dict[str, Any]]]
"""Returns a batch and its sample, which `measure` may change."""


@dataclasses.dataclass
class _Call:
    copy_arguments: CopyArguments
    position: int | str
    means: dict[str, float]


class Measurer:
    """Measures the batches of one session.

    Args:
        call: Calls a method of the step by its name.
        completed_steps: The step of the weights.

    Attributes:
        reduces: True if the step has `reduce_measures`. One child then gets all batches, in their order.
        needs_samples: True if `measure` takes the results of the step's method `sample`.
    """

    def __init__(
        self, step: Step, device: Device, generators: Generators, call: Callable[..., Any], completed_steps: int
    ):
        self._step = step
        self._device = device
        self._generators = generators
        self._call = call
        self._completed_steps = completed_steps
        self.exists = callable(getattr(step.module, "measure", None))
        self.reduces = self.exists and callable(getattr(step.module, REDUCE, None))
        self._parameters = list_wanted(step, "measure", _PARAMETERS) if self.exists else []
        self.needs_samples = "sample" in self._parameters and callable(getattr(step.module, "sample", None))
        self._before: object_graph.Snapshot | None = None
        self._results: list[Any] = []
        self._count = 0
        self._kept: list[_Call] = []
        self._last: _Call | None = None

    def watch(self) -> object_graph.Snapshot:
        """Returns the step's state before the first batch. The first call remembers it."""
        if self._before is None:
            buffers = [buffer.tensor for buffer in self._step.buffers.values()]
            large = [*self._step.parameters.values(), *(one for one in buffers if one.numel() > _LARGEST_WATCHED)]
            self._before = object_graph.Snapshot({ROOT: self._step.module}, large, self._generators.by_path.values())
        return self._before

    def measure(self, copy_arguments: CopyArguments, position: int | str, rows: int) -> messages.Measures:
        """Measures a batch with so many rows. `position` is its number or PROBE, and selects the random numbers."""
        self.watch()
        results = self._run(copy_arguments, position)
        if self.reduces:
            self._results.append(results)
            return {"numbers": {}, "bad_places": {}}

        means = self._average(results)
        self._last = _Call(copy_arguments, position, means)
        if self._count in _KEPT_CALLS:
            self._kept.append(self._last)
        self._count += 1
        named = name_results(self._step, "measure", results)
        bad = {name: _find_bad_place(named[name], rows) for name, mean in means.items() if not math.isfinite(mean)}
        return {"numbers": means, "bad_places": {name: place for name, place in bad.items() if place is not None}}

    def try_out(self, copy_arguments: CopyArguments) -> dict[str, float]:
        """Returns a number for each result of a call, to compare it with another one. Keeps nothing."""
        results = self._run(copy_arguments, PROBE)
        return {"results": _condense(results)} if self.reduces else self._average(results)

    def list_changes(self) -> list[str]:
        """Returns the paths of what has changed in the step since before the first batch."""
        return [change.name for change in self.watch().list_changes()]

    def find_accumulator(self, changes: list[str]) -> str | None:
        """Returns the path of a changed object that collects rows, as those of torchmetrics, torcheval or Ignite do."""
        for path, value in object_graph.walk({ROOT: self._step.module} if changes else {}):
            collects = all(callable(getattr(type(value), method, None)) for method in ("update", "compute"))
            if collects and any(change.startswith(f"{path}.") for change in changes):
                return path
        return None

    def reduce(self) -> messages.Measures:
        """Calls `reduce_measures`, and undoes all that the validation has changed: other workers haven't seen that."""
        results, self._results = self._results, []
        self._generators.seed(REDUCE)
        metrics = {}
        for name, value in name_results(self._step, REDUCE, self._call(REDUCE, results)).items():
            count = len(value) if isinstance(value, (list, tuple)) else math.prod(getattr(value, "shape", ()))
            if count != 1:
                raise StepError(f"{self._step.name}.{REDUCE} returns {count} values for {name!r}; return one number")
            metrics[name] = self._compute_mean(REDUCE, name, value)
        self.watch().restore()
        return {"numbers": metrics, "bad_places": {}}

    def check(self, is_thorough: bool) -> None:
        """Raises StepError if a batch gets other means when no other batch comes before it.

        The last batch shows state that can be rewound, and the first one after the probe any other state. Each rewind
        empties the step's caches, so only a thorough check repeats more batches.
        """
        if self._last is None:
            return
        changes = self.list_changes()
        for call in [self._last, *(self._kept[1:] if is_thorough else self._kept[1:2])]:
            if difference := self._find_difference(call):
                changed = f"; they have changed {format_names(changes)}" if changes else ""
                raise StepError(
                    f"{self._step.name}.measure depends on the calls for earlier batches, but each worker gets other "
                    f"batches: without these calls, it {difference}{changed}. {_ADVICE}"
                )

    def _find_difference(self, call: _Call) -> str | None:
        """Returns None if some way to repeat a call gives its results, or if those are just noise."""

        def repeat() -> dict[str, float]:
            self.watch().restore()
            return self._average(self._run(call.copy_arguments, call.position))

        def repeat_with_caches() -> dict[str, float]:
            # A cache may hold the random numbers of the call that has filled it.
            self.watch().restore()
            self._run(call.copy_arguments, PROBE)
            return self._average(self._run(call.copy_arguments, call.position))

        try:
            names = list(call.means)
            for way in repeat, repeat_with_caches:
                again = way()
                names = [name for name in names if not _is_close(call.means[name], again.get(name, math.nan))]
                if not names:
                    return None
            repeats = [repeat() for _ in range(_REPEATS)]
        except Exception as error:
            if self._device.explain(error):
                raise
            return f"fails with {summarize(error)}"
        names = [name for name in names if not _is_noise([one.get(name, math.nan) for one in repeats])]
        return f"returns other values for {format_names(names)}" if names else None

    def _run(self, copy_arguments: CopyArguments, position: int | str) -> Any:
        batch, sample = copy_arguments()
        offered = {"sample": sample, "batch_idx": 0 if position == PROBE else position, "step": self._completed_steps}
        self._generators.seed("measure", position)
        return self._call("measure", batch, **{name: offered[name] for name in self._parameters})

    def _average(self, results: Any) -> dict[str, float]:
        named = name_results(self._step, "measure", results)
        return {name: self._compute_mean("measure", name, value) for name, value in named.items()}

    def _compute_mean(self, method: str, name: str, value: Any) -> float:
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


def name_results(step: Step, method: str, results: Any) -> Mapping[str, Any]:
    """Returns a method's results by name. A single one has the name of the method."""
    named = results if isinstance(results, Mapping) else {method: results}
    if not all(isinstance(name, str) for name in named):
        raise StepError(f"{step.name}.{method} returns {results!r:.60}; return a dictionary with names as keys")
    return named


def _find_bad_place(value: Any, rows: int) -> int | None:
    """Returns the first row whose values aren't finite. None unless the result has values for each row."""
    if getattr(value, "shape", ())[:1] != (rows,):
        return None
    is_bad = _to_doubles(value).isfinite().logical_not().nonzero()
    return int(is_bad[0, 0]) if len(is_bad) else None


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
