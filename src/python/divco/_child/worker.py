"""The roles of a child, and the messages that create them: see SetupRole.cs.

Only `train`, `load` and an audit that keeps its step change the state.
After an error, the server ends the child.
"""

import contextlib
import dataclasses
import functools
import math
import sys
from collections.abc import Callable
from typing import Any

import torch

from divco._bundle import bundle
from divco._child.checks.rehearsals import Rehearsals
from divco._child.checks.spared_files import sparing_files
from divco._child.data import data_loader, rank_samplers, stream_layout, streams
from divco._child.data.host_copies import HostCopies
from divco._child.data.loader_length import LengthCalls
from divco._child.data.observing import describe_rows
from divco._child.data.rows import Rows
from divco._child.data.stream_batches import StreamBatches
from divco._child.evaluation.metric_modules import FeatureNet, Metric
from divco._child.handlers.checks import Checks
from divco._child.handlers.dataset import OwnDataset
from divco._child.handlers.state import StateFiles
from divco._child.handlers.stream_dataset import StreamDataset
from divco._child.handlers.training import Trainer
from divco._child.process import compilations, forks, tested_versions, user_warnings
from divco._child.process.backend_flags import Switches
from divco._child.process.device import Device, limit_workspace
from divco._child.process.interruption import Interruption
from divco._child.training import construction
from divco._child.training.exchange import nccl_faults
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.exchange.direct_route import Route
from divco._child.training.exchange.link import Announce, Link
from divco._child.training.loop.agreement import find_equal_generators, take_first_weights
from divco._child.training.loop.runner import Runner
from divco._child.training.optimizers import Optimizers
from divco._child.training.positions import Positions
from divco._child.training.seeds import Generators, noting_unseeded
from divco._child.training.step import Step
from divco._child.training.validation import Validation, validates
from divco._core import messages, tensors
from divco._core.errors import (
    AloneError,
    HangError,
    LoaderError,
    RaisedError,
    StepError,
    explain_lack,
    find_step,
    format_traceback,
    require,
    suggest_fix,
    summarize,
)
from divco._core.fixed_data import FixedData
from divco._core.placement import Redirection, get_own_gpu
from divco._lightning.step import Length, LightningStep
from divco._state.found import ROOT
from divco._state.live.state import State


@dataclasses.dataclass
class _Opened:
    """The result of `open`, on which the training builds.

    Attributes:
        common, equal_generators: Only for a loop with several shards.
        epoch_steps: The steps of the first epoch of a DataLoader. None if the data have no length.
    """

    source: bundle.Bundle
    constructor: construction.Constructor
    step: Step
    seed: int
    switches: Switches
    optimizers: Optimizers
    common: list[str]
    equal_generators: list[object]
    epoch_steps: int | None


class Worker(messages.Child):
    """A child with its roles. Each role raises OrderError until the message that creates it has come.

    Args:
        announce: Sends the server a collective. None if this child never joins other shards.
    """

    _may_fork_streams = True

    def __init__(self, announce: Announce | None = None) -> None:
        self.collectives = Collectives(shards=1)
        self._announce = announce
        self._link: Link | None = None
        self.device = Device("cpu")
        self.answering: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext
        """Surrounds the answer to each request."""
        self._opened: _Opened | None = None
        self._length_calls = LengthCalls()
        self._known_reads: list[messages.StepRead] = []
        self._refusals: dict[str, str] = {}
        self._results: str | None = None
        self._dataset: OwnDataset | None = None
        self._training: Trainer | None = None
        self._checks: Checks | None = None
        self._state: StateFiles | None = None
        self._features: FeatureNet | None = None
        self._metric: Metric | None = None

    @property
    def step(self) -> Step:
        return require(self._opened, after="open").step

    @property
    def dataset(self) -> OwnDataset:
        return require(self._dataset, after="open")

    @property
    def training(self) -> Trainer:
        return require(self._training, after="configure")

    @property
    def checks(self) -> Checks:
        return require(self._checks, after="configure")

    @property
    def state(self) -> StateFiles:
        return require(self._state, after="configure")

    @property
    def route(self) -> Route:
        return require(self.training.route, after="open_route")

    @property
    def features(self) -> FeatureNet:
        return require(self._features, after="open_features")

    @property
    def metric(self) -> Metric:
        return require(self._metric, after="open_metric")

    def expect(self, *, reads: list[messages.StepRead], results: str | None, refusals: dict[str, str]) -> None:
        self._known_reads = reads
        self._refusals = refusals
        self._results = results

    def spare_files(self) -> None:
        self.answering = functools.partial(sparing_files, set())

    def read_again(self, *, bundle_file: int) -> list[str]:
        source = self._load_bundle(bundle_file)
        source.expect(self._known_reads, self._results, self._refusals)
        return [source.reads.read_again(read) for read in self._known_reads]

    def join(self, *, window_file: int, shard: int, shards: int, shares_device: bool = False) -> None:
        announce = self._announce
        assert announce is not None

        def take_turns(call: messages.CollectiveCall) -> None:
            if self._opened is None:
                self.device.release_host_memory()  # the next shards now construct their modules
            if shares_device:
                self.device.make_room()
            announce(call)

        self._link = Link(window_file, shard, shards, take_turns)

    def open(
        self,
        *,
        bundle_file: int,
        arguments: dict[str, Any],
        seed: int,
        steps: int | None,
        epochs: int | None,
        shards: int,
        batch_rows: int,
        threads: int,
        precision: messages.Precision,
        is_exact: bool,
        device: messages.ChildDevice,
        dataloader_workers: int | None,
        may_fork: bool | None,
        cudnn_workspace_mib: int | None,
    ) -> messages.PythonStepDefinition:
        self.device = self._create_device(device)
        limit_workspace(cudnn_workspace_mib)
        switches = Switches(precision, is_exact, threads)
        source = self._load_bundle(bundle_file)
        source.expect(self._known_reads, self._results, self._refusals)
        redirection = self._create_redirection()
        redirection.is_needed = source.names_other_gpu
        constructor = construction.Constructor(
            source, arguments, seed, device, switches, redirection, Length(steps, epochs)
        )
        self.collectives = Collectives(shards, self._link)
        with self.collectives.connected(), self._length_calls.watching(), noting_unseeded():
            module = constructor.create_module(seed, self.collectives)
            if source.names_local_rank():
                redirection.is_needed |= self.collectives.shard != get_own_gpu() or not self.device.is_gpu
            data = constructor.load_data(module, needs_data=dataloader_workers is not None)
        self._warn_of_ranks(source)
        tested_versions.warn_of_others()
        switches.enforce()

        # Fork the loaders before CUDA starts.
        described_rows = None
        if dataloader_workers is not None:
            dataloader_workers, may_fork = data_loader.choose_workers(data, dataloader_workers, may_fork)
            copies = HostCopies(data) if self.device.is_gpu or redirection.is_needed else None
            with forks.leaving_out(construction.list_unused_weights(module, data) if self.device.is_gpu else []):
                conditions = streams.Conditions(
                    shards,
                    batch_rows,
                    is_exact,
                    needs_length=epochs is not None,
                    reads_length=isinstance(module, LightningStep),
                    may_fork=may_fork and self._may_fork_streams,
                    on_host=copies.reading if copies else contextlib.nullcontext,
                )
                indexed, layout = stream_layout.take_apart(data, conditions)
                if layout:
                    dataloader_workers = min(dataloader_workers, 1)  # the stream has the workers of its DataLoader
                rows, fingerprint = self._open_rows(indexed, dataloader_workers, may_fork, batch_rows, is_exact, copies)
                rows.hide_epochs_from(module)
                counted = layout.stream.loader if layout and layout.ranks == 1 else rows.data
                self._length_calls.trained = counted.batch_sampler
                rank_samplers.check_ranks(rows.data.batch_sampler, shards)
                if layout:
                    batches = StreamBatches(layout, seed, self.collectives.shard)
                    self._dataset = StreamDataset(rows, seed, self.device, batches)
                else:
                    plan = data_loader.plan_epochs(rows.data.batch_sampler, epochs)
                    self._dataset = OwnDataset(rows, seed, self.device, plan)
                if is_exact and self.device.is_gpu:
                    rows.keep_witness()
            described_rows = _describe_rows(rows, fingerprint)
            if layout:
                described_rows = layout.describe(described_rows)
            source.reads.declare(rows.declared_files)

        self.device.start(is_exact)
        with self.collectives.connected():
            constructor.start(module)
        step = Step(module, device)
        with self.collectives.connected():
            common = take_first_weights(step, self.collectives)
            step.split.gather_checksums(self.collectives)
        with source.watch(), redirection.applying(), self.collectives.connected():
            optimizers = Optimizers(step)
        switches.enforce()
        if redirection.is_needed:
            torch.overrides._push_mode(redirection)  # for the rest of the process
        step.declare_state(optimizers.list_objects())
        with self.collectives.connected():
            equal = find_equal_generators(_list_roots(step, optimizers), device, self.collectives)
        self._opened = _Opened(
            source,
            constructor,
            step,
            seed,
            switches,
            optimizers,
            common,
            equal,
            _count_epoch_steps(described_rows, shards),
        )
        self.device.release_host_memory()
        versions = construction.list_versions(module, data)
        names_own_number = self.collectives.shard > 0 and redirection.other_gpu == self.collectives.shard
        return {
            "body": step.body,
            "networks": step.networks,
            "rows": described_rows,
            "dataloader_workers": dataloader_workers or 0,
            "validates": validates(module),
            "chooses_gpu_by_rank": source.names_local_rank() or names_own_number,
            "versions": versions,
            "libraries": construction.list_libraries(versions, source.list_libraries()),
        }

    def list_reads(self) -> list[messages.StepRead]:
        return require(self._opened, after="open").source.reads.list_all()

    def checksum_tensors(self) -> str:
        return tensors.combine(tensors.checksum_each(self.step.tensors).values())

    def observe(self) -> messages.ObservedStep:
        source = require(self._opened, after="open").source
        rows, sampled = describe_rows(self.dataset.rows)
        libraries = bundle.to_observations("library", source.describe_libraries())
        return {
            "items": libraries + bundle.to_observations("rows", rows),
            "sampled_rows": sampled,
            "has_declared_data": bool(self.dataset.rows.declared),
        }

    def configure(self, *, steps_per_epoch: int | None) -> None:
        opened = require(self._opened, after="open")
        step = opened.step

        def count_epochs(steps: int) -> int:
            if steps_per_epoch is None:
                batches = steps * self.collectives.shards
                return self.dataset.count_epochs(batches)
            return steps // steps_per_epoch

        training = self._create_training(opened, Positions(step, count_epochs), steps_per_epoch or opened.epoch_steps)
        seeded = list(training.generators.by_path.values())
        state = State(step, opened.optimizers, seeded)
        rehearsals = Rehearsals(training, state)
        self._training = Trainer(training, self.dataset, self.device)
        self._checks = Checks(self._training, state, rehearsals, opened.constructor, self.device, self._length_calls)
        self._state = StateFiles(self._training, state, self.device)

    def open_features(self, *, file: int, is_code: bool, device: messages.ChildDevice, channels: int) -> None:
        self.device = self._create_device(device)
        self._features = FeatureNet(file, is_code, self.device, channels)

    def open_metric(self, *, file: int | None, is_code: bool, name: str) -> None:
        self._metric = Metric(file, is_code, name)

    def describe_python(self, *, gpus: int) -> messages.StepPython:
        return {
            "program": sys.executable,
            "pytorch": str(torch.__version__),
            "cuda": torch.version.cuda,
            "nccl_problem": nccl_faults.explain_shared_memory(gpus) if gpus > 1 else None,
        }

    def test_gpu(self) -> None:
        self.device = self._create_device("cuda")
        Switches("tf32", is_exact=True, threads=1)
        self.device.start(is_exact=True)
        self.device.test_training()

    def explain(self, error: BaseException) -> StepError:
        """Returns the error that the server gets for an exception."""
        explained = self._classify(error)
        if (step := find_step(error)) and explained.kind == "raised":
            headline, newline, rest = str(explained).partition("\n")
            explained.args = (f"step {step}: {headline}{self._mention_spoiled()}{newline}{rest}",)
        return explained

    def _mention_spoiled(self) -> str:
        """Some code, such as BCELoss, raises an error for a NaN before the server has checked the state."""
        with contextlib.suppress(Exception):  # the user's error matters more
            if names := list(self.state.live.find_spoiled()):
                return f"; there already is a NaN or an infinity in {names[0]}"
        return ""

    def _classify(self, error: BaseException) -> StepError:
        if isinstance(error, StepError):
            return error
        if isinstance(error, Interruption):
            if error.rows:
                return LoaderError(f"reading {error.rows} hung")
            return HangError(f"your code hung, and was interrupted\n{format_traceback(error)}")
        if fault := self.device.explain(error) or compilations.explain_limit(error) or explain_lack(error):
            return fault
        text = format_traceback(error)
        last = summarize(error)
        if "use_deterministic_algorithms" in str(error):
            operator = last.partition(", but you set")[0]
            return StepError(f"{operator}; use another operator, or set exact: false\n{text}")
        if advice := suggest_fix(error):
            last = f"{last}; {advice}"
        kind = AloneError if self.collectives.made_up_at and not self._link else RaisedError
        return kind(f"{last}\n{text}", error)

    def _warn_of_ranks(self, source: bundle.Bundle) -> None:
        if self.collectives.made_up_at:
            user_warnings.add(
                f"calls a collective before the training, at {self.collectives.made_up_at}. load() sets up shard 0 "
                "alone, so keep the result in a buffer if the loaded model needs it"
            )
        if self.collectives.shards > 1 and (place := source.find_early_rank()):
            user_warnings.add(
                f"reads a variable of torchrun at {place}. Only your own process runs the top of your script, so all "
                "shards get its value; read it in main, or name that function by its file, "
                'as in divco.run("train.py:main")'
            )

    def _create_training(self, opened: _Opened, positions: Positions, epoch_steps: int | None) -> Runner:
        roots = _list_roots(opened.step, opened.optimizers)
        sampler = self.dataset.rows.data.batch_sampler
        generators = Generators(roots, self.device.name, opened.equal_generators)
        return Runner(
            opened.step,
            opened.seed,
            opened.optimizers,
            generators,
            opened.switches,
            positions,
            self.collectives,
            opened.common,
            FixedData(sampler, may_read=True),
            self.dataset.rows.sampler_inputs.check,
            Validation(opened.step, generators, opened.switches, positions, self.collectives.shard, epoch_steps),
        )

    # The workers in the user's own process override the following methods.

    def _create_device(self, name: messages.ChildDevice) -> Device:
        return Device(name)

    def _create_redirection(self) -> Redirection:
        return Redirection(self.device.name)

    def _load_bundle(self, file: int) -> bundle.Bundle:
        return bundle.load(open(f"/proc/self/fd/{file}", "rb"))  # other children read it too, at other positions

    def _open_rows(
        self,
        data: Any,
        loaders: int,
        may_fork: bool,
        batch_rows: int,
        is_exact: bool,
        copies: HostCopies | None,
    ) -> tuple[Rows, str]:
        """Returns the rows of the step's Dataset, and their fingerprint."""
        rows = Rows(data, loaders, may_fork, copies=copies, batch_rows=batch_rows)
        return rows, rows.fingerprint(is_exact)


def _list_roots(step: Step, optimizers: Optimizers) -> dict[str, object]:
    """Returns the objects whose generators a training seeds."""
    return {ROOT: step.module, "optimizers": [entry.optimizer for entry in optimizers.entries]}


def _count_epoch_steps(rows: messages.RowsDefinition | None, shards: int) -> int | None:
    """Returns the steps until the first epoch of a DataLoader has ended. None if it has no length."""
    loader = rows["loader"] if rows else None
    if loader is None or loader["epoch_rows"] is None:
        return None
    round_batches = math.floor if loader["drops_last"] else math.ceil
    if loader["is_distributed"]:
        return round_batches(math.ceil(loader["epoch_rows"] / shards) / loader["batch_size"])
    return math.ceil(round_batches(loader["epoch_rows"] / loader["batch_size"]) / shards)


def _describe_rows(rows: Rows, fingerprint: str) -> messages.RowsDefinition:
    return {
        "count": rows.count,
        "has_sampler": rows.has_sampler,
        "is_stream": False,
        "fingerprint": fingerprint,
        "drawn": rows.checksum_drawn(),
        "loader": data_loader.describe(rows.data.batch_sampler, rows.batch_size) if rows.loader else None,
    }
