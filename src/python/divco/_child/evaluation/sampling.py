"""Calls a step's methods `sample` and `measure` with a checkpoint's weights, and leaves no trace in the training."""

import contextlib
import dataclasses
import functools
import inspect
import io
import math
import numbers
import pathlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor
from torch.utils import _pytree as pytree

from divco._child.data.batch_parts import take_rows
from divco._child.data.loaders import Loaders
from divco._child.data.rows import Request, Rows
from divco._child.evaluation import image_features
from divco._child.evaluation.call_counts import counting_calls
from divco._child.evaluation.measuring import PROBE, CopyArguments, Measurer, name_results
from divco._child.evaluation.pause import Pause
from divco._child.evaluation.tiling import read_tiling
from divco._child.process import compilations, interruption
from divco._child.process.backend_flags import Switches
from divco._child.process.device import Device
from divco._child.training.optimizers import AVERAGE
from divco._child.training.positions import list_wanted
from divco._child.training.seeds import Generators
from divco._child.training.state import found_state, object_graph
from divco._child.training.state.attributes import Attribute
from divco._child.training.state.carried import Carried
from divco._child.training.state.state import StoredFile, read_found, read_tree
from divco._child.training.step import CONSTANT, Step
from divco._core import messages, switches, tensors
from divco._core.batch import FORM, Batch, Form, create_batch, create_number
from divco._core.errors import ChangedError, CollateError, StepError, format_names, require
from divco._lightning.step import LightningStep
from divco._state.found import ROOT

_PROBED_ROWS = 2
_LONGEST_STRING = 10_000  # RowString.MaxLength
_MOST_PROMPTS = 8


@dataclasses.dataclass
class Row:
    """The tensors of one row, without the axis of the rows.

    Attributes:
        strings: Those that `sample` has returned.
        prompts: The strings of the data.
    """

    tensors: dict[str, Tensor]
    strings: dict[str, str] = dataclasses.field(default_factory=dict)
    prompts: dict[str, str] = dataclasses.field(default_factory=dict)


@dataclasses.dataclass
class Checkpoint:
    """The tensors of a checkpoint.

    Attributes:
        frozen: The checksums of those that the training hasn't changed. It leaves the large ones out.
        first_buffers: The result of `copy_buffers` before any training. The training may have gone on since the
            checkpoint, and changed a buffer for the first time.
        live: If the checkpoint is the present state, its tensors on the device. Otherwise empty.
        optimizer: None unless that file has declared, extra or found state.
        lost: The names of the state that the trial is known to carry, but can't save.
    """

    weights: StoredFile
    frozen: Mapping[str, str]
    first_buffers: Mapping[str, Tensor]
    live: Mapping[str, Tensor] = dataclasses.field(default_factory=dict)
    optimizer: StoredFile | None = None
    lost: Collection[str] = ()

    def check(self, step: Step) -> None:
        """Raises ChangedError unless the checkpoint and the step together have all tensors of the training."""
        live = step.tensors
        frozen = {name: one for name, one in self.frozen.items() if name in live and name not in self.weights}
        if changed := _list_changed({**live, **self.first_buffers}, frozen):
            raise ChangedError(
                f"the frozen tensors {format_names(changed)} aren't those of the training, and a checkpoint doesn't "
                "hold them; restore the files that the module loads them from, or the PyTorch that has created them"
            )
        stored = self.weights.entries
        for name, tensor in live.items():
            is_needed = name in stored or (name in step.trained and name not in frozen)
            if is_needed and (name not in stored or stored[name]["shape"] != list(tensor.shape)):
                raise ChangedError(f"the module's tensor {name} is new, or has another shape than in the checkpoint")
        needed = [name for name in stored if name not in self.frozen]
        if gone := [name for name in needed if name not in live and name.removesuffix(AVERAGE) not in live]:
            raise ChangedError(f"the module no longer has the checkpoint's tensors {format_names(gone)}")

    @torch.no_grad()
    def load(self, step: Step) -> None:
        """Gives the step the averages, or the weights that have none."""
        for name, tensor in step.tensors.items():
            if name in self.weights:
                source = name + AVERAGE if name + AVERAGE in self.weights else name
                _overwrite(tensor, self.live[source] if source in self.live else self.weights.read(source))
            elif name in self.first_buffers:
                tensor.copy_(self.first_buffers[name])


def copy_buffers(step: Step) -> dict[str, Tensor]:
    """Returns a copy on the host of each buffer that the training may change."""
    changing = [buffer for buffer in step.buffers.values() if buffer.rule != CONSTANT]
    return {buffer.name: buffer.tensor.detach().to("cpu", copy=True) for buffer in changing}


class Session(messages.SamplingRole):
    """A step in eval() with a checkpoint's weights, until `close`. SamplingRole.cs explains its messages.

    Args:
        checkpoint: None for a check before the training, whose values nobody sees.
        number: The step of these weights.
        carried: None if this child doesn't train.

    Raises ChangedError if the checkpoint belongs to other tensors than the step has.
    """

    def __init__(
        self,
        step: Step,
        rows: Rows | None,
        device: Device,
        switches: Switches,
        checkpoint: Checkpoint | None,
        number: int,
        carried: Carried | None,
    ):
        self._step = step
        self._rows = rows
        self._device = device
        self._number = number
        self._last_cut: tuple[Request, dict[str, Any]] | None = None
        self._takes_single_rows = False
        self.served_form: dict[str, Form] = {}
        """The result of `read_form`, for rows that the server sends in place of the Dataset's."""
        self._call = functools.partial(_call_method, step, switches)
        with contextlib.ExitStack() as undo:
            if checkpoint:
                checkpoint.check(step)
                optimizer = checkpoint.optimizer and checkpoint.optimizer.keep_open(undo)
                weights = checkpoint.weights.keep_open(undo)
                checkpoint = dataclasses.replace(checkpoint, weights=weights, optimizer=optimizer)
            self._checkpoint = checkpoint
            self._pause = Pause(step, carried, checkpoint.weights.entries if checkpoint else step.trained)
            undo.callback(self._pause.end)
            undo.enter_context(compilations.running_eagerly())
            self._load_checkpoint()
            self._undo = undo.pop_all()

    def _load_checkpoint(self, kept: Collection[Attribute] = ()) -> None:
        """Makes the step that of a new child with the checkpoint, except for the `kept` attributes."""
        step = self._step
        self._pause.rewind(kept)
        self._generators = Generators({ROOT: step.module}, self._device.name)
        self._measurer = Measurer(step, self._device, self._generators, self._call, self._number)
        if self._checkpoint:
            self._checkpoint.load(step)
        else:
            self._generators.seed("probe")
            _replace_zeros(step)
        if self._checkpoint and (optimizer := self._checkpoint.optimizer):
            found_state.install(step, read_found(optimizer))
            step.declared.install(step.declared.select(read_tree(optimizer)["declared"]), optimizer.read)
        step.module.eval()  # last, and only once: it may swap an average in, or merge an adapter

    def close(self) -> None:
        """Gives the step its own state back. Raises StepError if that's impossible."""
        self._undo.close()

    def probe_sample(
        self, *, rows_file: int, batch: messages.SampledRows, count: int, measures: bool
    ) -> messages.ProbedSample:
        with self._device.checking():
            single = self._read(rows_file, batch)
            data = split_rows(single, 1)[0]
            if self._is_larger_than_training(batch, data):
                count = 1
            self._takes_single_rows = count == 1
            copies = self._count_collated(batch) or min(count, _PROBED_ROWS)
            measures = measures and self._measurer.exists
            read_measured = functools.partial(self._read_probed_batch, rows_file, batch) if measures else None
            lost = self._checkpoint.lost if self._checkpoint else ()
            if self._pause.refuse_unsaved(functools.partial(self._attempt, single, read_measured), lost):
                self._load_checkpoint()
            watched = _WatchedBatch(self._read(rows_file, batch, copies), self._number, self._step)
            self._generators.seed("probe")
            before = object_graph.Snapshot({"generators": list(self._generators.by_path.values())})
            with counting_calls(self._step.module) as calls:
                results = self._call_sample(watched.restore_form())
            is_random = bool(before.list_changes())
            if results and all(_find_shape(value)[:1] == [1] for value in results.values()):
                count = copies = 1
                self._takes_single_rows = True
            sample = self._split_samples(results, copies)[0]
            fps = getattr(self._step.module, "fps", None)
            sample_rate, sample_rates = _read_sample_rate(self._step)
            return {
                "batch": [tensors.describe(name, tensor) for name, tensor in data.items()],
                "outputs": [tensors.describe(name, tensor) for name, tensor in sample.tensors.items()],
                "inputs": [name for name in single if name in watched.inputs],
                "sized": [name for name in single if name in watched.sized - watched.inputs],
                "is_random": is_random,
                "measure": self._probe_measure(rows_file, batch, count) if measures else None,
                "rows": count,
                "passes": max(calls.values(), default=None) if results else 0,
                "tiling": read_tiling(self._step),
                "sample_rate": sample_rate,
                "sample_rates": sample_rates,
                "strings": list(sample.strings),
                "fps": float(fps) if isinstance(fps, numbers.Real) else None,
            }

    def sample(
        self,
        *,
        rows_file: int,
        results_file: int,
        batch: messages.SampledRows,
        count: int,
        seed: int,
        series: int,
        first: int,
        names: list[str] | None,
    ) -> list[messages.WrittenRow]:
        with self._device.checking():
            rows: list[Row] = []
            for part, size in self._read_parts(rows_file, batch, count):
                start = len(rows)
                self._generators.seed(seed, "sample", series, first + start)
                prompts = _split_strings(part, size)
                samples = self._split_samples(self._call_sample(create_batch(part, self._number), names), size)
                rows += [dataclasses.replace(sample, prompts=own) for sample, own in zip(samples, prompts)]
            return write_rows(results_file, rows[:count], names)

    def measure_batch(
        self, *, rows_file: int, batch: messages.SampledRows, seed: int, number: int
    ) -> messages.Measures:
        module = self._step.module
        if isinstance(module, LightningStep) and module.reusable_metrics is not None:
            return {"numbers": {}, "bad_places": {}}  # its Trainer has read these batches already
        with self._device.checking():
            parts = []
            for place, (part, size) in enumerate(self._read_measured(rows_file, batch)):
                arguments = self._prepare_arguments(part, seed, number, place)
                parts.append(self._measurer.measure(arguments, number, size))
            return parts[0] if len(parts) == 1 else _join_single_rows(parts)

    def measure_sample(
        self,
        *,
        rows_file: int,
        results_file: int,
        batch: messages.SampledRows,
        outputs: list[messages.TensorEntry],
        number: int,
    ) -> messages.Measures:
        with self._device.checking():
            row = self._read(rows_file, batch)
            sample = {entry["name"]: tensors.read(results_file, entry).to(self._device.name) for entry in outputs}
            arguments = functools.partial(_copy_arguments, row, sample, self._number)
            return self._measurer.measure(arguments, number, rows=1)

    def reduce_measures(self) -> messages.Measures:
        with self._device.checking():
            return self._measurer.reduce()

    def check_measures(self, *, is_thorough: bool) -> None:
        with self._device.checking():
            self._measurer.check(is_thorough)

    def describe_images(
        self, *, rows_file: int, results_file: int, images: messages.TensorEntry, weights_folder: str | None
    ) -> list[messages.WrittenRow]:
        """A GPU computes the features, because the training waits."""
        with self._device.checking(), torch.no_grad():
            batch = tensors.read(rows_file, images).to(self._device.name)
            network = _create_network(batch.shape[1], weights_folder, self._device.name)
            parts = [part.cpu() for part in network.describe(batch)]
            rows = (Row({"features": values, "layout": layout}) for values, layout in zip(*parts))
            return write_rows(results_file, rows)

    @property
    def _loaders(self) -> Loaders:
        return require(self._rows, after="open").loaders

    def _read(self, file: int, batch: messages.SampledRows, copies: int = 1) -> dict[str, Any]:
        if "tensors" in batch:
            host = {entry["name"]: tensors.read(file, entry) for entry in batch["tensors"]}
            served = {name: torch.cat([tensor] * copies).to(self._device.name) for name, tensor in host.items()}
            return {**served, **self.served_form}

        request = _to_request(batch["indexes"] * copies, batch["is_held_out"])
        return self._read_cut(file, request, batch["parts"]) if batch["parts"] else self._load(request)

    def _load(self, request: Request) -> dict[str, Any]:
        try:
            return self._loaders.get(request, self._device)
        finally:
            self._loaders.forget(request)

    def _read_cut(self, file: int, request: Request, parts: list[messages.TensorEntry]) -> dict[str, Any]:
        """Returns a row of the Dataset with the server's parts of its tensors. All tiles of a row read it only once."""
        if self._last_cut is None or self._last_cut[0] != request:
            self._last_cut = (request, self._load(request))
        row = dict(self._last_cut[1])
        for entry in parts:
            whole = row[entry["name"]]
            part = tensors.read(file, entry)
            if whole.is_complex():
                part = torch.view_as_complex(part)
            if part.shape != whole.shape:
                row[entry["name"]] = part.to(whole)
        return take_rows(row, slice(1), 1)

    def _read_parts(self, file: int, batch: messages.SampledRows, count: int) -> list[tuple[dict[str, Any], int]]:
        """Returns batches and their numbers of rows. If rows can't be collated, returns each of the first `count`."""
        if "tensors" in batch:
            return [(self._read(file, batch), batch["count"])]
        if batch["parts"]:
            return [(self._read(file, batch), 1)]
        for indexes in [batch["indexes"], *batch["later"]]:
            for request in self._create_requests(batch, indexes):
                self._loaders.prefetch(request)
        with contextlib.suppress(CollateError):
            requests = self._create_requests(batch, batch["indexes"])
            return [(self._load(request), len(request.rows)) for request in requests]
        return [(self._load(_to_request([index], batch["is_held_out"])), 1) for index in batch["indexes"][:count]]

    def _read_measured(self, file: int, batch: messages.SampledRows) -> list[tuple[dict[str, Any], int]]:
        """Returns a batch as a DataLoader gives it, and its number of rows. If they can't be collated, returns each."""
        if "tensors" in batch or batch["parts"]:
            return self._read_parts(file, batch, count=1)
        request, *later = (_to_batch(indexes, batch["is_held_out"]) for indexes in [batch["indexes"], *batch["later"]])
        for one in request, *later:
            self._loaders.prefetch(one)
        try:
            return [(self._load(request), len(request.rows))]
        except CollateError:
            if self._count_loaded(batch):
                raise
        return [(self._load(_to_request([index], batch["is_held_out"])), 1) for index in batch["indexes"]]

    def _read_probed_batch(self, file: int, batch: messages.SampledRows) -> dict[str, Any]:
        """Returns the validation loader's first batch, or else copies of the only row."""
        if count := self._count_loaded(batch):
            return self._load(_to_batch(list(range(count)), is_held_out=True))
        copies = 1 if self._takes_single_rows else self._count_collated(batch) or _PROBED_ROWS
        return self._read(file, batch, copies)

    def _count_loaded(self, batch: messages.SampledRows) -> int | None:
        """Returns the rows in the validation loader's first batch. None unless the batch's rows are that loader's."""
        if "tensors" in batch or not batch["is_held_out"]:
            return None
        rows = require(self._rows, after="open")
        return min(rows.validation_batch_size, rows.held_out_count) if rows.validation_loader else None

    def _create_requests(self, batch: messages.LoadedRows, indexes: list[int]) -> list[Request]:
        """Repeats the last row until the batches are whole: only the user's code knows what else is in them."""
        size = self._count_collated(batch) or len(indexes)
        fillers = indexes[-1:] * (-len(indexes) % size)
        return _to_request(indexes + fillers, batch["is_held_out"]).split(size)

    def _count_collated(self, batch: messages.SampledRows) -> int | None:
        """Returns the rows of a whole batch, if `sample` gets those of the user's `collate_fn`. Otherwise None."""
        if "tensors" in batch or self._takes_single_rows:
            return None
        count = require(self._rows, after="open").count_collated(batch["is_held_out"])
        return count if count > 1 else None

    def _is_larger_than_training(self, batch: messages.SampledRows, data: Mapping[str, Tensor]) -> bool:
        """A training on small crops may be judged on whole images, of which a shard's rows wouldn't fit into memory."""
        if "tensors" in batch or not batch["is_held_out"]:
            return False
        training = split_rows(self._load(_to_request([0], is_held_out=False)), 1)[0]
        return sum(map(torch.numel, data.values())) > 2 * sum(map(torch.numel, training.values()))

    def _call_sample(self, batch: Any, names: list[str] | None = None) -> dict[str, Tensor | list[str]]:
        """`names` are the results that are needed, or None for all. Only a method with that parameter gets them."""
        method = getattr(self._step.module, "sample", None)
        if not callable(method):
            return {}
        is_function = inspect.ismethod(method) or inspect.isfunction(method)
        takes_names = is_function and "names" in list_wanted(self._step, "sample", ["names"])
        keywords = {"names": names} if names and takes_names else {}
        results = name_results(self._step, "sample", self._call("sample", batch, **keywords))
        if not results:
            raise StepError(f"{self._step.name}.sample returns nothing; return a dictionary with names as keys")
        return {name: self._convert_result(name, value) for name, value in results.items()}

    def _prepare_arguments(self, batch: Mapping[str, Any], *address: object) -> CopyArguments:
        """Makes the sample of a batch, if `measure` needs one. The address selects its random numbers."""
        sample = {}
        if self._measurer.needs_samples:
            self._generators.seed("measured sample", *address)
            sample = self._call_sample(_copy_batch(batch, self._number))
        return functools.partial(_copy_arguments, batch, sample, self._number)

    def _attempt(
        self,
        row: Mapping[str, Any],
        read_measured: Callable[[], Mapping[str, Any]] | None,
        kept: Collection[Attribute],
        blocked: Collection[Attribute],
    ) -> dict[str, str] | Exception:
        """Implements `pause.Attempt`. `read_measured` is None to call only `sample`."""
        self._load_checkpoint(kept)
        self._pause.block(blocked)
        self._generators.seed("probe")
        try:
            with contextlib.redirect_stdout(io.StringIO()):
                sample = self._split_samples(self._call_sample(_copy_batch(row, self._number)), 1)[0]
                metrics = (
                    self._measurer.try_out(self._prepare_arguments(read_measured(), PROBE)) if read_measured else {}
                )
        except Exception as error:
            if self._device.explain(error):
                raise
            return error
        return tensors.checksum_each(sample.tensors) | {
            f"measure {name}": repr(value) for name, value in metrics.items()
        }

    def _probe_measure(self, file: int, batch: messages.SampledRows, count: int) -> messages.MeasureProbe:
        """A step with `reduce_measures` gets no call, because it may remember each one."""
        names = None
        changes = []
        if not self._measurer.reduces:
            arguments = self._prepare_arguments(self._read_probed_batch(file, batch), PROBE)
            names = list(self._measurer.measure(arguments, PROBE, rows=1)["numbers"])
            changes = self._measurer.list_changes()
        return {
            "names": names,
            "needs_samples": self._measurer.needs_samples,
            "rows": self._count_loaded(batch) or self._count_collated(batch) or count,
            "has_loader": self._count_loaded(batch) is not None,
            "keeps_state": bool(changes),
            "accumulator": self._measurer.find_accumulator(changes),
        }

    def _convert_result(self, name: str, value: Any) -> Tensor | list[str]:
        if _are_strings(value):
            return list(value)
        try:
            return _convert(tensors.to_tensor(value))
        except (TypeError, ValueError, RuntimeError):
            raise StepError(
                f"{self._step.name}.sample returns {value!r:.60} for {name!r}; "
                "return a tensor, an array or a list of strings"
            ) from None

    def _split_samples(self, results: Mapping[str, Tensor | list[str]], count: int) -> list[Row]:
        for name, value in results.items():
            if _find_shape(value)[:1] != [count]:
                raise StepError(
                    f"{self._step.name}.sample gets {count} examples, but returns {name} with the shape "
                    f"{_find_shape(value)}; return one sample for each example, [{count}, ...]. If an example of your "
                    "Dataset is a whole batch, return single examples there, and give a DataLoader a batch_sampler. "
                    "A collate_fn must keep the number of examples"
                )
        parts = zip(split_rows(results, count), _split_strings(results, count))
        return [Row(own, strings=strings) for own, strings in parts]


def _to_request(indexes: list[int], is_held_out: bool) -> Request:
    return Request(tuple((index, 0) for index in indexes), is_held_out=is_held_out)


def _to_batch(indexes: list[int], is_held_out: bool) -> Request:
    """Returns a request that no copies fill up, because they would count in a mean."""
    return dataclasses.replace(_to_request(indexes, is_held_out), is_trained=True)


def _call_method(step: Step, switches: Switches, method: str, /, *arguments: Any, **keywords: Any) -> Any:
    with torch.no_grad(), interruption.allowed():
        result = getattr(step.module, method)(*arguments, **keywords)
    switches.check(method)
    return result


def _join_single_rows(rows: list[messages.Measures]) -> messages.Measures:
    """Returns the means of a batch whose rows were measured one by one."""
    joined: messages.Measures = {"numbers": {}, "bad_places": {}}
    for name in dict.fromkeys(name for row in rows for name in row["numbers"]):
        values = {place: row["numbers"][name] for place, row in enumerate(rows) if name in row["numbers"]}
        joined["numbers"][name] = sum(values.values()) / len(values)
        if bad := [place for place, value in values.items() if not math.isfinite(value)]:
            joined["bad_places"][name] = bad[0]
    return joined


class _WatchedBatch(Batch):
    """Notes what `sample` reads. `inputs` are names whose values it uses, and `sized` those whose shapes it uses."""

    def __init__(self, batch: Mapping[str, Any], number: int, step: Step):
        super().__init__(batch)
        self.number = create_number(number)
        self._fetched: set[str] = set()
        self._used: set[str] = set()
        self.sized: set[str] = set()

        # A scripted module uses a tensor without a call in Python.
        if not any(isinstance(layer, torch.jit.ScriptModule) for layer in step.module.modules()):
            for name, value in batch.items():
                if type(value) is Tensor:
                    self[name] = _watch(value, functools.partial(self._note, name))

    @property
    def inputs(self) -> set[str]:
        return self._used | (self._fetched - self.sized)

    def restore_form(self) -> Any:
        """Returns the argument of `sample`. Another form than a dictionary only shows the uses of watched tensors."""
        if FORM not in self:
            return self
        values = dict(super().items())
        self._fetched.update(name for name, value in values.items() if not isinstance(value, _WatchedTensor))
        self._fetched.discard(FORM)
        return values[FORM].fill(values)

    def __getitem__(self, name: str) -> Any:
        self._fetched.add(name)
        return super().__getitem__(name)

    def __iter__(self) -> Iterator[str]:
        # With this method, dict(batch) and **batch call __getitem__ instead of copying the table.
        return super().__iter__()

    def get(self, name: str, default: Any = None) -> Any:
        self._fetched.add(name)
        return super().get(name, default)

    def pop(self, name: str, *default: Any) -> Any:
        self._fetched.add(name)
        return super().pop(name, *default)

    def values(self) -> Any:
        self._fetched.update(self)
        return super().values()

    def items(self) -> Any:
        self._fetched.update(self)
        return super().items()

    def _note(self, name: str, uses_values: bool) -> None:
        (self._used if uses_values else self.sized).add(name)


class _WatchedTensor(Tensor):
    """Calls `notify` for each use. Its results are plain tensors."""

    _PROPERTIES = (Tensor.shape, Tensor.dtype, Tensor.device, Tensor.ndim, Tensor.is_cuda)
    _METHODS = ("__len__", "size", "dim", "numel", "is_floating_point")

    notify: Callable[[bool], None]

    @classmethod
    def __torch_function__(
        cls, function: Callable[..., Any], types: object, args: Iterable[Any] = (), kwargs: dict[str, Any] | None = None
    ) -> Any:
        name = getattr(function, "__name__", "")
        is_property = any(getattr(function, "__self__", None) is one for one in cls._PROPERTIES)
        copies_form = name.endswith("_like") or name.startswith("new_")
        takes_form = is_property or copies_form or name in cls._METHODS
        for position, value in enumerate([*args, *(kwargs or {}).values()]):
            for part in value if isinstance(value, (list, tuple)) else [value]:
                if isinstance(part, cls) and "notify" in vars(part):  # a copy has none
                    part.notify(not takes_form or position > 0)
        with torch._C.DisableTorchFunctionSubclass():
            return function(*args, **kwargs or {})


def _watch(tensor: Tensor, notify: Callable[[bool], None]) -> Tensor:
    watched = tensor.as_subclass(_WatchedTensor)
    watched.notify = notify
    return watched


@torch.no_grad()
def _replace_zeros(step: Step) -> None:
    """Gives small values to trained weights that start at zero. Equal results of all rows would hide a running mean."""
    for name, tensor in step.tensors.items():
        if name in step.trained and not tensor.any():
            tensor.uniform_(0, 0.1)


def _read_sample_rate(step: Step) -> tuple[float | None, dict[str, float]]:
    """Returns the attribute `sample_rate` if it's a number, and if it's a dictionary."""
    declared = getattr(step.module, "sample_rate", None)
    try:
        if isinstance(declared, Mapping):
            return None, {str(name): float(rate) for name, rate in declared.items()}
        return None if declared is None else float(declared), {}
    except (TypeError, ValueError, RuntimeError):
        raise StepError(
            f'{step.name}.sample_rate: expected a number of Hz, or one for each audio tensor, as in {{"wave": 16000}}; '
            f"found {declared!r:.60}. If the attribute isn't about audio, rename it"
        ) from None


def _list_changed(live: Mapping[str, Tensor], checksums: Mapping[str, str]) -> list[str]:
    now = tensors.checksum_each({name: tensor for name, tensor in live.items() if name in checksums})
    return [name for name, checksum in checksums.items() if now.get(name) != checksum]


def _overwrite(tensor: Tensor, values: Tensor) -> None:
    """Copies values, except into a tensor that nothing can write to, and that therefore has them already."""
    if not tensors.is_expanded(tensor) and not tensor.is_inference():
        tensor.copy_(values)


def _convert(tensor: Tensor) -> Tensor:
    """Returns a plain tensor in one of the server's two types."""
    plain = tensor.as_subclass(Tensor).detach()
    real = torch.view_as_real(plain.resolve_conj()) if plain.is_complex() else plain
    return real.float() if real.is_floating_point() else real.long()


def split_rows(batch: Mapping[str, Any], count: int) -> list[dict[str, Tensor]]:
    """Returns the rows of each tensor that has `count` of them."""
    whole = {
        str(name): _convert(value)
        for name, value in batch.items()
        if isinstance(value, Tensor) and value.layout == torch.strided and value.shape[:1] == (count,)
    }
    return [{name: tensor[row] for name, tensor in whole.items()} for row in range(count)]


def _split_strings(batch: Mapping[str, Any], count: int) -> list[dict[str, str]]:
    """Returns the rows of each list of `count` strings."""
    whole = {str(name): value for name, value in batch.items() if _are_strings(value) and len(value) == count}
    return [{name: strings[row] for name, strings in whole.items()} for row in range(count)]


def _are_strings(value: Any) -> bool:
    return isinstance(value, (list, tuple)) and all(isinstance(part, str) for part in value)


def _find_shape(value: Tensor | list[str]) -> list[int]:
    return list(value.shape) if isinstance(value, Tensor) else [len(value)]


def _describe_string(name: str, value: str, is_sample: bool) -> messages.RowString:
    short = value if len(value) <= _LONGEST_STRING else f"{value[: _LONGEST_STRING - 3]}..."
    valid = short.encode(errors="replace").decode()  # the server refuses a lone surrogate
    return {"name": name, "value": valid, "is_sample": is_sample}


def _copy_batch(batch: Mapping[str, Any], number: int) -> Any:
    return create_batch(pytree.tree_map_only(Tensor, Tensor.clone, dict(batch)), number)


def _copy_arguments(batch: Mapping[str, Any], sample: Mapping[str, Any], number: int) -> tuple[Any, dict[str, Any]]:
    """Implements `measuring.CopyArguments`."""
    return _copy_batch(batch, number), pytree.tree_map_only(Tensor, Tensor.clone, dict(sample))


def write_rows(file: int, rows: Iterable[Row], names: list[str] | None = None) -> list[messages.WrittenRow]:
    """Writes the tensors with these names to a file, or all. Returns the answer for each row."""
    answers: list[messages.WrittenRow] = []
    end = 0
    for row in rows:
        entries = []
        for name, tensor in row.tensors.items():
            if names is None or name in names:
                entries.append(tensors.place(tensors.describe(name, tensor), end))
                tensors.write(file, end, tensor)
                end += tensor.nbytes
        strings = [_describe_string(*prompt, is_sample=False) for prompt in list(row.prompts.items())[:_MOST_PROMPTS]]
        for name, value in row.strings.items():
            if names is None or name in names:
                strings.append(_describe_string(name, value, is_sample=True))
        answers.append({"tensors": entries, "strings": strings})
    return answers


@functools.cache
def _create_network(
    channels: int, folder: str | None, device: str
) -> image_features.PhotoFeatures | image_features.FixedFilters:
    with switches.preserve():
        switches.write({**switches.ON_HOST, "default_dtype": "float32"})
        if folder is None:
            return image_features.FixedFilters(channels, device)
        return image_features.PhotoFeatures(pathlib.Path(folder, "resnet18.weights"), device)
