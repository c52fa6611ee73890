"""The messages of the server. Each is a method, whose first arguments are the open files that the message carries.

Only `apply`, `load` and `start_from` change the state. After an error, the server ends the child. If `compute`,
`audit`, `prove` or `examine` has run out of memory or met a bad row, the server first saves the state.
"""

import contextlib
import math
import os
import platform
import sys
import time
from collections.abc import Iterator, Mapping
from typing import Any

import torch
from torch import Tensor, nn

from divco import steps
from divco._bundle import bundle
from divco._child.checks.audit import Auditor, Plan
from divco._child.checks.nan_experiments import StateWatch, examine_shard
from divco._child.checks.nan_tracing import TimeLimitError
from divco._child.checks.step_summary import Summary
from divco._child.data.dataset_report import survey
from divco._child.data.rows import Request, Rows
from divco._child.evaluation.metric_modules import Module
from divco._child.evaluation.sampling import Checkpoint, Session, copy_buffers, describe_images, read_rows
from divco._child.process.backend_flags import Switches
from divco._child.process.device import Device
from divco._child.training import object_graph
from divco._child.training.buffers import BufferChanges
from divco._child.training.direct_route import Membership, Route
from divco._child.training.gradient_sums import Slots
from divco._child.training.losses import Losses
from divco._child.training.optimizers import Optimizers
from divco._child.training.seeds import Generators
from divco._child.training.state import Source, State, StoredFile
from divco._child.training.step import Step
from divco._child.training.updates import Computed, Pairs, Places, Record, Training
from divco._core import tensors
from divco._core.errors import (
    LostStateError,
    MissingError,
    RowError,
    StepError,
    explain_lack,
    format_traceback,
    suggest_fix,
    summarize,
)

Json = dict[str, Any]


class Worker:
    """The state of a child. The server sends `open`, `configure` and `probe` first, in this order.

    All public methods are messages, except `read_batch` and `explain`.

    Messages name a batch in one of two ways. For the step's own Dataset, "rows" has pairs of an index and a draw.
    For the server's data, "tensors" has the name, type, shape and offset of each, in the file from `configure`.
    """

    def __init__(self):
        self.device = Device("cpu")
        self.rows: Rows | None = None
        self._computed: Computed | None = None
        self._records: list[Record] = []
        self._files: tuple[dict[str, Tensor], ...] = ()
        self._data_seconds = 0.0
        self._watch: StateWatch | None = None
        self._bad_row: RowError | None = None
        self._route: Route | None = None

    def open(
        self,
        file: int,
        *,
        arguments: Json,
        numbers: dict[str, float],
        seed: int,
        shards: int,
        precision: str,
        is_exact: bool,
        device: str,
        loaders: int | None,
    ) -> Json:
        """Creates the step in a bundle, and describes it. `loaders` is None if the server has the data."""
        self.device = Device(device)
        self.seed = seed
        self.is_exact = is_exact
        self._summary = Summary()
        Switches(precision, is_exact)
        self._bundle = self._load_bundle(file)
        module, data = _create(self._bundle, arguments, numbers, seed, device, needs_data=loaders is not None)
        self._switches = Switches(precision, is_exact)
        defaults = _set_numbers(module, numbers) | _read_defaults(module)

        # Fork the loaders before CUDA starts.
        self.rows = None if loaders is None else Rows(data, loaders)
        rows = self.rows and self._describe_rows()
        self.device.start(is_exact)
        self.step = Step(module, device, shards, precision)
        Generators(device=device).seed(seed, "optimizers")
        self.optimizers = Optimizers(self.step)
        self._buffers = BufferChanges(self.step)
        self._first_buffers = copy_buffers(self.step)
        self._places = {name: Places(self.step, name, self._buffers) for name in self.step.updates}
        return {
            "name": self.step.name,
            "updates": [self._describe_update(name) for name in self.step.updates],
            "own_optimizers": self.optimizers.own_networks,
            "defaults": defaults,
            "rows": rows,
            "ranges": _read_ranges(module),
            "versions": _list_versions(module, data),
        }

    def test_gpu(self) -> None:
        """Raises an error unless the GPU computes. The server sends no other message to such a child."""
        self.device = Device("cuda")
        self.device.start(is_exact=False)

    def load_module(self, *file: int, name: str | None, is_code: bool, device: str) -> None:
        """Makes this the child of a metric or of a network for features. It only gets the next four messages."""
        self.device = Device(device)
        self._module = Module(file[0] if file else None, name, is_code, self.device)

    def open_features(self, **fields: Any) -> None:
        self._module.open_features(**fields)

    def compute_features(self, file: int, results: int, *, images: Json) -> Json:
        return {"length": self._module.compute_features(file, results, images)}

    def open_metric(self) -> None:
        self._module.open_metric()

    def measure_rows(self, file: int, *, entries: list[Json]) -> list[float]:
        return self._module.measure_rows(file, entries)

    def survey_rows(self, *, rows: int, seconds: float) -> Json:
        """Describes a sample of the own Dataset. Needs only `open` before it."""
        return survey(self.rows, rows, seconds)

    def write_row_weights(self, file: int) -> None:
        """Writes the weight of each row of the Dataset, as float64."""
        tensors.write(file, 0, self.rows.weights)

    def write_batches(self, file: int, *, batches: list[Json]) -> list[str]:
        """Saves a list of batches of the Dataset for `Trial.batch`. Returns the names of their rows."""
        with open(file, "wb", closefd=False) as stream:
            torch.save([self.read_batch(batch) for batch in batches], stream)
        return self.name_rows(batches=batches, seconds=math.inf)

    def configure(self, sums: int, batches: int, *, slot_length: int, weights: Json, optimizers: Json) -> None:
        """Takes the shared files, the weights of the terms, and the settings of each network's optimizer."""
        if self._bad_row:
            raise self._bad_row
        self._batches = os.dup(batches)
        self.optimizers.configure(optimizers)
        roots = {"step": self.step.module, "optimizers": [entry.optimizer for entry in self.optimizers.entries]}
        self.training = Training(
            self.step,
            self.seed,
            self.is_exact,
            self.optimizers,
            Losses(list(self.step.updates), weights),
            self._buffers,
            self._places,
            Slots(sums, slot_length, self.device),
            Generators(roots, self.device.name),
            self._switches,
        )
        self.state = State(self.step, self.optimizers, self.is_exact)
        self.auditor = Auditor(self.training, self.state)

    def probe(self, *, updates: list[Json], batch: Json, steps: int) -> Json:
        """Rehearses each update once. Returns their terms, what the user should know, and the rehearsal's checksums.

        Args:
            steps: The steps that the trial trains itself, without those of its source.
        """
        summary = self._summary
        training = self.training
        row = []

        def read() -> dict[str, Any]:
            found = self.read_batch(batch)
            row[:] = _describe_row(found)
            return found

        with summary.watch_process_group():
            plan = Plan(updates, None, read)
            proof = self.auditor.rehearse(plan, lambda update, outcome: summary.observe(training, update, outcome))
        self.device.check()
        training.losses.learn_names(summary.outcomes)
        outcomes = summary.outcomes.items()
        return {
            "terms": {update: outcome.trained for update, outcome in outcomes},
            "curves": [name for update, outcome in outcomes for name in training.losses.list_curves(update, outcome)],
            "summary": summary.describe(training),
            "warnings": [*self._bundle.list_warnings(), *summary.list_warnings(training, steps)],
            "proof": proof,
            "row": row,
        }

    def compute(
        self, *, step: int, update: str, nodes: list[Pairs], batches: Json, later: list[Json] | None, shares: bool
    ) -> Json:
        """Adds up this worker's shards, and leaves the sum of each node in a slot.

        Args:
            batches: The batch of each shard, by its number.
            later: The batches of the following steps, for the loaders. None if an earlier message had them.
            shares: True if other workers need the losses and sums. On the direct route, the sums stay on the device.
        """
        self._data_seconds = 0.0
        if self.rows and later is not None:
            self.rows.loaders.plan(map(self._to_request, [*batches.values(), *later]))
        self._computed = self.training.compute(step, update, nodes, lambda shard: self.read_batch(batches[str(shard)]))
        self.device.check()
        if shares and not self._route:
            self.training.slots.download(len(nodes), self._places[update].layout.length)
        return {
            "unreached": sorted(self._computed.unreached),
            "losses": tensors.read_numbers(self._computed.curves) if shares else None,
            "data_seconds": self._data_seconds,
        }

    def apply(self, *, unreached: list[int], rates: Json, decays: Json | None, shares: bool) -> Json:
        """Applies or skips the sum of all shards. `decays` is None unless the update is the last of its step.

        Returns the update's "record". That of a GPU is None, and waits for `read_records`.
        """
        computed = self._computed
        if shares and not self._route:
            self.training.slots.upload(self._places[computed.update].layout.length)

        def change_state() -> Record:
            record = self.training.apply(computed, self.step.shards, set(unreached), rates)
            if decays is not None:
                self.optimizers.end_step(computed.step, decays)
            return record

        record = self._watch.run(computed.update, change_state) if self._watch else change_state()
        self.device.check()
        if self.device.is_gpu:
            self._records.append(record)
        return {"record": None if self.device.is_gpu else record}

    def read_records(self) -> list[Record]:
        """Returns the records that a GPU has kept since the last call, oldest first."""
        records = tensors.read_numbers(self._records)
        self._records = []
        return records

    def open_route(self, **membership: Any) -> None:
        """Keeps the sums on the device until `close_route`. This and the next three messages only start a task."""
        self._route = Route(self.device, Membership(**membership))

    def connect_route(self, *, port: int) -> None:
        self._route.connect(port)

    def prove_route(self, file: int, *, length: int) -> None:
        self._route.add_up_file(file, length)

    def exchange(self) -> None:
        length = self._places[self._computed.update].layout.length
        self._route.add_up([self.training.slots[slot][:length] for slot in range(self._route.count)])

    def poll_route(self, *, seconds: float) -> Json:
        return self._route.poll(seconds)

    def close_route(self) -> None:
        if self._route:
            self._route.close()
        self._route = None

    def name_rows(self, *, batches: list[Json], seconds: float) -> list[str]:
        """Returns the names of the rows in batches of the own Dataset. Reads rows only while there is time."""
        end = time.monotonic() + seconds
        requests = map(self._to_request, batches)
        return [name for request in requests for name in self.rows.name(request, may_read=time.monotonic() < end)]

    def name_row(self, *, index: int, is_held_out: bool) -> str:
        """Returns the name of one row of the own Dataset, for a metric that isn't finite."""
        return self.rows.name(Request(((index, 0),), is_held_out=is_held_out), may_read=True)[0]

    def examine(self, *, step: int, update: str, shard: int, batch: Json, seconds: float | None) -> Json:
        """Returns the "fault" of `examine_shard`, or the "obstacle" that has ended it. The state stays the same."""
        with self._checking_device():
            try:
                rows = self.read_batch(batch)
                fault = examine_shard(self.training, self.state, self.auditor, step, update, shard, rows, seconds)
            except TimeLimitError:
                return {"fault": None, "obstacle": "it has reached its time limit"}
            except LostStateError:
                raise
            except (Exception, SystemExit) as error:
                return {"fault": None, "obstacle": f"computing the update again has raised {summarize(error)}"}
            finally:
                if "rows" in batch:
                    self.rows.loaders.forget(self._to_request(batch))
        return {"fault": fault, "obstacle": None}

    def watch_state(self) -> None:
        """Makes `apply` look for the operator that spoils the state, from now on."""
        self._watch = self._watch or StateWatch(self.training, self.state)

    def read_watched_state(self) -> Json:
        return self._watch.found

    def audit(self, *, updates: list[Json], decays: Json | None, batch: Json) -> dict[str, str]:
        """Raises StepError if a new child would compute other bits from this state. Returns the state's proof."""
        with self._checking_device():
            return self.auditor.audit(Plan(updates, decays, lambda: self.read_batch(batch)))

    def prove(self, *, updates: list[Json], decays: Json | None, batch: Json) -> dict[str, str]:
        """Returns the state's proof, without an audit."""
        with self._checking_device():
            return self.auditor.rehearse(Plan(updates, decays, lambda: self.read_batch(batch)))

    def inspect_state(self) -> Json:
        """Returns a checksum of a checkpoint's tensors, and those that aren't finite. They stay on the device."""
        weights, optimizer, _ = self.state.list_files()
        named = [pair for file in (weights, optimizer) for pair in sorted(tensors.checksum_each(file).items())]
        return {
            "checksum": tensors.combine(f"{name} {checksum}" for name, checksum in named),
            "non_finite": self.state.list_non_finite(weights | optimizer),
        }

    def list_state(self) -> Json:
        """Describes the tensors of a checkpoint's two files. `write_state` must follow."""
        weights, optimizer, frozen = self.state.list_files()
        self._files = (weights, optimizer)
        return {
            "weights": [tensors.describe(name, tensor) for name, tensor in weights.items()],
            "optimizer": [tensors.describe(name, tensor) for name, tensor in optimizer.items()],
            "frozen": frozen,
            "keys": self.state.list_keys(),
            "non_finite": self.state.list_non_finite(weights | optimizer),
        }

    def write_state(self, *files: int, offsets: list[dict[str, int]]) -> None:
        """Writes each tensor to its offset in its file."""
        for file, content, own in zip(files, self._files, offsets):
            for name, offset in own.items():
                tensors.write(file, offset, content[name])
        self._files = ()

    def load(self, weights: int, optimizer: int, *, entries: list[list[Json]], starts: Json) -> None:
        """Replaces the state with that in two files, as if this child were new. See also `Optimizers.set_starts`."""
        self.optimizers.set_starts(starts)
        self._records = []
        self.auditor.rewind()
        self.state.load(StoredFile(weights, entries[0]), StoredFile(optimizer, entries[1]))

    def list_tensors(self, optimizer: int, *, entries: list[Json]) -> list[Json]:
        """See `State.compare`."""
        return self.state.compare(StoredFile(optimizer, entries))

    def start_from(
        self, weights: int, optimizer: int, *, entries: list[list[Json]], source: Json, starts: Json
    ) -> list[str]:
        """See `State.start_from` and `Optimizers.set_starts`."""
        self.optimizers.set_starts(starts)
        files = (StoredFile(weights, entries[0]), StoredFile(optimizer, entries[1]))
        return self.state.start_from(*files, Source(**source))

    def begin_sampling(self, *weights: int, entries: list[Json], frozen: Json, step: int) -> Json:
        """Lends the step to a `Session`, with a checkpoint's weights or with its own. Needs only `open` before it.

        Until `end_sampling`, the server sends only the messages in between.
        """
        checkpoint = Checkpoint(StoredFile(weights[0], entries), frozen, self._first_buffers) if weights else None
        self._session = Session(self.step, self.rows, self.device, self._switches, checkpoint, step)
        return {"has_extra_state": self._session.has_extra_state}

    def load_extra_state(self, optimizer: int, *, entries: list[Json]) -> None:
        self._session.load_extra_state(StoredFile(optimizer, entries))

    def probe_sample(self, file: int, **fields: Any) -> Json:
        with self._checking_device():
            return self._session.probe(file, **fields)

    def describe_images(self, file: int, results: int, **fields: Any) -> list[Json]:
        with self._checking_device():
            return describe_images(file, results, self.device.name, **fields)

    def sample(self, file: int, results: int, **fields: Any) -> list[Json]:
        with self._checking_device():
            return self._session.sample(file, results, **fields)

    def measure_sample(self, file: int, results: int, **fields: Any) -> Json:
        with self._checking_device():
            return self._session.measure(file, results, **fields)

    def reduce_measures(self, file: int, *, lengths: list[int]) -> dict[str, list[float]]:
        with self._checking_device():
            return self._session.measurer.reduce(file, lengths)

    def check_measures(self, *, is_thorough: bool) -> None:
        with self._checking_device():
            self._session.measurer.check(is_thorough)

    def end_sampling(self) -> None:
        self._session.close()
        del self._session

    def read_rows(self, _: int, results: int, **fields: Any) -> list[Json]:
        return read_rows(self.rows, results, **fields)

    def read_batch(self, batch: Json) -> dict[str, Any]:
        """Returns new tensors on the device. Each has its own allocation, because alignment can choose kernels."""
        start = time.perf_counter()
        if "rows" in batch:
            found = self.rows.loaders.get(self._to_request(batch), self.device)
        else:
            host = {entry["name"]: tensors.read(self._batches, entry, self.device.is_gpu) for entry in batch["tensors"]}
            found = {name: self.device.upload(tensor) for name, tensor in host.items()}
        self._data_seconds += time.perf_counter() - start
        return found

    def explain(self, error: BaseException) -> StepError:
        """Returns the error that the server gets for an exception."""
        if isinstance(error, StepError):
            return error
        if fault := self.device.explain(error) or explain_lack(error):
            return fault
        text = format_traceback(error)
        last = summarize(error)
        if "use_deterministic_algorithms" in str(error):
            last = f"{last.partition(', but you set')[0]}; use another operator, or set exact: false"
        elif advice := suggest_fix(error):
            last = f"{last}; {advice}"
        return StepError(f"{last}\n{text}")

    @contextlib.contextmanager
    def _checking_device(self) -> Iterator[None]:
        """A GPU's shortage explains other bits better than the step does."""
        try:
            yield
        finally:
            self.device.check()

    def _load_bundle(self, file: int) -> bundle.Bundle:
        return bundle.load(open(os.dup(file), "rb"))

    def _describe_rows(self) -> Json | None:
        try:
            fingerprint = self.rows.fingerprint(self.is_exact)
        except RowError as error:
            self._bad_row = error  # it waits for `configure`, so that a survey can name all such rows first
            fingerprint = "unreadable"
        return {
            "count": self.rows.count,
            "held_out": self.rows.held_out_count,
            "is_weighted": self.rows.weights is not None,
            "fingerprint": fingerprint,
        }

    def _to_request(self, batch: Json) -> Request:
        return Request(tuple(map(tuple, batch["rows"])), self.seed)

    def _describe_update(self, name: str) -> Json:
        update = self.step.updates[name]
        places = self._places[name]
        return {
            "name": name,
            "networks": update.networks,
            "every": update.every,
            "start": update.start,
            "weights": len(places.weights),
            "length": places.layout.length,
            "has_after": bool(self.step.afters[name]),
        }


def _create(
    source: bundle.Bundle, arguments: Json, numbers: dict[str, float], seed: int, device: str, needs_data: bool
) -> tuple[nn.Module, Any]:
    """Returns the user's module, and its data if the trial needs them."""
    steps.trial_numbers.update(numbers)
    Generators().seed(seed, "construction")
    if device == "cuda":
        torch.cuda.manual_seed(seed)  # takes effect when CUDA starts
    module = source.create(arguments)
    if not isinstance(module, nn.Module):
        raise StepError(f"step: expected a torch.nn.Module, found {module!r:.60}")
    if not needs_data or source.data is not None:
        return module, source.data
    if not hasattr(module, "load_data"):
        raise StepError(
            f"{type(module).__name__} has no data; give it a method load_data that returns a Dataset, "
            "pass one to divco.run, or name a folder in dataset.path"
        )

    # All trials get the same data, even if load_data splits them at random.
    Generators().seed("data")
    try:
        return module, module.load_data()
    except (StepError, MemoryError):
        raise
    except Exception as error:
        # Libraries report missing data in many ways, such as torchvision with a RuntimeError.
        message = f"load_data has failed with {summarize(error)}\n{format_traceback(error)}"
        raise explain_lack(error) or MissingError(message) from error


def _describe_row(batch: Mapping[str, Any]) -> list[Json]:
    """Returns the name, the type and the shape of one row, for each plain tensor of a batch."""
    dense = {name: one for name, one in batch.items() if isinstance(one, Tensor) and one.layout == torch.strided}
    return [
        tensors.describe(str(name), tensor[0])
        for name, tensor in dense.items()
        if tensor.dtype in tensors.TYPES.values() and not tensor.is_nested and tensor.ndim > 0 and len(tensor) > 0
    ]


def _set_numbers(module: nn.Module, given: Mapping[str, float]) -> Json:
    """Gives each `divco.number` the trial's value. Returns their defaults, by their fields."""
    numbers = dict(steps.created_numbers)
    for _, value in object_graph.walk({"step": module}):
        if isinstance(value, Tensor) and hasattr(value, "divco_number"):
            name, default = value.divco_number
            numbers[name] = default
            value.fill_(given.get(name, default))
    return {f"numbers.{name}": default for name, default in numbers.items()}


def _read_defaults(module: nn.Module) -> Json:
    """Returns the attributes `weights` and `optimizers` by their fields. The server checks them."""
    defaults: Json = {}

    def add(path: str, value: object) -> None:
        if isinstance(value, Mapping):
            for name, inner in value.items():
                add(f"{path}.{name}", inner)
        elif value is not None:
            plain = value.item() if hasattr(value, "item") else value
            defaults[path] = plain if isinstance(plain, (int, float, str)) else repr(plain)

    for group in ("weights", "optimizers"):
        if isinstance(getattr(module, group, None), Mapping):  # the module may use the name for something else
            add(group, getattr(module, group))
    return defaults


def _read_ranges(module: nn.Module) -> dict[str, list[float]]:
    """Returns the attribute `ranges`: the lowest and the highest value that the step expects in tensors of its data."""
    given = getattr(module, "ranges", None)
    if not isinstance(given, Mapping):  # the module may use the name for something else
        return {}
    ranges = {}
    for name, limits in given.items():
        try:
            low, high = map(float, limits)
        except (TypeError, ValueError):
            low = high = math.nan
        if not -math.inf < low < high < math.inf:
            raise StepError(
                f"{type(module).__name__}.ranges has {limits!r:.60} for {name}; "
                'expected two numbers, the lower one first, as in {"image": (-1, 1)}'
            )
        ranges[str(name)] = [low, high]
    return ranges


def _list_versions(*roots: object) -> dict[str, str]:
    """Returns the versions of Python, PyTorch, and the libraries whose objects the step and its data have."""
    modules = {type(value).__module__ for _, value in object_graph.walk({"": roots})}
    packages = {str(module).partition(".")[0] for module in modules} | {"torch", "numpy"}
    versions = {"python": platform.python_version()}
    for name in sorted(packages - sys.stdlib_module_names - {"divco"}):
        if version := getattr(sys.modules.get(name), "__version__", None):
            versions[name] = str(version)
    return versions
